//! The receiving side of a transfer.
//!
//! One task pulls for all waiters of a bucket. It reads the other buckets' levels, asks the best
//! donors, accepts their stock and wakes the waiters. If no bucket has stock, it asks for a
//! sold-out verdict.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::{AcceptStock, Answer, BucketRef, Command, Level, SettleStock, ShardId};

use super::exchange::StockExchange;
use super::levels::{LevelSurvey, free_for, pair_of};
use super::policy::Supply;
use super::waiters::{QueueSummary, StockWaiters};
use crate::routing::{BucketRequest, BucketResponse, Pull, SpreadLayout, TransferRequest};
use crate::runtime::{self, Instant};

/// The initial and maximum delay after an empty pull.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(25));
/// The maximum number of donors asked before the levels are read again.
const DONORS_PER_PULL: usize = 4;

impl StockExchange {
    /// Pulls stock to a local bucket until it has no waiters.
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
            // Units promised to the woken waiters are not available to the rest.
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

    /// Runs one round of pulls and returns whether any units arrived.
    async fn pull_once(
        &self,
        shard: ShardId,
        layout: &SpreadLayout,
        own: &Level,
        mut queue: QueueSummary,
    ) -> bool {
        let deadline = runtime::now() + self.waiters.limits.pull_timeout();
        let bucket = layout.bucket(own.bucket);
        let region = own.region;
        let began = runtime::now();
        let survey = self.survey(layout, deadline).await;
        let left = survey.left_for(region, layout.buckets().len());
        // The last units would otherwise follow each oversized request, at two entries each.
        if let Some(free) = left.filter(|free| (1..queue.largest).contains(free)) {
            self.waiters.notify_too_little(bucket, free, began);
            queue = self.waiters.queue(bucket, own.free);
            if queue.units == 0 {
                return false;
            }
        }
        let per_second = self.meter.per_second(bucket);
        let wanted =
            self.policy.wants(&Supply { free: own.free, waiting: queue.units, per_second });
        let request = TransferRequest {
            wanted,
            waiting: queue.units.saturating_sub(own.free),
            free: own.free,
            rank: queue.rank(bucket),
        };
        let brought = self.pull_from(layout, own, &survey, request, queue.largest, deadline).await;
        if brought > 0 {
            return true;
        }
        self.meter.pulled_nothing();
        match left {
            Some(0) => self.check_sold_out(shard, bucket, region, queue.needs, deadline).await,
            Some(free) => self.waiters.notify_too_little(bucket, free, began),
            None => {}
        }
        false
    }

    /// Pulls concurrently from as many of the best donors as needed. Returns the units received.
    pub(crate) async fn pull_from(
        &self,
        layout: &SpreadLayout,
        own: &Level,
        survey: &LevelSurvey,
        request: TransferRequest,
        largest: u64,
        deadline: Instant,
    ) -> u64 {
        let mut left = request;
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
                request: left,
            };
            pulls.push(self.pull(layout, place.shard, pull, deadline));
            // Ask the next donor only for the remainder.
            let gives = free_for(donor, own.region);
            left.wanted = left.wanted.saturating_sub(gives);
            left.waiting = left.waiting.saturating_sub(gives);
        }
        let came = join_all(pulls).await;
        came.into_iter().fold(0, u64::saturating_add)
    }

    /// Requests stock from one donor, accepts it and settles the transfer. Returns the units
    /// received.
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
        let deadline = runtime::now() + self.waiters.limits.pull_timeout();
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
                // If this is lost, the donor's delivery task repeats the transfer.
                router
                    .send_to_shard(donor_shard, Command::SettleStock(settle).into(), deadline)
                    .await;
            });
        }
        came
    }
}

/// Wakes all waiters if the pull task ends early.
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
