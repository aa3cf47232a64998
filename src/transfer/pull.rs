//! A placement that found its bucket dry waits here, while stock is pulled to it.
//!
//! The request stays where it was refused, at the leader of its bucket, and nothing of it is
//! proposed until the gate admits it. One task pulls for all who wait at a bucket: it reads the
//! levels of the others, asks the best donors first, accepts what they sent, and sends the waiters
//! to ask again. When nobody has anything it asks the item's home for a verdict.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::exchange::StockExchange;
use super::levels::{LevelSurvey, free_for, pair_of};
use super::policy::Supply;
use super::waiters::{QueueSummary, StockWaiters};
use crate::ledger::{AcceptStock, Answer, BucketRef, Command, Level, SettleStock, ShardId};
use crate::routing::{BucketRequest, BucketResponse, Pull, SpreadLayout, TransferRequest};
use crate::runtime::{self, Instant};
use crate::shard::Question;

/// How long one question to another leader may take.
const RPC_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a pull that brought nothing rests at first, and at most.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(25));
/// Donors that one pull asks before it looks at the levels again.
const DONORS_PER_PULL: usize = 4;

impl StockExchange {
    /// Pulls stock to a bucket here until nobody waits there.
    pub(super) async fn pull_for(
        self: Arc<Self>,
        shard: ShardId,
        layout: Arc<SpreadLayout>,
        bucket: BucketRef,
    ) {
        let mut pulling = PullGuard { waiters: Arc::clone(&self.waiters), bucket, is_over: false };
        let mut backoff = BACKOFF.0;
        loop {
            let Some(mut own) = self.local_level(shard, bucket) else { return };
            // What was promised to some is not there for the others.
            own.free = own.free.saturating_sub(self.waiters.serve(bucket, own.free));
            let queue = self.waiters.queue(bucket, own.free);
            if queue.units == 0 {
                if self.waiters.end_pull(bucket) {
                    pulling.is_over = true;
                    return;
                }
                continue;
            }
            if self.pull_once(shard, &layout, &own, queue).await {
                backoff = BACKOFF.0;
            } else {
                runtime::sleep(backoff).await;
                backoff = (backoff * 2).min(BACKOFF.1);
            }
        }
    }

    /// Asks the best donors once for what a bucket lacks.
    async fn pull_once(
        &self,
        shard: ShardId,
        layout: &SpreadLayout,
        own: &Level,
        queue: QueueSummary,
    ) -> bool {
        let deadline = runtime::now() + RPC_TIMEOUT;
        let bucket = layout.bucket(own.bucket);
        let region = own.region;
        let survey = self.survey(layout, deadline).await;
        let per_second = self.meter.per_second(bucket);
        let wanted =
            self.policy.wants(&Supply { free: own.free, waiting: queue.units, per_second });
        let asked = TransferRequest {
            wanted,
            waiting: queue.units.saturating_sub(own.free),
            free: own.free,
            rank: queue.rank(bucket),
        };
        let brought = self.pull_from(layout, own, &survey, asked, queue.largest, deadline).await;
        if brought > 0 {
            return true;
        }
        self.meter.pulled_nothing();
        match survey.left_for(region, layout.buckets().len()) {
            Some(0) => self.check_sold_out(shard, bucket, region, deadline).await,
            Some(free) => self.waiters.notify_too_little(bucket, free),
            None => {}
        }
        false
    }

    /// Asks donors, best first and as many as it takes at once, and accepts what they sent. Returns
    /// the units that came.
    pub(crate) async fn pull_from(
        &self,
        layout: &SpreadLayout,
        own: &Level,
        survey: &LevelSurvey,
        asked: TransferRequest,
        largest: u64,
        deadline: Instant,
    ) -> u64 {
        let mut left = asked;
        let mut pulls = Vec::new();
        for donor in survey.donors(own, DONORS_PER_PULL) {
            let Some(place) = layout.place_of(donor.bucket) else { continue };
            if left.wanted == 0 {
                break;
            }
            let pull = Pull {
                from: layout.bucket(donor.bucket),
                to: own.bucket,
                accepted: pair_of(own, donor.bucket).accepted,
                same_region: donor.region == own.region,
                total: survey.total.unwrap_or(layout.view().total),
                largest,
                asked: left,
            };
            pulls.push(self.pull(layout, place.shard, pull, deadline));
            // What this one can give is not asked of the next.
            let gives = free_for(donor, own.region);
            left.wanted = left.wanted.saturating_sub(gives);
            left.waiting = left.waiting.saturating_sub(gives);
        }
        let came = join_all(pulls).await;
        came.into_iter().fold(0, u64::saturating_add)
    }

    /// Accepts what a donor has sent, and lets it know.
    async fn pull(
        &self,
        layout: &SpreadLayout,
        donor_shard: ShardId,
        pull: Pull,
        deadline: Instant,
    ) -> u64 {
        let response = if self.router.leads(donor_shard) {
            Box::pin(self.give(donor_shard, pull, deadline)).await
        } else {
            self.router.call_leader(donor_shard, BucketRequest::Pull(pull), deadline).await
        };
        let Some(BucketResponse::Sent { sent, floor_sent }) = response else { return 0 };
        let Some(shard) = layout.place_of(pull.to).map(|place| place.shard) else { return 0 };
        let accept =
            AcceptStock { to: layout.bucket(pull.to), from: pull.from.bucket, sent, floor_sent };
        let deadline = runtime::now() + RPC_TIMEOUT;
        let reply = self.router.command_on(shard, Command::AcceptStock(accept), deadline).await;
        let Some(Answer::Accepted { accepted }) = reply.into_answer() else { return 0 };
        let came = accepted.saturating_sub(pull.accepted);
        if came > 0 {
            self.meter.accepted(came);
        }
        if donor_shard != shard {
            let settle = SettleStock { from: pull.from, to: pull.to, accepted };
            let router = Arc::clone(&self.router);
            runtime::spawn(async move {
                let question = Question::from(Command::SettleStock(settle));
                // Lost, it is repeated by the donor's steward.
                router.ask_shard(donor_shard, question, deadline).await;
            });
        }
        came
    }
}

/// Ends a pull however it ends.
struct PullGuard {
    waiters: Arc<StockWaiters>,
    bucket: BucketRef,
    is_over: bool,
}

impl Drop for PullGuard {
    fn drop(&mut self) {
        if !self.is_over {
            self.waiters.abandon_pull(self.bucket);
        }
    }
}
