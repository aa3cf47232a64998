//! Lists the buckets in which a buyer may have records, for `query/search.rs`.
//!
//! A small slot has an entry for each of its buyers. A large slot has one entry for them all, so a
//! busy bucket's placements write nothing here. The index is derived from the records, is never
//! stored, and decides no log entry.

use super::Bucket;
use crate::context::LedgerContext;
use crate::holds::key::hashes::slot_of;
use crate::{BucketId, BucketRef, ItemNumber, ItemRef, ShardId};

/// A [`LedgerContext::buyer_term`] and a bucket, in 16 bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BuyerEntry {
    term: u32,
    // A nested `BucketRef` would add its padding.
    home: ShardId,
    item: ItemNumber,
    bucket: BucketId,
}

/// Takes the place of a buyer's hash in the entry of a large slot.
const ANY_BUYER: u64 = 0;

impl LedgerContext {
    pub(crate) fn tenant_hash(&self, tenant: &str) -> u32 {
        (self.hasher.buyer(tenant) >> 32) as u32
    }

    /// The low bits are the slot, so two slots never share an entry.
    fn buyer_term(&self, tenant_hash: u32, slot: u16, buyer: u64) -> u32 {
        let slots = u32::from(self.settings.slots).next_power_of_two();
        (tenant_hash ^ buyer as u32).wrapping_mul(slots) | u32::from(slot)
    }

    /// Iterates over the items that have a buyer's records, and some others, perhaps repeatedly.
    pub(crate) fn items_of_buyer(
        &self,
        tenant: &str,
        buyer: &str,
    ) -> impl Iterator<Item = ItemRef> {
        let tenant = self.tenant_hash(tenant);
        let slot = slot_of(buyer, self.settings.slots);
        [self.hasher.buyer(buyer), ANY_BUYER].into_iter().flat_map(move |buyer| {
            let term = self.buyer_term(tenant, slot, buyer);
            // No item has the number 0.
            let start = BuyerEntry { term, ..BuyerEntry::default() };
            let entries = self.buyers.ascending_after(start);
            let entries = entries.take_while(move |entry| entry.term == term);
            entries.map(|entry| ItemRef { home: entry.home, item: entry.item })
        })
    }
}

impl Bucket {
    pub(crate) fn list_buyer(&self, slot: u16, buyer: u64, context: &mut LedgerContext) {
        context.buyers.insert(self.buyer_entry(slot, buyer, context));
    }

    /// Replaces a slot's entries by one, if the page of `sequence` is about to make it large.
    pub(super) fn merge_buyers(&self, slot: u16, sequence: u64, context: &mut LedgerContext) {
        let Some(records) = self.slot(slot).filter(|it| it.is_enlarged_by(sequence)) else {
            return;
        };
        for buyer in records.records_from(0).filter_map(|(_, it)| it.buyer) {
            context.buyers.remove(self.buyer_entry(slot, context.hasher.buyer(buyer), context));
        }
        self.list_buyer(slot, ANY_BUYER, context);
    }

    /// Removes the entry of a record that has just gone, unless another record needs it.
    pub(super) fn unlist_buyer(&self, slot: u16, buyer: Option<u64>, context: &mut LedgerContext) {
        let Some(records) = self.slot(slot) else { return };
        let gone = if records.is_small() {
            let Some(buyer) = buyer else { return };
            buyer
        } else if records.is_empty() {
            ANY_BUYER
        } else {
            return;
        };
        let entry = self.buyer_entry(slot, gone, context);
        let mut others = records.records_from(0).filter_map(|(_, it)| it.buyer);
        if others.all(|it| self.buyer_entry(slot, context.hasher.buyer(it), context) != entry) {
            context.buyers.remove(entry);
        }
    }

    fn buyer_entry(&self, slot: u16, buyer: u64, context: &LedgerContext) -> BuyerEntry {
        let BucketRef { home, item, bucket } = self.key;
        BuyerEntry { term: context.buyer_term(self.tenant_hash, slot, buyer), home, item, bucket }
    }
}
