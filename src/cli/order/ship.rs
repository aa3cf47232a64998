//! `holdfast order ship`: the report of a parcel.

use clap::Args;
use holdfast_client::{ChangeCall, Client};

use super::lookup::{OrderArg, OrderStage};
use super::view::note_unshipped;
use crate::CliError;
use crate::hold::{send_change, show_change};
use crate::output::Console;
use crate::request::repeatable;

#[derive(Debug, Args)]
pub(crate) struct ShipOrderArgs {
    #[command(flatten)]
    named: OrderArg,
    /// The order's line_count when you packed it; later lines stay. An order that has changed since
    /// its payment needs both counts.
    #[arg(long, value_name = "N", requires = "unit_count")]
    line_count: Option<usize>,
    /// The order's unit_count when you packed it. The command fails if units were cancelled since.
    #[arg(long, value_name = "N", requires = "line_count")]
    unit_count: Option<u64>,
    /// The units have left, although the shelf's figure lacks them.
    #[arg(long)]
    have_left: bool,
}

impl ShipOrderArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let (order, call) = match self.line_count.zip(self.unit_count) {
            Some((lines, units)) => {
                let order = self.named.one(client, OrderStage::Paid).await?;
                (order, ChangeCall::of_parcel(lines, units))
            }
            None => (self.named.to_ship(client).await?, ChangeCall::of_shipment(None, true)),
        };
        let shipping = send_change(client, &order.id, call.have_left(self.have_left));
        note_unshipped(console, &show_change(console, repeatable(shipping).await?)?);
        Ok(())
    }
}
