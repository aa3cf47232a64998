//! The shelf of a collapsed item, on which lie also the unshipped units of its dormant buckets.
//!
//! Only bucket 0 is tracked. Its wanted total is the item's, less all units elsewhere. So the holds
//! and sales of dormant buckets count as promised, and a shortage falls on bucket 0 as its excess.
//! A unit that comes home leaves the excess as it is, and so covers the shortage before it sells.
//!
//! Two rules keep a count from finding a unit that it also takes for shipped:
//!
//! 1. A count waits until the dormant buckets have only held and sold units. Any other may be a
//!    parcel that came back after `shipped` was read. Its arrival in bucket 0 fails the count.
//! 2. From the first count on, dormant buckets keep their sales until they ship, because a
//!    forgotten sale counts as shipped. The setting `shares_shelf` tells them.
//!
//! The buckets of a pool follow rule 2 as well. They need no rule 1, because a parcel that comes
//! back to one of them fails the count itself.

use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::validate::{Checked, refuse, require};
use crate::{BucketId, Count, ItemRef, Ledger, Refusal};

impl Bucket {
    /// Returns the units that are free, held, or sold and not shipped.
    pub(super) fn units_not_shipped(&self) -> u64 {
        self.stock.units().saturating_sub(self.shipped())
    }
}

impl Ledger {
    /// Iterates over an item's buckets on this shard, other than bucket 0.
    pub(super) fn dormant_buckets_of(&self, item: ItemRef) -> impl Iterator<Item = &Bucket> {
        self.buckets_of(item).filter(|bucket| bucket.key.bucket != BucketId(0))
    }

    /// Checks the count of a collapsed item against rule 1. Returns the units that its dormant
    /// buckets have shipped.
    pub(crate) fn check_dormant_units(
        &self,
        count: &Count,
        field: &str,
        key: ItemRef,
    ) -> Checked<u64> {
        let home = self.items.get(&key).and_then(|item| item.record.home.as_ref());
        let Some(home) = home else { return refuse(Refusal::NotOwner) };
        let shards = Vec::from_iter(home.copies.iter().map(|copy| copy.shard));
        if home.copies.iter().any(|copy| copy.revision < home.config) {
            return refuse(Refusal::NotAnswered { shards });
        }
        let Some(shipped) = count.shipped_elsewhere else {
            return refuse(Refusal::ShipmentsUnread { shards });
        };
        let shipped =
            self.dormant_buckets_of(key).map(Bucket::shipped).fold(shipped, u64::saturating_add);
        let elsewhere = self.live_bucket(first_bucket(key))?.stock.units_elsewhere();
        let Some(promised) = count.promised_elsewhere else {
            return check_all_shipped(field, elsewhere.saturating_sub(shipped)).map(|()| shipped);
        };
        let now = self.now().0;
        let promised_here = |bucket: &Bucket| bucket.live(now).saturating_add(bucket.stock.sold());
        let promised =
            self.dormant_buckets_of(key).map(promised_here).fold(promised, u64::saturating_add);
        if promised < elsewhere {
            return refuse(Refusal::StockMoving);
        }
        Ok(shipped)
    }

    /// Begins rule 2 for an item of several buckets. Its copies follow.
    pub(crate) fn share_shelf(&mut self, key: ItemRef) {
        let Some(item) = self.items.get(&key) else { return };
        if !item.is_collapsed() && !self.has_pool(key) {
            return;
        }
        if item.settings().shares_shelf {
            // A pool may have got a further region.
            return self.mark_shared_shelf(key);
        }
        let Some(item) = self.touch_item(key) else { return };
        item.revise_copies();
        let mut definition = item.record.definition.to_definition();
        definition.settings.shares_shelf = true;
        self.redefine(key, &definition);
    }

    /// Makes an item's dormant buckets on this shard keep their unshipped sales.
    pub(crate) fn mark_shared_shelf(&mut self, key: ItemRef) {
        for at in Vec::from_iter(self.dormant_buckets_of(key).map(|bucket| bucket.key)) {
            if let Some(bucket) = self.buckets.get_mut(&at).filter(|it| !it.shares_shelf) {
                bucket.touch(&mut self.context);
                bucket.shares_shelf = true;
            }
        }
    }
}

/// The rule of schema version 9, whose counts bring no promised units: all must have left.
fn check_all_shipped(field: &str, left: u64) -> Checked<()> {
    let rule = format!(
        "must wait for {left} of the units from before the collapse, which are held, unshipped or \
         on their way home. Until then, or if they never ship, adjust by `delta`"
    );
    require(left == 0, field, &rule)
}
