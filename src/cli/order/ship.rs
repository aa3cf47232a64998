//! `holdfast order list --unshipped` and `ship`: the pick list, and the report of a parcel.

use clap::Args;
use holdfast_client::{ChangeCall, Client, PAGE_ORDERS_MAX, Reservation, ReservationState};
use serde_json::{Value, json};

use super::lookup::{OrderArg, OrderStage, is_emptied};
use super::view::{line_row, note_undeliverable, note_unshipped, print_with_exchanges};
use crate::CliError;
use crate::hold::{ALREADY_DONE, send_change};
use crate::output::format::counted;
use crate::output::{Console, present, rows};
use crate::request::{PageArgs, next_cursor, repeatable};
use crate::response::decode;

#[derive(Debug, Args)]
pub(crate) struct ShipOrderArgs {
    #[command(flatten)]
    named: OrderArg,
    /// Ship only the first N lines of one order: its line_count when you packed it. An order that
    /// got further lines after a shipment needs this.
    #[arg(long, value_name = "N", requires = "unit_count")]
    line_count: Option<usize>,
    /// The order's unit_count when you packed it. The command fails if units were cancelled since.
    #[arg(long, value_name = "N", requires = "line_count")]
    unit_count: Option<u64>,
}

impl ShipOrderArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut orders = match self.line_count {
            Some(_) => vec![self.named.one(client, OrderStage::Paid).await?],
            None => self.named.with_exchanges(client, OrderStage::Paid).await?,
        };
        orders.retain(|order| !is_emptied(order) || order.shipped > 0);
        if orders.iter().any(|order| order.state == ReservationState::Sold) {
            orders.retain(|order| order.state == ReservationState::Sold);
        } else if orders.is_empty() {
            let cause = "there is nothing to ship: every line was returned or exchanged";
            return Err(CliError::Broken(cause.to_owned()));
        }
        let ship = async |order: &Reservation| {
            let call = match self.line_count.zip(self.unit_count) {
                Some((lines, units)) => ChangeCall::of_parcel(lines, units),
                None => ChangeCall::of_shipment(None, true),
            };
            Ok::<_, CliError>(repeatable(send_change(client, &order.id, call)).await??)
        };
        let mut answers = Vec::new();
        for order in &orders {
            answers.push(ship(order).await?);
            for Reservation { item, short, .. } in order.lines.iter().filter(|it| it.short > 0) {
                console.message(&format!(
                    "warning: the shelf lacks {short} of {item:?} for this order, and they now \
                     count as shipped. Unless they have really left, lower the allowance by as \
                     many until they do, or the next count sells them again"
                ));
            }
            if orders.len() > 1 {
                console.message(&format!("{} has shipped", order.id));
            }
        }
        if answers.iter().all(|answer| answer.replayed) {
            console.message(ALREADY_DONE);
        }
        // The earlier answers still say that an exchange has not shipped.
        for (order, answer) in orders.iter().zip(&mut answers).rev().skip(1) {
            *answer = ship(order).await?;
        }
        let mut bodies = Vec::new();
        for answer in answers {
            bodies.push(answer.parse().map_err(CliError::Usage)?);
            note_unshipped(console, &answer.into_reservation()?);
        }
        print_with_exchanges(console, bodies);
        Ok(())
    }
}

pub(super) async fn list(
    client: &Client,
    console: Console,
    page: PageArgs,
) -> Result<(), CliError> {
    let body = page.joined(client, "/v1/orders?unshipped=true", "orders", PAGE_ORDERS_MAX).await?;
    let orders: Vec<Reservation> = decode(&body["orders"])?;
    let picks = Vec::from_iter(orders.iter().flat_map(pick_rows));
    let mut columns =
        vec!["id", "reference", "buyer", "line_count", "unit_count", "item", "to_ship"];
    columns.extend(present(&picks, &["units", "included", "short"]));
    console.data(&body, || rows(&picks, &columns));
    orders.iter().for_each(|order| note_undeliverable(console, order));
    if let waiting @ 1.. = orders.iter().filter(|order| order.short > 0).count() {
        let orders = counted(waiting, "order");
        console.message(&format!("note: {orders} should wait, because units are `short`"));
    }
    if let Some(next) = next_cursor(&body) {
        console.message(&format!("more: --cursor {next}"));
    }
    Ok(())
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
