//! `holdfast order ship`: the report of a parcel.

use clap::Args;
use holdfast_client::{ChangeCall, Client, Reservation, ReservationState};

use super::lookup::{OrderArg, OrderStage, is_emptied};
use super::view::{note_unshipped, print_with_exchanges};
use crate::CliError;
use crate::hold::{ALREADY_DONE, send_change};
use crate::output::Console;
use crate::request::repeatable;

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
