//! Keeping stock where it sells: the first spreading of an item over its buckets, and refills ahead
//! of need. What it does is policy: it can be slow or foolish, never wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::exchange::StockExchange;
use super::spreading::Spreading;
use crate::ledger::{BucketRef, ShardId};
use crate::runtime::{self, Instant};
use crate::shard::ShardHandle;

/// How often a leader looks at the buckets of its shard.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Quotas that nobody has units for are looked at again after so long.
const QUOTA_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Spread items that one look takes on.
const ITEMS_PER_POLL: usize = 128;

/// One shard's balancing on one node.
pub struct Balancer {
    shard: ShardHandle,
    exchange: Arc<StockExchange>,
    stop: watch::Receiver<bool>,
    /// Buckets for which something is on its way to be done.
    busy: Arc<Mutex<BTreeSet<BucketRef>>>,
    /// Items whose quotas could not be met, and when that is tried again.
    retry_at: Arc<Mutex<BTreeMap<BucketRef, Instant>>>,
    /// Where the next look begins among the spread items.
    next: usize,
}

impl Balancer {
    /// Makes the task; [`Balancer::run`] must be called on the shard's runtime.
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
        while !*self.stop.borrow() {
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

/// Brings what buckets lack of their quotas from those that have more than theirs; not often when
/// there is nothing to bring.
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

/// A bucket that is being looked after.
struct BusyGuard {
    busy: Arc<Mutex<BTreeSet<BucketRef>>>,
    bucket: BucketRef,
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.busy.lock().remove(&self.bucket);
    }
}
