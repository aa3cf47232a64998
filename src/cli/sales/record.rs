//! `holdfast sales record`: records paid sales on a running cluster.
//!
//! Nothing is sent unless the whole file is valid. Each sale has its placement's key, so a second
//! run completes an interrupted one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use holdfast_client::api::UNITS_MAX;
use holdfast_client::{Answered, Client};
use holdfast_ledger::{ItemName, KeyScope};
use holdfast_server::http::{CheckResult, CheckWarning};
use holdfast_server::offline::recover::{PaidSale, UnfitSale, WarnedRows};
use http::Method;
use serde::Serialize;
use serde_json::json;

use super::check::{check, check_failure};
use super::recorder::{RowProgress, RowState, SalesRecorder, items_of};
use crate::item::batches::{ItemBatches, ItemDetail};
use crate::item::outline::find_item;
use crate::json::without_nulls;
use crate::output::format::counted;
use crate::output::{Console, escape_controls};
use crate::recover::sales::read_sales;
use crate::recover::warnings::warnings;
use crate::request::{item_path, repeatable};
use crate::response::decode;
use crate::tenant::tenant_of;
use crate::{CliError, GlobalArgs};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast sales record mug --key order-7 --buyer ann --quantity 2
  holdfast sales record --from paid.csv

Pause the items first. A sale that the cluster knows changes nothing, so the command is safe to
repeat. It needs the scope `configure`, and `sell` for the column `shipped`.
Exits 1 if a sale is refused, 3 if the cluster does not answer, and 4 if a parcel was restocked
for lack of the column `returns_restock`.")]
pub(crate) struct RecordArgs {
    /// The item of one sale.
    #[arg(required_unless_present = "from", requires_all = ["key", "amount"])]
    item: Option<String>,
    /// The idempotency key of the placement.
    #[arg(long)]
    key: Option<String>,
    /// The buyer of the placement, if it had one.
    #[arg(long)]
    buyer: Option<String>,
    /// The region of the placement, if it had one.
    #[arg(long)]
    region: Option<String>,
    /// The units that were paid for.
    #[arg(long, group = "amount", value_parser = clap::value_parser!(u64).range(1..=UNITS_MAX))]
    quantity: Option<u64>,
    /// The named units that were paid for, separated by commas.
    #[arg(long, group = "amount", value_delimiter = ',', value_name = "IDS")]
    units: Vec<String>,
    /// Record the sale even if it looks like a known hold, or like a line or part of one.
    #[arg(long, conflicts_with = "from")]
    further: bool,
    /// A CSV file as for `holdfast restore --sales`, with all rows of each order: at most 128 MiB
    /// and 1,000,000 rows.
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["item", "key", "buyer", "region", "amount"]
    )]
    from: Option<PathBuf>,
}

/// The numbers of rows with each result, and the output with `--json`.
#[derive(Default, Serialize)]
struct RecordReport {
    recorded: usize,
    known: usize,
    /// Refunded rows whose keys had to be ended.
    ended: usize,
    /// Rows without a result, because the command stopped early.
    remaining: usize,
    refused: Vec<UnfitSale>,
    /// The rows whose parcels were restocked for lack of `returns_restock`.
    restock_assumed: Vec<usize>,
    #[serde(flatten)]
    warned: WarnedRows,
}

impl RecordArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let client = global.bulk_client()?;
        let console = global.console();
        let Some(file) = &self.from else {
            let RecordArgs { item, key, buyer, region, quantity, units: seats, further, .. } = self;
            let name = ItemName { tenant: String::new(), item: item.unwrap_or_default() };
            let scope = KeyScope { name, region, buyer, key: key.unwrap_or_default() };
            let quantity = quantity.unwrap_or(seats.len() as u64);
            let sale = PaidSale::new(0, scope, quantity, seats);
            let sold =
                repeatable(Box::pin(record_one(&client, &sale, further, console))).await??.body;
            console.object(&sold);
            let items = items_of(&decode(&sold)?).collect();
            return warn_of_deficits(&ItemBatches::of(&client).await, items, console).await;
        };
        let own = tenant_of(&client).await?;
        let sales = read_sales(file, global.tenant.as_deref().unwrap_or(&own), console)?;
        let mut rows = BTreeMap::new();
        let sent = repeatable(Box::pin(record_all(&sales, global, &mut rows))).await;
        let report = RecordReport::of(&sales, rows);
        report.print(console);
        sent.flatten()?;
        match (report.refused.len(), report.restock_assumed.len()) {
            (0, 0) => Ok(()),
            (0, _) => {
                Err(CliError::Attention("check the stock of the parcels that came back".into()))
            }
            (rows, _) => Err(CliError::Broken(format!(
                "{} could not be recorded: keep their items paused",
                counted(rows, "row")
            ))),
        }
    }
}

/// Records the sale of the command line.
async fn record_one(
    client: &Client,
    sale: &PaidSale,
    is_further: bool,
    console: Console,
) -> Result<Answered, CliError> {
    let PaidSale { scope: KeyScope { name, region, buyer, key }, quantity, seats, .. } = sale;
    if !is_further {
        let found = check(client, &[sale], |_| true).await.map_err(check_failure)?.rows.remove(0);
        match (found.result, found.hold) {
            (CheckResult::Known, Some(id)) => {
                return Ok(client.get(&format!("/v1/holds/{id}")).await?);
            }
            (CheckResult::Missing, _) => {}
            (CheckResult::Known | CheckResult::Doubtful | CheckResult::Pending, _) => {
                let why = escape_controls(&found.why.unwrap_or_default());
                return Err(CliError::Broken(format!(
                    "the sale is not recorded: {why}. --further skips this comparison"
                )));
            }
        }
        if found.warnings.contains(&CheckWarning::Misspelt) {
            console.message(
                "warning: a spreadsheet seems to have changed the key or the buyer, so a repeated \
                 callback would buy again. If your shop's record differs, keep the item paused, \
                 return this sale, and record the right one",
            );
        }
        if found.warnings.contains(&CheckWarning::Undated) {
            console.message(
                "warning: the item has forgotten or filed its oldest sales. If this one is \
                 forgotten, or filed in another spelling, it now counts twice: return it",
            );
        }
    }
    if region.is_none()
        && let Some(default) = default_among_several(client, &name.item).await?
    {
        console.message(&format!(
            "warning: without --region, the sale is booked to {default:?}. If it was made in \
             another region, its repeated callback can buy again: return it, and record it with \
             --region"
        ));
    }
    let path = item_path(&name.item, "/sales");
    let units = Some(seats).filter(|it| !it.is_empty());
    let body = json!({"buyer": buyer, "region": region, "quantity": quantity, "units": units});
    let body = without_nulls(body);
    Ok(client.send(Method::POST, &path, Some(&body), Some(key), client.deadline()).await?)
}

/// Names the items that have promised more units than their stock and allowance cover.
async fn warn_of_deficits(
    batches: &ItemBatches<'_>,
    items: BTreeSet<String>,
    console: Console,
) -> Result<(), CliError> {
    let names = items.iter().map(String::as_str);
    batches
        .for_each_named(names, &[ItemDetail::Availability], async |reading| {
            let stock = batches.stock(&reading).await?;
            let item = &stock.item;
            let lacking = stock.short.unwrap_or(0);
            if let short @ 1.. = lacking.saturating_sub_signed(stock.allowance.unwrap_or(0).max(0))
            {
                console.message(&format!(
                    "warning: {item:?} is short of {short}, and has {} in unpaid holds. Before you \
                 resume it, add its stock or release those holds",
                    stock.held
                ));
            }
            Ok(())
        })
        .await
}

/// Records all sales, and stops at a failure that the remaining ones would meet too.
async fn record_all(
    sales: &[PaidSale],
    global: &GlobalArgs,
    rows: &mut BTreeMap<usize, RowProgress>,
) -> Result<(), CliError> {
    let mut tenants: BTreeMap<_, Vec<_>> = BTreeMap::new();
    sales.iter().for_each(|sale| tenants.entry(&sale.scope.name.tenant).or_default().push(sale));
    for (tenant, sales) in tenants {
        let client = GlobalArgs { tenant: Some(tenant.clone()), ..global.clone() }.bulk_client()?;
        let batches = ItemBatches::of(&client).await;
        let items = SalesRecorder::run(&client, &batches.pace, &sales, rows).await?;
        warn_of_deficits(&batches, items, global.console()).await?;
        mark_missing_regions(&batches, &sales, rows).await?;
        warn_of_floors(&batches, &sales, rows, global.console()).await?;
    }
    Ok(())
}

/// Names the items of refused rows whose free units may lie in the floors of other regions.
async fn warn_of_floors(
    batches: &ItemBatches<'_>,
    sales: &[&PaidSale],
    rows: &BTreeMap<usize, RowProgress>,
    console: Console,
) -> Result<(), CliError> {
    let is_refused = |row| matches!(rows.get(&row).map(|it| &it.state), Some(RowState::Refused(_)));
    let refused = sales.iter().filter(|sale| is_refused(sale.row));
    let names = BTreeSet::from_iter(refused.map(|sale| sale.scope.name.item.as_str()));
    batches
        .for_each_named(names, &[], async |reading| {
            let found = reading.info()?;
            let item = &found.item;
            if found.regions.len() > 1 && found.regions.values().any(|region| region.floor > 0) {
                console.message(&format!(
                "warning: a sale of {item:?} cannot take the units of another region's floor. If \
                 its row lacks units, repeat the lost deliveries, or else lower the floors with \
                 `holdfast item regions`. Then repeat this command"
            ));
            }
            Ok(())
        })
        .await
}

/// Marks the rows that were just recorded without a region, on an item that has several.
async fn mark_missing_regions(
    batches: &ItemBatches<'_>,
    sales: &[&PaidSale],
    rows: &mut BTreeMap<usize, RowProgress>,
) -> Result<(), CliError> {
    let has_changed = |sale: &PaidSale| rows.get(&sale.row).is_some_and(|row| row.has_changed);
    let recorded =
        sales.iter().filter(|it| it.lacks_region() && !it.is_refunded && has_changed(it));
    let recorded = Vec::from_iter(recorded);
    let names = BTreeSet::from_iter(recorded.iter().map(|sale| sale.scope.name.item.as_str()));
    let mut with_regions = BTreeSet::new();
    batches
        .for_each_named(names, &[], async |reading| {
            let found = reading.info()?;
            with_regions.extend((found.regions.len() > 1).then_some(found.item));
            Ok(())
        })
        .await?;
    for sale in recorded {
        rows.entry(sale.row).or_default().lacks_region =
            with_regions.contains(&sale.scope.name.item);
    }
    Ok(())
}

/// Returns an item's default region, if it has others too.
async fn default_among_several(client: &Client, item: &str) -> Result<Option<String>, CliError> {
    let found = find_item(client, item).await?;
    Ok(found.filter(|found| found.regions.len() > 1).map(|found| found.default_region))
}

impl RecordReport {
    fn of(sales: &[PaidSale], mut rows: BTreeMap<usize, RowProgress>) -> RecordReport {
        let mut report = RecordReport::default();
        for sale in sales {
            let RowProgress { state, has_changed, has_parts, lacks_region, warnings } =
                rows.remove(&sale.row).unwrap_or_default();
            report
                .warned
                .assumed_parts
                .extend((has_parts && !sale.shows_parts).then_some(sale.row));
            match state {
                RowState::Open => report.remaining += 1,
                RowState::Done if !has_changed => report.known += 1,
                RowState::Done if sale.is_refunded => report.ended += 1,
                RowState::Done => report.recorded += 1,
                RowState::Refused(why) | RowState::Doubtful(why) => {
                    report.refused.push(UnfitSale::new(sale, why))
                }
            }
            let warned = &mut report.warned;
            warned.without_region.extend(lacks_region.then_some(sale.row));
            for warning in warnings {
                match warning {
                    CheckWarning::Misspelt => warned.misspelt.push(sale.row),
                    _ if !has_changed => {}
                    CheckWarning::Undated => warned.undated.push(sale.row),
                    CheckWarning::UnknownPredecessor => warned.unknown_predecessors.push(sale.row),
                    CheckWarning::RestockAssumed => report.restock_assumed.push(sale.row),
                }
            }
        }
        report
    }

    fn print(&self, console: Console) {
        warnings(&self.warned).for_each(|it| console.message(&it));
        for row in &self.restock_assumed {
            console.message(&format!(
                "warning: a parcel came back in the exchange of row {row}, and was restocked \
                 because the row has no `returns_restock`. If it was written off, remove its \
                 units before you resume their item"
            ));
        }
        console.report(&json!(self), || {
            let RecordReport { recorded, known, ended, remaining, refused, .. } = self;
            let ended = if *ended == 0 { String::new() } else { format!(", {ended} ended") };
            let line = |UnfitSale { row, item, key, why, .. }: &UnfitSale| {
                escape_controls(&format!("row {row}: key {key:?} on {item:?}: {why}")) + "\n"
            };
            let rows = refused.iter().map(line).collect::<String>();
            let refused = refused.len();
            format!(
                "{rows}{recorded} recorded, {known} known{ended}, {refused} refused, {remaining} \
                 remaining"
            )
        });
    }
}
