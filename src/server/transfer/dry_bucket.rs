//! Holds a command at a dry bucket until stock arrives, then submits it again.
//!
//! The command stays with the leader of its bucket. Nothing is proposed for it until the gate
//! admits it. Placements and late confirms wait like this, and so does an order or a change that
//! one command decides, for the bucket of each line in turn.

use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_ledger::{
    Answer, BucketId, BucketRef, Destination, ItemName, Lack, NameRef, Refusal, ShardId,
};

use super::dry_change::as_exhausted;
use super::evidence::Evidence;
use super::exchange::StockExchange;
use super::waiters::{WaitStart, WaiterNotice};
use crate::raft::PackedCommand;
use crate::routing::{Routed, SpreadLayout, cause_of, is_dry, is_referred, item_of};
use crate::runtime::{self, Instant, time_between};
use crate::shard::{Addressed, Outcome, Reply, Statement};
use crate::trace::{Recorder, SpanStage};

/// The bucket of a spread item that has refused a command for lack of stock.
#[derive(Debug)]
struct DrySite {
    name: ItemName,
    /// `None` if the bucket has become dormant, or its item is gone.
    lack: Option<Lack>,
    /// The evidence on which the command may be refused.
    needs: Evidence,
}

impl DrySite {
    fn bucket(&self) -> Option<BucketId> {
        self.lack.map(|lack| lack.bucket.bucket)
    }

    fn is_same(&self, other: &DrySite) -> bool {
        self.name == other.name && self.bucket() == other.bucket()
    }
}

/// The end of a wait at one bucket.
enum WaitEnd {
    /// All buckets together have too little, and the reply says so.
    Exhausted(Reply),
    /// The command's latest reply. It may still report a dry bucket.
    Replied(Reply),
}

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

    /// Returns `reply` unless it reports a dry bucket of a spread item. In that case the command
    /// waits a bounded time for stock and is submitted again.
    pub(crate) async fn wait_if_dry(
        self: &Arc<Self>,
        addressed: &Addressed,
        mut reply: Reply,
        deadline: Instant,
    ) -> Reply {
        let mut awaited: Vec<DrySite> = Vec::new();
        while let Some(site) = self.dry_site(addressed, &reply) {
            let is_repeat = awaited.iter().any(|earlier| earlier.is_same(&site));
            let end = if !is_repeat {
                Box::pin(self.wait_for_stock(addressed, &site, reply, deadline)).await
            } else if awaited.last().is_some_and(|it| it.name == site.name && !it.is_same(&site)) {
                // Two lines in different regions have borrowed the same units from each other.
                Box::pin(self.refuse(addressed, &site, None, deadline)).await
            } else {
                return self.unless_change(addressed, reply);
            };
            match end {
                WaitEnd::Exhausted(refusal) => return refusal,
                WaitEnd::Replied(next) if is_repeat && is_dry(&next) => {
                    return self.unless_change(addressed, next);
                }
                WaitEnd::Replied(next) => reply = next,
            }
            awaited.push(site);
        }
        reply
    }

    async fn wait_for_stock(
        self: &Arc<Self>,
        addressed: &Addressed,
        site: &DrySite,
        mut last: Reply,
        deadline: Instant,
    ) -> WaitEnd {
        let arrival = WaitStart { at: runtime::now(), needs: site.needs };
        let shard = addressed.shard;
        let name = site.name.borrowed();
        let mut found = self.locate(shard, site);
        if found.is_none() && site.lack.is_some() {
            self.router.learn(name, deadline).await;
            found = self.locate(shard, site);
        }
        let Some((mut lack, mut layout)) = found else {
            // The bucket may have become dormant.
            return WaitEnd::Replied(self.router.submit(addressed.clone(), deadline).await);
        };
        // A close deadline shortens the wait.
        let limits = self.waiters.limits;
        let left = time_between(arrival.at, deadline);
        let margin = limits.reply_margin(left);
        let until = arrival.at + limits.wait_max.min(left.saturating_sub(margin));
        let since = self.ledger_time(shard);
        loop {
            if let Some(notice) = self.cached_verdict(shard, lack.bucket, arrival) {
                self.meter.waited(true);
                return self.refuse(addressed, site, Some(notice), deadline).await;
            }
            // The layout may be that of a deleted item of this name. A pull for its bucket would
            // end at once, and this loop would spin.
            if !self.is_current(shard, name, lack.bucket) {
                self.router.learn(name, deadline).await;
                let current = self.locate(shard, site);
                let current = current.filter(|(now, _)| self.is_current(shard, name, now.bucket));
                let Some(current) = current else { return WaitEnd::Replied(last) };
                (lack, layout) = current;
            }
            let Some(mut wait) = self.waiters.wait(lack.bucket, lack.units, since, arrival) else {
                return WaitEnd::Replied(last);
            };
            if wait.begins_pull {
                runtime::spawn(Arc::clone(self).pull_for(shard, Arc::clone(&layout), lack.bucket));
            }
            let traced = Recorder::current().map(|recorder| (recorder, runtime::now()));
            let notice = runtime::timeout_at(until, wait.notice()).await;
            if let Some((recorder, began)) = traced {
                recorder.span(SpanStage::WaitingForStock, shard, began, runtime::now());
            }
            match notice {
                Ok(Some(WaiterNotice::Retry)) => {
                    last = self.router.submit(addressed.clone(), deadline).await;
                    let again = self.dry_site(addressed, &last).filter(|now| now.is_same(site));
                    let Some(again) = again.and_then(|now| now.lack) else {
                        self.meter.waited(false);
                        return WaitEnd::Replied(last);
                    };
                    lack.units = again.units;
                }
                Ok(Some(notice)) => {
                    self.meter.waited(true);
                    return self.refuse(addressed, site, Some(notice), deadline).await;
                }
                // The pull task has ended. The next iteration starts another.
                Ok(None) => {}
                Err(runtime::Elapsed) => break,
            }
            if runtime::now() >= until {
                break;
            }
        }
        // No stock arrived. A check may be able to prove that the item is sold out.
        self.meter.waited(true);
        let region = layout.region_of(lack.bucket.bucket).unwrap_or_default();
        // Leave time to deliver the reply.
        let check_deadline = self.step_deadline().min(deadline - margin);
        self.check_sold_out(shard, lack.bucket, region, site.needs, check_deadline).await;
        if let Some(notice) = self.cached_verdict(shard, lack.bucket, arrival) {
            return self.refuse(addressed, site, Some(notice), deadline).await;
        }
        if self.is_collapsed(shard, name) {
            last = self.router.submit(addressed.clone(), deadline).await;
        }
        WaitEnd::Replied(last)
    }

    /// Finds a site in the cached layout. A layout that disagrees with this shard is stale.
    fn locate(&self, shard: ShardId, site: &DrySite) -> Option<(Lack, Arc<SpreadLayout>)> {
        let layout = self.router.directory.named(site.name.borrowed())?;
        let lack = site.lack?;
        layout.place_of(lack.bucket.bucket).filter(|place| place.shard == shard)?;
        Some((Lack { bucket: layout.bucket(lack.bucket.bucket), ..lack }, layout))
    }

    fn is_current(&self, shard: ShardId, name: NameRef<'_>, bucket: BucketRef) -> bool {
        let handle = self.router.shard(shard);
        handle.is_some_and(|handle| handle.replica.read().ledger.is_bucket_of(name, bucket))
    }

    fn is_collapsed(&self, shard: ShardId, name: NameRef<'_>) -> bool {
        self.router.shard(shard).is_some_and(|it| it.replica.read().ledger.is_collapsed(name))
    }

    /// Returns the bucket that a reply reports as dry, if another one may have to lend.
    fn dry_site(&self, addressed: &Addressed, reply: &Reply) -> Option<DrySite> {
        let Statement::Command(command) = &addressed.statement else { return None };
        let Outcome::Answered(Answer::Refused(why)) = &reply.outcome else { return None };
        let (_, line) = cause_of(reply).filter(|_| is_dry(reply))?;
        let name = self.spread_item(addressed.shard, command, line)?;
        let state = self.router.shard(addressed.shard)?.replica.read();
        if state.ledger.is_pooled(name.borrowed()) {
            // The ledger has looked at every bucket.
            return None;
        }
        let lack = match command {
            PackedCommand::Place(place) => state.ledger.lack_of_placement(place.borrowed(), why),
            PackedCommand::Other(other) => state.ledger.lack_of(other, why),
        };
        Some(DrySite { name, lack, needs: Evidence::needed_by(command, &state.ledger) })
    }

    /// Returns the item of a command, or of its `line`, if that is known to have several buckets.
    fn spread_item(
        &self,
        shard: ShardId,
        command: &PackedCommand,
        line: Option<&str>,
    ) -> Option<ItemName> {
        let directory = &self.router.directory;
        let name = match command {
            PackedCommand::Place(place) => {
                let own = place.borrowed().name;
                NameRef { item: line.unwrap_or(own.item), ..own }
            }
            PackedCommand::Other(other) => {
                let Destination::Bucket(at, tenant) = other.destination() else { return None };
                let Some(item) = line else {
                    return Some(directory.numbered(item_of(at))?.view().name.clone());
                };
                NameRef { tenant: tenant?, item }
            }
        };
        let is_spread = self.router.homes.of(name) != shard || directory.named(name).is_some();
        is_spread.then(|| name.owned())
    }

    /// Returns the cached sold-out verdict if the request accepts it and the bucket is still empty.
    fn cached_verdict(
        &self,
        shard: ShardId,
        bucket: BucketRef,
        arrival: WaitStart,
    ) -> Option<WaiterNotice> {
        let own = self.local_level(shard, bucket)?;
        let notice = self.waiters.verdict(bucket, own.credits, arrival, runtime::now())?;
        (own.free == 0).then_some(notice)
    }

    /// Refuses a command for which all buckets together have too little. `notice` words the cause.
    /// The gate is checked last, because a duplicate of the key may have succeeded meanwhile.
    async fn refuse(
        &self,
        addressed: &Addressed,
        site: &DrySite,
        notice: Option<WaiterNotice>,
        deadline: Instant,
    ) -> WaitEnd {
        let mut now = match self.router.answer_from_memory(addressed) {
            Some(reply) => reply,
            None => self.router.submit(addressed.clone(), deadline).await,
        };
        if self.dry_site(addressed, &now).is_none_or(|dry| !dry.is_same(site)) {
            return WaitEnd::Replied(now);
        }
        let Outcome::Answered(Answer::Refused(why)) = &mut now.outcome else {
            return WaitEnd::Replied(now);
        };
        if let Some(exhausted) = as_exhausted(addressed, why) {
            return WaitEnd::Replied(self.router.submit(exhausted, deadline).await);
        }
        match notice {
            Some(WaiterNotice::SoldOut { may_return }) => {
                why.set_cause(self.sold_out(addressed.shard, site.name.borrowed(), may_return));
            }
            Some(WaiterNotice::TooLittle { free }) => {
                why.set_cause(Refusal::InsufficientStock { available: free });
            }
            Some(WaiterNotice::Retry) | None => {}
        }
        WaitEnd::Exhausted(now)
    }

    fn sold_out(&self, shard: ShardId, name: NameRef<'_>, may_return: bool) -> Refusal {
        let handle = self.router.shard(shard);
        match handle.and_then(|it| it.replica.read().ledger.waiting_for(name)) {
            Some(list) => Refusal::SoldOutWithList { may_return, waiting: list.units },
            None => Refusal::SoldOut { may_return },
        }
    }
}
