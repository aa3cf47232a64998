//! The one request and the one call for every placement: holds, waits, orders, edits and exchanges.

use std::time::Duration;

use serde::Serialize;

use super::encoding::is_default;
use super::{CallError, Client, PlaceCall, Reservation, Selection, SoldUnits};
use crate::runtime::Instant;

/// The units that a buyer asks for: a hold on one item, or an order of several lines.
///
/// ```
/// use holdfast_client::{Purchase, Selection};
///
/// let mug = Purchase::of("mug", Selection::any(1), "ann");
/// let order = Purchase::order("ann")
///     .with_reference("o7")
///     .with_line("concert", Selection::adjacent(2).in_category("gold"))
///     .with_line_from(["mug/berlin", "mug/lyon"], 1);
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Purchase {
    /// The item of a hold. An order has none.
    #[serde(skip)]
    pub item: Option<String>,
    /// The units of `item`.
    #[serde(flatten)]
    pub selection: Option<Selection>,
    /// The buyer. Only a plain hold can do without one.
    #[serde(skip_serializing_if = "is_default")]
    pub buyer: Option<String>,
    /// The buyer's region on `item`.
    #[serde(skip_serializing_if = "is_default")]
    pub region: Option<String>,
    /// The lines of an order. Beside `item`, they make a cart.
    #[serde(skip_serializing_if = "is_default")]
    pub lines: Vec<PurchaseLine>,
    /// The lifetime in ms; the default of the item or the order book when absent.
    #[serde(skip_serializing_if = "is_default")]
    pub ttl_ms: Option<u64>,
    /// The longest time in the waiting list of `item`, in ms.
    #[serde(skip_serializing_if = "is_default")]
    pub wait_ms: Option<u64>,
    /// The caller's own reference, at most 128 bytes.
    #[serde(skip_serializing_if = "is_default")]
    pub reference: Option<String>,
    /// The id of the unsold hold or order that is released in the same step.
    #[serde(skip_serializing_if = "is_default")]
    pub replaces: Option<String>,
    /// The sold units that come back in the same step.
    #[serde(skip_serializing_if = "is_default")]
    pub returns: Option<SoldUnits>,
    /// Whether the purchase is sold in the same step. `returns` needs it, and it needs `returns`.
    #[serde(skip_serializing_if = "is_default")]
    pub confirm: Option<bool>,
    /// Whether an earlier call with this key had an unknown outcome.
    #[serde(skip)]
    pub again: bool,
}

impl Purchase {
    /// Asks for a hold on one item.
    pub fn of(item: impl Into<String>, selection: Selection, buyer: impl Into<String>) -> Purchase {
        Purchase { item: Some(item.into()), selection: Some(selection), ..Purchase::order(buyer) }
    }

    /// Begins an order, which needs at least one line.
    pub fn order(buyer: impl Into<String>) -> Purchase {
        Purchase { buyer: Some(buyer.into()), ..Purchase::default() }
    }

    /// Adds a line.
    #[must_use]
    pub fn with_line(mut self, item: impl Into<String>, selection: Selection) -> Purchase {
        self.lines.push(PurchaseLine::of(item, selection));
        self
    }

    /// Adds the line [`PurchaseLine::first_of`] to an order.
    #[must_use]
    pub fn with_line_from(
        mut self,
        items: impl IntoIterator<Item = impl Into<String>>,
        quantity: u64,
    ) -> Purchase {
        self.lines.push(PurchaseLine::first_of(items, quantity));
        self
    }

    /// Sets the reference, by which [`Client::find_orders`] finds an order.
    #[must_use]
    pub fn with_reference(self, reference: impl Into<String>) -> Purchase {
        Purchase { reference: Some(reference.into()), ..self }
    }

    /// Joins the item's waiting list for up to `wait` if too few units are free. The call answers
    /// at once; repeat it to see whether the hold has its units.
    #[must_use]
    pub fn or_wait(self, wait: Duration) -> Purchase {
        Purchase { wait_ms: Some(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)), ..self }
    }

    /// Edits an unsold hold or order, which stands after a refusal. Its units count as free for
    /// this purchase alone. The edit needs a new key.
    #[must_use]
    pub fn replacing(self, id: impl Into<String>) -> Purchase {
        Purchase { replaces: Some(id.into()), ..self }
    }

    /// As [`Purchase::replacing`], for sold units. An order can exchange them for other items.
    #[must_use]
    pub fn returning(self, units: SoldUnits) -> Purchase {
        Purchase { returns: Some(units), ..self }
    }

    /// Sells an exchange in the same step, so that it cannot expire.
    #[must_use]
    pub fn confirmed(self) -> Purchase {
        Purchase { confirm: Some(true), ..self }
    }

    /// Only holds an exchange, as a resale does until it is paid. If it expires, its units go on
    /// sale.
    #[must_use]
    pub fn unconfirmed(self) -> Purchase {
        Purchase { confirm: Some(false), ..self }
    }

    /// Marks the call as the repetition of one whose outcome is unknown. [`Client::reserve`] then
    /// voids the key before it reports a definite failure.
    #[must_use]
    pub fn again(self) -> Purchase {
        Purchase { again: true, ..self }
    }

    /// Returns the call that places this purchase.
    #[doc(hidden)]
    pub fn call<'a>(&'a self, key: &'a str) -> PlaceCall<'a> {
        PlaceCall {
            item: self.item.as_deref(),
            buyer: self.buyer.as_deref(),
            region: self.region.as_deref(),
            key,
            // A waiting hold is polled with its key.
            key_was_used: self.again || self.wait_ms.is_some(),
            settles_key: self.again,
            is_cart: !self.lines.is_empty(),
            confirms: self.confirm == Some(true),
            is_paid: false,
        }
    }
}

/// One line of a [`Purchase`], with either `item` or `from`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PurchaseLine {
    /// The item.
    #[serde(skip_serializing_if = "is_default")]
    pub item: Option<String>,
    /// The items to choose from.
    #[serde(skip_serializing_if = "is_default")]
    pub from: Option<Vec<String>>,
    /// The units.
    #[serde(flatten)]
    pub selection: Selection,
    /// The buyer's region on this item.
    #[serde(skip_serializing_if = "is_default")]
    pub region: Option<String>,
    /// The line's own reference.
    #[serde(skip_serializing_if = "is_default")]
    pub reference: Option<String>,
}

impl PurchaseLine {
    /// Asks for units of an item.
    pub fn of(item: impl Into<String>, selection: Selection) -> PurchaseLine {
        PurchaseLine { item: Some(item.into()), selection, ..PurchaseLine::default() }
    }

    /// Asks the first of up to eight counted items that has the whole quantity.
    pub fn first_of(
        items: impl IntoIterator<Item = impl Into<String>>,
        quantity: u64,
    ) -> PurchaseLine {
        let from = Some(items.into_iter().map(Into::into).collect());
        PurchaseLine { from, selection: Selection::any(quantity), ..PurchaseLine::default() }
    }
}

impl Client {
    /// Sets all units of a purchase aside, or none, once for each `key`. Charge only if the state
    /// is `Held`: a purchase can be `Waiting`, and a used key can have a sale.
    ///
    /// # Errors
    ///
    /// After `Refused` or `Unavailable`, no attempt of this call can still hold anything: the
    /// client voids the key if one went unanswered. `hold-confirmed` means that the key has a sale.
    /// After `Unknown`, repeat the call with [`Purchase::again`].
    pub async fn reserve(
        &self,
        purchase: &Purchase,
        key: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        self.place_raw(purchase.call(key), purchase, deadline).await?.into_reservation()
    }
}
