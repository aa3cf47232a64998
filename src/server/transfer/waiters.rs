//! The queues of placements that wait for stock at this node's dry buckets.
//!
//! Waits are bounded in number and duration, and propose nothing. Waiters are woken in order of
//! arrival, as far as the stock covers them, and then ask the gate again. One pull task serves all
//! waiters of a bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{BucketRef, UnixMs};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::evidence::Evidence;
use crate::routing::Rank;
use crate::runtime::{Instant, suspend};

/// Limits on waiting for stock, sold-out verdicts and units in transit.
#[derive(Debug, Clone, Copy)]
pub struct TransferLimits {
    /// The maximum time that a request waits for stock. The timeouts of transfers grow with it.
    pub wait_max: Duration,
    /// The maximum number of waiting requests on this node.
    pub waiters_max: usize,
    /// The maximum age of the evidence for a `sold-out` refusal.
    pub sold_out_age_max: Duration,
    /// The interval between sold-out checks of an item that is not sold out.
    pub collect_every: Duration,
    /// The limit on one bucket's units in transit, in percent of the item's total.
    pub transit_percent_max: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaiterNotice {
    /// Stock may be available.
    Retry,
    /// No unit was free at some instant during or just before the wait.
    SoldOut {
        /// Whether held units may return to stock.
        may_return: bool,
    },
    /// All buckets together have less than the requested quantity.
    TooLittle {
        /// The free units observed.
        free: u64,
    },
}

/// The moment at which a request began to wait, and the readings that may refuse it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitStart {
    pub(crate) at: Instant,
    pub(crate) needs: Evidence,
}

impl WaitStart {
    /// Returns whether readings that began at `began` or later may refuse the request.
    fn accepts_readings(self, began: Instant) -> bool {
        self.needs == Evidence::Cached || self.at <= began
    }

    /// Returns whether a verdict has the evidence that the request needs, whatever its age.
    fn accepts_verdict(self, verdict: &SoldOutVerdict) -> bool {
        verdict.evidence >= self.needs && self.accepts_readings(verdict.requested_at)
    }
}

#[derive(Debug)]
struct Waiter {
    quantity: u64,
    since: UnixMs,
    arrival: WaitStart,
    sender: oneshot::Sender<WaiterNotice>,
}

/// A sold-out verdict as a dry bucket has received it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SoldOutVerdict {
    pub(crate) may_return: bool,
    /// The bucket's credits at the time of the check. Any change invalidates the verdict.
    pub(crate) credits: u64,
    /// The time of the request for the verdict.
    pub(crate) requested_at: Instant,
    /// The verdict was true at most this long before `requested_at`.
    pub(crate) age: Duration,
    /// `Fresh` if all its readings began after `requested_at`.
    pub(crate) evidence: Evidence,
}

impl SoldOutVerdict {
    fn age(&self, now: Instant) -> Duration {
        self.age + suspend::age(self.requested_at, now)
    }

    /// Returns whether nothing was free at some moment after `arrived`.
    fn is_after(&self, arrived: Instant) -> bool {
        arrived + self.age <= self.requested_at
    }
}

#[derive(Debug, Default)]
struct DryBucket {
    waiters: BTreeMap<u64, Waiter>,
    is_pulling: bool,
    verdict: Option<SoldOutVerdict>,
}

#[derive(Debug, Default)]
struct WaiterTable {
    buckets: BTreeMap<BucketRef, DryBucket>,
    next: u64,
    waiting: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct QueueSummary {
    /// The sum of the requested quantities.
    pub(crate) units: u64,
    pub(crate) largest: u64,
    /// The part of `units` that the free stock covers, in order of arrival.
    pub(crate) servable: u64,
    /// The ledger time at which the oldest waiter arrived.
    pub(crate) since: Option<UnixMs>,
    /// The strictest evidence that a waiter needs.
    pub(crate) needs: Evidence,
}

impl QueueSummary {
    /// Returns the bucket's priority, if it has waiters.
    pub(crate) fn rank(&self, bucket: BucketRef) -> Option<Rank> {
        self.since.map(|since| Rank { since, bucket: bucket.bucket })
    }
}

/// The waiters of all dry buckets on one node. Shared by all threads.
#[derive(Debug)]
pub(crate) struct StockWaiters {
    pub(crate) limits: TransferLimits,
    table: Mutex<WaiterTable>,
}

/// A position in a bucket's queue. Dropping it leaves the queue.
#[derive(Debug)]
pub(crate) struct Wait {
    waiters: Arc<StockWaiters>,
    bucket: BucketRef,
    number: u64,
    receiver: oneshot::Receiver<WaiterNotice>,
    /// Whether this waiter must start the bucket's pull task.
    pub(crate) begins_pull: bool,
}

impl Wait {
    /// Waits for a notice. Returns `None` if the pull task has ended.
    pub(crate) async fn notice(&mut self) -> Option<WaiterNotice> {
        (&mut self.receiver).await.ok()
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let mut table = self.waiters.table.lock();
        let Some(dry) = table.buckets.get_mut(&self.bucket) else { return };
        if dry.waiters.remove(&self.number).is_some() {
            table.waiting = table.waiting.saturating_sub(1);
        }
    }
}

impl StockWaiters {
    pub(crate) fn new(limits: TransferLimits) -> Arc<StockWaiters> {
        Arc::new(StockWaiters { limits, table: Mutex::default() })
    }

    /// Queues a request at a bucket. Returns `None` if the node has too many waiters.
    pub(crate) fn wait(
        self: &Arc<StockWaiters>,
        bucket: BucketRef,
        quantity: u64,
        since: UnixMs,
        arrival: WaitStart,
    ) -> Option<Wait> {
        let mut table = self.table.lock();
        if table.waiting >= self.limits.waiters_max {
            return None;
        }
        table.waiting += 1;
        table.next += 1;
        let number = table.next;
        let (sender, receiver) = oneshot::channel();
        let dry = table.buckets.entry(bucket).or_default();
        dry.waiters.insert(number, Waiter { quantity, since, arrival, sender });
        let begins_pull = !std::mem::replace(&mut dry.is_pulling, true);
        Some(Wait { waiters: Arc::clone(self), bucket, number, receiver, begins_pull })
    }

    /// Marks the pull as ended unless the bucket has waiters. Returns whether it ended.
    pub(crate) fn end_pull(&self, bucket: BucketRef) -> bool {
        let mut table = self.table.lock();
        let Some(dry) = table.buckets.get_mut(&bucket) else { return true };
        if !dry.waiters.is_empty() {
            return false;
        }
        dry.is_pulling = false;
        if dry.verdict.is_none() {
            table.buckets.remove(&bucket);
        }
        true
    }

    /// Ends a bucket's pull and wakes all its waiters to retry.
    pub(crate) fn abandon_pull(&self, bucket: BucketRef) {
        let mut table = self.table.lock();
        let Some(dry) = table.buckets.remove(&bucket) else { return };
        table.waiting = table.waiting.saturating_sub(dry.waiters.len());
        for waiter in dry.waiters.into_values() {
            waiter.sender.send(WaiterNotice::Retry).ok();
        }
    }

    /// Summarises a bucket's waiters, given `free` units of stock.
    pub(crate) fn queue(&self, bucket: BucketRef, free: u64) -> QueueSummary {
        let table = self.table.lock();
        let Some(dry) = table.buckets.get(&bucket) else { return QueueSummary::default() };
        let mut queue = QueueSummary::default();
        let mut is_served = true;
        for waiter in dry.waiters.values() {
            queue.units = queue.units.saturating_add(waiter.quantity);
            queue.largest = queue.largest.max(waiter.quantity);
            queue.since = Some(queue.since.map_or(waiter.since, |since| since.min(waiter.since)));
            queue.needs = queue.needs.max(waiter.arrival.needs);
            is_served = is_served && queue.units <= free;
            if is_served {
                queue.servable = queue.units;
            }
        }
        queue
    }

    /// Wakes waiters in order of arrival while `free` units cover them. Returns their total
    /// quantity.
    pub(crate) fn serve(&self, bucket: BucketRef, free: u64) -> u64 {
        let mut table = self.table.lock();
        let WaiterTable { buckets, waiting, .. } = &mut *table;
        let Some(dry) = buckets.get_mut(&bucket) else { return 0 };
        let mut served = 0;
        while let Some(first) = dry.waiters.first_entry()
            && first.get().quantity <= free - served
        {
            served += first.get().quantity;
            *waiting = waiting.saturating_sub(1);
            first.remove().sender.send(WaiterNotice::Retry).ok();
        }
        served
    }

    /// Notifies the waiters that need more than the `free` units of all buckets together. The
    /// readings of those units `began` at that time.
    pub(crate) fn notify_too_little(&self, bucket: BucketRef, free: u64, began: Instant) {
        self.notify(bucket, WaiterNotice::TooLittle { free }, |waiter| {
            waiter.quantity > free && waiter.arrival.accepts_readings(began)
        });
    }

    /// Caches a verdict and notifies the waiters that arrived before it. While it is young, it also
    /// serves later waiters that accept a cached one.
    pub(crate) fn notify_sold_out(&self, bucket: BucketRef, verdict: SoldOutVerdict, now: Instant) {
        if let Some(dry) = self.table.lock().buckets.get_mut(&bucket) {
            dry.verdict = Some(verdict);
        }
        let is_young = verdict.age(now) <= self.limits.sold_out_age_max;
        let notice = WaiterNotice::SoldOut { may_return: verdict.may_return };
        self.notify(bucket, notice, |Waiter { arrival, .. }| match arrival.needs {
            Evidence::Cached => is_young || verdict.is_after(arrival.at),
            Evidence::Fresh => arrival.accepts_verdict(&verdict),
        });
    }

    /// Ends the waits that match, with this notice.
    fn notify(&self, bucket: BucketRef, notice: WaiterNotice, matches: impl Fn(&Waiter) -> bool) {
        let mut table = self.table.lock();
        let WaiterTable { buckets, waiting, .. } = &mut *table;
        let Some(dry) = buckets.get_mut(&bucket) else { return };
        for (_, waiter) in dry.waiters.extract_if(.., |_, waiter| matches(waiter)) {
            *waiting = waiting.saturating_sub(1);
            waiter.sender.send(notice).ok();
        }
    }

    /// Returns the cached verdict if it is young, the request accepts it, and the bucket has not
    /// been credited since.
    pub(crate) fn verdict(
        &self,
        bucket: BucketRef,
        credits: u64,
        arrival: WaitStart,
        now: Instant,
    ) -> Option<WaiterNotice> {
        let mut table = self.table.lock();
        let dry = table.buckets.get_mut(&bucket)?;
        let verdict = dry.verdict.filter(|verdict| arrival.accepts_verdict(verdict))?;
        let is_young = verdict.age(now) <= self.limits.sold_out_age_max;
        if is_young && verdict.credits == credits {
            return Some(WaiterNotice::SoldOut { may_return: verdict.may_return });
        }
        dry.verdict = None;
        None
    }

    pub(crate) fn waiting(&self) -> usize {
        self.table.lock().waiting
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{BucketId, ItemNumber, ShardId};

    use super::*;
    use crate::runtime;

    const BUCKET: BucketRef =
        BucketRef { home: ShardId(0), item: ItemNumber(1), bucket: BucketId(2) };

    fn waiters(waiters_max: usize) -> Arc<StockWaiters> {
        StockWaiters::new(TransferLimits { waiters_max, ..TransferLimits::for_tests() })
    }

    fn unpaid() -> WaitStart {
        WaitStart { at: runtime::now(), needs: Evidence::Cached }
    }

    fn wait(waiters: &Arc<StockWaiters>, quantity: u64, since: u64) -> Wait {
        waiters.wait(BUCKET, quantity, UnixMs(since), unpaid()).expect("room")
    }

    fn received(wait: &mut Wait) -> Option<WaiterNotice> {
        wait.receiver.try_recv().ok()
    }

    #[test]
    fn waiters_are_served_in_order_while_stock_lasts() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(9);
            let (mut one, mut two, mut three) =
                (wait(&waiters, 1, 10), wait(&waiters, 3, 11), wait(&waiters, 1, 12));
            assert!(one.begins_pull && !two.begins_pull, "one pull serves all");
            waiters.serve(BUCKET, 2);
            assert_eq!(received(&mut one), Some(WaiterNotice::Retry));
            assert_eq!(received(&mut two), None, "three are not there");
            assert_eq!(received(&mut three), None, "nobody overtakes");
            let queue = waiters.queue(BUCKET, 3);
            assert_eq!((queue.units, queue.largest, queue.servable), (4, 3, 3));
            assert_eq!(queue.since, Some(UnixMs(11)));
        });
    }

    #[test]
    fn waiting_is_bounded_and_a_wait_that_is_dropped_gives_its_place_back() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(1);
            let first = wait(&waiters, 1, 10);
            assert!(waiters.wait(BUCKET, 1, UnixMs(11), unpaid()).is_none());
            assert!(!waiters.end_pull(BUCKET), "somebody waits");
            drop(first);
            assert_eq!(waiters.waiting(), 0);
            assert!(waiters.end_pull(BUCKET));
            assert!(wait(&waiters, 1, 12).begins_pull);
        });
    }

    /// A stale verdict proves nothing for a request that arrived after it.
    #[test]
    fn verdict_answers_later_callers_only_while_fresh() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(9);
            let came = runtime::now();
            let ms = Duration::from_millis;
            let mut early = wait(&waiters, 1, 10);
            let old = SoldOutVerdict {
                may_return: true,
                credits: 4,
                requested_at: came,
                age: ms(1),
                evidence: Evidence::Cached,
            };
            waiters.notify_sold_out(BUCKET, old, came + ms(200));
            assert_eq!(received(&mut early), None, "it came after that moment, which is old");
            let new = SoldOutVerdict { requested_at: runtime::now() + ms(2), ..old };
            waiters.notify_sold_out(BUCKET, new, came + ms(400));
            assert_eq!(received(&mut early), Some(WaiterNotice::SoldOut { may_return: true }));
            let now = new.requested_at + ms(99);
            assert!(waiters.verdict(BUCKET, 4, unpaid(), now).is_some());
            assert!(waiters.verdict(BUCKET, 4, unpaid(), now + ms(1)).is_none(), "it is too old");
            waiters.notify_sold_out(BUCKET, new, now);
            assert!(waiters.verdict(BUCKET, 5, unpaid(), now).is_none(), "a credit ends it");
            assert!(waiters.verdict(BUCKET, 4, unpaid(), now).is_none(), "for good");
        });
    }

    #[test]
    fn paid_waiter_is_refused_only_on_readings_that_began_after_it_arrived() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(9);
            let before = runtime::now();
            let arrival =
                WaitStart { at: before + Duration::from_millis(1), needs: Evidence::Fresh };
            let wait = || waiters.wait(BUCKET, 2, UnixMs(10), arrival).expect("room");
            let mut paid = wait();
            assert_eq!(waiters.queue(BUCKET, 0).needs, Evidence::Fresh);
            waiters.notify_too_little(BUCKET, 1, before);
            assert_eq!(received(&mut paid), None);
            waiters.notify_too_little(BUCKET, 1, arrival.at);
            assert_eq!(received(&mut paid), Some(WaiterNotice::TooLittle { free: 1 }));

            let mut paid = wait();
            for (requested_at, evidence, expected) in [
                (before, Evidence::Fresh, None),
                (arrival.at, Evidence::Cached, None),
                (arrival.at, Evidence::Fresh, Some(WaiterNotice::SoldOut { may_return: true })),
            ] {
                let age = Duration::ZERO;
                let verdict =
                    SoldOutVerdict { may_return: true, credits: 4, requested_at, age, evidence };
                waiters.notify_sold_out(BUCKET, verdict, arrival.at);
                assert_eq!(received(&mut paid), expected, "{verdict:?}");
                assert_eq!(waiters.verdict(BUCKET, 4, arrival, arrival.at), expected);
            }
        });
    }

    #[test]
    fn only_waiters_that_need_too_much_are_refused() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(9);
            let (mut large, mut small) = (wait(&waiters, 5, 10), wait(&waiters, 2, 11));
            waiters.notify_too_little(BUCKET, 3, runtime::now());
            assert_eq!(received(&mut large), Some(WaiterNotice::TooLittle { free: 3 }));
            assert_eq!(received(&mut small), None);
        });
    }

    #[test]
    fn waiter_that_needs_exactly_what_is_left_is_served_and_its_units_are_counted() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(9);
            let (mut first, mut second) = (wait(&waiters, 3, 10), wait(&waiters, 1, 11));
            waiters.notify_too_little(BUCKET, 3, runtime::now());
            assert_eq!(waiters.serve(BUCKET, 3), 3);
            assert_eq!(received(&mut first), Some(WaiterNotice::Retry));
            assert_eq!(received(&mut second), None, "the units are promised");
        });
    }
}
