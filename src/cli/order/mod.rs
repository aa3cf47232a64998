//! `holdfast order`: places, changes and finds orders, by their number or their id.

mod change;
mod list;
mod lookup;
mod place;
mod rules;
mod ship;
pub(super) mod view;

use clap::{Args, Subcommand};
use holdfast_client::{ConfirmOptions, ReturnOrder, path_segment};

use super::hold::{HoldArgs, Step};
use super::parse::whole_ms;
use super::request::KeyArg;
use super::{CliError, GlobalArgs};
use lookup::{OrderArg, OrderStage};

#[derive(Debug, Subcommand)]
pub(super) enum OrderVerb {
    /// Set several items aside for a buyer, all or none.
    #[command(after_help = "Examples:
  holdfast order place --buyer ann --reference o7 --line cap=1 --line concert=104.12.8,104.12.9
  holdfast order place --buyer ann --from mug/berlin,mug/lyon=2 --key o8-1   # safe to repeat")]
    Place(Box<place::PlaceOrderArgs>),
    /// Replace all lines of an unpaid order.
    ///
    /// Give the whole new list: a line that you leave out is released. The order keeps its number
    /// and its deadline, and gets a new id. After a refusal the old order stands.
    #[command(after_help = "Example:
  holdfast order edit o7 --line cap=1 --line mug=3")]
    Edit(Box<place::EditOrderArgs>),
    /// Take units of a paid order back and add lines, all or none.
    ///
    /// The order keeps its id. With the same --key, the command is safe to repeat, and a refusal is
    /// final: another attempt needs a new key.
    #[command(after_help = "Examples:
  holdfast order change o7 --return shirt/M=1 --line shirt/L=1 --key o7-c1
  holdfast order change o7 --return shirt/L=1:after-shipment:no-restock --return mug=1")]
    Change(Box<change::ChangeOrderArgs>),
    /// Take sold units back, and sell others as a new order.
    #[command(after_help = "Examples:
  holdfast order exchange o7 --return shirt/M=1 --line shirt/L=1 --after-shipment
  holdfast order exchange o7 --return concert=104.12.8 --line concert=104.12.8 --buyer bob")]
    Exchange(Box<place::ExchangeArgs>),
    /// Show one order with its lines. A number covers the same buyer's exchanges.
    #[command(
        visible_alias = "get",
        after_help = "Example:
  holdfast order show o7"
    )]
    Show(OrderArg),
    /// List all orders with a number, the newest first. Exits 1 if there is none.
    #[command(after_help = "Example:
  holdfast order find o7

For a buyer's orders, use `holdfast hold list --buyer`.")]
    Find(OrderArg),
    /// List the orders, the newest first, or the lines to pack.
    #[command(after_help = "Examples:
  holdfast order list
  holdfast order list --state held    # who has the units that are held
  holdfast order list --unshipped

After --unshipped, give `holdfast order ship` each order's id, line_count and unit_count.")]
    List(list::OrderListArgs),
    /// Extend an order's deadline, within the limits of `order rules` and of its items.
    #[command(after_help = "Example:
  holdfast order extend o7 --ttl-ms 300000")]
    Extend {
        /// New lifetime from now, in ms. Default: the order's own lifetime.
        #[arg(long, value_name = "MS", value_parser = whole_ms)]
        ttl_ms: Option<u64>,
        #[command(flatten)]
        order: KeyedOrderArgs,
    },
    /// Sell all lines of an order. An order that was edited needs its id.
    #[command(after_help = "Examples:
  holdfast order confirm o7 --reference pay-81
  holdfast order confirm o7 --reacquire        # even after expiry, if stock remains")]
    Confirm {
        /// If the order has expired, take all its units from stock again.
        #[arg(long)]
        reacquire: bool,
        /// Your reference of the payment, by which the order is found too.
        #[arg(long)]
        reference: Option<String>,
        #[command(flatten)]
        order: KeyedOrderArgs,
    },
    /// Cancel an unpaid order and free its units.
    #[command(after_help = "Example:
  holdfast order release o7 --reason 'payment failed'")]
    Release {
        /// The reason to record.
        #[arg(long)]
        reason: Option<String>,
        #[command(flatten)]
        order: KeyedOrderArgs,
    },
    /// Report that all lines have left the shelf. This is safe to repeat.
    ///
    /// Without the counts, only an order ships that is unchanged since its payment.
    #[command(after_help = "Examples:
  holdfast order ship o7
  holdfast order ship o7 --line-count 4 --unit-count 6    # as `order list --unshipped` showed it

For a part, use `holdfast hold ship` with a line's id.")]
    Ship(ship::ShipOrderArgs),
    /// Take a whole paid order back; `hold return LINE_ID` takes a part.
    ///
    /// Exits 4 if some units are still sold or were exchanged.
    #[command(after_help = "Examples:
  holdfast order return o7
  holdfast order return o7 --after-shipment    # the parcel came back

For a part, use `holdfast hold return` with a line's id.")]
    Return {
        /// Take back the shipped units too.
        #[arg(long)]
        after_shipment: bool,
        /// Write the units off instead of selling them again. A seat is blocked. A line that never
        /// ships is restocked all the same.
        #[arg(long)]
        no_restock: bool,
        #[command(flatten)]
        order: KeyedOrderArgs,
    },
    /// Show the rules for all orders of the tenant, or change the given ones.
    #[command(after_help = "Examples:
  holdfast order rules
  holdfast order rules --ttl-ms 900000 --sold-retention 400d")]
    Rules(rules::OrderRuleArgs),
}

/// The order that a command changes, and the key of the change.
#[derive(Debug, Args)]
pub(super) struct KeyedOrderArgs {
    #[command(flatten)]
    named: OrderArg,
    #[command(flatten)]
    key: KeyArg,
}

impl OrderVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = &global.client()?;
        let console = global.console();
        let change = async |order: KeyedOrderArgs, step| {
            let id = order.named.one(client, OrderStage::Any).await?.id;
            HoldArgs { id, key: order.key }.change(client, console, step).await
        };
        match self {
            OrderVerb::Place(place) => Box::pin(place.run(client, console)).await,
            OrderVerb::Edit(edit) => Box::pin(edit.run(client, console)).await,
            OrderVerb::Exchange(exchange) => Box::pin(exchange.run(client, console)).await,
            OrderVerb::Change(change) => Box::pin(change.run(client, console)).await,
            OrderVerb::List(list) => list.run(client, console).await,
            OrderVerb::Show(order) => {
                let mut bodies = Vec::new();
                for order in order.with_exchanges(client, OrderStage::Any).await? {
                    let path = format!("/v1/holds/{}", path_segment(&order.id));
                    bodies.push(client.get(&path).await?.body);
                }
                view::print_with_exchanges(console, bodies);
                Ok(())
            }
            OrderVerb::Find(order) => {
                view::print_list(console, &order.orders(client).await?);
                Ok(())
            }
            OrderVerb::Extend { ttl_ms, order } => change(order, Step::Extend { ttl_ms }).await,
            OrderVerb::Confirm { reacquire, reference, order } => {
                let mut options = ConfirmOptions::default();
                options.reacquire = reacquire;
                options.reference = reference;
                let id = order.named.to_confirm(client).await?.id;
                HoldArgs { id, key: order.key }
                    .change(client, console, Step::Confirm(options))
                    .await
            }
            OrderVerb::Release { reason, order } => change(order, Step::Release { reason }).await,
            OrderVerb::Ship(ship) => Box::pin(ship.run(client, console)).await,
            OrderVerb::Return { after_shipment, no_restock, order } => {
                let mut all = ReturnOrder::all();
                all.after_shipment = after_shipment;
                all.restock = !no_restock;
                let before = order.named.one(client, OrderStage::Paid).await?;
                let order = HoldArgs { id: before.id.clone(), key: order.key };
                let warning = order.return_units(client, console, &all).await?;
                if let Ok(Some(after)) = client.reservation(&before.id).await
                    && !after.returning
                {
                    console.message(&view::returned_between(&before, &after, all.restock));
                }
                warning.map(CliError::Attention).map_or(Ok(()), Err)
            }
            OrderVerb::Rules(rules) => Box::pin(rules.run(client, console)).await,
        }
    }
}
