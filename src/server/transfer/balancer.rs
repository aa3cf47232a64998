//! Distributes a new item's stock over its buckets, and refills buckets ahead of demand.
//!
//! The task visits the buckets that the ledger reports as changed, for as long as they have work
//! (`agenda`). Without a change, only an item's bucket 0 can have work: that which an earlier
//! leader left, or a quota that another bucket's surplus can now meet. A pass over the shard's own
//! spread items finds it, quickly at the start of a leadership and slowly from then on.
//!
//! This affects only performance: the ledgers check every transfer.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{BucketId, BucketRef, ItemCursor, LeaderId, ShardId};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::agenda::{Agenda, BucketVisit, WorkLeft};
use super::exchange::StockExchange;
use super::spreading::Spreading;
use crate::routing::item_of;
use crate::runtime::{self, Instant};
use crate::shard::ShardHandle;

/// The interval at which a leader checks its agenda.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The most changed buckets that one poll puts on the agenda: about a millisecond of work.
const CHANGES_PER_POLL: usize = 4_096;
const VISITS_PER_POLL: usize = 128;
/// The items of each poll in a leadership's first pass. Leaves half of the visits to changes.
const FIRST_PASS_ITEMS: usize = VISITS_PER_POLL / 2;
/// The items of one step of a later pass, and the interval between steps.
const SLOW_PASS: (usize, Duration) = (32, Duration::from_secs(1));

/// The task that balances one shard's buckets. Every node runs one per shard.
// Released: its public shape is fixed.
pub struct Balancer {
    shard: ShardHandle,
    exchange: Arc<StockExchange>,
    stop: watch::Receiver<bool>,
    agenda: Arc<Mutex<Agenda>>,
    /// This node's leadership at the last poll.
    leadership: Option<LeaderId>,
    /// The time of the last poll, if this node could propose then.
    led_at: Option<Instant>,
    /// The position at which the pass continues.
    pass_from: ItemCursor,
    /// The time of the slow pass's next step; `None` during the first pass.
    slow_pass_at: Option<Instant>,
}

impl Balancer {
    /// Creates the task, which must run on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        exchange: Arc<StockExchange>,
        stop: watch::Receiver<bool>,
    ) -> Balancer {
        let (agenda, leadership, led_at, pass_from, slow_pass_at) = Default::default();
        Balancer { shard, exchange, stop, agenda, leadership, led_at, pass_from, slow_pass_at }
    }

    /// Balances until the node stops.
    pub async fn run(mut self) {
        while !*self.stop.borrow() {
            self.poll(runtime::now());
            runtime::tick(POLL_INTERVAL).await;
        }
    }

    fn poll(&mut self, now: Instant) {
        self.follow_leadership(now);
        self.note_changes(now);
        self.led_at = self.shard.leads().then_some(now);
        if self.led_at.is_some() {
            self.continue_pass(now);
            self.begin_visits(now);
        }
    }

    /// Starts afresh when a leadership begins or ends. The agenda stays.
    fn follow_leadership(&mut self, now: Instant) {
        let leadership = self.shard.group().leadership().map(|leadership| leadership.id);
        let mut agenda = self.agenda.lock();
        if std::mem::replace(&mut self.leadership, leadership) != leadership {
            agenda.buckets().for_each(|bucket| self.exchange.meter.end_rate(bucket));
            (self.led_at, self.pass_from, self.slow_pass_at) = Default::default();
        }
        if leadership.is_none() {
            agenda.expire(now);
        }
    }

    /// Puts the changed buckets on the agenda, and measures their sales from the last poll on.
    fn note_changes(&self, now: Instant) {
        let changes = self.shard.replica().take_changed_buckets(CHANGES_PER_POLL);
        let mut agenda = self.agenda.lock();
        for (bucket, given) in changes {
            agenda.note_change(bucket, now);
            if let Some((given, at)) = given.zip(self.led_at) {
                self.exchange.meter.begin_rate(bucket, given, at);
            }
        }
    }

    /// Puts bucket 0 of the pass's next items on the agenda.
    fn continue_pass(&mut self, now: Instant) {
        let is_first = self.slow_pass_at.is_none();
        if self.slow_pass_at.is_some_and(|at| now < at) {
            return;
        }
        let steps = if is_first { FIRST_PASS_ITEMS } else { SLOW_PASS.0 };
        let (items, next) = self.shard.replica().read().ledger.spread_from(self.pass_from, steps);
        self.pass_from = next;
        if !is_first || next == ItemCursor::default() {
            self.slow_pass_at = Some(now + SLOW_PASS.1);
        }
        let mut agenda = self.agenda.lock();
        for (item, _) in items {
            let bucket = BucketRef { home: item.home, item: item.item, bucket: BucketId(0) };
            if is_first {
                // Other shards may be electing too, so a search for surplus gets its retries.
                agenda.note_change(bucket, now);
            } else {
                agenda.add(bucket, now);
            }
        }
    }

    fn begin_visits(&self, now: Instant) {
        let shard = self.shard.shard();
        for _ in 0..VISITS_PER_POLL {
            let Some(visit) = self.agenda.lock().begin_visit(now) else { return };
            let (exchange, agenda) = (Arc::clone(&self.exchange), Arc::clone(&self.agenda));
            runtime::spawn(async move {
                let left = balance(&exchange, shard, visit).await;
                agenda.lock().end_visit(visit, left, runtime::now());
            });
        }
    }
}

/// Meets the quotas of a bucket's item and refills the bucket.
async fn balance(exchange: &StockExchange, shard: ShardId, visit: BucketVisit) -> WorkLeft {
    let BucketVisit { bucket, may_collect } = visit;
    exchange.meter.visited();
    let handle = exchange.router.shard(shard);
    if handle.is_none_or(|handle| handle.replica.read().ledger.is_deleted(item_of(bucket))) {
        exchange.meter.end_rate(bucket);
        return WorkLeft::default();
    }
    let mut spreading = exchange.spread_out(shard, bucket).await;
    if spreading == Spreading::Lacks && may_collect && exchange.collect_surplus(shard, bucket).await
    {
        exchange.spread_out(shard, bucket).await;
        spreading = Spreading::Unfinished;
    }
    let is_selling = exchange.refill(shard, bucket).await;
    WorkLeft {
        is_busy: is_selling || spreading == Spreading::Unfinished,
        lacks: spreading == Spreading::Lacks,
    }
}
