//! Transfers that no buyer waits for: the distribution by floors and quotas, refills, gathering for
//! a lowering, and the way home after a collapse.
//!
//! They use the same commands and limits as a pull for a dry bucket. The leader of an item's home
//! shard distributes for all its buckets. It plans from its own replicas of their shards, so an
//! item at rest costs no message.

use std::sync::Arc;

use holdfast_ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Command, Distribution, Found, ItemRef, ItemView,
    Level, Query, QuotasMet, SendStock, SettleStock, ShardId, UnixMs,
};

use super::distribution::{PlannedMove, StockMap};
use super::exchange::StockExchange;
use super::levels::pair_of;
use super::policy::Supply;
use crate::routing::{Rank, SpreadLayout, TransferRequest, item_of};
use crate::runtime::{self, Instant};

/// The maximum number of transfers before a distribution yields to other work.
const SENDS_PER_TURN: usize = 32;

/// The state after a turn of distributing an item's stock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spreading {
    /// Nothing can move until a bucket or the item changes.
    Done,
    /// More must move, but a step failed, buyers wait at the donor, or a shard is silent or lacks
    /// the item's last change.
    Unfinished,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GatheredStock {
    /// The units received.
    pub(crate) brought: u64,
    /// The units in all other buckets, if known.
    pub(crate) left: Option<u64>,
}

/// An item's buckets in this node's replicas.
#[derive(Debug, Default)]
struct ReplicaLevels {
    levels: Vec<Level>,
    /// The shards whose replica lacks the item's last change, and so perhaps a floor.
    behind: Vec<ShardId>,
    /// The shards without a leader. Stock that is sent there would be stranded.
    silent: Vec<ShardId>,
}

impl StockExchange {
    fn layout_of(&self, bucket: BucketRef) -> Option<Arc<SpreadLayout>> {
        self.router.directory.numbered(item_of(bucket))
    }

    /// Moves an item's stock as `distribution.rs` plans it. This node must lead `home`.
    pub(crate) async fn distribute(&self, home: ShardId, item: ItemRef) -> Spreading {
        for _ in 0..SENDS_PER_TURN {
            let Some(handle) = self.router.shard(home) else { return Spreading::Done };
            let known = handle.replica.read().ledger.distribution_of(item);
            let Some(known) = known.filter(|it| !it.item.is_collapsed()) else {
                return Spreading::Done;
            };
            let ReplicaLevels { levels, behind, silent } = self.replica_levels(&known.item);
            let bound = self.bound(known.item.total, 0);
            let map = StockMap { home: &known, levels: &levels, bound };
            let is_usable = |bucket: BucketId| {
                let place = known.item.place_of(bucket);
                place.is_some_and(|it| !behind.contains(&it.shard) && !silent.contains(&it.shard))
            };
            let Some(planned) = map.next_move(is_usable) else {
                let is_blocked = !silent.is_empty() && map.next_move(|_| true).is_some();
                if is_blocked || !behind.is_empty() {
                    return Spreading::Unfinished;
                }
                return self.report_quotas_met(&known, &levels).await;
            };
            let PlannedMove { donor, receiver, quantity, yields_to_waiters } = planned;
            if yields_to_waiters && self.has_waiters(&known.item, donor.bucket).await {
                break;
            }
            if !self.push(&known.item, donor, receiver.bucket, quantity).await {
                break;
            }
        }
        Spreading::Unfinished
    }

    fn replica_levels(&self, item: &ItemView) -> ReplicaLevels {
        let query = Query::Levels(item.item_ref());
        let has_bucket = |shard| item.buckets.iter().any(|place| place.shard == shard);
        let mut found = ReplicaLevels::default();
        for handle in self.router.shards().iter().filter(|handle| has_bucket(handle.shard())) {
            if handle.is_leaderless() {
                found.silent.push(handle.shard());
            }
            let Found::Levels(levels) = handle.replica.read().ledger.run_query(&query) else {
                found.behind.push(handle.shard());
                continue;
            };
            if levels.revision < item.config {
                found.behind.push(handle.shard());
            }
            found.levels.extend(levels.buckets);
        }
        found
    }

    /// Asks a bucket's leader whether buyers wait there for stock.
    async fn has_waiters(&self, item: &ItemView, bucket: BucketId) -> bool {
        let shards = Vec::from_iter(item.place_of(bucket).map(|place| place.shard));
        self.read_levels(item.item_ref(), shards, self.step_deadline()).await.has_waiters(bucket)
    }

    /// Ends the distribution after a change of quotas, unless further units may yet become spare.
    async fn report_quotas_met(&self, known: &Distribution, levels: &[Level]) -> Spreading {
        let item = &known.item;
        let is_at_rest = item.lowering.is_none() && levels.iter().all(Level::is_settled);
        if !known.has_moved_quotas || !is_at_rest {
            return Spreading::Done;
        }
        let met = QuotasMet { item: item.item_ref(), revision: item.revision };
        match self.execute(item.home_shard(), Command::QuotasMet(met)).await {
            Some(Answer::Noted) => Spreading::Done,
            Some(_) | None => Spreading::Unfinished,
        }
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
        quantity > 0 && self.push(layout.view(), &own, BucketId(0), quantity).await
    }

    /// Transfers stock between two buckets, whoever leads them. Returns whether it was accepted.
    async fn push(&self, item: &ItemView, donor: &Level, to: BucketId, quantity: u64) -> bool {
        let (Some(source), Some(target)) = (item.place_of(donor.bucket), item.place_of(to)) else {
            return false;
        };
        let from = item.bucket_ref(donor.bucket);
        let pair = pair_of(donor, to);
        let send = SendStock {
            from,
            to,
            quantity,
            acked: pair.acked,
            if_sent: pair.sent,
            same_region: target.region == source.region,
            bound: self.bound(item.total, 0),
        };
        let same_shard = target.shard == source.shard;
        let sent = self.send(source.shard, send, same_shard, self.step_deadline()).await;
        let Some((sent, floor_sent)) = sent else { return false };
        if same_shard {
            return true;
        }
        let receiver = item.bucket_ref(to);
        let accept = AcceptStock { to: receiver, from: donor.bucket, sent, floor_sent };
        let answer = self.execute(target.shard, Command::AcceptStock(accept)).await;
        let Some(Answer::Accepted { accepted }) = answer else { return false };
        self.execute(source.shard, Command::SettleStock(SettleStock { from, to, accepted })).await;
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
