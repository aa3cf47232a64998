//! `holdfast order list`: the newest orders, the paid ones by item and time, or the pick list.

use clap::Args;
use holdfast_client::{Client, PAGE_ORDERS_MAX, Reservation, path_segment};
use serde::Deserialize;
use serde_json::{Value, json};

use super::view::{line_row, note_undeliverable, order_row};
use crate::CliError;
use crate::output::format::counted;
use crate::output::{Console, present, rows};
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

/// The joined pages of `GET /v1/orders`.
#[derive(Deserialize)]
struct OrderListView {
    orders: Vec<Reservation>,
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
        let body = self.page.joined(client, &path, "orders", PAGE_ORDERS_MAX).await?;
        let OrderListView { orders, omits_old_sales, single_holds } = decode(&body)?;
        if self.unshipped {
            print_picks(console, &body, &orders);
        } else {
            print_orders(console, &body, &orders);
        }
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
        if let Some(next) = next_cursor(&body) {
            console.message(&format!("more: --cursor {next}"));
        }
        Ok(())
    }
}

fn print_orders(console: Console, body: &Value, orders: &[Reservation]) {
    let orders = Vec::from_iter(orders.iter().map(order_row));
    let mut columns = vec!["id", "state", "buyer"];
    columns.extend(present(&orders, &["reference"]));
    columns.push("placed_at");
    columns.extend(present(&orders, &["expires_at", "sold_at"]));
    columns.push("lines");
    console.data(body, || rows(&orders, &columns));
}

fn print_picks(console: Console, body: &Value, orders: &[Reservation]) {
    let picks = Vec::from_iter(orders.iter().flat_map(pick_rows));
    let mut columns =
        vec!["id", "reference", "buyer", "line_count", "unit_count", "item", "to_ship"];
    columns.extend(present(&picks, &["units", "included", "short"]));
    console.data(body, || rows(&picks, &columns));
    orders.iter().for_each(|order| note_undeliverable(console, order));
    if let waiting @ 1.. = orders.iter().filter(|order| order.short > 0).count() {
        let orders = counted(waiting, "order");
        console.message(&format!("note: {orders} should wait, because units are `short`"));
    }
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
