//! Keeps a queue of *claims*, the unshipped units of sales, for each shelf that may lack some.
//! The buckets of a pool share one queue.
//!
//! The index is derived from the records, is never stored, and decides no entry. A shelf gets its
//! queue once it is short or sells pre-orders, by one pass over its unshipped sales. It keeps the
//! queue until all have shipped, so a shelf that is short now and then does not repeat that pass.
//! Other buckets note nothing.
//!
//! A line is ranked by the time of its order. That time is in the order's *head*, its own record in
//! the order book, which the line's bucket cannot read. So a log entry only notes the changed
//! claims while it runs, and ranks them at its end.

use std::collections::BTreeMap;

use super::claim_queue::{ClaimQueue, ClaimRank, FirstUncovered};
use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::HoldRecord;
use crate::shop::cart::LinePart;
use crate::{BucketId, BucketRef, ItemRef, Ledger, RecordAddress};

/// The queues of one shard, and the changes that the current log entry has noted for them.
#[derive(Debug, Default)]
pub(crate) struct ClaimIndex {
    queues: BTreeMap<ItemRef, ClaimQueue>,
    /// The lines whose head is absent, or whose time differs from their head's. Only their ranks
    /// can change when a head is forgotten or recalled.
    movable: BTreeMap<LineOfOrder, RankedClaim>,
    noted: Vec<ClaimChange>,
    /// The orders with movable lines whose heads have come or gone.
    noted_heads: Vec<RecordAddress>,
}

/// The address of a line. It sorts by order first, so that the lines of an order are one range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LineOfOrder {
    order: RecordAddress,
    line: RecordAddress,
}

/// A sale's demand on the shelf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(super) placed_at: u64,
    /// The order or cart, if the sale is a line.
    pub(super) order: Option<RecordAddress>,
    pub(super) units: u64,
}

#[derive(Debug, Clone, Copy)]
struct RankedClaim {
    claim: Claim,
    rank: ClaimRank,
}

#[derive(Debug)]
struct ClaimChange {
    at: RecordAddress,
    old: Option<Claim>,
    new: Option<Claim>,
}

impl Claim {
    /// Returns `None` unless the record waits for units of the shelf.
    pub(crate) fn of(record: &HoldRecord<'_>) -> Option<Claim> {
        if !record.awaits_shipment() || record.on_shelf() == 0 {
            return None;
        }
        let order = record.parts.get::<LinePart>().map(|line| line.cart.address());
        Some(Claim { placed_at: record.placed_at, order, units: record.on_shelf() })
    }

    /// Returns the time of the claim's order, if this shard has its head.
    pub(super) fn ordered_at(self, ledger: &Ledger) -> Option<u64> {
        let head = ledger.head_summary_at(self.order?)?;
        Some(head.placed_at)
    }

    /// Returns the rank of the claim of the record `at`, given its [`Claim::ordered_at`].
    pub(super) fn rank(self, at: RecordAddress, ordered_at: Option<u64>) -> ClaimRank {
        let RecordAddress { slot, sequence, .. } = at;
        ClaimRank {
            placed_at: ordered_at.unwrap_or(self.placed_at),
            order_slot: self.order.map(|at| at.slot),
            order_sequence: self.order.map_or(0, |at| at.sequence),
            bucket: at.bucket.bucket.0,
            slot,
            sequence,
        }
    }
}

impl ClaimIndex {
    /// Notes a changed record of a bucket that has a queue.
    pub(crate) fn note(&mut self, at: RecordAddress, old: Option<Claim>, new: Option<Claim>) {
        if old != new {
            self.noted.push(ClaimChange { at, old, new });
        }
    }

    /// Notes that an order book has gained or lost a record.
    #[inline]
    pub(crate) fn note_head(&mut self, order: RecordAddress) {
        if !self.movable.is_empty() && self.movable_lines(order).next().is_some() {
            self.noted_heads.push(order);
        }
    }

    pub(super) fn first_uncovered(&self, item: ItemRef) -> Option<FirstUncovered> {
        self.queues.get(&item)?.first_uncovered()
    }

    fn movable_lines(&self, order: RecordAddress) -> impl Iterator<Item = (RecordAddress, Claim)> {
        let first = LineOfOrder { order, line: RecordAddress::default() };
        let lines = self.movable.range(first..).take_while(move |(key, _)| key.order == order);
        lines.map(|(key, ranked)| (key.line, ranked.claim))
    }

    fn insert(&mut self, at: RecordAddress, claim: Claim, ordered_at: Option<u64>) {
        let Some(queue) = self.queues.get_mut(&at.bucket.item_ref()) else { return };
        let rank = claim.rank(at, ordered_at);
        queue.insert(rank, claim.units);
        if let Some(order) = claim.order
            && ordered_at != Some(claim.placed_at)
        {
            self.movable.insert(LineOfOrder { order, line: at }, RankedClaim { claim, rank });
        }
    }

    fn remove(&mut self, at: RecordAddress, claim: Claim) {
        let movable =
            claim.order.and_then(|order| self.movable.remove(&LineOfOrder { order, line: at }));
        let rank = match movable {
            Some(ranked) => ranked.rank,
            // Any other claim was ranked by a time that equals its own.
            None => claim.rank(at, None),
        };
        if let Some(queue) = self.queues.get_mut(&at.bucket.item_ref()) {
            queue.remove(rank);
        }
    }
}

impl Bucket {
    /// Returns false if the bucket neither is in a queue, nor may need one.
    #[inline]
    fn may_concern_claims(&self) -> bool {
        self.has_claim_queue
            || self.is_pooled
            || self.stock.excess() > 0
            || self.shelf_allowance() > 0
    }

    /// Reads the claims from the records.
    fn claims(&self) -> Vec<(RecordAddress, Claim)> {
        let mut claims = Vec::new();
        for (number, slot) in self.holds.slots.iter() {
            if slot.shipped >= slot.units.sold {
                continue;
            }
            for (sequence, record) in slot.records_from(slot.unshipped_from()) {
                if let Some(claim) = Claim::of(&record) {
                    let at = RecordAddress { bucket: self.key, slot: number, sequence };
                    claims.push((at, claim));
                }
            }
        }
        claims
    }
}

impl Ledger {
    /// Builds the queues of a freshly loaded ledger. Each bucket must already know whether it
    /// belongs to an order book, or no head is found.
    pub(crate) fn load_claim_queues(&mut self) {
        let in_need = self.buckets.values().filter(|bucket| bucket.may_concern_claims());
        for key in Vec::from_iter(in_need.map(|bucket| bucket.key)) {
            self.cover_claims(key);
        }
    }

    /// Moves the claims that an entry has noted. [`Ledger::cover_claims`] must follow for each
    /// bucket that the entry has changed.
    pub(crate) fn rank_noted_claims(&mut self) {
        for ClaimChange { at, old, new } in std::mem::take(&mut self.context.claims.noted) {
            if let Some(claim) = old {
                self.context.claims.remove(at, claim);
            }
            if let Some(claim) = new {
                self.insert_claim(at, claim);
            }
        }
        for order in std::mem::take(&mut self.context.claims.noted_heads) {
            for (at, claim) in Vec::from_iter(self.context.claims.movable_lines(order)) {
                let bucket = at.bucket;
                self.context.claims.remove(at, claim);
                self.insert_claim(at, claim);
                self.cover_claims(bucket);
            }
        }
    }

    /// Builds or drops the queue of a bucket's shelf as needed, and finds its first uncovered sale.
    #[inline]
    pub(crate) fn cover_claims(&mut self, key: BucketRef) {
        match self.buckets.get(&key) {
            Some(bucket) if bucket.may_concern_claims() => self.cover_shelf(key.item_ref()),
            None if key.bucket == BucketId(0) => {
                self.context.claims.queues.remove(&key.item_ref());
            }
            Some(_) | None => {}
        }
    }

    fn cover_shelf(&mut self, item: ItemRef) {
        let Some(first) = self.buckets.get(&first_bucket(item)) else { return };
        let shelf = self.shelf_view(first);
        let may_lack_units = shelf.allowance() > 0 || shelf.is_oversold();
        let needs_queue =
            (first.has_claim_queue || may_lack_units) && shelf.shipped() < shelf.sold();
        if !needs_queue && !first.has_claim_queue {
            return;
        }
        let on_hand = shelf.units_on_shelf();
        let is_misplaced =
            |bucket: &&Bucket| bucket.has_claim_queue != (needs_queue && shelf.has(bucket.key));
        let misplaced = self.buckets_of(item).filter(is_misplaced).map(|bucket| bucket.key);
        let misplaced = Vec::from_iter(misplaced);

        self.context.claims.queues.entry(item).or_default();
        for key in misplaced {
            self.join_or_leave_queue(key);
        }
        if !needs_queue {
            self.context.claims.queues.remove(&item);
        } else if let Some(queue) = self.context.claims.queues.get_mut(&item) {
            queue.cover(on_hand);
        }
    }

    /// Adds a bucket's claims to its item's queue, or removes them if they are in it.
    fn join_or_leave_queue(&mut self, key: BucketRef) {
        let Some(bucket) = self.buckets.get_mut(&key) else { return };
        let joins = !bucket.has_claim_queue;
        bucket.has_claim_queue = joins;
        for (at, claim) in bucket.claims() {
            if joins {
                self.insert_claim(at, claim);
            } else {
                self.context.claims.remove(at, claim);
            }
        }
    }

    fn insert_claim(&mut self, at: RecordAddress, claim: Claim) {
        let ordered_at = claim.ordered_at(self);
        self.context.claims.insert(at, claim, ordered_at);
    }
}
