//! Finds the operation, other than a placement, that an idempotency key belongs to.
//!
//! A caller who voids the key of a confirm must learn that the sale stands. Each slot indexes its
//! records by the keys of their operations. The index is in memory only and decides no entry.

use smallvec::SmallVec;

use super::hashes::operation_key;
use super::quotes::respelled;
use crate::command::manual_transfer::MOVES_INDEXED;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::record::{HoldOperation, HoldRecord};
use crate::holds::slot::HoldSlot;
use crate::{HoldView, ItemRef, KeyScope, Ledger};

/// An operation, other than a placement, that was done under a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUse {
    /// `extend`, `confirm`, `release`, `return`, `change`, `adjustment` or `transfer`.
    pub operation: &'static str,
    /// The hold as it is now; `None` for an adjustment or transfer.
    pub hold: Option<Box<HoldView>>,
}

/// The index entries of one record's operations, oldest first.
#[derive(Debug, Default)]
pub(crate) struct OperationKeys(SmallVec<u32, 4>);

impl OperationKeys {
    pub(crate) fn of(record: &HoldRecord<'_>) -> OperationKeys {
        OperationKeys(record.operations.iter().map(|operation| operation.key as u32).collect())
    }

    /// Replaces these entries with `new` in a slot's index.
    pub(crate) fn replace(&self, new: &OperationKeys, sequence: u64, slot: &mut HoldSlot) {
        let kept = self.0.iter().zip(&new.0).take_while(|(old, new)| old == new).count();
        for fragment in self.0.iter().skip(kept) {
            slot.operations.remove(*fragment, sequence);
        }
        for fragment in new.0.iter().skip(kept) {
            // Keys count within a hold, so a caller may confirm every hold under one key. Equal
            // entries would make the table slow, and one of them is enough to recognise the key.
            if slot.operations.find(*fragment, slot.next, |_| true).is_none() {
                slot.operations.insert(*fragment, sequence);
            }
        }
    }
}

impl Ledger {
    /// Finds an operation on this shard, other than a placement, whose receipt has this key, with
    /// or without quotes. If the scope names a buyer, only that buyer's holds count. Of many holds
    /// that were changed under one key, only some are found.
    pub fn key_use(&self, scope: &KeyScope) -> Option<KeyUse> {
        let (item_ref, item) = self.item_named(scope.name.borrowed()).ok()?;
        let buyer = scope.buyer.as_deref();
        let find = |key: &str| self.use_of_spelling(item_ref, item, buyer, key);
        find(&scope.key).or_else(|| find(&respelled(&scope.key)?))
    }

    fn use_of_spelling(
        &self,
        item_ref: ItemRef,
        item: &StoredItem,
        buyer: Option<&str>,
        key: &str,
    ) -> Option<KeyUse> {
        let hash = operation_key(&self.context.settings.tag_key, key);
        for bucket in self.buckets_of(item_ref) {
            if let Some(on_hold) = self.use_in(item, bucket, buyer, hash) {
                return Some(on_hold);
            }
        }
        // Adjustments and transfers have no buyer.
        if buyer.is_some() {
            return None;
        }
        for (prefix, operation) in [("", "adjustment"), (MOVES_INDEXED, "transfer")] {
            if item.keys.contains_key(&[prefix, key].concat()) {
                return Some(KeyUse { operation, hold: None });
            }
        }
        None
    }

    fn use_in(
        &self,
        item: &StoredItem,
        bucket: &Bucket,
        buyer: Option<&str>,
        hash: u128,
    ) -> Option<KeyUse> {
        bucket.holds.slots.iter().find_map(|(number, slot)| {
            let sequence = slot.operations.find(hash as u32, slot.next, |_| true)?;
            let record = slot.record(sequence)?;
            if buyer.is_some() && record.buyer != buyer {
                return None;
            }
            let receipt = record.operations.iter().find(|receipt| receipt.key == hash)?;
            let operation = match receipt.arguments {
                HoldOperation::Extend { .. } => "extend",
                HoldOperation::Confirm { .. } => "confirm",
                HoldOperation::Release { .. } => "release",
                HoldOperation::Return { .. } => "return",
                HoldOperation::Change { .. } => "change",
            };
            let hold = Some(self.view(item, bucket, number, sequence, &record));
            Some(KeyUse { operation, hold })
        })
    }
}
