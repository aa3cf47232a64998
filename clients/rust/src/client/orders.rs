//! Seats, carts and replacements: placements that choose units, have lines or give units back.

use serde::{Deserialize, Serialize};

use super::encoding::{is_default, is_true};
use super::holds::{PlaceCall, RawHold};
use super::{ChangeCall, Changed, Client, Hold, Placing, Step};
use crate::api::Timestamp;
use crate::runtime::Instant;

/// The units to take from one item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Selection {
    /// The number of units.
    pub quantity: u64,
    /// The ids of the units, at most 64. If empty, the node chooses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub units: Vec<String>,
    /// Restricts the node's choice to a category.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// Restricts the node's choice to a section.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub section: Option<String>,
    /// Restricts the node's choice to a row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub row: Option<String>,
    /// Whether the chosen units must be side by side.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub adjacent: bool,
}

impl Selection {
    /// Asks for any `quantity` units. A distinct item gives its best.
    pub fn any(quantity: u64) -> Selection {
        Selection { quantity, ..Selection::default() }
    }

    /// Asks for these units, all or none.
    pub fn named(units: impl IntoIterator<Item = impl Into<String>>) -> Selection {
        let units: Vec<String> = units.into_iter().map(Into::into).collect();
        Selection { quantity: units.len() as u64, units, ..Selection::default() }
    }

    /// Asks for the best `quantity` units that are side by side.
    pub fn adjacent(quantity: u64) -> Selection {
        Selection { adjacent: true, ..Selection::any(quantity) }
    }

    /// Restricts the choice to a category.
    #[must_use]
    pub fn in_category(self, category: impl Into<String>) -> Selection {
        Selection { category: Some(category.into()), ..self }
    }
}

/// A placement with a choice of units, further items, or both. Needs schema version 5.
///
/// New code uses [`super::Purchase`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct HoldOrder {
    /// The units of the first item.
    #[serde(flatten)]
    pub selection: Selection,
    /// The buyer. A cart needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub buyer: Option<String>,
    /// The buyer's region on the first item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The lifetime in ms; the first item's default when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// The caller's own reference, at most 128 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The further items, at most 32. They make the hold a cart.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<OrderLine>,
    /// The id of an unsold hold on the same item, which is released in the same step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Sold units of the same item, which come back in the same step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub returns: Option<SoldUnits>,
    /// Whether the new hold is sold in the same step. It needs `returns`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub confirm: bool,
}

/// Sold units that a [`super::Purchase`] takes back, by number or by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SoldUnits {
    /// The id of the sold hold.
    pub hold: String,
    /// The number of units.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quantity: Option<u64>,
    /// The ids of the units on a distinct item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub units: Option<Vec<String>>,
    /// Whether shipped units come back, instead of unshipped ones.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub after_shipment: bool,
    /// Whether the units can be sold again. Otherwise they are written off.
    #[serde(skip_serializing_if = "is_true")]
    pub restock: bool,
}

impl SoldUnits {
    /// Names `quantity` units of a sold hold.
    pub fn any(hold: impl Into<String>, quantity: u64) -> SoldUnits {
        let hold = hold.into();
        let quantity = Some(quantity);
        SoldUnits { hold, quantity, units: None, after_shipment: false, restock: true }
    }

    /// Names these units of a sold hold.
    pub fn named(
        hold: impl Into<String>,
        units: impl IntoIterator<Item = impl Into<String>>,
    ) -> SoldUnits {
        let units = Some(units.into_iter().map(Into::into).collect());
        SoldUnits { hold: hold.into(), quantity: None, units, after_shipment: false, restock: true }
    }

    /// Takes back shipped units instead. Needs schema version 7.
    #[must_use]
    pub fn after_shipment(self) -> SoldUnits {
        SoldUnits { after_shipment: true, ..self }
    }

    /// Writes the units off, so the new hold needs others. Needs schema version 7.
    #[must_use]
    pub fn without_restock(self) -> SoldUnits {
        SoldUnits { restock: false, ..self }
    }
}

/// A further item of a [`HoldOrder`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OrderLine {
    /// The item.
    pub item: String,
    /// Its units.
    #[serde(flatten)]
    pub selection: Selection,
    /// The buyer's region on this item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
}

impl OrderLine {
    /// Asks for units of an item, in its default region.
    pub fn new(item: impl Into<String>, selection: Selection) -> OrderLine {
        OrderLine { item: item.into(), selection, region: None }
    }
}

impl HoldOrder {
    /// Asks for units for a buyer.
    pub fn new(selection: Selection, buyer: impl Into<String>) -> HoldOrder {
        HoldOrder { selection, buyer: Some(buyer.into()), ..HoldOrder::default() }
    }

    /// Adds an item that is held, sold and released together with the first.
    #[must_use]
    pub fn with_line(mut self, item: impl Into<String>, selection: Selection) -> HoldOrder {
        self.lines.push(OrderLine::new(item, selection));
        self
    }

    /// Releases an unsold hold in the same step, unless the placement is refused. Its units count
    /// as free for this placement alone. Needs schema version 6 and a new key.
    #[must_use]
    pub fn replacing(self, hold: impl Into<String>) -> HoldOrder {
        HoldOrder { replaces: Some(hold.into()), ..self }
    }

    /// As [`HoldOrder::replacing`], for sold units: an exchange, or a ticket that is passed on.
    #[must_use]
    pub fn returning(self, units: SoldUnits) -> HoldOrder {
        HoldOrder { returns: Some(units), ..self }
    }

    /// Sells the new hold of [`HoldOrder::returning`] in the same step, so that it cannot expire.
    /// A repeated call is [`Placing::Placed`] too. Needs schema version 7.
    #[must_use]
    pub fn confirmed(self) -> HoldOrder {
        HoldOrder { confirm: true, ..self }
    }

    /// Returns the call that places this order under a fresh key.
    #[doc(hidden)]
    pub fn call<'a>(&'a self, item: &'a str, key: &'a str) -> PlaceCall<'a> {
        let buyer = self.buyer.as_deref();
        let region = self.region.as_deref();
        let is_cart = !self.lines.is_empty();
        let confirms = self.confirm;
        PlaceCall {
            item: Some(item),
            buyer,
            region,
            key,
            is_cart,
            confirms,
            ..PlaceCall::default()
        }
    }
}

/// The members of a hold that [`super::Hold`] lacks. Empty if the call returned no hold.
///
/// New code uses [`super::Reservation`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HoldDetails {
    /// The hold's units on a distinct item. A sold hold lists those that it still has.
    pub units: Vec<String>,
    /// Whether the units are side by side.
    pub adjacent: bool,
    /// The lines, if the hold is a cart. Empty if the node could not read them in time.
    pub lines: Vec<LineDetails>,
    /// The number of lines, which is 0 unless the hold is a cart. A cart in the state `returned`
    /// was paid, and only its own item came back.
    #[serde(skip_serializing_if = "is_default")]
    pub line_count: usize,
    /// The cart's id, if the hold is a line.
    pub cart: Option<String>,
    /// The sold units that have left the shelf.
    #[serde(skip_serializing_if = "is_default")]
    pub shipped: u64,
    /// The id of the hold whose units this hold's placement gave back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Whether the hold is a part of a bundle. It then comes back only with its bundle.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub included: bool,
    /// Whether a return is still on its way to the lines.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub returning: bool,
    /// The indexes of the lines that have kept units after a return, such as shipped ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stayed_sold: Vec<usize>,
    /// Whether the hold is a cart that does not have all its lines yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gathering: bool,
    /// The time at which a hold that waited got its units.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offered_at: Option<Timestamp>,
    /// The reference of the confirm that sold the hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirm_reference: Option<String>,
    /// The reason of the release that ended the hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release_reason: Option<String>,
    /// The shipped units that were returned. `shipped` still includes them.
    #[serde(skip_serializing_if = "is_default")]
    pub came_back: u64,
    /// The id of the latest hold that took units of this one in a replacement or an exchange.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// Whether this call of [`Client::ship`] left the lines of a cart or a bundle alone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lines_not_shipped: bool,
    /// Whether the hold is an order.
    #[serde(skip_serializing_if = "is_default")]
    pub order: bool,
    /// For an unpaid order, the end of the time for its payment.
    #[serde(skip_serializing_if = "is_default")]
    pub pay_by: Option<Timestamp>,
    /// The time until `pay_by`, in ms.
    #[serde(skip_serializing_if = "is_default")]
    pub pay_in_ms: Option<u64>,
    /// For a renewed order, the id that it had when it expired.
    #[serde(skip_serializing_if = "is_default")]
    pub renews: Option<String>,
    /// The number of changes of a paid order.
    #[serde(skip_serializing_if = "is_default")]
    pub changes: u32,
    /// For a line that a change has appended, the number of that change, from 1.
    #[serde(skip_serializing_if = "is_default")]
    pub change: Option<u32>,
    /// False for a line that its order's shipment skips, and otherwise absent.
    #[serde(skip_serializing_if = "is_default")]
    pub ships: Option<bool>,
    /// For a paid order with its lines, the units that have shipped or are to ship.
    #[serde(skip_serializing_if = "is_default")]
    pub unit_count: Option<u64>,
    /// As [`super::Reservation::missing_lines`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub missing_lines: usize,
    /// As [`super::Reservation::undeliverable`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub undeliverable: Vec<super::UndeliverableUnits>,
    /// As [`super::Reservation::warning`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub warning: Option<String>,
}

/// A line as its cart shows it.
///
/// New code uses [`super::Reservation`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LineDetails {
    /// The line's own hold. A return or a shipment takes its id.
    #[serde(flatten)]
    pub hold: Hold,
    /// The line's units on a distinct item.
    #[serde(default)]
    pub units: Vec<String>,
    /// The line's sold units that have left the shelf.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shipped: u64,
    /// Whether the line is a part of a bundle. It then comes back only with its bundle.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub included: bool,
    /// The shipped units that were returned. `shipped` still includes them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub came_back: u64,
    /// The id of the latest hold that took units of this one in a replacement or an exchange.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// Whether this line has kept units after the return of the whole, such as shipped ones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kept_units: bool,
    /// For a line that a change has appended, the number of that change, from 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub change: Option<u32>,
    /// False for a line that its order's shipment skips, and otherwise absent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ships: Option<bool>,
    /// Within the `lines` of a paid order, the units to send now.
    #[serde(default, skip_serializing_if = "is_default")]
    pub to_ship: Option<u64>,
    /// As [`super::Reservation::billable`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub billable: Option<u64>,
    /// As [`super::Reservation::short`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub short: u64,
}

impl Client {
    /// As [`Client::place`], for seats and carts. A cart is held whole or not at all; pass its id
    /// to [`Client::change`] to extend, confirm or release all of it.
    ///
    /// New code uses [`Client::reserve`].
    pub async fn place_order(
        &self,
        item: &str,
        order: &HoldOrder,
        key: &str,
        deadline: Instant,
    ) -> (Placing, HoldDetails) {
        let placed = self.place_raw(order.call(item, key), order, deadline).await;
        with_details(placed, RawHold::into_placing, Placing::Invalid)
    }

    /// As [`Client::place_again`], for seats and carts.
    ///
    /// New code uses [`Client::reserve`].
    pub async fn place_order_again(
        &self,
        item: &str,
        order: &HoldOrder,
        key: &str,
        deadline: Instant,
    ) -> (Placing, HoldDetails) {
        let call = PlaceCall { key_was_used: true, ..order.call(item, key) };
        let placed = self.place_raw(call, order, deadline).await;
        with_details(placed, RawHold::into_placing, Placing::Invalid)
    }

    /// As [`Client::change`], and confirms or returns only `units`. `None` means the whole hold,
    /// and an empty list is refused.
    ///
    /// New code uses [`Client::confirm`] and [`Client::take_back`].
    pub async fn change_units(
        &self,
        hold: &str,
        step: &Step,
        units: Option<&[String]>,
        key: &str,
        deadline: Instant,
    ) -> (Changed, HoldDetails) {
        let changed = self.change_raw(hold, ChangeCall::of_step(step, units, key), deadline).await;
        with_details(changed, RawHold::into_changed, Changed::Invalid)
    }
}

pub(super) fn with_details<T>(
    result: Result<RawHold, Box<T>>,
    succeeded: fn(RawHold) -> T,
    invalid: fn(String) -> T,
) -> (T, HoldDetails) {
    match result.map(|raw| (raw.parse(), raw)) {
        Ok((Ok(details), raw)) => (succeeded(raw), details),
        Ok((Err(reason), _)) => (invalid(reason), HoldDetails::default()),
        Err(failed) => (*failed, HoldDetails::default()),
    }
}
