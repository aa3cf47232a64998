//! Keeps the regions of a collapsed item apart, although bucket 0 now sells for all of them.
//!
//! A key applies within one region, and so may a limit. A referred hold therefore stores the
//! region that it named. Its view shows that region, and the closing of that region applies to it.
//!
//! The indexes of bucket 0, by key and by buyer, know no regions. If one of them finds a match, the
//! records are read to learn their regions. A buyer's first request finds none, and reads nothing.

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::hold::buyer_limit::BuyerUnits;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::KeyHashes;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::shop::cart::is_line_key;
use crate::{ItemRef, Ledger, RegionOrdinal, respelled};

/// The record part of a referred hold. A hold needs none if it has its bucket's region, and its
/// referral has counted no units.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReferredHold {
    pub(crate) region: RegionOrdinal,
    /// The region's name, because an event is read without its item.
    pub(crate) name: String,
    /// The buyer's held and sold units in the dormant bucket, for a late confirm. The stored
    /// form is a pair, in that order.
    units: (u64, u64),
}

impl RecordPart for ReferredHold {
    const TAG: PartTag = PartTag::Referred;
}

impl ReferredHold {
    /// Returns the part of a new record, if it needs one.
    #[inline]
    pub(crate) fn of(at: KeyLocation, item: &StoredItem, bucket: &Bucket) -> Option<ReferredHold> {
        let KeyLocation { region, referred, .. } = at;
        if region == bucket.region && referred == BuyerUnits::NONE {
            return None;
        }
        let name = (*item.region_name(region)).to_owned();
        Some(ReferredHold { region, name, units: (referred.held, referred.sold) })
    }
}

impl Bucket {
    /// Returns the location of a stored record, with the region and the counts of its referral.
    #[inline]
    pub(crate) fn location_at(
        &self,
        slot: u16,
        sequence: u64,
        record: &HoldRecord<'_>,
    ) -> KeyLocation {
        let (region, referred) = match record.parts.get() {
            Some(ReferredHold { region, units: (held, sold), .. }) => {
                (region, BuyerUnits { held, sold })
            }
            None => (self.region, BuyerUnits::NONE),
        };
        let item = self.key.item_ref();
        KeyLocation {
            item,
            bucket: self.key,
            region,
            referred,
            is_pooled: self.is_pooled,
            slot,
            sequence: Some(sequence),
        }
    }

    /// Returns the region in which a record of this bucket was placed.
    pub(crate) fn region_of(&self, record: &HoldRecord<'_>) -> RegionOrdinal {
        match record.parts.get() {
            Some(ReferredHold { region, .. }) => region,
            None => self.region,
        }
    }
}

impl Ledger {
    /// Finds the slot and sequence of a key's record, as [`Ledger::known_placement`] does, but only
    /// among the records of one region.
    pub(crate) fn known_in_region(
        &self,
        bucket: &Bucket,
        hashes: KeyHashes,
        region: RegionOrdinal,
        buyer: Option<&str>,
        key: &str,
    ) -> Option<(u16, u64)> {
        let (slot, sequence) = self.known_placement(bucket, hashes, buyer, key)?;
        let record = bucket.record(slot, sequence);
        let is_of_region = record.is_some_and(|record| bucket.region_of(&record) == region);
        // A line's key belongs to all regions, because the `EndLine` that voids it names none.
        if is_of_region || is_line_key(key) {
            return Some((slot, sequence));
        }
        // The index has found the same key in another region. This region may have it too, in
        // either spelling.
        if let Some(found) = self.scan_for_key(bucket, region, buyer, key) {
            return Some(found);
        }
        self.scan_for_key(bucket, region, buyer, &respelled(key)?)
    }

    /// Reads a key's slot record by record, and returns the slot and sequence of its record in
    /// `region`.
    fn scan_for_key(
        &self,
        bucket: &Bucket,
        region: RegionOrdinal,
        buyer: Option<&str>,
        key: &str,
    ) -> Option<(u16, u64)> {
        let slot = self.hashes(buyer, key).slot;
        for (sequence, record) in bucket.slot(slot)?.records_from(0) {
            let has_key = record.buyer == buyer && record.key == key && record.has_key();
            if has_key && bucket.region_of(&record) == region {
                return Some((slot, sequence));
            }
        }
        None
    }

    /// Returns the units that count against a buyer's limit at `at`, including those of a referral.
    #[inline]
    pub(crate) fn usage_at(&self, at: KeyLocation, bucket: &Bucket, buyer: &str) -> BuyerUnits {
        if self.has_one_limit(at) {
            return self.usage_in_pool(at, buyer);
        }
        let mut own = bucket.usage(at.slot, buyer, self.now().0, &self.context.hasher);
        if own != BuyerUnits::NONE && self.mixes_regions(at.item) {
            own = self.scan_usage(at, bucket, buyer);
        }
        let own = self.counted_units(bucket, at.slot, at.region, buyer, own);
        BuyerUnits {
            held: at.referred.held.saturating_add(own.held),
            sold: at.referred.sold.saturating_add(own.sold),
        }
    }

    /// Returns whether a bucket of the item may have records of several regions.
    #[inline]
    fn mixes_regions(&self, item: ItemRef) -> bool {
        let Some(item) = self.items.get(&item) else { return false };
        item.is_collapsed() && item.record.regions.len() > 1
    }

    /// Reads a buyer's slot record by record, and returns the held and sold units in the region of
    /// `at`.
    fn scan_usage(&self, at: KeyLocation, bucket: &Bucket, buyer: &str) -> BuyerUnits {
        let Some(slot) = bucket.slot(at.slot) else { return BuyerUnits::NONE };
        let now = self.now().0;
        let mut held = 0_u64;
        let mut sold = 0_u64;
        for (_, record) in slot.records_from(0) {
            if record.buyer != Some(buyer) || bucket.region_of(&record) != at.region {
                continue;
            }
            // As in the index, an expired hold and a sale that was filed uncounted do not count.
            if record.is_due(now) || !record.counts_against_limit() {
                continue;
            }
            held = held.saturating_add(record.claimed());
            sold = sold.saturating_add(record.sold);
        }
        BuyerUnits { held, sold }
    }
}
