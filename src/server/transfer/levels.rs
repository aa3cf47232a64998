//! Reads the stock levels of an item's buckets from their leaders.

use futures_util::future::join_all;
use holdfast_ledger::{
    BucketId, BucketRef, Found, ItemRef, Level, Levels, PairLevel, Query, RegionOrdinal, ShardId,
};

use super::exchange::StockExchange;
use crate::routing::{BucketRequest, BucketResponse, SpreadLayout, WaitingUnits, item_of};
use crate::runtime::{self, Instant, time_between};

impl StockExchange {
    /// Reads an item's levels on one shard. Returns `None` unless this node may answer as leader.
    pub(super) fn local_levels(&self, shard: ShardId, item: ItemRef) -> Option<Levels> {
        let handle = self.router.shard(shard)?;
        let state = handle.replica.read();
        if state.is_behind() {
            return None;
        }
        let found = state.ledger.run_query(&Query::Levels(item));
        let applied = state.applied;
        drop(state);
        handle.fence.may_answer(applied).ok()?;
        if let Found::Levels(levels) = found { Some(*levels) } else { None }
    }

    /// Reads the level of one bucket, under the same condition as [`Self::local_levels`].
    pub(super) fn local_level(&self, shard: ShardId, bucket: BucketRef) -> Option<Level> {
        let levels = self.local_levels(shard, item_of(bucket))?;
        levels.buckets.into_iter().find(|level| level.bucket == bucket.bucket)
    }

    /// Serves [`BucketRequest::Levels`].
    pub(crate) fn report_levels(&self, shard: ShardId, item: ItemRef) -> Option<BucketResponse> {
        let levels = self.local_levels(shard, item)?;
        let waiting = levels.buckets.iter().filter_map(|level| {
            let bucket = BucketRef { home: item.home, item: item.item, bucket: level.bucket };
            let queue = self.waiters.queue(bucket, level.free);
            let units = queue.units;
            let rank = queue.rank(bucket);
            (units > 0).then_some(WaitingUnits { bucket: level.bucket, units, rank })
        });
        let waiting = waiting.collect();
        Some(BucketResponse::Levels(levels, waiting))
    }

    /// Reads an item's levels on these shards concurrently, omitting shards that do not respond.
    pub(super) async fn read_levels(
        &self,
        item: ItemRef,
        shards: Vec<ShardId>,
        deadline: Instant,
    ) -> LevelSurvey {
        let reads = shards.into_iter().map(|shard| async move {
            if self.router.leads(shard) {
                return self.report_levels(shard, item);
            }
            self.router.call_leader(shard, BucketRequest::Levels(item), deadline).await
        });
        let mut survey = LevelSurvey::default();
        for response in join_all(reads).await {
            let Some(BucketResponse::Levels(levels, waiting)) = response else { continue };
            survey.total = levels.total.or(survey.total);
            survey.layout_version = levels.layout_version.or(survey.layout_version);
            survey.levels.extend(levels.buckets);
            survey.waiting.extend(waiting);
        }
        survey
    }

    /// Reads all levels of an item in half of the remaining time, so that a silent leader leaves
    /// time to pull from the others.
    pub(super) async fn survey(&self, layout: &SpreadLayout, deadline: Instant) -> LevelSurvey {
        let now = runtime::now();
        let deadline = deadline.min(now + time_between(now, deadline) / 2);
        self.read_levels(layout.item(), layout.shards(), deadline).await
    }
}

/// The levels of an item's buckets. They are read at different times.
#[derive(Debug, Default)]
pub(crate) struct LevelSurvey {
    pub(super) total: Option<u64>,
    pub(super) layout_version: Option<u64>,
    pub(crate) levels: Vec<Level>,
    waiting: Vec<WaitingUnits>,
}

impl LevelSurvey {
    /// Returns the possible donors for `own`, best first: those with units already in transit to
    /// it, then those without waiters, then by lendable units.
    pub(crate) fn donors(&self, own: &Level, at_most: usize) -> Vec<&Level> {
        let lendable = |one: &Level| free_for(one, own.region);
        // Units in transit to `own` can be accepted by no other bucket.
        let on_the_way = |one: &Level| {
            pair_of(one, own.bucket).sent.saturating_sub(pair_of(own, one.bucket).accepted)
        };
        let waits = |one: &Level| self.has_waiters(one.bucket);
        let mut donors: Vec<&Level> = self
            .levels
            .iter()
            .filter(|one| one.bucket != own.bucket && (lendable(one) > 0 || on_the_way(one) > 0))
            .collect();
        donors.sort_by_key(|one| {
            (on_the_way(one) == 0, waits(one), std::cmp::Reverse(lendable(one)), one.bucket)
        });
        donors.truncate(at_most);
        donors
    }

    pub(super) fn has_waiters(&self, bucket: BucketId) -> bool {
        self.waiting.iter().any(|waiting| waiting.bucket == bucket)
    }

    /// Returns [`LevelSurvey::left_for`] without the free units of `own`.
    pub(crate) fn left_elsewhere(&self, own: &Level, buckets: usize) -> Option<u64> {
        let own_free = self.levels.iter().find(|one| one.bucket == own.bucket)?.free;
        Some(self.left_for(own.region, buckets)?.saturating_sub(own_free))
    }

    /// Returns the units that all buckets can give to a region, or `None` if a bucket did not
    /// respond or has units in transit.
    pub(crate) fn left_for(&self, region: RegionOrdinal, buckets: usize) -> Option<u64> {
        let is_whole = self.levels.len() == buckets;
        let is_settled = self.levels.iter().all(Level::is_settled);
        let free = self.levels.iter().map(|one| free_for(one, region));
        (is_whole && is_settled).then(|| free.fold(0, u64::saturating_add))
    }
}

pub(crate) fn level_in(levels: &Levels, bucket: BucketId) -> Option<&Level> {
    levels.buckets.iter().find(|level| level.bucket == bucket)
}

/// Returns a bucket's transfer counters for `peer`, which start at zero.
pub(crate) fn pair_of(level: &Level, peer: BucketId) -> PairLevel {
    let known = level.pairs.iter().find(|pair| pair.peer == peer).copied();
    known.unwrap_or(PairLevel {
        peer,
        sent: 0,
        floor_sent: 0,
        acked: 0,
        accepted: 0,
        floor_accepted: 0,
    })
}

/// Returns the units that a bucket can give to a region. Its floor stays in its own region.
pub(super) fn free_for(level: &Level, region: RegionOrdinal) -> u64 {
    if level.region == region { level.free } else { level.lendable }
}
