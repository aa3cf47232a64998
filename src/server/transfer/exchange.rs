//! The state that all transfers of one node share.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_ledger::{Answer, Command, Duty, Found, ItemRef, Query, ShardId, UnixMs};
use parking_lot::Mutex;

use super::kept_verdicts::KeptVerdicts;
use super::meter::{StockMeter, StockTraffic};
use super::policy::StockPolicy;
use super::verdict_cache::VerdictCache;
use super::waiters::{StockWaiters, TransferLimits};
use crate::routing::{Router, item_of};
use crate::runtime::{self, Instant};

/// The maximum number of duties examined for the in-transit metric.
const DUTIES_MAX: u32 = 1_000;

/// Moves stock to and from the buckets that this node leads. Shared by all threads.
#[derive(Debug)]
pub(crate) struct StockExchange {
    pub(super) router: Arc<Router>,
    pub(super) waiters: Arc<StockWaiters>,
    pub(super) policy: Arc<dyn StockPolicy>,
    pub(super) meter: StockMeter,
    pub(super) verdicts: VerdictCache,
    pub(super) kept_verdicts: KeptVerdicts,
    /// The items with a changed bucket, each with the home shard whose balancer must look at it.
    pub(super) changed_items: Mutex<BTreeSet<(ShardId, ItemRef)>>,
}

impl StockExchange {
    pub(crate) fn new(
        router: Arc<Router>,
        limits: TransferLimits,
        policy: Arc<dyn StockPolicy>,
    ) -> Self {
        let waiters = StockWaiters::new(limits);
        StockExchange {
            router,
            waiters,
            policy,
            meter: StockMeter::default(),
            verdicts: VerdictCache::default(),
            kept_verdicts: KeptVerdicts::default(),
            changed_items: Mutex::default(),
        }
    }

    pub(crate) fn traffic(&self) -> StockTraffic {
        StockTraffic {
            waiting: self.waiters.waiting() as u64,
            in_transit: self.in_transit(),
            transit_percent_max: self.waiters.limits.transit_percent_max,
            ..self.meter.traffic()
        }
    }

    /// Returns how often this node's balancers have visited a bucket.
    pub(crate) fn visits(&self) -> u64 {
        self.meter.visits()
    }

    /// Returns the maximum units in transit from one bucket, which is all that a partition can
    /// strand.
    pub(crate) fn bound(&self, total: u64, largest: u64) -> u64 {
        transit_bound(total, self.waiters.limits.transit_percent_max).max(largest)
    }

    /// Estimates the current ledger time of a local replica.
    pub(crate) fn ledger_time(&self, shard: ShardId) -> UnixMs {
        let Some(handle) = self.router.shard(shard) else { return UnixMs(0) };
        let state = handle.replica.read();
        state.time().unwrap_or_else(|| state.ledger.now())
    }

    /// Returns the unacknowledged units sent by buckets that this node leads.
    pub(crate) fn in_transit(&self) -> u64 {
        let mut units = 0_u64;
        for handle in self.router.shards().iter().filter(|handle| handle.is_leader()) {
            let state = handle.replica.read();
            let query = Query::Duties { after: None, limit: DUTIES_MAX };
            let Found::Duties(duties) = state.ledger.run_query(&query) else { continue };
            let mut owing = BTreeSet::new();
            for duty in duties.iter() {
                if let Duty::Deliver { accept, .. } = duty {
                    owing.insert(item_of(accept.to));
                }
            }
            for item in owing {
                if let Found::Levels(levels) = state.ledger.run_query(&Query::Levels(item)) {
                    let under_way = levels.buckets.iter().map(|level| level.in_transit);
                    units = units.saturating_add(under_way.sum());
                }
            }
        }
        units
    }

    /// Returns the deadline for a step of background work that begins now.
    pub(super) fn step_deadline(&self) -> Instant {
        runtime::now() + self.waiters.limits.step_timeout()
    }

    /// Sends a command to the leader of any shard, and returns the ledger's answer if one arrives.
    pub(super) async fn execute(&self, shard: ShardId, command: Command) -> Option<Answer> {
        self.router.send_to_shard(shard, command.into(), self.step_deadline()).await.into_answer()
    }
}

/// Returns the part of an item's total that one bucket may have in transit: at least one unit.
pub(crate) fn transit_bound(total: u64, percent: u64) -> u64 {
    let share = u128::from(total) * u128::from(percent);
    u64::try_from(share.div_ceil(100)).unwrap_or(u64::MAX).max(1)
}
