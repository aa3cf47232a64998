//! Buyers who wait at dry buckets of this node, until stock has travelled there.
//!
//! A wait is bounded in number and in time, and proposes nothing: whoever is told that there is
//! stock asks the gate again. Waiters are told in the order in which they came, and only as many as
//! the stock can serve. One pull at a time serves all waiters of a bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::ledger::{BucketRef, UnixMs};
use crate::planted::{Fault, planted};
use crate::routing::Rank;
use crate::runtime::{Instant, suspend};
use crate::shard::time_between;

/// Bounds of the waiting, and of what is said when it was in vain.
#[derive(Debug, Clone, Copy)]
pub struct TransferLimits {
    /// How long a request waits for stock.
    pub wait_max: Duration,
    /// Requests that wait on this node at once.
    pub waiters_max: usize,
    /// How old the moment may be at which nothing was free, for `sold-out`.
    pub sold_out_age_max: Duration,
    /// A home collects the levels of one item no more often than this.
    pub collect_every: Duration,
    /// What a bucket may have under way, in percent of the item's total.
    pub transit_percent_max: u64,
}

#[cfg(test)]
impl TransferLimits {
    /// The bounds of tests.
    pub(crate) fn trial() -> TransferLimits {
        let ms = Duration::from_millis;
        TransferLimits {
            wait_max: ms(250),
            waiters_max: 64,
            sold_out_age_max: ms(100),
            collect_every: ms(50),
            transit_percent_max: 5,
        }
    }
}

/// What a waiter is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaiterNotice {
    /// There may be stock: ask again.
    Retry,
    /// At some moment since it came, or just before, nothing was free anywhere.
    SoldOut {
        /// Whether something was held that may come back.
        may_return: bool,
    },
    /// Less is left in all buckets together than it asks for.
    TooLittle {
        /// Units seen free.
        free: u64,
    },
}

#[derive(Debug)]
struct Waiter {
    quantity: u64,
    since: UnixMs,
    arrived: Instant,
    sender: oneshot::Sender<WaiterNotice>,
}

/// A verdict that this node was told, and until when it may be repeated.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SoldOutVerdict {
    pub(crate) may_return: bool,
    /// The bucket's credits when it was judged: another figure ends it.
    pub(crate) credits: u64,
    /// When it was asked for.
    pub(crate) asked_at: Instant,
    /// Nothing was free no longer than this before that moment.
    pub(crate) age: Duration,
}

impl SoldOutVerdict {
    fn age(&self, now: Instant) -> Duration {
        let since = time_between(self.asked_at, now);
        self.age + since + suspend::since(self.asked_at)
    }

    /// Tells whether nothing was free at some moment after `arrived`.
    fn is_after(&self, arrived: Instant) -> bool {
        arrived + self.age <= self.asked_at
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

/// What waits at one bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct QueueSummary {
    /// Units asked for.
    pub(crate) units: u64,
    /// The largest quantity.
    pub(crate) largest: u64,
    /// Of the units, those that the stock given can serve, first come, first served.
    pub(crate) servable: u64,
    /// When the oldest waiter came.
    pub(crate) since: Option<UnixMs>,
}

impl QueueSummary {
    /// The rank of the bucket whose queue this is.
    pub(crate) fn rank(&self, bucket: BucketRef) -> Option<Rank> {
        self.since.map(|since| Rank { since, bucket: bucket.bucket })
    }
}

/// The thirsty buckets of one node. One for all threads.
#[derive(Debug)]
pub(crate) struct StockWaiters {
    pub(crate) limits: TransferLimits,
    table: Mutex<WaiterTable>,
}

/// One wait. Dropped, it waits no longer.
#[derive(Debug)]
pub(crate) struct Wait {
    waiters: Arc<StockWaiters>,
    bucket: BucketRef,
    number: u64,
    receiver: oneshot::Receiver<WaiterNotice>,
    /// Whether nobody pulls for this bucket yet: whoever waits has to begin.
    pub(crate) begins_pull: bool,
}

impl Wait {
    /// Waits for a word; `None` when whoever pulled has gone.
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

    /// Lets a request wait at a bucket; `None` when too many wait here already.
    pub(crate) fn wait(
        self: &Arc<StockWaiters>,
        bucket: BucketRef,
        quantity: u64,
        since: UnixMs,
        arrived: Instant,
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
        dry.waiters.insert(number, Waiter { quantity, since, arrived, sender });
        let begins_pull = !std::mem::replace(&mut dry.is_pulling, true);
        Some(Wait { waiters: Arc::clone(self), bucket, number, receiver, begins_pull })
    }

    /// Says that nobody pulls for a bucket any more, unless somebody waits there. Tells whether it
    /// was said.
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

    /// Says that nobody pulls for a bucket any more, and sends all who wait there to ask again.
    pub(crate) fn abandon_pull(&self, bucket: BucketRef) {
        let mut table = self.table.lock();
        let Some(dry) = table.buckets.remove(&bucket) else { return };
        table.waiting = table.waiting.saturating_sub(dry.waiters.len());
        for waiter in dry.waiters.into_values() {
            waiter.sender.send(WaiterNotice::Retry).ok();
        }
    }

    /// Tells how many units wait at a bucket, and which of them `free` units can serve.
    pub(crate) fn queue(&self, bucket: BucketRef, free: u64) -> QueueSummary {
        let table = self.table.lock();
        let Some(dry) = table.buckets.get(&bucket) else { return QueueSummary::default() };
        let mut queue = QueueSummary::default();
        let mut is_served = true;
        for waiter in dry.waiters.values() {
            queue.units = queue.units.saturating_add(waiter.quantity);
            queue.largest = queue.largest.max(waiter.quantity);
            queue.since = Some(queue.since.map_or(waiter.since, |since| since.min(waiter.since)));
            is_served = is_served && queue.units <= free;
            if is_served {
                queue.servable = queue.units;
            }
        }
        queue
    }

    /// Sends as many waiters to ask again as `free` units can serve, first come, first served.
    /// Returns how many units they ask for.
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

    /// Tells those who ask for more than all buckets together have.
    pub(crate) fn notify_too_little(&self, bucket: BucketRef, free: u64) {
        self.notify(bucket, WaiterNotice::TooLittle { free }, |waiter| waiter.quantity > free);
    }

    /// Tells that nothing was free, to those for whom that is true: who came before the judgement
    /// began, or lately enough.
    pub(crate) fn notify_sold_out(&self, bucket: BucketRef, verdict: SoldOutVerdict, now: Instant) {
        if let Some(dry) = self.table.lock().buckets.get_mut(&bucket) {
            dry.verdict = Some(verdict);
        }
        let is_young = verdict.age(now) <= self.limits.sold_out_age_max;
        let notice = WaiterNotice::SoldOut { may_return: verdict.may_return };
        self.notify(bucket, notice, |waiter| is_young || verdict.is_after(waiter.arrived));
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

    /// Returns the last verdict on a bucket's item while it may be repeated: it is young, and the
    /// bucket was not credited since.
    pub(crate) fn verdict(
        &self,
        bucket: BucketRef,
        credits: u64,
        now: Instant,
    ) -> Option<WaiterNotice> {
        let mut table = self.table.lock();
        let dry = table.buckets.get_mut(&bucket)?;
        let verdict = dry.verdict?;
        let is_young = verdict.age(now) <= self.limits.sold_out_age_max;
        if is_young && verdict.credits == credits || planted(Fault::SoldOutForever) {
            return Some(WaiterNotice::SoldOut { may_return: verdict.may_return });
        }
        dry.verdict = None;
        None
    }

    /// Returns how many requests wait on this node.
    pub(crate) fn waiting(&self) -> usize {
        self.table.lock().waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::{BucketId, ItemNumber, ShardId};
    use crate::runtime;

    const BUCKET: BucketRef =
        BucketRef { home: ShardId(0), item: ItemNumber(1), bucket: BucketId(2) };

    fn waiters(waiters_max: usize) -> Arc<StockWaiters> {
        StockWaiters::new(TransferLimits { waiters_max, ..TransferLimits::trial() })
    }

    fn wait(waiters: &Arc<StockWaiters>, quantity: u64, since: u64) -> Wait {
        waiters.wait(BUCKET, quantity, UnixMs(since), runtime::now()).expect("room")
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
            assert!(waiters.wait(BUCKET, 1, UnixMs(11), runtime::now()).is_none());
            assert!(!waiters.end_pull(BUCKET), "somebody waits");
            drop(first);
            assert_eq!(waiters.waiting(), 0);
            assert!(waiters.end_pull(BUCKET));
            assert!(wait(&waiters, 1, 12).begins_pull);
        });
    }

    /// Trap "joining a running collect": a verdict says nothing to who came after its moment,
    /// unless it is young.
    #[test]
    fn verdict_answers_later_callers_only_while_fresh() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(9);
            let came = runtime::now();
            let ms = Duration::from_millis;
            let mut early = wait(&waiters, 1, 10);
            let old = SoldOutVerdict { may_return: true, credits: 4, asked_at: came, age: ms(1) };
            waiters.notify_sold_out(BUCKET, old, came + ms(200));
            assert_eq!(received(&mut early), None, "it came after that moment, which is old");
            let new = SoldOutVerdict { asked_at: runtime::now() + ms(2), ..old };
            waiters.notify_sold_out(BUCKET, new, came + ms(400));
            assert_eq!(received(&mut early), Some(WaiterNotice::SoldOut { may_return: true }));
            let now = new.asked_at + ms(99);
            assert!(waiters.verdict(BUCKET, 4, now).is_some());
            assert!(waiters.verdict(BUCKET, 4, now + ms(1)).is_none(), "it is too old");
            waiters.notify_sold_out(BUCKET, new, now);
            assert!(waiters.verdict(BUCKET, 5, now).is_none(), "a credit ends it");
            assert!(waiters.verdict(BUCKET, 4, now).is_none(), "for good");
        });
    }

    #[test]
    fn only_who_asks_for_more_than_is_left_is_told_so() {
        crate::raft::fixtures::run(async {
            let waiters = waiters(9);
            let (mut large, mut small) = (wait(&waiters, 5, 10), wait(&waiters, 2, 11));
            waiters.notify_too_little(BUCKET, 3);
            assert_eq!(received(&mut large), Some(WaiterNotice::TooLittle { free: 3 }));
            assert_eq!(received(&mut small), None);
        });
    }
}
