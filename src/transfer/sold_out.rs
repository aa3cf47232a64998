//! The home's verdict: whether nothing of an item is free, for all who ask.
//!
//! It reads every bucket twice (`double_collect.rs`) and lets everybody have the verdict for whom
//! it is true: who asked before its first round began, and, of a sold-out one, who asks while it is
//! young. At most one collect of an item runs, and those who may not use it wait for the next one,
//! which they share.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;

use super::double_collect::{Reading, Round, StockFinding, check_round, compare_rounds};
use crate::ledger::{BucketId, ItemRef, ItemView, RegionOrdinal, ShardId};
use crate::routing::{BucketRequest, BucketResponse, Router};
use crate::runtime::{self, Instant, suspend};

/// Items whose collects are remembered; beyond it the memory begins anew.
const ITEMS_MAX: usize = 4_096;

/// A verdict and its moment.
#[derive(Debug, Clone)]
struct CachedVerdict {
    began: Instant,
    /// The end of the first round: nothing was free a moment later at the latest.
    first_ended: Instant,
    finding: StockFinding,
    credits: Vec<(BucketId, u64)>,
}

/// What is asked: an item, for the buyers of a region.
type VerdictKey = (ItemRef, RegionOrdinal);
type VerdictCell = Arc<AsyncMutex<Option<CachedVerdict>>>;

/// The collects of the items whose home is led here.
#[derive(Debug, Default)]
pub(crate) struct VerdictCache {
    cells: Mutex<HashMap<VerdictKey, VerdictCell>>,
}

impl VerdictCache {
    fn cell(&self, asked: VerdictKey) -> VerdictCell {
        let mut cells = self.cells.lock();
        if cells.len() >= ITEMS_MAX && !cells.contains_key(&asked) {
            cells.clear();
        }
        Arc::clone(cells.entry(asked).or_default())
    }
}

impl CachedVerdict {
    fn age(&self, now: Instant) -> Duration {
        let awake = if now > self.first_ended { now - self.first_ended } else { Duration::ZERO };
        awake + suspend::since(self.first_ended)
    }

    fn response(&self, now: Instant) -> BucketResponse {
        let age_us = u64::try_from(self.age(now).as_micros()).unwrap_or(u64::MAX).saturating_add(1);
        BucketResponse::Verdict { finding: self.finding, age_us, credits: self.credits.clone() }
    }

    /// Whether somebody who asked at this moment may have it now.
    fn serves(&self, asked_at: Instant, now: Instant, age_max: Duration, every: Duration) -> bool {
        if self.began >= asked_at {
            return true;
        }
        match self.finding {
            StockFinding::SoldOut { .. } => self.age(now) <= age_max / 2,
            // It claims nothing; it only keeps collects apart.
            StockFinding::SomeLeft { .. } | StockFinding::Unclear => now - self.began < every,
        }
    }
}

impl Router {
    /// Tells whether nothing of an item whose home is led here is free for a region.
    pub(crate) async fn sold_out_verdict(
        self: &Arc<Router>,
        item: ItemRef,
        region: RegionOrdinal,
        deadline: Instant,
    ) -> BucketResponse {
        let asked_at = runtime::now();
        let cell = self.collects.cell((item, region));
        let Ok(mut last) = runtime::timeout_at(deadline, cell.lock()).await else {
            return BucketResponse::NotHere;
        };
        let limits = self.waiters.limits;
        let now = runtime::now();
        if let Some(verdict) = last.as_ref()
            && verdict.serves(asked_at, now, limits.sold_out_age_max, limits.collect_every)
        {
            return verdict.response(now);
        }
        let Some(view) = self.home_view(item) else { return BucketResponse::NotHere };
        let verdict = self.collect(&view, region, deadline).await;
        self.stock.collected(matches!(verdict.finding, StockFinding::SoldOut { .. }));
        let response = verdict.response(runtime::now());
        *last = Some(verdict);
        response
    }

    fn home_view(&self, item: ItemRef) -> Option<ItemView> {
        let place = self.place(item.home)?;
        let state = place.replica.read();
        state.ledger.item_numbered(item.home, item.item)
    }

    async fn collect(
        self: &Arc<Router>,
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
    async fn round(
        self: &Arc<Router>,
        view: &ItemView,
        region: RegionOrdinal,
        deadline: Instant,
    ) -> Round {
        let item = ItemRef { home: view.home, item: view.number };
        let mut shards: Vec<ShardId> = view.buckets.iter().map(|place| place.shard).collect();
        shards.push(view.home);
        shards.sort_unstable();
        shards.dedup();
        let asks = shards.into_iter().map(|shard| {
            let router = Arc::clone(self);
            async move { router.parley(shard, BucketRequest::Levels(item), deadline).await }
        });
        let mut round = Round { version: u64::MAX, buckets: BTreeMap::new() };
        for response in futures_util::future::join_all(asks).await {
            let Some(BucketResponse::Levels(levels, _)) = response else { continue };
            if let Some(version) = levels.layout_version {
                round.version = version;
            }
            for level in &levels.buckets {
                let free = if level.region == region { level.free } else { level.lendable };
                // What is set aside for a lower total comes back if that is given up.
                let (held, credits) = (level.held.saturating_add(level.earmarked), level.credits);
                let unsettled = !level.is_settled();
                let reading = Reading { free, held, unsettled, credits };
                round.buckets.insert(level.bucket, reading);
            }
        }
        round
    }
}
