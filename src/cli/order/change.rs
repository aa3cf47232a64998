//! `holdfast order change`: returns units of a paid order and appends lines.
//!
//! The body depends only on the flags and the order's regions, so a repeat sends the same one.

use clap::Args;
use holdfast_client::{Client, LineReturn, OrderChange, PurchaseLine, Reservation};
use holdfast_ledger::HoldId;
use serde_json::json;

use super::KeyedOrderArgs;
use super::lookup::OrderStage;
use super::place::{choice, keep_regions, set_region};
use super::view::print_hold;
use crate::CliError;
use crate::hold::ALREADY_DONE;
use crate::hold::place::{line, units_of};
use crate::output::Console;
use crate::request::with_key;

#[derive(Debug, Args)]
pub(crate) struct ChangeOrderArgs {
    /// Units to take back, by item or by the line's id, like mug=1 or concert=104.12.8
    /// (repeatable). Append :after-shipment or :no-restock for that flag on this return alone.
    #[arg(long = "return", value_name = "ITEM=UNITS", value_parser = returned,
        required_unless_present_any = ["lines", "choices"])]
    returns: Vec<LineReturn>,
    /// An item to add, with its quantity or seats, like cap=2 (repeatable).
    #[arg(long = "line", value_name = "ITEM=UNITS", value_parser = line)]
    lines: Vec<PurchaseLine>,
    /// A line from the first of up to 8 items that has its quantity, like mug/berlin,mug/lyon=2
    /// (repeatable).
    #[arg(long = "from", value_name = "ITEMS=UNITS", value_parser = choice)]
    choices: Vec<PurchaseLine>,
    /// The region of the new lines, if the buyer's own has closed. Default: that of the old lines.
    #[arg(long)]
    region: Option<String>,
    /// Take back shipped units instead of unshipped ones.
    #[arg(long, requires = "returns")]
    after_shipment: bool,
    /// Write the returned units off instead of selling them again.
    #[arg(long, requires = "returns")]
    no_restock: bool,
    #[command(flatten)]
    order: KeyedOrderArgs,
}

fn returned(text: &str) -> Result<LineReturn, String> {
    if let Some(rest) = text.strip_suffix(":after-shipment") {
        return returned(rest).map(LineReturn::after_shipment);
    } else if let Some(rest) = text.strip_suffix(":no-restock") {
        return returned(rest).map(LineReturn::without_restock);
    }
    let (name, units) = units_of(text, "mug=1")
        .map_err(|rule| format!("{rule}. Only :after-shipment and :no-restock may follow"))?;
    Ok(match name.parse::<HoldId>() {
        Ok(_) => LineReturn::of_line(name, units),
        Err(_) => LineReturn::of_item(name, units),
    })
}

impl ChangeOrderArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let mut change = OrderChange::default();
        change.returns = self.returns;
        for units in &mut change.returns {
            units.after_shipment |= self.after_shipment;
            units.restock &= !self.no_restock;
        }
        let lines = self.lines.into_iter();
        change.lines = lines.chain(self.choices).collect();
        let Reservation { id, lines, .. } =
            self.order.named.one(client, OrderStage::Changeable).await?;
        let is_returned = |line: &&Reservation| {
            let mut names = change.returns.iter().flat_map(|it| it.item.iter().chain(&it.hold));
            names.any(|name| [&line.item, &line.id].contains(&name))
        };
        if self.no_restock
            && let Some(line) = lines.iter().filter(is_returned).find(|it| !it.ships)
        {
            return Err(CliError::Usage(format!(
                "--no-restock would destroy units of {:?}, which never ships. Leave the flag out, \
                 and append :no-restock to each --return that is to be written off",
                line.item
            )));
        }
        match &self.region {
            Some(region) => set_region(client, region, &mut change.lines).await?,
            None => keep_regions(client, &lines, &mut change.lines).await?,
        }
        let key = self.order.key.or_fresh(client);
        let changing = client.change_order(&id, &change, &key, client.deadline());
        let order = with_key(&key, changing).await??;
        print_hold(console, &json!(order));
        if order.replayed {
            console.message(ALREADY_DONE);
        }
        Ok(())
    }
}
