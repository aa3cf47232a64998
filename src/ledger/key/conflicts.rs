//! Compares a retry with its receipt by meaning: a default that is spelled out equals one that is
//! left out. Applies from schema version 4 on.
//!
//! The defaults are those of the first request, so a later change of the item's rules never turns
//! an identical retry into a conflict.

use crate::ledger::item::definition::adjustment_differs;
use crate::ledger::item::{AdjustmentRecord, StoredItem};
use crate::ledger::record::{HoldOperation, HoldRecord, OperationReceipt};
use crate::ledger::{Adjust, Change, Ledger};

/// Receipts store an absent number as zero.
fn or_default(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

/// Returns the units that were sold just before the operation `known`, or zero if the receipts
/// of earlier returns are forgotten.
fn sold_before(record: &HoldRecord<'_>, known: &OperationReceipt) -> u64 {
    if record.compacted {
        return 0;
    }
    let earlier = record.operations().iter().take_while(|other| other.key != known.key);
    earlier.fold(record.confirmed, |sold, other| match other.asked {
        HoldOperation::Return { quantity } => sold.saturating_sub(quantity),
        HoldOperation::Extend { .. }
        | HoldOperation::Confirm { .. }
        | HoldOperation::Release { .. } => sold,
    })
}

impl Ledger {
    /// Returns whether a repeated placement asks for the lifetime that the first one asked for.
    pub(in crate::ledger) fn is_same_ttl(
        &self,
        ttl_ms: Option<u64>,
        record: &HoldRecord<'_>,
    ) -> bool {
        let default = if self.has_v4_rules() { record.rules.ttl_ms() } else { 0 };
        ttl_ms.unwrap_or(default) == or_default(record.ttl_asked, default)
    }

    /// Returns the first field in which a repeated operation on a hold differs from its receipt.
    pub(in crate::ledger) fn operation_conflict(
        &self,
        asked: HoldOperation,
        known: &OperationReceipt,
        record: &HoldRecord<'_>,
    ) -> Option<&'static str> {
        if !self.has_v4_rules() {
            return asked.differs(&known.asked);
        }
        let explicit = |asked: HoldOperation| match asked {
            HoldOperation::Extend { ttl_ms } => {
                HoldOperation::Extend { ttl_ms: or_default(ttl_ms, record.rules.ttl_ms()) }
            }
            HoldOperation::Confirm { quantity, reacquire, reference } => {
                let quantity = or_default(quantity, record.quantity);
                HoldOperation::Confirm { quantity, reacquire, reference }
            }
            HoldOperation::Return { quantity } => {
                HoldOperation::Return { quantity: or_default(quantity, sold_before(record, known)) }
            }
            HoldOperation::Release { .. } => asked,
        };
        explicit(asked).differs(&explicit(known.asked))
    }

    /// Returns the first field in which a repeated adjustment differs from its receipt. An item's
    /// only region is the default.
    pub(in crate::ledger) fn adjustment_conflict(
        &self,
        item: &StoredItem,
        adjust: &Adjust,
        known: &AdjustmentRecord,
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
            &AdjustmentRecord { change: explicit(known.change), ..known.clone() },
        )
    }
}
