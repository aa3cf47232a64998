//! The facts of a hold that has seats, a wait, a role in a cart, shipped units or a predecessor.

use serde::{Deserialize, Serialize};

use super::replace::{Predecessor, Successor};
use crate::format::page::tagged::is_default;
use crate::holds::bucket::Bucket;
use crate::holds::record::HoldRecord;
use crate::holds::record::cart_parts::{CartPart, LinePart};
use crate::holds::record::order_parts::ExchangedUnits;
use crate::holds::record::order_parts::PayBy;
use crate::holds::record::order_parts::Renews;
use crate::holds::record::order_parts::{AddedBy, OrderChanges};
use crate::shop::cancellation::{CalledOff, ReturnedInBulk};
use crate::shop::cart::{AttachedLine, BundleFacts};
use crate::shop::order::erased::ErasedLines;
use crate::{HoldId, HoldWait, Ledger, SchemaVersion, UnixMs};

/// The fields of a hold's view that only some holds have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HoldFacts {
    pub cart: Option<CartPart>,
    pub is_gathering: bool,
    pub line: Option<LinePart>,
    /// The ids of the hold's units, if its item is distinct.
    pub units: Option<Vec<String>>,
    /// Whether those units lie side by side.
    pub adjacent: Option<bool>,
    /// The number of buyers ahead, while the hold is waiting.
    pub ahead: Option<u64>,
    /// The wait, if the placement had `wait_ms`.
    pub wait: Option<HoldWait>,
    /// The units that have shipped.
    pub shipped: u64,
    /// The hold whose units the placement gave back.
    pub replaces: Option<HoldId>,
    pub bundle: Option<Box<BundleFacts>>,
    /// The shipped units that were returned.
    #[serde(skip_serializing_if = "is_default")]
    pub came_back: u64,
    /// The latest placement that gave back units of this hold.
    #[serde(skip_serializing_if = "is_default")]
    pub replaced_by: Option<HoldId>,
    /// The lines of a cart, only in the answer to the command that has placed or settled them.
    #[serde(skip_serializing_if = "is_default")]
    pub lines: Option<Vec<AttachedLine>>,
    /// The deadline of an order's payment.
    #[serde(skip_serializing_if = "is_default")]
    pub pay_by: Option<UnixMs>,
    /// The id that an order had before its renewal.
    #[serde(skip_serializing_if = "is_default")]
    pub renews: Option<HoldId>,
    #[serde(skip_serializing_if = "is_default")]
    pub changes: Option<Box<OrderChanges>>,
    /// The number of the change that has added this line, from 1.
    #[serde(skip_serializing_if = "is_default")]
    pub added_by: Option<u8>,
    /// Whether the hold is a cart or a line whose item had `ships: false`.
    #[serde(skip_serializing_if = "is_default")]
    pub never_ships: bool,
    /// Only in the answer to an order's shipment: whether the buyer waits for further units.
    #[serde(skip_serializing_if = "is_default")]
    pub leaves_lines: bool,
    /// The units that a line has given to exchanges, if they were counted.
    #[serde(skip_serializing_if = "is_default")]
    pub exchanged: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    pub erased: Option<Box<ErasedLines>>,
    /// The cancellation that has released the hold.
    #[serde(skip_serializing_if = "is_default")]
    pub called_off: Option<Box<CalledOff>>,
    /// The units that the bulk return of the hold's cancelled item has taken back.
    #[serde(skip_serializing_if = "is_default")]
    pub returned_in_bulk: u64,
}

impl HoldFacts {
    /// Returns the first schema version that has these facts.
    pub(crate) fn since(&self) -> SchemaVersion {
        // Exhaustive, so that a new field must state its version here.
        let HoldFacts {
            cart: _,
            is_gathering: _,
            line: _,
            units: _,
            adjacent: _,
            ahead: _,
            wait: _,
            shipped,
            replaces,
            bundle,
            came_back,
            replaced_by,
            lines,
            pay_by,
            renews,
            changes,
            added_by,
            never_ships,
            leaves_lines,
            exchanged,
            erased,
            called_off,
            returned_in_bulk,
        } = self;
        let is_changed = changes.is_some() || added_by.is_some();
        if called_off.is_some() || *returned_in_bulk > 0 {
            SchemaVersion(12)
        } else if exchanged.is_some() || erased.is_some() {
            SchemaVersion(9)
        } else if pay_by.is_some()
            || renews.is_some()
            || is_changed
            || *never_ships
            || *leaves_lines
        {
            SchemaVersion(8)
        } else if *came_back > 0 || replaced_by.is_some() || lines.is_some() {
            SchemaVersion(7)
        } else if *shipped > 0 || replaces.is_some() || bundle.is_some() {
            SchemaVersion(6)
        } else {
            SchemaVersion(5)
        }
    }
}

impl Ledger {
    pub(crate) fn facts_of(&self, bucket: &Bucket, record: &HoldRecord<'_>) -> HoldFacts {
        let mut facts = record.own_facts(self.now());
        facts.ahead = self.ahead_of(bucket.key, record);
        bucket.describe_units(record, &mut facts);
        facts
    }
}

impl HoldRecord<'_> {
    /// Collects the facts that need no ledger: all but the names of seats and the place in a list.
    pub(crate) fn own_facts(&self, now: UnixMs) -> HoldFacts {
        let cart = self.parts.get();
        let line = self.parts.get();
        let wait = self.parts.get();
        let is_gathering = self.is_gathering(now.0);
        let mut facts = HoldFacts { cart, is_gathering, line, wait, ..HoldFacts::default() };
        facts.shipped = self.shipped();
        facts.replaces = self.parts.get::<Predecessor>().map(|it| it.hold);
        facts.came_back = self.came_back();
        facts.replaced_by = self.parts.get().map(|Successor(id)| id);
        if facts.cart.is_some() {
            facts.pay_by = self.parts.get().map(|PayBy(at)| UnixMs(at));
            facts.renews = self.parts.get().map(|Renews(id)| id);
            facts.changes = self.parts.get().map(Box::new);
            facts.erased = self.parts.get().map(Box::new);
        } else if facts.line.is_some() {
            facts.added_by = self.parts.get().map(|AddedBy(change)| change);
            facts.exchanged = self.parts.get().map(|ExchangedUnits(units)| units);
        }
        facts.called_off = self.parts.get().map(Box::new);
        facts.returned_in_bulk = self.parts.get().map_or(0, |ReturnedInBulk(units)| units);
        facts.never_ships = !self.ships();
        facts.bundle = BundleFacts::of(self);
        facts
    }
}
