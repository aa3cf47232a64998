//! Transfers that no buyer waits for: initial distribution, refills, gathering for a lowering, and
//! the way home after a collapse.
//!
//! They use the same commands and limits as a pull for a dry bucket.

use std::sync::Arc;

use holdfast_ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Command, Level, SendStock, SettleStock, ShardId,
    UnixMs,
};

use super::exchange::StockExchange;
use super::levels::{level_in, pair_of};
use super::policy::Supply;
use crate::routing::{Rank, SpreadLayout, TransferRequest, item_of};
use crate::runtime::{self, Instant};

/// The maximum number of transfers before a distribution yields to other work.
const SENDS_PER_TURN: usize = 32;

/// The state after distributing stock from bucket 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spreading {
    /// Bucket 0 has sent every bucket its share.
    Done,
    /// More must be sent, but a step failed or too much is in transit.
    Unfinished,
    /// Some buckets are below their quota, and bucket 0 has no surplus.
    Lacks,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GatheredStock {
    /// The units received.
    pub(crate) brought: u64,
    /// The units in all other buckets, if known.
    pub(crate) left: Option<u64>,
}

impl StockExchange {
    fn layout_of(&self, bucket: BucketRef) -> Option<Arc<SpreadLayout>> {
        self.router.directory.numbered(item_of(bucket))
    }

    /// Sends the surplus of bucket 0 to the buckets that have not yet received their share.
    pub(crate) async fn spread_out(&self, shard: ShardId, bucket: BucketRef) -> Spreading {
        if bucket.bucket != BucketId(0) {
            return Spreading::Done;
        }
        for _ in 0..SENDS_PER_TURN {
            let Some(layout) = self.fresh_layout(shard, bucket) else {
                return Spreading::Unfinished;
            };
            let Some(levels) = self.local_levels(shard, layout.item()) else {
                return Spreading::Unfinished;
            };
            let own = level_in(&levels, bucket.bucket).filter(|_| !layout.view().is_collapsed());
            let Some(own) = own else { return Spreading::Done };
            let total = levels.total.unwrap_or(layout.view().total);
            let Some((to, missing)) = next_share(&layout, own) else { return Spreading::Done };
            let spare = spare_of(&layout, own);
            let room = self.bound(total, 0).saturating_sub(own.in_transit);
            let quantity = room.min(spare).min(missing);
            if quantity == 0 {
                return if spare == 0 { Spreading::Lacks } else { Spreading::Unfinished };
            }
            if !self.push(shard, &layout, own, to, quantity, total).await {
                return Spreading::Unfinished;
            }
        }
        Spreading::Unfinished
    }

    /// Pulls other buckets' surplus to bucket 0 after a quota change, and returns whether any
    /// arrived. Units move only from buckets above their share and for buckets below it, so they
    /// cannot circulate.
    pub(crate) async fn collect_surplus(&self, shard: ShardId, bucket: BucketRef) -> bool {
        let Some(layout) = self.fresh_layout(shard, bucket) else { return false };
        let Some(own) = &self.local_level(shard, bucket) else { return false };
        let deadline = self.step_deadline();
        let mut survey = self.survey(&layout, deadline).await;
        let lacking = survey.levels.iter().filter_map(|one| lack_of(&layout, own, one));
        let wanted = lacking.fold(0_u64, u64::saturating_add);
        let mut donors: Vec<(u64, Level)> = std::mem::take(&mut survey.levels)
            .into_iter()
            .filter(|one| one.bucket != own.bucket)
            .map(|one| (spare_of(&layout, &one), one))
            .filter(|(spare, _)| *spare > 0)
            .collect();
        donors.sort_by_key(|(spare, one)| (std::cmp::Reverse(*spare), one.bucket));
        // Rank behind every waiting buyer.
        let rank = Some(Rank { since: UnixMs(u64::MAX), bucket: BucketId(u16::MAX) });
        let mut brought = 0_u64;
        for (spare, donor) in donors {
            let wanted = wanted.saturating_sub(brought).min(spare);
            if wanted == 0 || runtime::now() >= deadline {
                break;
            }
            survey.levels = vec![donor];
            let request = TransferRequest { wanted, waiting: wanted, free: own.free, rank };
            let came = self.pull_from(&layout, own, &survey, request, 0, deadline).await;
            brought = brought.saturating_add(came);
        }
        brought > 0
    }

    /// Returns the layout with current quotas, from the local replica of the home shard.
    fn fresh_layout(&self, home: ShardId, bucket: BucketRef) -> Option<Arc<SpreadLayout>> {
        self.router.learn_locally(home, item_of(bucket));
        self.layout_of(bucket)
    }

    /// Sends free units of a dormant bucket to bucket 0. Returns whether any arrived.
    pub(crate) async fn drain(&self, shard: ShardId, bucket: BucketRef) -> bool {
        let Some((layout, own)) = self.layout_of(bucket).zip(self.local_level(shard, bucket))
        else {
            return false;
        };
        let total = layout.view().total;
        // A recorded sale may be waiting for these units.
        let spare = own.free.saturating_sub(self.waiters.queue(bucket, own.free).units);
        let quantity = self.bound(total, 0).saturating_sub(own.in_transit).min(spare);
        quantity > 0 && self.push(shard, &layout, &own, BucketId(0), quantity, total).await
    }

    /// Transfers stock from a local bucket to another. Returns whether it was accepted.
    async fn push(
        &self,
        shard: ShardId,
        layout: &SpreadLayout,
        own: &Level,
        to: BucketId,
        quantity: u64,
        total: u64,
    ) -> bool {
        let Some(place) = layout.place_of(to) else { return false };
        let from = layout.bucket(own.bucket);
        let pair = pair_of(own, to);
        let send = SendStock {
            from,
            to,
            quantity,
            acked: pair.acked,
            if_sent: pair.sent,
            same_region: place.region == own.region,
            bound: self.bound(total, 0),
        };
        let same_shard = place.shard == shard;
        let deadline = self.step_deadline();
        let sent = self.send(shard, send, same_shard, deadline).await;
        let Some((sent, floor_sent)) = sent else { return false };
        if same_shard {
            return true;
        }
        let accept = AcceptStock { to: layout.bucket(to), from: own.bucket, sent, floor_sent };
        let accept = Command::AcceptStock(accept);
        let reply = self.router.send_to_shard(place.shard, accept.into(), deadline).await;
        let Some(Answer::Accepted { accepted }) = reply.into_answer() else { return false };
        let settle = Command::SettleStock(SettleStock { from, to, accepted });
        self.router.command_on(shard, settle, deadline).await;
        true
    }

    /// Refills a local bucket ahead of demand if the policy requests that. Returns whether the
    /// bucket may need another refill even if it does not change.
    pub(crate) async fn refill(&self, shard: ShardId, bucket: BucketRef) -> bool {
        let Some(own) = &self.local_level(shard, bucket) else { return true };
        let given = own.held.saturating_add(own.sold);
        let is_selling = self.meter.record_sales(bucket, given, runtime::now());
        if self.waiters.queue(bucket, own.free).units > 0 {
            return is_selling;
        }
        let per_second = self.meter.per_second(bucket);
        let supply = Supply { free: own.free, waiting: 0, per_second };
        let wanted = self.policy.wants(&supply);
        let Some(layout) =
            self.layout_of(bucket).filter(|it| wanted > 0 && !it.view().is_collapsed())
        else {
            return is_selling;
        };
        let request = TransferRequest { wanted, waiting: 0, free: own.free, rank: None };
        let deadline = self.step_deadline();
        let survey = self.survey(&layout, deadline).await;
        self.pull_from(&layout, own, &survey, request, 0, deadline).await;
        true
    }

    /// Pulls up to `missing` units to a local bucket, in order to lower the total.
    pub(crate) async fn gather(
        &self,
        bucket: BucketRef,
        missing: u64,
        deadline: Instant,
    ) -> GatheredStock {
        let nothing = GatheredStock { brought: 0, left: None };
        let Some(layout) = self.layout_of(bucket) else { return nothing };
        let Some(shard) = self.router.directory.shard_of_bucket(bucket) else { return nothing };
        let Some(own) = &self.local_level(shard, bucket) else { return nothing };
        let survey = self.survey(&layout, deadline).await;
        // Rank ahead of every waiter whose own bucket cannot serve it.
        let rank = Some(Rank { since: UnixMs(0), bucket: bucket.bucket });
        let request = TransferRequest { wanted: missing, waiting: missing, free: own.free, rank };
        let brought = self.pull_from(&layout, own, &survey, request, 0, deadline).await;
        let left = survey.left_elsewhere(own, layout.buckets().len());
        GatheredStock { brought, left }
    }
}

/// Returns all units of a bucket, in any state.
fn total_units(level: &Level) -> u64 {
    [level.free, level.held, level.sold, level.earmarked].into_iter().fold(0, u64::saturating_add)
}

/// Returns a bucket's free units above its share.
fn spare_of(layout: &SpreadLayout, level: &Level) -> u64 {
    let share = share_of(layout, level.bucket).unwrap_or(u64::MAX);
    total_units(level).saturating_sub(share).min(level.free)
}

/// Returns the part of a bucket's share that it lacks and that bucket 0 (`own`) has never sent.
fn lack_of(layout: &SpreadLayout, own: &Level, one: &Level) -> Option<u64> {
    if one.bucket == own.bucket {
        return None;
    }
    let share = share_of(layout, one.bucket)?;
    let sent = pair_of(own, one.bucket).sent;
    Some(share.saturating_sub(sent).min(share.saturating_sub(total_units(one))))
}

/// Returns the next receiver and the units that it is due, or `None` if distribution is complete.
fn next_share(layout: &SpreadLayout, own: &Level) -> Option<(BucketId, u64)> {
    let others = layout.buckets().iter().filter(|place| place.bucket != own.bucket);
    let missing = others.filter_map(|place| {
        let sent = pair_of(own, place.bucket).sent;
        Some(Shortfall {
            of_floor: floor_at(layout, place.bucket).saturating_sub(sent),
            of_share: share_of(layout, place.bucket)?.saturating_sub(sent),
            bucket: place.bucket,
        })
    });
    most_needed(missing)
}

/// The units of a bucket's floor and share that were never sent to it.
#[derive(Debug, Clone, Copy)]
struct Shortfall {
    of_floor: u64,
    of_share: u64,
    bucket: BucketId,
}

/// Picks the next transfer. Floors come first, because buyers at bucket 0 can take a region's floor
/// until it has been sent.
fn most_needed(all: impl Iterator<Item = Shortfall>) -> Option<(BucketId, u64)> {
    let lacks = all.filter(|missing| missing.of_share > 0);
    let next = lacks.max_by_key(|missing| (missing.of_floor, missing.of_share))?;
    let floor_first = if next.of_floor > 0 { next.of_floor } else { next.of_share };
    Some((next.bucket, floor_first.min(next.of_share)))
}

/// Returns a bucket's floor. A region's whole floor is granted to its first bucket.
fn floor_at(layout: &SpreadLayout, bucket: BucketId) -> u64 {
    let Some(region) = layout.region_of(bucket) else { return 0 };
    let first = layout.buckets().iter().find(|place| place.region == region);
    let info = layout.view().region_list.iter().find(|info| info.ordinal == region);
    let is_first = first.is_some_and(|first| first.bucket == bucket);
    info.filter(|_| is_first).map_or(0, |info| info.floor)
}

/// Returns a bucket's share of its region's quota.
fn share_of(layout: &SpreadLayout, bucket: BucketId) -> Option<u64> {
    let region = layout.region_of(bucket)?;
    let buckets = || layout.buckets().iter().filter(|place| place.region == region);
    let name = layout.view().region_list.iter().find(|info| info.ordinal == region)?;
    let quota = layout.view().regions.get(&name.name)?.quota;
    let count = buckets().count() as u64;
    let at = buckets().position(|place| place.bucket == bucket)? as u64;
    Some(part_of(quota, name.floor, count, at))
}

/// Splits a quota evenly, with the remainder going to the first buckets. The first bucket gets at
/// least the floor, because a bucket without a floor lends everything. The floor later travels with
/// the stock.
fn part_of(quota: u64, floor: u64, count: u64, at: u64) -> u64 {
    let even = |units: u64, of: u64, at: u64| {
        let more = units.checked_rem(of).is_some_and(|rest| at < rest);
        units.checked_div(of).unwrap_or(0).saturating_add(u64::from(more))
    };
    let floor = floor.min(quota);
    match at {
        _ if even(quota, count, 0) >= floor => even(quota, count, at),
        0 => floor,
        _ => even(quota.saturating_sub(floor), count.saturating_sub(1), at.saturating_sub(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreading_sends_every_floor_before_it_fills_the_shares() {
        let missing = |bucket, of_floor, of_share| {
            let bucket = BucketId(bucket);
            Shortfall { of_floor, of_share, bucket }
        };
        let next = |all: &[Shortfall]| most_needed(all.iter().copied());
        let all = [missing(1, 0, 90), missing(2, 4, 10), missing(3, 6, 6)];
        assert_eq!(next(&all), Some((BucketId(3), 6)));
        assert_eq!(next(&all[..2]), Some((BucketId(2), 4)), "of its share only the floor first");
        assert_eq!(next(&all[..1]), Some((BucketId(1), 90)));
        assert_eq!(next(&[missing(1, 0, 0)]), None);
    }

    #[test]
    fn parts_of_a_quota_are_even_unless_the_first_bucket_needs_more_for_the_floor() {
        let parts = |quota, floor, count| {
            let parts: Vec<u64> = (0..count).map(|at| part_of(quota, floor, count, at)).collect();
            assert_eq!(parts.iter().sum::<u64>(), quota);
            parts
        };
        assert_eq!(parts(10, 0, 3), [4, 3, 3]);
        assert_eq!(parts(10, 4, 3), [4, 3, 3]);
        assert_eq!(parts(10, 5, 3), [5, 3, 2]);
        assert_eq!(parts(4, 4, 2), [4, 0]);
        assert_eq!(parts(7, 7, 1), [7]);
        assert_eq!(parts(0, 0, 2), [0, 0]);
    }
}
