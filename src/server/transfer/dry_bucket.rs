//! Holds a placement at a dry bucket until stock arrives, then submits it again.
//!
//! The placement stays with the leader of its bucket. Nothing is proposed for it until the gate
//! admits it. An order that one command decides waits likewise for bucket 0 of each line.

use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_ledger::planted::{Fault, planted};
use holdfast_ledger::{
    Answer, BucketId, BucketRef, ChangeOrder, Command, Destination, ItemName, NameRef, PlaceRef,
    Precheck, Refusal, ShardId,
};

use super::exchange::StockExchange;
use super::waiters::WaiterNotice;
use crate::raft::PackedCommand;
use crate::routing::{Routed, cause_of, is_dry, is_referred};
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
            async move { (at, self.wait_if_dry(&addressed, refusal, deadline).await, addressed) }
        });
        let replies = join_all(waits).await;
        for (at, reply, addressed) in replies {
            routed.misrouted.extend(is_referred(&reply).then_some((at, addressed)));
            routed.replies[at] = reply;
        }
    }

    /// Pulls the stock of final changes before they are submitted, since their first refusal lasts.
    pub(crate) async fn supply_final_changes(
        self: &Arc<Self>,
        statements: &[Addressed],
        deadline: Instant,
    ) {
        let mut arrived = None;
        for Addressed { shard, statement, .. } in statements {
            if let Statement::Command(PackedCommand::Other(command)) = statement
                && let Command::ChangeOrder(change) = &**command
                && change.is_final
                && !self.router.directory.is_empty()
                && self.router.leads(*shard)
            {
                let arrived = *arrived.get_or_insert_with(runtime::now);
                let most = self.waiters.limits.wait_max.min(time_between(arrived, deadline) / 2);
                let supply = async { while self.supply(*shard, change).await == Some(true) {} };
                runtime::timeout_at(arrived + most, Box::pin(supply)).await.ok();
            }
        }
    }

    /// Waits for the first line of a change whose bucket is dry. Returns whether units arrived.
    async fn supply(self: &Arc<Self>, shard: ShardId, change: &ChangeOrder) -> Option<bool> {
        let plain = ChangeOrder { is_final: false, ..change.clone() };
        let plain = Command::ChangeOrder(Box::new(plain));
        let precheck = self.router.shard(shard)?.replica.read().ledger.precheck(&plain);
        let Precheck::Answer(Answer::Refused(why)) = precheck else { return None };
        let (Refusal::InsufficientStock { .. }, Some(item)) = why.cause() else { return None };
        let layout = self.router.directory.named(NameRef { tenant: &change.tenant, item })?;
        let bucket = layout.bucket(BucketId(0));
        let more = self.local_level(shard, bucket)?.free + 1;
        let mut wait = self.waiters.wait(bucket, more, self.ledger_time(shard), runtime::now())?;
        if wait.begins_pull {
            runtime::spawn(Arc::clone(self).pull_for(shard, layout, bucket));
        }
        Some(wait.notice().await? == WaiterNotice::Retry)
    }

    /// Returns `reply` unless it reports a dry bucket of a spread item. In that case the placement
    /// waits a bounded time for stock and is submitted again.
    pub(crate) async fn wait_if_dry(
        self: &Arc<Self>,
        addressed: &Addressed,
        mut reply: Reply,
        deadline: Instant,
    ) -> Reply {
        let mut awaited = Vec::new();
        while let Some(name) = self.dry_item(addressed, &reply).filter(|it| !awaited.contains(it)) {
            reply =
                Box::pin(self.wait_for_stock(addressed, name.borrowed(), reply, deadline)).await;
            awaited.push(name);
        }
        reply
    }

    async fn wait_for_stock(
        self: &Arc<Self>,
        addressed: &Addressed,
        name: NameRef<'_>,
        mut last: Reply,
        deadline: Instant,
    ) -> Reply {
        let Statement::Command(command) = &addressed.statement else { return last };
        let (arrived, shard, place) = (runtime::now(), addressed.shard, command.placing());
        let locate = || {
            let layout = self.router.directory.named(name)?;
            let bucket = match place.filter(|it| it.name == name) {
                Some(own) => {
                    self.router.shard(shard)?.replica.read().ledger.bucket_for(own)?.bucket
                }
                None => BucketId(0),
            };
            // A layout that disagrees with this shard is stale.
            layout.place_of(bucket).filter(|it| it.shard == shard)?;
            Some((layout.bucket(bucket), layout))
        };
        let mut found = locate();
        if found.is_none() {
            self.router.learn(name, deadline).await;
            found = locate();
        }
        let Some((mut bucket, mut layout)) = found else {
            // The bucket may have become dormant.
            return self.router.submit(addressed.clone(), deadline).await;
        };
        // A close deadline shortens the wait.
        let (limits, left) = (self.waiters.limits, time_between(arrived, deadline));
        let margin = limits.reply_margin(left);
        let until = arrived + limits.wait_max.min(left.saturating_sub(margin));
        let since = self.ledger_time(shard);
        loop {
            if let Some(notice) = self.cached_verdict(shard, bucket) {
                self.meter.waited(true);
                return self.final_reply(addressed, last, notice, deadline).await;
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
            let quantity = self.units_needed(shard, place, &last);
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
                    if self.dry_item(addressed, &last).is_none_or(|it| it.borrowed() != name) {
                        self.meter.waited(false);
                        return last;
                    }
                }
                Ok(Some(notice)) => {
                    self.meter.waited(true);
                    return self.final_reply(addressed, last, notice, deadline).await;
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
            Some(notice) => self.final_reply(addressed, last, notice, deadline).await,
            None if self.is_collapsed(shard, name) => {
                self.router.submit(addressed.clone(), deadline).await
            }
            None => last,
        }
    }

    /// Returns the units that the bucket must supply. A replacement brings some of its own.
    fn units_needed(&self, shard: ShardId, place: Option<PlaceRef<'_>>, reply: &Reply) -> u64 {
        if let Some((Refusal::InsufficientStock { available }, Some(item))) = cause_of(reply) {
            let plain = place.filter(|it| it.options.predecessor().is_none());
            let lines = plain.iter().flat_map(|it| it.whole_lines()).filter(|it| it.item == item);
            return lines.map(|it| it.quantity).fold(0, u64::saturating_add).max(available + 1);
        }
        let Some(place) = place else { return 1 };
        let handle = place.options.predecessor().and(self.router.shard(shard));
        let own = handle.map_or(0, |handle| handle.replica.read().ledger.given_back(place).units);
        place.quantity.saturating_sub(own).max(1)
    }

    fn is_current(&self, shard: ShardId, name: NameRef<'_>, bucket: BucketRef) -> bool {
        let handle = self.router.shard(shard);
        handle.is_some_and(|handle| handle.replica.read().ledger.is_bucket_of(name, bucket))
    }

    fn is_collapsed(&self, shard: ShardId, name: NameRef<'_>) -> bool {
        self.router.shard(shard).is_some_and(|it| it.replica.read().ledger.is_collapsed(name))
    }

    /// Returns the item whose bucket a reply reports as dry, if it is known to have several.
    fn dry_item(&self, addressed: &Addressed, reply: &Reply) -> Option<ItemName> {
        let Statement::Command(command) = &addressed.statement else { return None };
        let (_, line) = cause_of(reply).filter(|_| is_dry(reply))?;
        let name = match command {
            PackedCommand::Place(place) => {
                let own = place.borrowed().name;
                NameRef { item: line.unwrap_or(own.item), ..own }
            }
            PackedCommand::Other(other) => {
                let Destination::Bucket(_, tenant) = other.destination() else { return None };
                NameRef { tenant: tenant?, item: line? }
            }
        };
        let is_spread = self.router.homes.of(name) != addressed.shard
            || self.router.directory.named(name).is_some();
        is_spread.then(|| name.owned())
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
        let mut now = match self.router.answer_from_memory(addressed) {
            Some(reply) => reply,
            None => self.router.submit(addressed.clone(), deadline).await,
        };
        let dry = self.dry_item(addressed, &now);
        let Some(name) = dry.filter(|it| self.dry_item(addressed, &last).as_ref() == Some(it))
        else {
            return now;
        };
        let refusal = match notice {
            WaiterNotice::SoldOut { may_return } => {
                let handle = self.router.shard(addressed.shard);
                match handle.and_then(|it| it.replica.read().ledger.waiting_for(name.borrowed())) {
                    Some(list) => Refusal::SoldOutWithList { may_return, waiting: list.units },
                    None => Refusal::SoldOut { may_return },
                }
            }
            WaiterNotice::TooLittle { free } => Refusal::InsufficientStock { available: free },
            WaiterNotice::Retry => return last,
        };
        if let Outcome::Answered(Answer::Refused(why)) = &mut now.outcome {
            why.set_cause(refusal);
        }
        now
    }
}
