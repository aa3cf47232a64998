//! Requests and produces sold-out verdicts.
//!
//! The leader of an item's home shard reads every bucket twice (`double_collect.rs`). The verdict
//! serves all requests that arrived before its first round. A sold-out verdict also serves later
//! requests while it is fresh. One check runs at a time per item and region; requests that cannot
//! use it share the next.
//!
//! The home shard's answer does not say when its readings began. A bucket's leader that needs
//! [`Evidence::Fresh`] therefore reads the buckets itself, which any node may do: each reading
//! passes its own leader's fence, and the home shard's proves the layout.

use std::time::Duration;

use holdfast_ledger::{BucketId, BucketRef, ItemRef, ItemView, RegionOrdinal, ShardId};

use super::double_collect::{Reading, Round, check_round, compare_rounds};
use super::evidence::Evidence;
use super::exchange::StockExchange;
use super::levels::free_for;
use super::verdict_cache::CachedVerdict;
use super::waiters::SoldOutVerdict;
use crate::routing::{BucketRequest, BucketResponse, StockFinding, item_of};
use crate::runtime::{self, Instant};

impl StockExchange {
    /// Serves [`BucketRequest::SoldOut`] on the leader of the item's home shard.
    pub(crate) async fn sold_out_verdict(
        &self,
        (home, item): (ShardId, ItemRef),
        region: RegionOrdinal,
        deadline: Instant,
    ) -> Option<BucketResponse> {
        self.own_verdict(home, item, region, Evidence::Cached, deadline).await
    }

    /// Returns this node's last verdict if that has the evidence, and otherwise makes a new one.
    async fn own_verdict(
        &self,
        home: ShardId,
        item: ItemRef,
        region: RegionOrdinal,
        evidence: Evidence,
        deadline: Instant,
    ) -> Option<BucketResponse> {
        let requested_at = runtime::now();
        let cell = self.verdicts.cell((item, region));
        let mut last = runtime::timeout_at(deadline, cell.lock()).await.ok()?;
        let now = runtime::now();
        if let Some(verdict) = last.as_ref()
            && (evidence == Evidence::Cached || verdict.began >= requested_at)
            && verdict.serves(requested_at, now, &self.waiters.limits)
        {
            return Some(verdict.response(now));
        }
        let home = self.router.shard(home)?;
        let view = home.replica.read().ledger.item_by_number(item.home, item.item)?;
        let verdict = self.collect(&view, region, deadline).await;
        self.meter.collected(matches!(verdict.finding, StockFinding::SoldOut { .. }));
        let response = verdict.response(runtime::now());
        *last = Some(verdict);
        Some(response)
    }

    async fn collect(
        &self,
        view: &ItemView,
        region: RegionOrdinal,
        deadline: Instant,
    ) -> CachedVerdict {
        let began = runtime::now();
        let buckets: Vec<BucketId> = view.buckets.iter().map(|place| place.bucket).collect();
        let first = self.round(view, region, deadline).await;
        let first_ended = runtime::now();
        let mut finding = check_round(&first, &buckets);
        let mut credits = Vec::new();
        if first.version != view.config {
            finding = StockFinding::Unclear;
        } else if let StockFinding::SoldOut { .. } = finding {
            let second = self.round(view, region, deadline).await;
            finding = compare_rounds(&first, &second, &buckets);
            credits = second.buckets.iter().map(|(bucket, one)| (*bucket, one.credits)).collect();
        }
        CachedVerdict { began, first_ended, finding, credits }
    }

    /// Reads every bucket once.
    async fn round(&self, view: &ItemView, region: RegionOrdinal, deadline: Instant) -> Round {
        let item = view.item_ref();
        let mut shards: Vec<ShardId> = view.buckets.iter().map(|place| place.shard).collect();
        shards.push(view.home_shard());
        shards.sort_unstable();
        shards.dedup();
        let survey = self.read_levels(item, shards, deadline).await;
        let mut round =
            Round { version: survey.layout_version.unwrap_or(u64::MAX), ..Round::default() };
        for level in &survey.levels {
            let free = free_for(level, region);
            // Earmarked units return to stock if the lowering is aborted.
            let held = level.held.saturating_add(level.earmarked);
            let credits = level.credits;
            let unsettled = !level.is_settled();
            let reading = Reading { free, held, unsettled, credits };
            round.buckets.insert(level.bucket, reading);
        }
        round
    }

    /// Gets a verdict with this evidence, from this node or from the home shard's leader.
    pub(super) async fn request_verdict(
        &self,
        item: ItemRef,
        region: RegionOrdinal,
        evidence: Evidence,
        deadline: Instant,
    ) -> Option<BucketResponse> {
        let home = self.router.directory.home_of(item);
        if evidence == Evidence::Fresh || self.router.leads(home) {
            return Box::pin(self.own_verdict(home, item, region, evidence, deadline)).await;
        }
        self.router.call_leader(home, BucketRequest::SoldOut(item, region), deadline).await
    }

    /// Gets a verdict with this evidence, and notifies the waiters if the item is sold out.
    pub(crate) async fn check_sold_out(
        &self,
        shard: ShardId,
        bucket: BucketRef,
        region: RegionOrdinal,
        evidence: Evidence,
        deadline: Instant,
    ) {
        let requested_at = runtime::now();
        let response = self.request_verdict(item_of(bucket), region, evidence, deadline).await;
        let Some(BucketResponse::Verdict { finding, age_us, credits }) = response else { return };
        let StockFinding::SoldOut { may_return } = finding else { return };
        let judged_by = credits.iter().find(|(one, _)| *one == bucket.bucket);
        let Some((_, credits)) = judged_by.copied() else { return };
        let own = self.local_level(shard, bucket);
        if own.is_none_or(|own| own.credits != credits || own.free > 0) {
            return;
        }
        let age = Duration::from_micros(age_us);
        let verdict = SoldOutVerdict { may_return, credits, requested_at, age, evidence };
        self.waiters.notify_sold_out(bucket, verdict, runtime::now());
    }
}
