//! Queries for shard leaders: stock levels, and the messages that must be repeated.
//!
//! Duties come from applied state, so a new leader continues where the old one stopped. Finding
//! them never visits items that have none.

use std::collections::BTreeSet;
use std::ops::Bound;

use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::bucket_ref;
use crate::stock::TransferCounters;
use crate::{
    AcceptStock, BucketId, BucketRef, CopyView, Duty, EraseCopy, Found, ItemRef, Ledger, Level,
    Levels, NoteWriteOffs, PairLevel,
};

/// The maximum number of buckets, and of items, in one query for duties.
const DUTIES_MAX: usize = 1_000;

/// A position in the lists of buckets and items with duties. Each list wraps around independently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DutyCursor {
    bucket: Option<BucketRef>,
    item: Option<ItemRef>,
}

impl DutyCursor {
    /// Returns whether the scan of buckets has wrapped around.
    pub fn has_passed_buckets(&self) -> bool {
        self.bucket.is_none()
    }

    /// Returns whether the scan of items has wrapped around.
    pub fn has_passed_items(&self) -> bool {
        self.item.is_none()
    }
}

impl Bucket {
    /// Returns whether [`Ledger::next_duties`] must visit the bucket.
    pub(crate) fn has_duties(&self, item: &StoredItem) -> bool {
        self.must_tell_orders
            || (!item.record.retired
                && (self.stock.unsettled() > 0
                    || self.owes_write_offs()
                    || self.must_drain(item)
                    || self.must_call_off(item)))
    }

    fn must_drain(&self, item: &StoredItem) -> bool {
        item.is_dormant(self.key) && self.stock.available() > 0
    }
}

impl Ledger {
    pub(crate) fn levels(&self, item: ItemRef) -> Option<Levels> {
        let key = item;
        let found = self.live_item(key)?;
        let home = found.record.home.as_ref();
        Some(Levels {
            item,
            revision: found.record.revision,
            layout_version: home.map(|home| home.config),
            total: home.map(|home| home.total),
            mode: found.record.mode,
            invariant_broken: found.record.invariant_broken,
            buckets: self.buckets_of(key).map(|bucket| self.level(found, bucket)).collect(),
            as_of: self.context.now,
            applied: self.context.index.0,
        })
    }

    fn level(&self, item: &StoredItem, bucket: &Bucket) -> Level {
        let now = self.context.now.0;
        let stock = &bucket.stock;
        let pairs = bucket.stock.pairs().iter().map(|(peer, pair)| {
            let TransferCounters { sent, floor_sent, acked, accepted, floor_accepted } = *pair;
            PairLevel { peer: *peer, sent, floor_sent, acked, accepted, floor_accepted }
        });
        let free = bucket.sellable(now);
        let earmarked = bucket.earmarked(now);
        Level {
            bucket: bucket.key.bucket,
            region: bucket.region,
            free,
            lendable: stock.lendable(bucket.due(now)),
            earmarked,
            held: bucket.live(now),
            sold: stock.sold(),
            floor: stock.floor(),
            floor_owed: item.floor_owed(bucket.key.bucket, bucket.region),
            received: stock.received(),
            written_off: stock.written_off(),
            credits: stock.credits(),
            in_transit: stock.unsettled(),
            pairs: pairs.collect(),
        }
    }

    pub(crate) fn find_duties(&self, after: Option<BucketRef>, limit: u32) -> Found {
        let limit = usize::try_from(limit).unwrap_or(DUTIES_MAX).min(DUTIES_MAX);
        let item = after.map(|after| after.item_ref());
        Found::Duties(self.next_duties(DutyCursor { bucket: after, item }, limit).0)
    }

    /// Returns false if [`Ledger::next_duties`] would find nothing.
    pub fn may_have_duties(&self) -> bool {
        !self.context.unsettled.is_empty() || !self.context.items_with_duties.is_empty()
    }

    /// Returns the duties of up to `limit` buckets and `limit` items, and the next cursor. The
    /// cursor keeps blocked duties from starving later ones.
    pub fn next_duties(&self, from: DutyCursor, limit: usize) -> (Vec<Duty>, DutyCursor) {
        let mut duties = Vec::new();
        let unsettled = next_of(&self.context.unsettled, from.bucket, limit);
        for bucket in unsettled.iter().filter_map(|key| self.buckets.get(key)) {
            self.deliveries_of(bucket, &mut duties);
        }
        let items_with_duties = next_of(&self.context.items_with_duties, from.item, limit);
        for key in &items_with_duties {
            self.duties_of(*key, &mut duties);
        }
        // A short result means that the list has ended.
        let bucket = unsettled.last().copied().filter(|_| unsettled.len() >= limit);
        let item = items_with_duties.last().copied().filter(|_| items_with_duties.len() >= limit);
        (duties, DutyCursor { bucket, item })
    }

    /// Adds a delivery for each receiver with unacknowledged units, and the reports for home.
    fn deliveries_of(&self, bucket: &Bucket, duties: &mut Vec<Duty>) {
        let from = bucket.key.bucket;
        let item = self.items.get(&bucket.key.item_ref());
        let home = item.map(|it| self.homes().of(it.record.name.borrowed())).unwrap_or_default();
        if bucket.must_tell_orders {
            return duties.push(Duty::TellOrders { bucket: bucket.key, home });
        } else if bucket.owes_write_offs() {
            let units = bucket.stock.written_off();
            let note = NoteWriteOffs { at: bucket.key, from, units, may_fall: false };
            duties.push(Duty::ReportWriteOffs { note, home });
        }
        duties.extend(item.filter(|it| bucket.must_drain(it)).map(|_| Duty::Drain(bucket.key)));
        if item.is_some_and(|item| bucket.must_call_off(item)) {
            duties.push(Duty::CallOff { bucket: bucket.key, held: bucket.stock.held() });
        }
        for (peer, pair) in bucket.stock.pairs().iter().filter(|(_, pair)| pair.sent > pair.acked) {
            let to = BucketRef { bucket: *peer, ..bucket.key };
            let shard = item.and_then(|item| item.placement(to.bucket)).map(|place| place.shard);
            let accept = AcceptStock { to, from, sent: pair.sent, floor_sent: pair.floor_sent };
            duties.push(Duty::Deliver { accept, shard });
        }
    }

    fn duties_of(&self, item: ItemRef, duties: &mut Vec<Duty>) {
        let Some(found) = self.items.get(&item) else { return };
        let Some(home) = &found.record.home else { return };
        if found.record.retired {
            let erase =
                |copy: &CopyView| Duty::Erase { shard: copy.shard, erase: EraseCopy { item } };
            return duties.extend(home.copies.iter().map(erase));
        }
        // While a deletion waits for holds to end, even up-to-date copies are polled.
        let waits = |copy: &&CopyView| {
            copy.revision < home.config || (home.deleting.is_some() && copy.held > 0)
        };
        duties.extend(home.copies.iter().filter(waits).filter_map(|copy| {
            let configure = Box::new(self.desired_copy(item, copy.shard)?);
            Some(Duty::Configure { shard: copy.shard, configure })
        }));
        if let Some(lowering) = &home.lowering
            && let Some(bucket) = self.buckets.get(&bucket_ref(item, BucketId(0)))
        {
            let earmarked = bucket.gathered(self.context.now.0);
            let needed = lowering.units;
            duties.push(Duty::Lower { item, begun: lowering.begin.clone(), earmarked, needed });
        }
        if home.deleting.is_some() {
            let name = found.record.name.clone();
            let held = self.held_known(item);
            duties.push(Duty::Delete { item, name, held });
        }
    }
}

/// Returns up to `limit` elements greater than `after`.
fn next_of<T: Ord + Copy>(all: &BTreeSet<T>, after: Option<T>, limit: usize) -> Vec<T> {
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    all.range((from, Bound::Unbounded)).take(limit).copied().collect()
}
