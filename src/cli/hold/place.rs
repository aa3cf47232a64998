//! `holdfast hold place`: counted units, seats, carts, waits and replacements.

use clap::Args;
use holdfast_client::{
    Client, PlaceCall, Purchase, PurchaseLine, Reservation, ReservationState, Selection, SoldUnits,
};
use serde_json::Value;

use super::{not_placed, why_paid};
use crate::CliError;
use crate::output::Console;
use crate::parse::{quantity, span_ms, whole_ms};
use crate::request::{KeyArg, with_key};
use crate::response::decode;

/// The flags that exclude `--returns`. Beside one of them, clap would waive a `requires`.
const NO_EXCHANGE: [&str; 3] = ["replaces", "wait", "lines"];

#[derive(Debug, Args)]
pub(crate) struct PlaceArgs {
    /// The item's id.
    item: String,
    /// Number of units. Default: 1, or the number of --unit flags, or the quantity of --returns.
    #[arg(long, value_parser = quantity, allow_negative_numbers = true)]
    quantity: Option<u64>,
    /// The buyer's id.
    #[arg(long)]
    buyer: Option<String>,
    /// The buyer's region.
    #[arg(long)]
    region: Option<String>,
    /// Lifetime of the hold, in ms.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    ttl_ms: Option<u64>,
    /// If too few units are free, join the item's waiting list for this long, like 15m or 1h.
    /// The command returns at once.
    #[arg(long, value_name = "TIME", value_parser = span_ms, requires = "buyer")]
    wait: Option<u64>,
    /// Your own reference, such as a cart or order id.
    #[arg(long)]
    reference: Option<String>,
    /// Take this unit, like 104.12.8 (repeatable): all of them or none.
    #[arg(long = "unit", value_name = "UNIT",
        conflicts_with_all = ["category", "section", "row", "adjacent"])]
    units: Vec<String>,
    /// Take the best units of this category.
    #[arg(long)]
    category: Option<String>,
    /// Take the best units of this section.
    #[arg(long)]
    section: Option<String>,
    /// Take the best units of this row.
    #[arg(long)]
    row: Option<String>,
    /// Take only units that are side by side.
    #[arg(long)]
    adjacent: bool,
    /// Add an item to make a cart, like parking=1 or late-show=104.12.8,104.12.9 (repeatable).
    #[arg(long = "line", value_name = "ITEM=UNITS", value_parser = line, requires = "buyer")]
    lines: Vec<PurchaseLine>,
    /// Release this unsold hold of the item in the same step. Its units count as free for this
    /// placement alone, and it stays as it is if the placement is refused.
    #[arg(long, value_name = "HOLD", conflicts_with_all = ["returns", "wait", "lines"])]
    replaces: Option<String>,
    /// As --replaces, for sold units, like hld_...=1 or hld_...=104.12.8,104.12.9.
    #[arg(long, value_name = "HOLD=UNITS", value_parser = sold_units,
        conflicts_with_all = ["wait", "lines"])]
    returns: Option<SoldUnits>,
    /// With --returns: sell the new hold in the same step, so that it cannot expire.
    #[arg(long, requires = "returns", conflicts_with_all = NO_EXCHANGE)]
    confirm: bool,
    /// With --returns: only hold the units, which go on sale if the hold expires.
    #[arg(long, requires = "returns", conflicts_with = "confirm")]
    no_confirm: bool,
    /// With --returns: take back shipped units instead of unshipped ones.
    #[arg(long, requires = "returns", conflicts_with_all = NO_EXCHANGE)]
    after_shipment: bool,
    /// With --returns: write the old units off. The new hold then needs others.
    #[arg(long, requires = "returns", conflicts_with_all = NO_EXCHANGE)]
    no_restock: bool,
    #[command(flatten)]
    key: KeyArg,
}

/// Parses `name=quantity` or `name=unit,unit`. Every unit's id has a dot.
pub(crate) fn units_of<'a>(text: &'a str, example: &str) -> Result<(&'a str, Selection), String> {
    let parts = text.rsplit_once('=').filter(|(name, _)| !name.is_empty());
    let (name, units) = parts.ok_or_else(|| format!("must look like {example}"))?;
    let selection = if units.contains('.') {
        Selection::named(units.split(',').map(str::trim))
    } else {
        Selection::any(quantity(units).map_err(|rule| format!("the quantity {rule}"))?)
    };
    Ok((name, selection))
}

pub(crate) fn line(text: &str) -> Result<PurchaseLine, String> {
    let (item, selection) = units_of(text, "parking=1 or late-show=104.12.8,104.12.9")?;
    Ok(PurchaseLine::of(item, selection))
}

fn sold_units(text: &str) -> Result<SoldUnits, String> {
    let (hold, selection) = units_of(text, "hld_...=1 or hld_...=104.12.8,104.12.9")?;
    Ok(sold_units_of(hold, selection))
}

pub(crate) fn sold_units_of(hold: &str, selection: Selection) -> SoldUnits {
    match selection.units.is_empty() {
        true => SoldUnits::any(hold, selection.quantity),
        false => SoldUnits::named(hold, selection.units),
    }
}

impl PlaceArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let named = (!self.units.is_empty()).then_some(self.units.len() as u64);
        let returned = self.returns.as_ref().and_then(|sold| sold.quantity);
        let mut order = Purchase::default();
        order.item = Some(self.item);
        let selection = order.selection.insert(Selection::default());
        selection.quantity = self.quantity.or(named).or(returned).unwrap_or(1);
        selection.units = self.units;
        selection.adjacent = self.adjacent;
        selection.category = self.category;
        selection.section = self.section;
        selection.row = self.row;
        order.buyer = self.buyer;
        order.region = self.region;
        order.ttl_ms = self.ttl_ms;
        order.reference = self.reference;
        order.lines = self.lines;
        order.replaces = self.replaces;
        order.returns = self.returns;
        order.confirm = order.returns.is_some().then_some(self.confirm);
        if order.returns.is_some() && !self.confirm && !self.no_confirm {
            let cause = "--returns needs --confirm to sell the new hold at once, or --no-confirm \
                         to hold it for a payment. Its units go on sale if it expires";
            return Err(CliError::Usage(cause.to_owned()));
        }
        if let Some(sold) = &mut order.returns {
            sold.after_shipment = self.after_shipment;
            sold.restock = !self.no_restock;
        }
        order.wait_ms = self.wait;
        // An earlier run with this key may have had an unknown outcome.
        let key_was_used = self.key.key.is_some();
        let key = self.key.or_fresh(client);
        let call = PlaceCall { key_was_used, ..order.call(&key) };
        let placed = with_key(&key, client.place_raw(call, &order, client.deadline())).await?;
        let raw = placed.map_err(|failure| not_placed(*failure))?;
        let hold: Value = raw.parse().map_err(CliError::Usage)?;
        let Reservation { id, state, .. } = decode(&hold)?;
        console.object(&hold);
        if raw.replayed {
            console.message("(replayed: this key already created this hold)");
        }
        if state == ReservationState::Returned {
            console.message(&why_paid(&hold));
        }
        if order.returns.is_some() && state == ReservationState::Held {
            console.message(&format!(
                "the units go on sale if this hold expires. To keep them: holdfast hold confirm {}",
                id
            ));
        }
        if state == ReservationState::Waiting {
            console
                .message(&format!("no units are set aside yet. To check: holdfast hold get {id}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn line_has_a_quantity_or_names_its_units() {
        assert_eq!(json!(line("a=b=2").unwrap()), json!({"item": "a=b", "quantity": 2}));
        assert_eq!(line("a=1.2, 1.3").unwrap().selection, Selection::named(["1.2", "1.3"]));
        for bad in ["a", "=1", "a=", "a=0", "a=two"] {
            assert!(line(bad).is_err(), "{bad}");
        }
    }
}
