//! Lists one item's holds in the order of their ids, at once or in short steps.

use super::find::HoldFilter;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::slot_of;
use crate::holds::record::HoldRecord;
use crate::{Found, HoldId, HoldState, HoldView, ItemRef, Ledger, NameRef};

/// The records that one step reads. A sale waits for one step at each of its many turns.
const STEP_RECORDS: usize = 256;
/// The most records that a leader searches in one read, in about a millisecond.
const SHORT_LIST_RECORDS: u64 = 2_048;

/// A page of an item's holds in one state.
#[derive(Debug, Clone, Copy)]
pub struct HoldListing<'a> {
    pub name: NameRef<'a>,
    pub state: HoldState,
    pub after: Option<HoldId>,
    pub limit: usize,
}

/// The holds in one stretch of an item's list.
#[derive(Debug, Default)]
pub struct HoldListStep {
    pub holds: Vec<HoldView>,
    /// The `after` of the next step, unless the page is full or the list has ended.
    pub next: Option<HoldId>,
}

impl Found {
    /// Makes a page of a search for one hold more than `limit`.
    pub fn page_of_holds(mut holds: Vec<HoldView>, limit: usize) -> Found {
        let more = holds.len() > limit;
        holds.truncate(limit);
        Found::Holds { holds, more }
    }
}

impl Ledger {
    /// Returns whether an item has too many records on this shard for one read.
    pub fn has_long_hold_list(&self, name: NameRef<'_>) -> bool {
        let Some((key, _)) = self.named(name) else { return false };
        let counts = self.buckets_of(key).map(|bucket| &bucket.holds.counts);
        let records = counts.flat_map(|counts| [counts.held, counts.sold, counts.ended]);
        records.fold(0, u64::saturating_add) > SHORT_LIST_RECORDS
    }

    /// Reads a bounded number of records for a page.
    pub fn hold_list_step(&self, listing: HoldListing<'_>) -> HoldListStep {
        let HoldListing { name, state, after, limit } = listing;
        let Some(item) = self.named(name) else { return HoldListStep::default() };
        let wanted = HoldFilter { buyer: None, state: Some(state) };
        self.list_holds(item, &wanted, after.as_ref(), limit, STEP_RECORDS)
    }

    /// Reads a whole page.
    pub(super) fn find_holds(
        &self,
        item: (ItemRef, &StoredItem),
        wanted: &HoldFilter<'_>,
        after: Option<&HoldId>,
        limit: usize,
    ) -> Found {
        let with_next = limit.saturating_add(1);
        let holds = self.list_holds(item, wanted, after, with_next, usize::MAX).holds;
        Found::page_of_holds(holds, limit)
    }

    fn list_holds(
        &self,
        (key, item): (ItemRef, &StoredItem),
        wanted: &HoldFilter<'_>,
        after: Option<&HoldId>,
        limit: usize,
        mut reads_left: usize,
    ) -> HoldListStep {
        let mut buckets =
            Vec::from_iter(self.buckets_of(key).filter(|it| wanted.may_be_in(it, self)));
        buckets.sort_by_key(|bucket| (bucket.region, bucket.key.bucket));
        let mut holds = Vec::new();
        for bucket in buckets {
            let start = start_of(bucket);
            let (slot, sequence) = match after {
                Some(id) if HoldId { slot: 0, sequence: 0, tag: 0, ..*id } == start => {
                    (id.slot, id.sequence.saturating_add(1))
                }
                Some(id) if *id > start => continue,
                Some(_) | None => (0, 0),
            };
            for (slot, sequence, record) in wanted.candidates(bucket, slot, sequence, self) {
                if wanted.names(&record, self.context.now.0) {
                    holds.push(*self.view(item, bucket, slot, sequence, &record));
                }
                if holds.len() >= limit {
                    return HoldListStep { holds, next: None };
                }
                reads_left = reads_left.saturating_sub(1);
                if reads_left == 0 {
                    return HoldListStep { holds, next: Some(HoldId { slot, sequence, ..start }) };
                }
            }
        }
        HoldListStep { holds, next: None }
    }
}

/// Returns the position before a bucket's first hold.
fn start_of(bucket: &Bucket) -> HoldId {
    let home = bucket.key.home;
    let item = bucket.key.item;
    let region = bucket.region;
    HoldId { home, item, region, bucket: bucket.key.bucket, slot: 0, sequence: 0, tag: 0 }
}

impl HoldFilter<'_> {
    /// Iterates over the records that may match, from a slot and sequence on. A buyer's records
    /// share one slot.
    fn candidates<'b>(
        &'b self,
        bucket: &'b Bucket,
        from: u16,
        sequence: u64,
        ledger: &'b Ledger,
    ) -> impl Iterator<Item = (u16, u64, HoldRecord<'b>)> {
        let slots = ledger.context.settings.slots;
        let only = self.buyer.map(|buyer| slot_of(buyer, slots));
        (from..slots)
            .filter(move |slot| only.is_none_or(|only| only == *slot))
            .filter_map(move |number| Some((number, bucket.slot(number)?)))
            .filter(move |(_, slot)| !self.skips(slot))
            .flat_map(move |(number, slot)| {
                let first = if number == from { sequence } else { 0 };
                slot.records_from(first).map(move |(sequence, record)| (number, sequence, record))
            })
    }

    /// Returns false if the bucket's counters show that it has no hold in the state.
    fn may_be_in(&self, bucket: &Bucket, ledger: &Ledger) -> bool {
        let has_ended = bucket.holds.counts.ended > 0;
        match self.state {
            Some(HoldState::Waiting) => ledger.context.waiting.has(bucket.key),
            Some(HoldState::Released | HoldState::Returned) => has_ended,
            Some(HoldState::Expired) => has_ended || bucket.holds.counts.held > 0,
            Some(HoldState::Held | HoldState::Sold) | None => true,
        }
    }
}
