//! The one type for a hold in any state, an order and a line. It grows with the HTTP API.

use serde::{Deserialize, Serialize};

use super::encoding::{is_default, is_true, yes};
use super::{CallError, RawHold};
use crate::api::Timestamp;

/// A hold, an order, or one of their lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reservation {
    /// The opaque id.
    pub id: String,
    /// The item; empty for an order.
    pub item: String,
    /// Whether this is an order. Only its lines count units.
    #[serde(default, skip_serializing_if = "is_default")]
    pub order: bool,
    /// The state.
    pub state: ReservationState,
    /// The units originally reserved.
    pub quantity: u64,
    /// The units that are confirmed and not returned.
    pub sold: u64,
    /// The units that have left the shelf. The number never falls.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shipped: u64,
    /// The shipped units that were returned.
    #[serde(default, skip_serializing_if = "is_default")]
    pub came_back: u64,
    /// The units on a distinct item. A sold hold lists those that it still has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub units: Vec<String>,
    /// Whether the units are side by side.
    #[serde(default, skip_serializing_if = "is_default")]
    pub adjacent: bool,
    /// The buyer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub buyer: Option<String>,
    /// The region.
    pub region: String,
    /// The time of the placement.
    pub placed_at: Timestamp,
    /// The deadline, or the end of the wait.
    pub expires_at: Timestamp,
    /// The time until `expires_at`, in ms; 0 unless the hold is held or waiting.
    pub expires_in_ms: u64,
    /// For an unpaid order, the end of the time that its checkout has given for the payment.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pay_by: Option<Timestamp>,
    /// The time until `pay_by`, in ms; 0 once it has passed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pay_in_ms: Option<u64>,
    /// The number of extensions that are left.
    pub extends_left: u32,
    /// The log index of the last change.
    pub revision: u64,
    /// The reference of the placement or, if that had none, of the confirm.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reference: Option<String>,
    /// The reference of the confirm.
    #[serde(default, skip_serializing_if = "is_default")]
    pub confirm_reference: Option<String>,
    /// The reason of the release.
    #[serde(default, skip_serializing_if = "is_default")]
    pub release_reason: Option<String>,
    /// The lines. Lists of holds, receipts and events omit them. So may a slow node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lines: Vec<Reservation>,
    /// The number of lines of an order, a cart or a bundle, parts included.
    #[serde(default, skip_serializing_if = "is_default")]
    pub line_count: usize,
    /// For a paid order with its `lines`, the units that have shipped or are to ship.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unit_count: Option<u64>,
    /// The number of changes of a paid order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub changes: u32,
    /// For a line that a change has appended, the number of that change, from 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub change: Option<u32>,
    /// False for a line that its order's shipment skips, such as a ticket.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub ships: bool,
    /// Within the `lines` of a paid order, the units to send now.
    #[serde(default, skip_serializing_if = "is_default")]
    pub to_ship: Option<u64>,
    /// Within an order's `lines`, the units that the buyer pays for now. A bundle's part has 0, and
    /// units that an exchange passed on still count. `None` if the node cannot tell.
    #[serde(default, skip_serializing_if = "is_default")]
    pub billable: Option<u64>,
    /// In the lists of orders and of unshipped holds, a line's units to ship that the shelf does
    /// not cover. It is 1 for an order that must wait.
    #[serde(default, skip_serializing_if = "is_default")]
    pub short: u64,
    /// The number of lines that `lines` omits: they are forgotten, or their item was deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub missing_lines: usize,
    /// An order's paid units whose item was deleted before they shipped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub undeliverable: Vec<UndeliverableUnits>,
    /// Says why this return of a whole order may not have done what the caller meant.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warning: Option<String>,
    /// For a line, the id of its order, cart or bundle.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cart: Option<String>,
    /// Whether this is a part of a bundle. It then comes back only with its bundle.
    #[serde(default, skip_serializing_if = "is_default")]
    pub included: bool,
    /// Whether some lines are not held yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gathering: bool,
    /// Whether a return is still on its way to the lines.
    #[serde(default, skip_serializing_if = "is_default")]
    pub returning: bool,
    /// The places in the placement of the lines with `kept_units`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stayed_sold: Vec<usize>,
    /// Whether this line has kept units after the return of the whole, such as shipped ones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kept_units: bool,
    /// Whether this shipment left lines alone: those of a cart or a bundle, or an order's later
    /// lines or exchange.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lines_not_shipped: bool,
    /// The id of the hold whose units this placement gave back.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replaces: Option<String>,
    /// The id of the latest hold that took over from this one, as in an edit or an exchange.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replaced_by: Option<String>,
    /// For a renewed order, the id that it had when it expired. That id is now unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub renews: Option<String>,
    /// For a waiting hold, the number of holds that have waited longer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ahead: Option<u64>,
    /// The longest wait, in ms.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wait_ms: Option<u64>,
    /// The time at which a hold that waited got its units.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offered_at: Option<Timestamp>,
    /// For a released hold, the cancellation that has ended it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cancelled: Option<Box<Cancellation>>,
    /// The units that the bulk return of the hold's cancelled item has taken back.
    #[serde(default, skip_serializing_if = "is_default")]
    pub returned_in_bulk: u64,
    /// In a list of orders by item or by time, the time of the sale.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sold_at: Option<Timestamp>,
    /// Whether that time is unknown, so that `sold_at` is the time of the placement.
    #[serde(default, skip_serializing_if = "is_default")]
    pub undated: bool,
    /// Whether an earlier attempt or call had made this placement or change. False in a read.
    #[serde(skip)]
    pub replayed: bool,
}

/// The cause of the release of a hold or an order with a cancelled item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Cancellation {
    /// The cancelled item.
    pub item: String,
    /// The index of the requested line that has the item, or a bundle with it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub line: Option<usize>,
}

/// Paid units of an order whose item was deleted before they shipped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UndeliverableUnits {
    /// The deleted item.
    pub item: String,
    /// The number of units.
    pub quantity: u64,
}

/// The state of a [`Reservation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ReservationState {
    /// The hold is in a waiting list. Nothing is set aside, so charge nothing yet.
    Waiting,
    /// The units are set aside until the deadline.
    Held,
    /// The units are sold.
    Sold,
    /// The units were given back unsold.
    Released,
    /// The deadline has passed.
    Expired,
    /// The sale was taken back. Some of its lines may still be sold.
    Returned,
}

impl RawHold {
    pub fn into_reservation(self) -> Result<Reservation, CallError> {
        Ok(Reservation { replayed: self.replayed, ..self.parse().map_err(CallError::Invalid)? })
    }
}
