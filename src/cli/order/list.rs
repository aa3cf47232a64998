//! `holdfast order list`: the newest orders, the paid ones by item and time, or the pick list.

use std::io;

use clap::Args;
use holdfast_client::{Client, PAGE_ORDERS_MAX, Reservation, path_segment};
use serde::Deserialize;
use serde_json::{Value, json};

use super::view::{line_row, order_row, undeliverable_note};
use crate::CliError;
use crate::output::Console;
use crate::output::format::counted;
use crate::output::listing::ListPrinter;
use crate::output::spool::Spool;
use crate::request::{PageArgs, next_cursor};
use crate::response::decode;
use crate::sales::SoldRange;

#[derive(Debug, Args)]
pub(crate) struct OrderListArgs {
    /// List only the orders in this state.
    #[arg(long, value_parser = ["held", "sold", "released", "expired", "returned"])]
    state: Option<String>,
    /// List the lines that have units to ship, the oldest order first.
    #[arg(long, conflicts_with = "state")]
    unshipped: bool,
    /// List the paid orders with this item, oldest first. Filed ones are included.
    #[arg(long, conflicts_with_all = ["state", "unshipped"])]
    item: Option<String>,
    #[command(flatten)]
    range: SoldRange,
    #[command(flatten)]
    page: PageArgs,
}

const ORDER_COLUMNS: [&str; 8] =
    ["id", "state", "buyer", "reference", "placed_at", "expires_at", "sold_at", "lines"];
const PICK_COLUMNS: &str =
    "id reference buyer line_count unit_count item to_ship units included short";

/// The members of a page of `GET /v1/orders` that say what the list lacks.
#[derive(Deserialize)]
struct OrderPageOutline {
    #[serde(default)]
    omits_old_sales: bool,
    #[serde(default)]
    single_holds: usize,
}

impl OrderListArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let filter = match self.state {
            Some(state) => format!("state={state}"),
            None => format!("unshipped={}", self.unshipped),
        };
        let item = self.item.map_or_default(|item| format!("&item={}", path_segment(&item)));
        let path = format!("/v1/orders?{filter}{item}{}", self.range.query());
        let page = self.page;
        let rest = if self.unshipped {
            print_picks(client, console, page, &path).await?
        } else {
            print_orders(client, console, page, &path).await?
        };
        let OrderPageOutline { omits_old_sales, single_holds } = decode(&rest)?;
        if single_holds > 0 {
            let holds = counted(single_holds, "paid single hold");
            console.message(&format!(
                "note: {holds} must ship too. See `holdfast hold list --unshipped`"
            ));
        }
        if omits_old_sales {
            console.message(
                "note: this list leaves out the paid orders that are past their retention. \
                 --item and --sold-from list filed ones too",
            );
        }
        if let Some(next) = next_cursor(&rest) {
            console.message(&format!("more: --cursor {next}"));
        }
        Ok(())
    }
}

/// Returns the other members of the last page.
async fn print_orders(
    client: &Client,
    console: Console,
    page: PageArgs,
    path: &str,
) -> Result<Value, CliError> {
    let list = ListPrinter::new(console, None, &ORDER_COLUMNS);
    let mut list = list.with_optional(&["reference", "expires_at", "sold_at"]);
    let push = |order: &Value| list.push_as(order, || Ok([order_row(&decode(order)?)]));
    let rest = page.for_each(client, path, "orders", PAGE_ORDERS_MAX, push).await?;
    list.print("orders", &rest)?;
    Ok(rest.into())
}

/// As [`print_orders`], for the pick list.
async fn print_picks(
    client: &Client,
    console: Console,
    page: PageArgs,
    path: &str,
) -> Result<Value, CliError> {
    let list = ListPrinter::new(console, None, &Vec::from_iter(PICK_COLUMNS.split(' ')));
    let mut list = list.with_optional(&["units", "included", "short"]);
    // Each note as a JSON string.
    let mut notes = Spool::default();
    let mut waiting = 0;
    let push = |entry: &Value| {
        let order: Reservation = decode(entry)?;
        waiting += usize::from(order.short > 0);
        if let Some(note) = undeliverable_note(&order) {
            notes.push(&json!(note).to_string())?;
        }
        list.push_as(entry, || Ok(pick_rows(&order)))
    };
    let rest = page.for_each(client, path, "orders", PAGE_ORDERS_MAX, push).await?;
    list.print("orders", &rest)?;
    for note in notes.lines()? {
        console.message(&serde_json::from_str::<String>(&note?).map_err(io::Error::from)?);
    }
    if waiting > 0 {
        let orders = counted(waiting, "order");
        console.message(&format!("note: {orders} should wait, because units are `short`"));
    }
    Ok(rest.into())
}

/// Returns a row for each line to pack. An order with an erased or a distant line may have none,
/// and still needs its `ship`.
fn pick_rows(order: &Reservation) -> Vec<Value> {
    let lines = order.lines.iter().filter(|line| line.to_ship > Some(0) || line.short > 0);
    let mut picks = Vec::from_iter(lines.map(line_row));
    picks.resize(picks.len().max(1), Value::Null);
    for pick in &mut picks {
        pick["id"] = json!(order.id);
        pick["reference"] = json!(order.reference);
        pick["buyer"] = json!(order.buyer);
        pick["line_count"] = json!(order.line_count);
        pick["unit_count"] = json!(order.unit_count);
    }
    picks
}
