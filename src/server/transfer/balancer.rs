//! Distributes a new item's stock over its buckets, and refills buckets ahead of demand.
//!
//! This affects only performance: the ledgers check every transfer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::exchange::StockExchange;
use super::spreading::Spreading;
use crate::server::ledger::{BucketRef, ShardId};
use crate::server::planted::Fault;
use crate::server::runtime::{self, Instant};
use crate::server::shard::{FirstLeadership, ShardHandle};

/// The interval at which a leader checks its shard's buckets.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The delay before retrying quotas for which no bucket had spare units.
const QUOTA_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of buckets checked per poll.
const ITEMS_PER_POLL: usize = 128;

/// The task that balances one shard's buckets. Every node runs one per shard.
pub struct Balancer {
    shard: ShardHandle,
    exchange: Arc<StockExchange>,
    stop: watch::Receiver<bool>,
    /// The buckets that are being balanced.
    busy: Arc<Mutex<BTreeSet<BucketRef>>>,
    /// The next attempt for each item whose quotas could not be met.
    retry_at: Arc<Mutex<BTreeMap<BucketRef, Instant>>>,
    /// The offset at which the next poll starts.
    next: usize,
}

impl Balancer {
    /// Creates the task, which must run on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        exchange: Arc<StockExchange>,
        stop: watch::Receiver<bool>,
    ) -> Balancer {
        let (busy, retry_at) = (Arc::default(), Arc::default());
        Balancer { shard, exchange, stop, busy, retry_at, next: 0 }
    }

    /// Balances until the node stops.
    pub async fn run(mut self) {
        let mut first = FirstLeadership::under(Fault::BalancingEnds);
        while !*self.stop.borrow() && !first.has_ended(&self.shard) {
            if self.shard.leads() {
                self.poll();
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    fn poll(&mut self) {
        let shard = self.shard.shard();
        let items = self.exchange.spread_items(shard, self.next, ITEMS_PER_POLL);
        self.next = if items.len() < ITEMS_PER_POLL { 0 } else { self.next + ITEMS_PER_POLL };
        for bucket in items {
            if !self.busy.lock().insert(bucket) {
                continue;
            }
            let done = BusyGuard { busy: Arc::clone(&self.busy), bucket };
            let (exchange, retry_at) = (Arc::clone(&self.exchange), Arc::clone(&self.retry_at));
            let work = async move {
                if exchange.spread_out(shard, bucket).await == Spreading::Lacks {
                    meet_quotas(&exchange, &retry_at, shard, bucket).await;
                }
                exchange.refill(shard, bucket).await;
                drop(done);
            };
            runtime::spawn(work);
        }
    }
}

/// Moves surplus stock to buckets below their quota. Backs off if there is no surplus.
async fn meet_quotas(
    exchange: &StockExchange,
    retry_at: &Mutex<BTreeMap<BucketRef, Instant>>,
    shard: ShardId,
    bucket: BucketRef,
) {
    let now = runtime::now();
    if retry_at.lock().get(&bucket).is_some_and(|until| now < *until) {
        return;
    }
    if exchange.collect_surplus(shard, bucket).await {
        exchange.spread_out(shard, bucket).await;
        return;
    }
    let mut retry_at = retry_at.lock();
    retry_at.retain(|_, until| now < *until);
    retry_at.insert(bucket, now + QUOTA_RETRY_DELAY);
}

/// Clears a bucket's busy mark when dropped.
struct BusyGuard {
    busy: Arc<Mutex<BTreeSet<BucketRef>>>,
    bucket: BucketRef,
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.busy.lock().remove(&self.bucket);
    }
}
