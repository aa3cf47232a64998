//! A referred hold keeps the region that it named: for its key, its limit, its view and a closing.
//!
//! The indexes of bucket 0 know no regions. Their candidates are therefore read, which only a buyer
//! who comes a second time makes necessary.

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::KeyHashes;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::shop::cart::is_line_key;
use crate::shop::history::Recalled;
use crate::{Ledger, RegionOrdinal, respelled};

/// The record part of a referred hold, unless it has the default region and no earlier units.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReferredHold {
    pub(crate) region: RegionOrdinal,
    /// The region's name, because an event is read without its item.
    pub(crate) name: String,
    /// The buyer's held and sold units in the dormant bucket, for a late confirm.
    units: (u64, u64),
}

impl RecordPart for ReferredHold {
    const TAG: PartTag = PartTag::Referred;
}

impl ReferredHold {
    /// Returns the part of a new record, if it needs one.
    #[inline]
    pub(crate) fn of(at: KeyLocation, item: &StoredItem, bucket: &Bucket) -> Option<ReferredHold> {
        let (region, units) = (at.region, at.referred);
        (region != bucket.region || units != (0, 0)).then(|| ReferredHold {
            region,
            name: (*item.region_name(region)).to_owned(),
            units,
        })
    }
}

impl Bucket {
    #[inline]
    pub(crate) fn location_at(&self, at: (u16, u64), record: &HoldRecord<'_>) -> KeyLocation {
        let own = (self.region, (0, 0));
        let (region, referred) =
            record.parts.get().map_or(own, |it: ReferredHold| (it.region, it.units));
        let (item, bucket) = ((self.key.home, self.key.item), self.key);
        KeyLocation { item, bucket, region, referred, slot: at.0, sequence: Some(at.1) }
    }

    pub(crate) fn region_of(&self, record: &HoldRecord<'_>) -> RegionOrdinal {
        record.parts.get().map_or(self.region, |it: ReferredHold| it.region)
    }
}

impl Ledger {
    /// As [`Ledger::known_placement`], among the records of one region. A line's key belongs to
    /// all regions, because the `EndLine` that voids it names none.
    pub(crate) fn known_in_region(
        &self,
        bucket: &Bucket,
        (hashes, region): (KeyHashes, RegionOrdinal),
        buyer: Option<&str>,
        key: &str,
    ) -> Option<(u16, u64)> {
        let is_of_region = |record: HoldRecord<'_>| bucket.region_of(&record) == region;
        let any @ (slot, sequence) = self.known_placement(bucket, hashes, buyer, key)?;
        if bucket.record(slot, sequence).is_some_and(is_of_region) || is_line_key(key) {
            return Some(any);
        }
        [key.to_owned()].into_iter().chain(respelled(key)).find_map(|key| {
            let slot = self.hashes(buyer, &key).slot;
            let mut records = bucket.slot(slot)?.records_from(0);
            let is_own = |it: &HoldRecord<'_>| (it.buyer, it.key) == (buyer, &*key) && it.has_key();
            Some((slot, records.find(|(_, it)| is_own(it) && is_of_region(*it))?.0))
        })
    }

    /// Returns a buyer's held and sold units in a region, including those of a referral.
    #[inline]
    pub(crate) fn usage_at(&self, at: KeyLocation, bucket: &Bucket, buyer: &str) -> (u64, u64) {
        let add = |a: (u64, u64), b: (u64, u64)| (a.0.saturating_add(b.0), a.1.saturating_add(b.1));
        let now = self.now().0;
        let all = bucket.usage(at.slot, buyer, now, &self.context.hasher);
        let mixes = |item: &StoredItem| item.is_collapsed() && item.record.regions.len() > 1;
        if all == (0, 0) || !self.items.get(&at.item).is_some_and(mixes) {
            return add(at.referred, all);
        }
        let records = bucket.slot(at.slot).into_iter().flat_map(|slot| slot.records_from(0));
        let own = records.map(|it| it.1).filter(|it| it.buyer == Some(buyer) && !it.is_due(now));
        let counted =
            own.filter(|it| bucket.region_of(it) == at.region && !it.parts.has::<Recalled>());
        counted.map(|it| (it.claimed(), it.sold)).fold(at.referred, add)
    }
}
