//! Compares a retry with its receipt by meaning: a default that is spelled out equals one that is
//! left out. Applies from schema version 4 on.
//!
//! The defaults are those of the first request, so a later change of the item's rules never turns
//! an identical retry into a conflict.

use crate::ledger::item::definition::adjustment_differs;
use crate::ledger::item::{Adjustment, Item};
use crate::ledger::record::{Asked, Operation, Record};
use crate::ledger::{Adjust, Change, Ledger};

/// Receipts store an absent number as zero.
fn or_default(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

/// Returns the units that were sold just before the operation `known`, or zero if the receipts
/// of earlier returns are forgotten.
fn sold_before(record: &Record<'_>, known: &Operation) -> u64 {
    if record.compacted {
        return 0;
    }
    let earlier = record.operations().iter().take_while(|other| other.key != known.key);
    earlier.fold(record.confirmed, |sold, other| match other.asked {
        Asked::Return { quantity } => sold.saturating_sub(quantity),
        Asked::Extend { .. } | Asked::Confirm { .. } | Asked::Release { .. } => sold,
    })
}

impl Ledger {
    /// Returns whether a repeated placement asks for the lifetime that the first one asked for.
    pub(in crate::ledger) fn is_same_ttl(&self, ttl_ms: Option<u64>, record: &Record<'_>) -> bool {
        let default = if self.has_v4_rules() { record.rules.ttl_ms() } else { 0 };
        ttl_ms.unwrap_or(default) == or_default(record.ttl_asked, default)
    }

    /// Returns the first field in which a repeated operation on a hold differs from its receipt.
    pub(in crate::ledger) fn operation_conflict(
        &self,
        asked: Asked,
        known: &Operation,
        record: &Record<'_>,
    ) -> Option<&'static str> {
        if !self.has_v4_rules() {
            return asked.differs(&known.asked);
        }
        let explicit = |asked: Asked| match asked {
            Asked::Extend { ttl_ms } => {
                Asked::Extend { ttl_ms: or_default(ttl_ms, record.rules.ttl_ms()) }
            }
            Asked::Confirm { quantity, reacquire, reference } => {
                let quantity = or_default(quantity, record.quantity);
                Asked::Confirm { quantity, reacquire, reference }
            }
            Asked::Return { quantity } => {
                Asked::Return { quantity: or_default(quantity, sold_before(record, known)) }
            }
            Asked::Release { .. } => asked,
        };
        explicit(asked).differs(&explicit(known.asked))
    }

    /// Returns the first field in which a repeated adjustment differs from its receipt. An item's
    /// only region is the default.
    pub(in crate::ledger) fn adjustment_conflict(
        &self,
        item: &Item,
        adjust: &Adjust,
        known: &Adjustment,
    ) -> Option<&'static str> {
        let ([only], true) = (item.record.regions.as_slice(), self.has_v4_rules()) else {
            return adjustment_differs(adjust, known);
        };
        let explicit = |change: Change| match change {
            Change::Raise(units) => Change::RaiseIn { units, region: only.ordinal },
            Change::Lower(units) => Change::LowerIn { units, region: only.ordinal },
            Change::Set { .. }
            | Change::RaiseIn { .. }
            | Change::LowerIn { .. }
            | Change::Claim(_)
            | Change::Move(_) => change,
        };
        adjustment_differs(
            &Adjust { change: explicit(adjust.change), ..adjust.clone() },
            &Adjustment { change: explicit(known.change), ..known.clone() },
        )
    }
}
