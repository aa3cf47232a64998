//! `holdfast tenant export`: writes all that a tenant has, as the API shows it.
//!
//! Each file has one object of JSON in a line, in no order. Memory does not grow with the tenant.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::{BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::api::{LIST_LIMIT_MAX, Timestamp};
use holdfast_client::{CallError, Client, ItemInfo, PAGE_ORDERS_MAX, StockRow, path_segment};
use holdfast_server::clock::WallClock;
use holdfast_server::whole_file::write_whole;
use serde_json::{Value, json};

use crate::item::batches::{ItemBatches, ItemDetail, ItemReading};
use crate::item::outline::{ListedName, decode_stock};
use crate::output::format::counted;
use crate::output::{list_in, progress, table};
use crate::request::{for_each_page, item_path, next_cursor};
use crate::response::decode;
use crate::{CliError, GlobalArgs};

/// The names of the files, without `.jsonl`.
const FILES: [&str; 10] = [
    "items",
    "stock",
    "halls",
    "draws",
    "links",
    "adjustments",
    "orders",
    "holds",
    "sales",
    "webhooks",
];

#[derive(Debug, Args)]
pub(crate) struct TenantExportArgs {
    /// The tenant.
    name: String,
    /// The directory. It must be new or empty.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
}

struct ExportFile {
    path: PathBuf,
    writer: BufWriter<File>,
    lines: u64,
}

struct TenantExport<'a> {
    /// All calls share its pace.
    batches: ItemBatches<'a>,
    files: RefCell<BTreeMap<&'static str, ExportFile>>,
}

impl TenantExportArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let client =
            GlobalArgs { tenant: Some(self.name.clone()), ..global.clone() }.bulk_client()?;
        let began_at = Timestamp(WallClock::system().now().0);
        let order_book = client.get("/v1/order-book").await?.body;
        self.check_exists(&client).await?;
        let batches = ItemBatches::of(&client).await;
        let export = TenantExport { batches, files: RefCell::new(create_files(&self.to)?) };
        export.write_items().await?;
        export.write_orders().await?;
        export.copy_list("webhooks", "/v1/webhooks?", None).await.or_else(unless_hidden)?;

        let mut counts = BTreeMap::new();
        for (name, ExportFile { path, mut writer, lines }) in export.files.into_inner() {
            let synced = writer.flush().and_then(|()| writer.get_ref().sync_all());
            synced.map_err(|error| CliError::file(&path, error))?;
            counts.insert(format!("{name}.jsonl"), lines);
        }
        let summary = json!({
            "tenant": self.name, "began_at": began_at, "order_book": order_book, "lines": counts,
        });
        let path = self.to.join("tenant.json");
        write_whole(&path, format!("{summary}\n").as_bytes(), 0o600)
            .map_err(|error| CliError::file(&path, error))?;
        let mut files = table(&["file", "lines"]);
        files.add_rows(counts.into_iter().map(|(name, lines)| [name, lines.to_string()]));
        global.console().data(&summary, || files);
        Ok(())
    }

    /// Every name is a tenant, so a misspelt one would give empty files.
    async fn check_exists(&self, client: &Client) -> Result<(), CliError> {
        for path in [
            "/v1/items?limit=1",
            "/v1/orders?limit=1",
            "/v1/orders?limit=1&sold_from=1970-01-01T00:00:00Z",
        ] {
            if !list_in(&client.get(path).await?.body).is_empty() {
                return Ok(());
            }
        }
        let name = &self.name;
        Err(CliError::Broken(format!(
            "the tenant {name:?} has no items and no orders. `holdfast tenant list` shows all"
        )))
    }
}

/// A tenant whose log positions are hidden may not read its webhooks.
fn unless_hidden(error: CliError) -> Result<(), CliError> {
    let is_hidden =
        matches!(&error, CliError::Refused(why) if why.reason_code() == Some("positions"));
    if is_hidden { Ok(()) } else { Err(error) }
}

/// A hall or a spread item refuses the lists that it cannot have.
fn unless_inapplicable(error: CliError) -> Result<(), CliError> {
    let CliError::Refused(why) = &error else { return Err(error) };
    if matches!(&*why.slug, "validation" | "units-are-named") { Ok(()) } else { Err(error) }
}

fn list_path(item: &str, list: &str) -> String {
    item_path(item, &format!("/{list}?limit={LIST_LIMIT_MAX}"))
}

fn create_files(dir: &Path) -> Result<BTreeMap<&'static str, ExportFile>, CliError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    let mut entries =
        created.and_then(|()| dir.read_dir()).map_err(|it| CliError::file(dir, it))?;
    if entries.next().is_some() {
        return Err(CliError::file(dir, "the directory is not empty: name a new one"));
    }
    let create = |name| {
        let path = dir.join(format!("{name}.jsonl"));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
        let writer = BufWriter::new(file.map_err(|error| CliError::file(&path, error))?);
        Ok((name, ExportFile { path, writer, lines: 0 }))
    };
    FILES.into_iter().map(create).collect()
}

impl TenantExport<'_> {
    /// Three lists say which items have more than their rules, so an idle item costs no call.
    async fn write_items(&self) -> Result<(), CliError> {
        let spinner = progress::spinner("exporting the items");
        let details = [ItemDetail::Adjustments, ItemDetail::Links];
        let write_rules = async |reading| self.write_rules(reading).await;
        self.batches.for_each(&details, write_rules).await?;
        drop(spinner);
        self.for_each("stock", "/v1/stock?", async |row| self.write_stock(row).await).await?;
        let ever_sold = "/v1/sales-report?day=1970-01-01&last_day=9000-01-01&zone=UTC&";
        self.for_each("sales", ever_sold, async |row| {
            let ListedName { item } = decode(row)?;
            self.copy_list("sales", &list_path(&item, "sales"), Some(&item)).await
        })
        .await
    }

    /// Visits the entries of each page of a list concurrently.
    async fn for_each(
        &self,
        what: &str,
        list: &str,
        visit: impl AsyncFn(&Value) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        let spinner = progress::spinner(format!("exporting the {what}"));
        let at_once = self.batches.pace.calls_at_once();
        let mut done = 0;
        self.for_each_page(&format!("{list}limit={LIST_LIMIT_MAX}"), async |page| {
            let entries = stream::iter(list_in(page)).map(Ok);
            entries.try_for_each_concurrent(at_once, |entry| visit(entry)).await?;
            done += list_in(page).len();
            spinner.set_message(format!("exporting the {what}: {}", counted(done, "item")));
            Ok(())
        })
        .await
    }

    /// Visits the pages of a list, at the pace of the tenant's rate limit.
    async fn for_each_page(
        &self,
        path: &str,
        mut visit: impl AsyncFnMut(&Value) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        let visit_and_wait = async |page: &Value| {
            visit(page).await?;
            self.batches.pace.wait_for(usize::from(next_cursor(page).is_some())).await;
            Ok(())
        };
        self.batches
            .pace
            .in_turn(1, for_each_page(self.batches.client, path, visit_and_wait))
            .await
            .map(drop)
    }

    async fn write_rules(&self, reading: ItemReading) -> Result<(), CliError> {
        self.write("items", &reading.item)?;
        let ItemInfo { item, draw, .. } = reading.info()?;
        if draw.is_some() {
            self.write("draws", &of_item(self.read(&item, "draw").await?, Some(&item)))?;
        }
        if let Some(all) = reading.adjustments.as_ref().filter(|page| next_cursor(page).is_none()) {
            for adjustment in list_in(&all["adjustments"]) {
                self.write("adjustments", &of_item(adjustment.clone(), Some(&item)))?;
            }
        } else {
            let adjustments = list_path(&item, "adjustments");
            let copied = self.copy_list("adjustments", &adjustments, Some(&item)).await;
            copied.or_else(unless_inapplicable)?;
        }
        if reading.may_have_links() {
            self.copy_part("links", &item, "links").await.or_else(unless_inapplicable)?;
        }
        Ok(())
    }

    async fn write_stock(&self, row: &Value) -> Result<(), CliError> {
        self.write("stock", row)?;
        let StockRow { item, named_units, held, sold, waiting_holds, .. } = decode_stock(row)?;
        if named_units {
            self.copy_part("halls", &item, "sections").await?;
        }
        let list = format!("/v1/holds?limit={LIST_LIMIT_MAX}&item={}", path_segment(&item));
        let counts = [("waiting", waiting_holds.unwrap_or(0)), ("held", held), ("sold", sold)];
        for (state, _) in counts.into_iter().filter(|(_, count)| *count > 0) {
            self.copy_list("holds", &format!("{list}&state={state}"), Some(&item)).await?;
        }
        Ok(())
    }

    /// Writes the paid orders last, so that an order which is paid meanwhile is not missed.
    async fn write_orders(&self) -> Result<(), CliError> {
        let _spinner = progress::spinner("exporting the orders");
        let orders = format!("/v1/orders?limit={PAGE_ORDERS_MAX}");
        for state in ["held", "released", "expired"] {
            self.copy_list("orders", &format!("{orders}&state={state}"), None).await?;
        }
        self.copy_list("orders", &format!("{orders}&sold_from=1970-01-01T00:00:00Z"), None).await
    }

    async fn copy_list(&self, file: &str, path: &str, item: Option<&str>) -> Result<(), CliError> {
        let write = |entry: &Value| self.write(file, &of_item(entry.clone(), item));
        self.for_each_page(path, async |page| list_in(page).iter().try_for_each(write)).await
    }

    /// Writes an item's resource, unless its list of the same name is empty.
    async fn copy_part(&self, file: &str, item: &str, part: &str) -> Result<(), CliError> {
        let body = self.read(item, part).await?;
        if list_in(&body[part]).is_empty() {
            return Ok(());
        }
        self.write(file, &of_item(body, Some(item)))
    }

    async fn read(&self, item: &str, part: &str) -> Result<Value, CallError> {
        self.batches.pace.wait_for(1).await;
        Ok(self.batches.client.get(&item_path(item, &format!("/{part}"))).await?.body)
    }

    fn write(&self, file: &str, object: &Value) -> Result<(), CliError> {
        let mut files = self.files.borrow_mut();
        let file = files.get_mut(file).expect("`FILES` has every name");
        file.lines += 1;
        writeln!(file.writer, "{object}").map_err(|error| CliError::file(&file.path, error))
    }
}

fn of_item(mut object: Value, item: Option<&str>) -> Value {
    if let Some((members, item)) = object.as_object_mut().zip(item) {
        members.insert("item".to_owned(), item.into());
    }
    object
}
