//! `holdfast item`: creates, changes and inspects items.

mod adjustments;
mod barcodes;
pub(super) mod batches;
mod cancel;
mod collapse;
mod create;
mod delivery;
mod draw;
mod ending;
mod export;
mod findings;
mod floors;
mod import;
pub(super) mod includes;
mod layout;
mod lookalikes;
mod mode;
mod movements;
mod moving;
pub(super) mod outline;
mod part_regions;
mod protection;
pub(super) mod resume;
pub(super) mod rules;
mod sales;
pub(super) mod sections;
pub(super) mod sheet;
mod shelves;
mod show;
mod stock;
mod waiting;

use clap::{Args, Subcommand};
use holdfast_client::Client;
use serde_json::{Map, Value};

use super::output::advice::shell_quote;
use super::request::{edit_answered, find, item_path};
use super::{CliError, GlobalArgs};
use ending::Ending;
use rules::RuleArgs;

#[derive(Debug, Subcommand)]
pub(super) enum ItemVerb {
    /// Create an item. An existing item is never changed.
    ///
    /// The command succeeds if the item exists and matches, so scripts can repeat it. If the item
    /// differs, the command is refused: use `item set` for rules and `item adjust` for the total.
    ///
    /// The number of buckets cannot be changed, so size --buckets for peak load. A region added
    /// later (`item regions --set`) brings its own buckets, for the buyers who name that region.
    /// After the sale, `item collapse` makes the item sell from one bucket.
    #[command(after_help = "Examples:
  holdfast item create ticket-1 --total 100
  holdfast item create ticket-1 --total 100 --limit-per-buyer 2 --ttl-ms 600000
  holdfast item create ticket-1 --total 10000 --buckets 4
  holdfast item create ticket-1 --total 100 --region eu=60:10:2 --region us=40:15:2
  holdfast item create weekend --total 1000 --includes saturday --includes sunday")]
    Create(Box<create::CreateArgs>),
    /// Change the given rules of an item and keep the others.
    #[command(after_help = "Example:
  holdfast item set ticket-1 --limit-per-buyer 4")]
    Set {
        /// The item's id.
        item: String,
        /// Accepted only to point the user to `item adjust`.
        #[arg(long, hide = true, value_name = "UNITS")]
        total: Option<String>,
        #[command(flatten)]
        rules: Box<RuleArgs>,
    },
    /// Show an item's definition and layout, and the shelf of a tracked item.
    #[command(
        visible_alias = "show",
        after_help = "Example:
  holdfast item get ticket-1"
    )]
    Get(ItemArg),
    /// List the tenant's items.
    #[command(after_help = "Example:
  holdfast item list --json | jq -r '.items[].item'")]
    List,
    /// Create items from a CSV file with the columns `item` and `total`, or record a count.
    ///
    /// The whole file is checked first. The command is safe to repeat: an equal item is left alone,
    /// and a different one is reported (exit code 1) and changed only with --update. The total
    /// includes held and sold units. A file without `total` changes only rules.
    ///
    /// A sign of wrong stock stops the command before any write. Use --dry-run to see the changes.
    ///
    /// Optional columns: limit_per_buyer, buyer_required, opens_at, closes_at, ttl_ms, max_ttl_ms,
    /// max_extends, max_lifetime_ms, buckets, metadata, sold_retention_ms, holdfast_ships,
    /// limit_period_ms.
    ///
    /// For a shop's own file, name its columns with --column. The refusal of an export of Shopify,
    /// WooCommerce, Square or Magento prints the flags that it needs.
    #[command(after_help = "Examples:
  holdfast item import stock.csv
  holdfast item import stock.csv --update --dry-run
  holdfast item import shop.csv --column item=SKU --column total=Quantity --skip-invalid
  holdfast item import --count sheet.csv
  holdfast item import --count shop.csv --figures-from sheet.csv \\
    --column item=SKU --column item=Location --column on_hand=Quantity")]
    Import(Box<import::ImportArgs>),
    /// Write all items as CSV: their rules and their available, held and sold units, or a count
    /// sheet.
    #[command(after_help = "Examples:
  holdfast item export > stock.csv
  holdfast item export stock.csv --delimiter semicolon
  holdfast item export --count sheet.csv")]
    Export(export::ExportArgs),
    /// Show an item's sections of named units, or add and change them from a file.
    ///
    /// Create the item with --total 0 first. The file is safe to apply again: it can change
    /// categories, ranks, labels and `on_request`, and block units. It never unblocks a unit (see
    /// `unit unblock`) or removes a section, and a section's units are fixed once it exists. The
    /// whole file is checked first: if it has an error, nothing is changed.
    #[command(after_help = r#"Examples:
  holdfast item sections concert --file hall.json
  holdfast item sections concert --file seats.csv --column section=Sector --dry-run
  holdfast item sections concert --json > hall.json

hall.json:
  {"sections": [{"section": "104", "category": "gold",
                 "rows": [{"row": "12", "numbers": [1, 40]}, {"row": "W", "names": ["A"]}]}]}"#)]
    Sections(sections::SectionsArgs),
    /// Change an item's total, or set its allowance.
    ///
    /// The first allowance makes the item tracked, for good. With --on-hand, the command does the
    /// same as `item count`.
    #[command(after_help = "Examples:
  holdfast item adjust ticket-1 --delta 50 --reason 'second batch'
  holdfast item adjust ticket-1 --delta -10 --reason damaged
  holdfast item adjust cup/lyon --delta -5 --only-free --reason 'van 12'
  holdfast item adjust ticket-1 --delta -10 --region eu        # an item with several regions
  holdfast item adjust ticket-1 --set-total 140 --if-match 7   # 7: from `item get`
  holdfast item adjust mug --allowance 50 --if-match 8         # pre-orders
  holdfast item adjust mug --allowance -2 --if-match 9         # safety stock")]
    Adjust(adjustments::AdjustArgs),
    /// Report a count of an item's shelf.
    ///
    /// First read `shipped` and `revision` with `item availability`, then count the shelf, then
    /// send all three. Sales and shipments can go on meanwhile. The first count makes the item
    /// tracked, for good. For many items, use `item export --count` and `item import --count`.
    #[command(after_help = "Example:
  holdfast item availability mug    # shows shipped 4 and revision 7
  holdfast item count mug --on-hand 3 --shipped 4 --if-match 7")]
    Count(adjustments::ShelfCountArgs),
    /// Move free units from one item to another, in one step.
    ///
    /// The parts of a bundle do not follow it: move each of them too.
    #[command(after_help = "Example:
  holdfast item move mug/berlin mug/lyon --quantity 5 --reason 'van 12' --key van-12")]
    Move(moving::MoveItemArgs),
    /// Add the units of a delivery note, all or none.
    ///
    /// The note is a CSV file with the columns `item` and `quantity`, or usual headers such as SKU
    /// and Qty. The command is safe to repeat: an item gets each --number once.
    #[command(after_help = "Examples:
  holdfast item receive note.csv --number acme-4711 --dry-run
  holdfast item receive note.csv --number acme-4711 --regions
  holdfast item receive note.csv --number acme-4711 --item-suffix /berlin \\
    --column item='Your code' --column quantity=Packed --subtract Damaged")]
    Receive(Box<delivery::ReceiveArgs>),
    /// List the changes of an item's total, newest first: time, delta and reason.
    #[command(after_help = "Example:
  holdfast item adjustments ticket-1")]
    Adjustments(adjustments::ListAdjustments),
    /// List the sales, shipments, returns, deliveries and counts that explain an item's stock.
    ///
    /// The newest come first. The list reaches as far back as the contacted node's events.
    #[command(after_help = "Examples:
  holdfast item movements mug
  holdfast item movements mug --csv > mug.csv

With --csv, it exits 4 if the node lacks older movements, or a row lacks its units.")]
    Movements(movements::MovementsArgs),
    /// Show an item's draw, set its value, or print its key.
    ///
    /// A draw admits buyers in a random order that anyone can check. Add one with `item create
    /// --draw-source`, publish its commitment, and set its value before the sale opens.
    #[command(after_help = "Examples:
  holdfast item draw ticket-1
  holdfast item draw ticket-1 --value 5f0c9e41b7a2d836
  holdfast item draw ticket-1 --buyer ann
  holdfast item draw ticket-1 --key")]
    Draw(draw::DrawArgs),
    /// Stop granting holds until `resume`.
    #[command(after_help = "Example:
  holdfast item pause ticket-1")]
    Pause(ItemArg),
    /// Grant holds again after `pause`, for one item or for all that a file lists.
    ///
    /// With --from, the whole file is checked first. A row that fails does not stop the others,
    /// and the command is safe to interrupt and to repeat. It exits 1 if an item was refused, and
    /// 3 if the result for an item is unknown.
    #[command(after_help = "Examples:
  holdfast item resume ticket-1
  holdfast item resume --from restored.resume.csv
  holdfast item export --tenant shop | holdfast item resume --tenant shop --from -")]
    Resume(resume::ResumeArgs),
    /// Stop granting holds permanently. Open holds can still be confirmed.
    ///
    /// A closed item cannot be reopened. To stop selling temporarily, use `pause`; to end its
    /// unpaid orders too, use `cancel`. The command first names the bundles, orders, holds, waits,
    /// draw and links that depend on the item.
    #[command(after_help = "Example:
  holdfast item close ticket-1 --yes")]
    Close {
        #[command(flatten)]
        named: ItemArg,
        /// Do not ask. A script needs this.
        #[arg(long, short)]
        yes: bool,
    },
    /// Call off an item's sale for good, and release its unpaid orders.
    ///
    /// Nothing sells afterwards, also not through a bundle, an edit or a late payment. Paid orders
    /// stay paid, and the command counts them. It is safe to repeat.
    #[command(after_help = "Examples:
  holdfast item cancel berlin-may-4 --dry-run
  holdfast item cancel berlin-may-4 --yes")]
    Cancel(cancel::CancelArgs),
    /// List an item's sales, oldest first. Filed ones are included.
    #[command(after_help = "Examples:
  holdfast item sales berlin-may-4
  holdfast item sales mug --sold-from 2027-01-01T00:00:00Z --csv > mug.csv")]
    Sales(sales::ItemSalesArgs),
    /// Return every sale of a cancelled item, and list them for their refunds.
    ///
    /// The other lines of an order, and the other parts of a bundle, stay sold. The command is safe
    /// to interrupt and to repeat: a sale comes back once, and every run lists all that have. It
    /// exits 4 if shipped units stay sold.
    #[command(after_help = "Examples:
  holdfast item return berlin-may-4 --dry-run
  holdfast item return berlin-may-4 --yes --csv > refunds.csv")]
    Return(sales::BulkReturnArgs),
    /// Delete an item without open holds or unshipped sales. Its other sales are erased with it.
    ///
    /// The command first names the bundles, orders, draw and links that depend on the item.
    #[command(after_help = "Example:
  holdfast item delete ticket-1")]
    Delete {
        /// The item's id.
        item: String,
        /// Delete only if the item still has this revision (from `item get`).
        #[arg(long, value_name = "REVISION")]
        if_match: Option<u64>,
        /// Erase paid sales too that have not shipped, or that never ship.
        #[arg(long)]
        erase_sales: bool,
        /// Do not ask if something depends on the item. A script needs this then.
        #[arg(long, short)]
        yes: bool,
    },
    /// Show how many units are available.
    #[command(after_help = "Examples:
  holdfast item availability ticket-1
  holdfast item availability ticket-1 --linearizable --buckets --json")]
    Availability {
        /// The item's id.
        item: String,
        /// Read current figures instead of the contacted node's, which may be stale.
        #[arg(long)]
        linearizable: bool,
        /// Show each bucket.
        #[arg(long)]
        buckets: bool,
        /// Show the state and the available units for a buyer of this region.
        #[arg(long)]
        region: Option<String>,
    },
    /// Show the stock of several items, from the contacted node's replicas.
    ///
    /// Exits 1 if a named item does not exist; the others are still shown.
    #[command(after_help = "Examples:
  holdfast item stock mug cup poster
  holdfast item stock camera tripod --region us
  holdfast item stock --prefix mug/ --json")]
    Stock(stock::StockArgs),
    #[command(flatten)]
    Layout(layout::LayoutVerb),
    /// Collapse a spread item to one bucket, for good, while it sells.
    ///
    /// Afterwards it is edited, counted and waited for like any other item. Old holds, keys and
    /// limits stay valid, and floors end. Shows the plan first, and asks on a terminal.
    ///
    /// Exits 0 once all shards have the collapse and the free stock is in bucket 0. Safe to repeat.
    #[command(after_help = "Examples:
  holdfast item collapse ticket-1 --dry-run
  holdfast item collapse ticket-1 --yes")]
    Collapse(collapse::CollapseArgs),
    /// Show an item's conservation sums. Exits 1 if they do not balance.
    #[command(after_help = "Example:
  holdfast item audit ticket-1 && echo 'every unit is accounted for'")]
    Audit(ItemArg),
}

#[derive(Debug, Args)]
pub(super) struct ItemArg {
    /// The item's id.
    item: String,
}

/// The fields of an item's definition that `PUT` accepts.
const DEFINITION: &[&str] = &[
    "hold",
    "limit_per_buyer",
    "limit_period_ms",
    "buyer_required",
    "sale",
    "metadata",
    "waiting",
    "draw",
    "includes",
    "sold_retention_ms",
    "ships",
];

impl ItemVerb {
    /// Returns whether the verb may take long or ask a question, and shows its own progress.
    pub(super) fn shows_progress(&self) -> bool {
        self.is_bulk()
            || matches!(self, ItemVerb::Close { .. } | ItemVerb::Delete { .. })
            || matches!(self, ItemVerb::Cancel(_) | ItemVerb::Sales(_) | ItemVerb::Return(_))
            || matches!(
                self,
                ItemVerb::Movements(_) | ItemVerb::Sections(_) | ItemVerb::Collapse(_)
            )
    }

    /// Returns whether the verb makes concurrent calls for the rows of a file.
    fn is_bulk(&self) -> bool {
        matches!(self, ItemVerb::Import(_) | ItemVerb::Export(_) | ItemVerb::Receive(_))
            || matches!(self, ItemVerb::Resume(resume) if resume.has_file())
    }

    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = if self.is_bulk() { global.bulk_client()? } else { global.client()? };
        let console = global.console();
        let body = match self {
            ItemVerb::Create(create) => create.run(&client, console).await?,
            ItemVerb::Set { item, total: Some(total), .. } => {
                let item = shell_quote(&item);
                return Err(CliError::Usage(format!(
                    "`item set` cannot change the total: use `holdfast item adjust {item}` with \
                     `--delta UNITS`, or with `--set-total {total} --if-match REVISION`"
                )));
            }
            ItemVerb::Set { item, total: None, rules } => {
                let changed = set(&client, &item, &rules).await?;
                Box::pin(rules.warn_of_orders(&client, &changed, console)).await;
                Box::pin(part_regions::warn_of_item(&client, &changed, console)).await;
                changed
            }
            ItemVerb::Get(ItemArg { item }) => show::read(&client, &item).await?,
            ItemVerb::Sections(args) => return Box::pin(args.run(&client, console)).await,
            ItemVerb::List => return show::list(&client, console).await,
            ItemVerb::Import(import) => return import.run(&client, console).await,
            ItemVerb::Export(export) => return export.run(&client, console).await,
            ItemVerb::Adjust(adjust) => adjust.run(&client, console).await?,
            ItemVerb::Count(count) => count.into_adjustment().run(&client, console).await?,
            ItemVerb::Move(args) => return Box::pin(args.run(&client, console)).await,
            ItemVerb::Receive(args) => return Box::pin(args.run(&client, console)).await,
            ItemVerb::Adjustments(list) => return list.run(&client, console).await,
            ItemVerb::Movements(list) => return Box::pin(list.run(&client, console)).await,
            ItemVerb::Draw(draw) => return draw.run(&client, console).await,
            ItemVerb::Pause(ItemArg { item }) => mode::set(&client, &item, "/pause").await?,
            ItemVerb::Resume(resume) => return Box::pin(resume.run(&client, &global)).await,
            ItemVerb::Close { named: ItemArg { item }, yes } => {
                return Box::pin(Ending::Close.run(&item, yes, &global)).await;
            }
            ItemVerb::Cancel(args) => return Box::pin(args.run(&client, console)).await,
            ItemVerb::Sales(args) => return Box::pin(args.run(&client, console)).await,
            ItemVerb::Return(args) => return Box::pin(args.run(&client, console)).await,
            ItemVerb::Delete { item, if_match, erase_sales, yes } => {
                return Box::pin(Ending::Delete { if_match, erase_sales }.run(&item, yes, &global))
                    .await;
            }
            ItemVerb::Availability { item, linearizable, buckets, region } => {
                let consistency = if linearizable { "linearizable" } else { "local" };
                let detail = if buckets { "&detail=buckets" } else { "" };
                let region = stock::region_query(region.as_deref());
                let tail = format!("/availability?consistency={consistency}{detail}{region}");
                client.get(&item_path(&item, &tail)).await?.body
            }
            ItemVerb::Stock(stock) => return stock.run(&client, console).await,
            ItemVerb::Layout(verb) => return verb.run(&client, console).await,
            ItemVerb::Collapse(args) => return Box::pin(args.run(&client, console)).await,
            ItemVerb::Audit(ItemArg { item }) => {
                return super::audit::show_item(&client, console, &item).await;
            }
        };
        console.object(&body);
        Ok(())
    }
}

/// Applies the rules by read-modify-write, conditional on the item's revision.
async fn set(client: &Client, item: &str, rules: &RuleArgs) -> Result<Value, CliError> {
    let with_rules = |current: &Value| {
        let mut definition = definition_of(current);
        rules.write_into(&mut definition);
        Ok(definition.into())
    };
    let path = item_path(item, "");
    let edit = async || edit_answered(client, &path, &with_rules).await;
    Box::pin(mode::on_every_shard(client, edit().await?, edit)).await
}

/// Returns the fields of an item that `PUT` would reset if they were left out.
pub(super) fn definition_of(item: &Value) -> Map<String, Value> {
    let mut fields = item.as_object().cloned().unwrap_or_default();
    fields.retain(|name, value| DEFINITION.contains(&name.as_str()) && !value.is_null());
    fields
}
