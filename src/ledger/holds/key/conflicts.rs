//! Compares a retry with its receipt by meaning: a default that is spelled out equals one that is
//! left out. Applies from schema version 4 on.
//!
//! The defaults are those of the first request, so a later change of the item's rules never turns
//! an identical retry into a conflict.

use crate::holds::item::adjustments::RecordedChange;
use crate::holds::item::{AdjustmentRecord, StoredItem};
use crate::holds::record::{HoldOperation, HoldRecord, OperationReceipt};
use crate::{Adjust, Change, Ledger, ReturnOptions, Rule};

/// Receipts store an absent number as zero.
fn or_default(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

/// Returns the units that a return with `options` could take just before the operation `known`.
fn returnable_before(
    record: &HoldRecord<'_>,
    known: &OperationReceipt,
    ReturnOptions { after_shipment, .. }: ReturnOptions,
) -> u64 {
    let shipped = record.shipped();
    let all = if after_shipment { shipped } else { record.confirmed.saturating_sub(shipped) };
    let earlier = record.operations.iter().take_while(|other| other.key != known.key);
    earlier.fold(all, |left, other| {
        let HoldOperation::Return { quantity, options } = other.arguments else { return left };
        if options.after_shipment == after_shipment { left.saturating_sub(quantity) } else { left }
    })
}

impl Ledger {
    /// Returns whether a repeated placement asks for the lifetime that the first one asked for.
    pub(crate) fn is_same_ttl(&self, ttl_ms: Option<u64>, record: &HoldRecord<'_>) -> bool {
        let default =
            if self.follows(Rule::ExplicitDefaultIsReplay) { record.rules.hold.ttl_ms } else { 0 };
        ttl_ms.unwrap_or(default) == or_default(record.ttl_requested, default)
    }

    /// Returns the first field in which a repeated operation on a hold differs from its receipt.
    pub(crate) fn operation_conflict(
        &self,
        arguments: HoldOperation,
        known: &OperationReceipt,
        record: &HoldRecord<'_>,
    ) -> Option<&'static str> {
        if !self.follows(Rule::ExplicitDefaultIsReplay) {
            return operation_differs(arguments, known.arguments);
        }
        let explicit = |arguments: HoldOperation| match arguments {
            HoldOperation::Extend { ttl_ms } => {
                HoldOperation::Extend { ttl_ms: or_default(ttl_ms, record.rules.hold.ttl_ms) }
            }
            HoldOperation::Confirm { quantity, reacquire, reference } => {
                let quantity = or_default(quantity, record.quantity);
                HoldOperation::Confirm { quantity, reacquire, reference }
            }
            HoldOperation::Return { quantity, options } => {
                let has_receipts = !record.compacted || self.follows(Rule::ReturnsAreKeptLikeSales);
                let all = if has_receipts { returnable_before(record, known, options) } else { 0 };
                HoldOperation::Return { quantity: or_default(quantity, all), options }
            }
            HoldOperation::Change { request, .. } => {
                HoldOperation::Change { request, is_refused: false }
            }
            HoldOperation::Release { .. } => arguments,
        };
        operation_differs(explicit(arguments), explicit(known.arguments))
    }

    /// Returns the first field in which a repeated adjustment differs from its receipt. An item's
    /// only region is the default.
    pub(crate) fn adjustment_conflict(
        &self,
        item: &StoredItem,
        adjust: &Adjust,
        known: &AdjustmentRecord,
    ) -> Option<&'static str> {
        let (first, was_only_free) = match known.change {
            RecordedChange::Total(first) | RecordedChange::Protected(first) => (first, false),
            RecordedChange::OnlyFree(first) => (first, true),
            RecordedChange::Count(_) => return Some("on_hand"),
            RecordedChange::Joint(..) => return Some("changes"),
            RecordedChange::Refused(_) => return Some("final"),
        };
        // Several buckets give up only free units, so there the option spells out a default.
        let differs = adjust.only_free != was_only_free && item.record.layout.len() == 1;
        let was_protected = matches!(known.change, RecordedChange::Protected(_));
        let regions = &item.record.regions;
        let only = regions
            .first()
            .filter(|_| regions.len() == 1 && self.follows(Rule::ExplicitDefaultIsReplay));
        let explicit = |change| match (change, only) {
            (Change::Raise(units), Some(only)) => Change::RaiseIn { units, region: only.ordinal },
            (Change::Lower(units), Some(only)) => Change::LowerIn { units, region: only.ordinal },
            (_, _) => change,
        };
        let reason = (adjust.reason != known.reason).then_some("reason");
        change_differs(explicit(adjust.change), explicit(first))
            .or(reason)
            .or(differs.then_some("only_free"))
            .or((adjust.protect.is_some() != was_protected).then_some("protect"))
    }
}

fn operation_differs(retry: HoldOperation, original: HoldOperation) -> Option<&'static str> {
    use HoldOperation as Op;
    (retry != original).then_some(match (retry, original) {
        (Op::Extend { .. }, Op::Extend { .. }) => "ttl_ms",
        (Op::Confirm { quantity: a, .. }, Op::Confirm { quantity: b, .. }) if a != b => "quantity",
        (Op::Confirm { reacquire: a, .. }, Op::Confirm { reacquire: b, .. }) => {
            if a != b {
                "reacquire"
            } else {
                "reference"
            }
        }
        (Op::Release { .. }, Op::Release { .. }) => "reason",
        (Op::Return { options: a, .. }, Op::Return { options: b, .. }) if a != b => {
            if a.write_off != b.write_off {
                "restock"
            } else if a.lines != b.lines {
                "lines"
            } else {
                "after_shipment"
            }
        }
        (Op::Return { .. }, Op::Return { .. }) => "quantity",
        (Op::Change { .. }, Op::Change { .. }) => "body",
        (_, _) => "operation",
    })
}

fn change_differs(retry: Change, original: Change) -> Option<&'static str> {
    (retry != original).then_some(match (retry, original) {
        (Change::Set { total: a, .. }, Change::Set { total: b, .. }) if a == b => "if_revision",
        (Change::Set { .. }, _) => "set_total",
        (Change::RaiseIn { units: a, .. }, Change::RaiseIn { units: b, .. }) if a == b => "region",
        (Change::LowerIn { units: a, .. }, Change::LowerIn { units: b, .. }) if a == b => "region",
        (_, _) => "delta",
    })
}
