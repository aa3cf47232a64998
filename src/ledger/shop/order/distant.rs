//! Brings an order's decisions to its lines on other shards, from schema version 9 on.
//!
//! | step | entry | shard |
//! |---|---|---|
//! | 1 | a command with the lines (`carried.rs`) raises their totals in a new round | the order's |
//! | 2 | `ReturnLine` brings each line its totals | the line's |
//! | 3 | `NoteLines` ends the round, unless another has begun | the order's |
//!
//! Each raise of a line's totals begins a new *round*, so that step 3 cannot acknowledge totals
//! that step 2 has not delivered.
//!
//! The totals only grow, and a line applies only their growth since the last delivery, so a
//! delivery can be repeated. Returns by the line's own id do not count towards the totals. The
//! return of the whole order waits for step 3, so that it finds the lines as the head saw them.

use serde::{Deserialize, Serialize};

use super::typed::OrderRef;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::{OwnedParts, PartTag, RecordPart};
use crate::shop::cart::{LineSet, ReturnTotals};
use crate::validate::{Checked, require};
use crate::{Ledger, RecordAddress, ReturnOptions};

/// The most bytes of a head's parts with its totals. The rest of the 1,100 is for a whole return.
const PARTS_BYTES_MAX: usize = 1_020;

/// The running totals that an order has decided for one line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LineTotals {
    /// The units that were returned before their shipment.
    pub(crate) cancelled: ReturnTotals,
    pub(crate) shipped: u64,
    /// The units that were returned after their shipment.
    pub(crate) came_back: ReturnTotals,
}

impl LineTotals {
    pub(crate) fn add_return(&mut self, units: u64, options: ReturnOptions) {
        let total = if options.after_shipment { &mut self.came_back } else { &mut self.cancelled };
        *total = total.with(ReturnTotals::of(units, options.write_off), u64::saturating_add);
    }

    pub(crate) fn max(self, other: LineTotals) -> LineTotals {
        LineTotals {
            cancelled: self.cancelled.with(other.cancelled, u64::max),
            shipped: self.shipped.max(other.shipped),
            came_back: self.came_back.with(other.came_back, u64::max),
        }
    }

    pub(crate) fn returned(self) -> u64 {
        self.cancelled.units().saturating_add(self.came_back.units())
    }
}

/// The record part of an order with distant lines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DistantLines {
    /// The number of decisions that have concerned those lines.
    pub(crate) round: u64,
    /// Whether the totals of this round still have to be delivered.
    pub(crate) is_owed: bool,
    /// The totals by the number of their line.
    pub(crate) totals: Vec<(usize, LineTotals)>,
    /// The lines with nothing left to ship, which is final.
    pub(crate) done: LineSet,
    /// The lines whose [`SeenTotals`] have `has_missed`.
    pub(crate) missed: LineSet,
    /// The lines whose erasure is noted (`erased.rs`).
    pub(crate) erased: LineSet,
}

impl RecordPart for DistantLines {
    const TAG: PartTag = PartTag::DistantLines;
}

impl DistantLines {
    pub(crate) fn totals_of(&self, line: usize) -> LineTotals {
        let found = self.totals.iter().find(|(number, _)| *number == line);
        found.map(|(_, totals)| *totals).unwrap_or_default()
    }

    /// Raises a line's totals in a new round. No total falls, whatever `raise` does.
    pub(crate) fn raise(&mut self, line: usize, raise: impl FnOnce(&mut LineTotals)) {
        let before = self.totals_of(line);
        let mut totals = before;
        raise(&mut totals);
        self.totals.retain(|(number, _)| *number != line);
        self.totals.push((line, totals.max(before)));
        self.round = self.round.saturating_add(1);
        self.is_owed = true;
    }

    /// Writes a new round into the head's parts, unless they have no room for it.
    pub(crate) fn store(&self, parts: &mut OwnedParts) -> Checked<()> {
        if !self.is_owed {
            return Ok(());
        }
        parts.set(self);
        let rule = "names an order whose record is full. Return units by the ids of their lines";
        require(parts.borrowed().bytes().len() <= PARTS_BYTES_MAX, "id", rule)
    }
}

/// The record part of a line that has got totals from its order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeenTotals {
    pub(crate) totals: LineTotals,
    /// Whether the last totals have asked for units that the line no longer had.
    pub(crate) has_missed: bool,
}

impl RecordPart for SeenTotals {
    const TAG: PartTag = PartTag::SeenTotals;
}

impl HoldRecord<'_> {
    pub(crate) fn seen_totals(&self) -> LineTotals {
        self.parts.get::<SeenTotals>().unwrap_or_default().totals
    }
}

impl OrderRef<'_> {
    pub(crate) fn distant(self) -> DistantLines {
        self.head.record.parts.get().unwrap_or_default()
    }
}

impl Ledger {
    /// Runs step 2 for a sold line: cancels, ships and takes back units, in that sequence, until
    /// the line has caught up with `totals`.
    pub(crate) fn follow_order(&mut self, at: RecordAddress, totals: LineTotals) -> Option<()> {
        let before = self.hold_at(at)?.record;
        let seen = before.seen_totals();
        let sold_before = before.sold;
        // An older delivery may arrive after a newer one.
        let totals = totals.max(seen);

        let newly_cancelled = totals.cancelled.with(seen.cancelled, u64::saturating_sub);
        self.take_due(at, newly_cancelled, false);

        let line = self.hold_at(at)?;
        let shipped = totals.shipped.min(line.record.shippable());
        if shipped > line.record.shipped() {
            self.record_shipment(self.plan_shipment(&line, shipped));
        }

        let newly_back = totals.came_back.with(seen.came_back, u64::saturating_sub);
        self.take_due(at, newly_back, true);

        let after = self.hold_at(at)?.record;
        let units_due = totals.returned().saturating_sub(seen.returned());
        let units_taken = sold_before.saturating_sub(after.sold);
        let seen = SeenTotals { totals, has_missed: units_taken < units_due };
        self.set_parts(at, Some(&after.parts.with(&seen)));
        Some(())
    }

    /// Returns as many of the `due` units as the line still has.
    fn take_due(&mut self, at: RecordAddress, due: ReturnTotals, after_shipment: bool) {
        for (units, write_off) in due.by_write_off() {
            self.take_up_to(at, units, ReturnOptions { write_off, after_shipment, lines: false });
        }
    }
}
