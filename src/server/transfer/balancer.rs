//! Distributes each item's stock by its floors and quotas, and refills buckets ahead of demand.
//!
//! The task visits the buckets that the ledger reports as changed, for as long as they have work
//! (`agenda`). The visit to bucket 0 distributes the whole item, so a change of any other bucket
//! asks for one too: every node has a replica of that bucket's shard.
//!
//! Without a change, only the work of an earlier leader can be left. A pass over the shard's own
//! spread items finds it, quickly at the start of a leadership and slowly from then on.
//!
//! The ledgers check every transfer, so a mistake here can only delay stock.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{BucketId, BucketRef, ItemCursor, ItemRef, LeaderId, ShardId};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::agenda::Agenda;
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
        Balancer {
            shard,
            exchange,
            stop,
            agenda: Arc::default(),
            leadership: None,
            led_at: None,
            pass_from: ItemCursor::default(),
            slow_pass_at: None,
        }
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
        self.note_changed_items(now);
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
            self.led_at = None;
            self.pass_from = ItemCursor::default();
            self.slow_pass_at = None;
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
            let router = &self.exchange.router;
            let home = router.directory.home_of(item_of(bucket));
            // A later leader of the home shard begins with a pass.
            if bucket.bucket != BucketId(0) && router.leads(home) {
                self.exchange.changed_items.lock().insert((home, item_of(bucket)));
            }
        }
    }

    /// Puts bucket 0 on the agenda for each of the shard's items whose other buckets have changed.
    fn note_changed_items(&self, now: Instant) {
        let mut changed = self.exchange.changed_items.lock();
        let own = Vec::from_iter(changed.extract_if(.., |(home, _)| *home == self.shard.shard()));
        drop(changed);
        let mut agenda = self.agenda.lock();
        for (_, item) in own {
            agenda.note_change(first_bucket(item), now);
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
            if is_first {
                // Other shards may be electing too, so a failed move gets its quick retries.
                agenda.note_change(first_bucket(item), now);
            } else {
                agenda.add(first_bucket(item), now);
            }
        }
    }

    fn begin_visits(&self, now: Instant) {
        let shard = self.shard.shard();
        for _ in 0..VISITS_PER_POLL {
            let Some(bucket) = self.agenda.lock().begin_visit(now) else { return };
            let exchange = Arc::clone(&self.exchange);
            let agenda = Arc::clone(&self.agenda);
            runtime::spawn(async move {
                let is_busy = balance(&exchange, shard, bucket).await;
                agenda.lock().end_visit(bucket, is_busy, runtime::now());
            });
        }
    }
}

/// Refills a bucket, and at bucket 0 distributes its item. Returns whether work is left.
async fn balance(exchange: &StockExchange, shard: ShardId, bucket: BucketRef) -> bool {
    exchange.meter.visited();
    let handle = exchange.router.shard(shard);
    if handle.is_none_or(|handle| handle.replica.read().ledger.is_deleted(item_of(bucket))) {
        exchange.meter.end_rate(bucket);
        return false;
    }
    let is_unfinished = bucket.bucket == BucketId(0)
        && exchange.distribute(shard, item_of(bucket)).await == Spreading::Unfinished;
    exchange.refill(shard, bucket).await || is_unfinished
}

fn first_bucket(item: ItemRef) -> BucketRef {
    BucketRef { home: item.home, item: item.item, bucket: BucketId(0) }
}
