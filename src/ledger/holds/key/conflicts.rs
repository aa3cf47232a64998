//! Compares a retry with its receipt by meaning: a default that is spelled out equals one that is
//! left out. That is the rule `ExplicitDefaultIsReplay`.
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
    options: ReturnOptions,
) -> u64 {
    let after_shipment = options.after_shipment;
    let shipped = record.shipped();
    let mut left = if after_shipment { shipped } else { record.confirmed.saturating_sub(shipped) };
    let earlier = record.operations.iter().take_while(|other| other.key != known.key);
    for receipt in earlier {
        if let HoldOperation::Return { quantity, options } = receipt.arguments
            && options.after_shipment == after_shipment
        {
            left = left.saturating_sub(quantity);
        }
    }
    left
}

impl Ledger {
    /// Returns whether a repeated placement asks for the lifetime that the first one asked for.
    pub(crate) fn is_same_ttl(&self, ttl_ms: Option<u64>, record: &HoldRecord<'_>) -> bool {
        if !self.follows(Rule::ExplicitDefaultIsReplay) {
            return ttl_ms.unwrap_or(0) == record.ttl_requested;
        }
        let default = record.rules.hold.ttl_ms;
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
        let retry = self.with_defaults(arguments, known, record);
        let original = self.with_defaults(known.arguments, known, record);
        operation_differs(retry, original)
    }

    /// Spells out the defaults that applied when the operation `known` was done.
    fn with_defaults(
        &self,
        arguments: HoldOperation,
        known: &OperationReceipt,
        record: &HoldRecord<'_>,
    ) -> HoldOperation {
        match arguments {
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
        }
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
        let retry = self.with_default_region(item, adjust.change);
        let original = self.with_default_region(item, first);
        if let Some(field) = change_differs(retry, original) {
            return Some(field);
        }
        if adjust.reason != known.reason {
            return Some("reason");
        }
        // Several buckets give up only free units, so there the option spells out a default.
        if adjust.only_free != was_only_free && item.record.layout.len() == 1 {
            return Some("only_free");
        }
        let was_protected = matches!(known.change, RecordedChange::Protected(_));
        if adjust.protect.is_some() != was_protected {
            return Some("protect");
        }
        None
    }

    /// Spells out the region of a delta, if the item has only one.
    fn with_default_region(&self, item: &StoredItem, change: Change) -> Change {
        if !self.follows(Rule::ExplicitDefaultIsReplay) {
            return change;
        }
        let [only] = &item.record.regions[..] else { return change };
        if let Change::Raise(units) = change {
            Change::RaiseIn { units, region: only.ordinal }
        } else if let Change::Lower(units) = change {
            Change::LowerIn { units, region: only.ordinal }
        } else {
            change
        }
    }
}

fn operation_differs(retry: HoldOperation, original: HoldOperation) -> Option<&'static str> {
    use HoldOperation as Op;
    if retry == original {
        return None;
    }
    let field = match (retry, original) {
        (Op::Extend { .. }, Op::Extend { .. }) => "ttl_ms",
        (
            Op::Confirm { quantity, reacquire, .. },
            Op::Confirm { quantity: first_quantity, reacquire: first_reacquire, .. },
        ) => {
            if quantity != first_quantity {
                "quantity"
            } else if reacquire != first_reacquire {
                "reacquire"
            } else {
                "reference"
            }
        }
        (Op::Release { .. }, Op::Release { .. }) => "reason",
        (Op::Return { options, .. }, Op::Return { options: first, .. }) => {
            if options == first {
                "quantity"
            } else if options.write_off != first.write_off {
                "restock"
            } else if options.lines != first.lines {
                "lines"
            } else {
                "after_shipment"
            }
        }
        (Op::Change { .. }, Op::Change { .. }) => "body",
        (_, _) => "operation",
    };
    Some(field)
}

fn change_differs(retry: Change, original: Change) -> Option<&'static str> {
    if retry == original {
        return None;
    }
    let field = match (retry, original) {
        (Change::Set { total: a, .. }, Change::Set { total: b, .. }) if a == b => "if_revision",
        (Change::Set { .. }, _) => "set_total",
        (Change::RaiseIn { units: a, .. }, Change::RaiseIn { units: b, .. }) if a == b => "region",
        (Change::LowerIn { units: a, .. }, Change::LowerIn { units: b, .. }) if a == b => "region",
        (_, _) => "delta",
    };
    Some(field)
}
