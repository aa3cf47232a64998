//! Holds a placement at a dry bucket until stock arrives, then submits it again.
//!
//! The placement stays with the leader of its bucket. Nothing is proposed for it until the gate
//! admits it.

use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_ledger::planted::{Fault, planted};
use holdfast_ledger::{Answer, BucketRef, NameRef, PlaceRef, Refusal, ShardId};

use super::exchange::StockExchange;
use super::waiters::WaiterNotice;
use crate::routing::{Routed, is_dry};
use crate::runtime::{self, Instant};
use crate::shard::{Addressed, Outcome, Reply, Statement, time_between};
use crate::trace::{Recorder, SpanStage};

impl StockExchange {
    /// Replaces the refusals of dry buckets with the results of waiting for stock.
    pub(crate) async fn wait_for_dry(self: &Arc<Self>, routed: &mut Routed, deadline: Instant) {
        if routed.dry.is_empty() {
            return;
        }
        let waits = std::mem::take(&mut routed.dry).into_iter().map(|(at, addressed)| {
            let refusal = routed.replies[at].clone();
            async move { (at, self.wait_if_dry(addressed, refusal, deadline).await) }
        });
        let replies = join_all(waits).await;
        for (at, reply) in replies {
            routed.replies[at] = reply;
        }
    }

    /// Returns `first` unless it reports a dry bucket of a spread item. In that case the placement
    /// waits a bounded time for stock and is submitted again.
    pub(crate) async fn wait_if_dry(
        self: &Arc<Self>,
        addressed: Addressed,
        first: Reply,
        deadline: Instant,
    ) -> Reply {
        if !is_dry(&first) || !self.is_spread(&addressed) {
            return first;
        }
        Box::pin(self.wait_for_stock(addressed, first, deadline)).await
    }

    async fn wait_for_stock(
        self: &Arc<Self>,
        addressed: Addressed,
        mut last: Reply,
        deadline: Instant,
    ) -> Reply {
        let Statement::Command(command) = &addressed.statement else { return last };
        let Some(place) = command.placing() else { return last };
        let (arrived, shard) = (runtime::now(), addressed.shard);
        let (name, scope) = (place.name, place.key_scope());
        // This shard owns the buyer, so a layout that disagrees is stale.
        let locate = || {
            let layout = self.router.directory.named(name)?;
            let owner = layout.owner(scope).filter(|owner| owner.shard == shard)?;
            Some((layout.bucket(owner.bucket), layout))
        };
        let mut found = locate();
        if found.is_none() {
            self.router.learn(name, deadline).await;
            found = locate();
        }
        let Some((mut bucket, mut layout)) = found else { return last };
        // A close deadline shortens the wait.
        let (limits, left) = (self.waiters.limits, time_between(arrived, deadline));
        let margin = limits.reply_margin(left);
        let until = arrived + limits.wait_max.min(left.saturating_sub(margin));
        let since = self.ledger_time(shard);
        loop {
            if let Some(notice) = self.cached_verdict(shard, bucket) {
                self.meter.waited(true);
                return self.final_reply(&addressed, last, notice, deadline).await;
            }
            // The layout may be that of a deleted item of this name. A pull for its bucket would
            // end at once, and this loop would spin.
            if !self.is_current(shard, name, bucket) && !planted(Fault::StaleLayout) {
                self.router.learn(name, deadline).await;
                match locate() {
                    Some(found) if self.is_current(shard, name, found.0) => {
                        (bucket, layout) = found
                    }
                    Some(_) | None => return last,
                }
            }
            let quantity = self.units_needed(shard, place);
            let Some(mut wait) = self.waiters.wait(bucket, quantity, since, arrived) else {
                return last;
            };
            if wait.begins_pull {
                runtime::spawn(Arc::clone(self).pull_for(shard, Arc::clone(&layout), bucket));
            }
            let traced = Recorder::current().map(|recorder| (recorder, runtime::now()));
            let notice = runtime::timeout_at(until, wait.notice()).await;
            if let Some((recorder, began)) = traced {
                recorder.span(SpanStage::WaitingForStock, shard, began, runtime::now());
            }
            match notice {
                Ok(Some(WaiterNotice::Retry)) => {
                    last = self.router.submit(addressed.clone(), deadline).await;
                    if !is_dry(&last) {
                        self.meter.waited(false);
                        return last;
                    }
                }
                Ok(Some(notice)) => {
                    self.meter.waited(true);
                    return self.final_reply(&addressed, last, notice, deadline).await;
                }
                // The pull task has ended. The next iteration starts another.
                Ok(None) => {}
                Err(runtime::Elapsed) => break,
            }
            if runtime::now() >= until {
                break;
            }
        }
        // No stock arrived. The home shard may be able to prove that the item is sold out.
        self.meter.waited(true);
        let region = layout.region_of(bucket.bucket).unwrap_or_default();
        // Leave time to deliver the reply.
        let check_deadline = self.step_deadline().min(deadline - margin);
        self.check_sold_out(shard, bucket, region, check_deadline).await;
        match self.cached_verdict(shard, bucket) {
            Some(notice) => self.final_reply(&addressed, last, notice, deadline).await,
            None => last,
        }
    }

    /// Returns the units that the bucket must supply. A replacement brings some of its own.
    fn units_needed(&self, shard: ShardId, place: PlaceRef<'_>) -> u64 {
        let handle = place.options.predecessor().and(self.router.shard(shard));
        let own = handle.map_or(0, |handle| handle.replica.read().ledger.given_back(place).units);
        place.quantity.saturating_sub(own).max(1)
    }

    fn is_current(&self, shard: ShardId, name: NameRef<'_>, bucket: BucketRef) -> bool {
        let handle = self.router.shard(shard);
        handle.is_some_and(|handle| handle.replica.read().ledger.is_bucket_of(name, bucket))
    }

    /// Returns whether a placement's item is known to have several buckets.
    fn is_spread(&self, addressed: &Addressed) -> bool {
        let Statement::Command(command) = &addressed.statement else { return false };
        command.placing().is_some_and(|place| {
            self.router.homes.of(place.name) != addressed.shard
                || self.router.directory.named(place.name).is_some()
        })
    }

    /// Returns the cached sold-out verdict if the bucket is still empty.
    fn cached_verdict(&self, shard: ShardId, bucket: BucketRef) -> Option<WaiterNotice> {
        let own = self.local_level(shard, bucket)?;
        let notice = self.waiters.verdict(bucket, own.credits, runtime::now())?;
        (own.free == 0).then_some(notice)
    }

    /// Turns a notice into a refusal. The gate is checked last, because a duplicate request with
    /// the same key may have succeeded meanwhile.
    async fn final_reply(
        &self,
        addressed: &Addressed,
        last: Reply,
        notice: WaiterNotice,
        deadline: Instant,
    ) -> Reply {
        let now = match self.router.answer_from_memory(addressed) {
            Some(reply) => reply,
            None => self.router.submit(addressed.clone(), deadline).await,
        };
        if !is_dry(&now) {
            return now;
        }
        let refusal = match notice {
            WaiterNotice::SoldOut { may_return } => Refusal::SoldOut { may_return },
            WaiterNotice::TooLittle { free } => Refusal::InsufficientStock { available: free },
            WaiterNotice::Retry => return last,
        };
        Reply { outcome: Outcome::Answered(Answer::Refused(refusal)), ..now }
    }
}
