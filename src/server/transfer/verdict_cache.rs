//! Caches sold-out verdicts on the node that has made them, usually the home shard's leader.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{BucketId, ItemRef, RegionOrdinal};
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;

use super::waiters::TransferLimits;
use crate::routing::{BucketResponse, StockFinding};
use crate::runtime::{Instant, suspend};

/// The cache is cleared when it exceeds this many entries.
pub(super) const ITEMS_MAX: usize = 4_096;

#[derive(Debug, Clone)]
pub(super) struct CachedVerdict {
    pub(super) began: Instant,
    /// The end of the first round. A sold-out verdict was true just after this instant.
    pub(super) first_ended: Instant,
    pub(super) finding: StockFinding,
    pub(super) credits: Vec<(BucketId, u64)>,
}

/// An item and the buyers' region.
pub(super) type VerdictKey = (ItemRef, RegionOrdinal);

type VerdictCell = Arc<AsyncMutex<Option<CachedVerdict>>>;

/// The latest verdicts. Each entry's lock also serialises its checks.
#[derive(Debug, Default)]
pub(crate) struct VerdictCache {
    cells: Mutex<HashMap<VerdictKey, VerdictCell>>,
}

impl VerdictCache {
    pub(super) fn cell(&self, key: VerdictKey) -> VerdictCell {
        let mut cells = self.cells.lock();
        if cells.len() >= ITEMS_MAX && !cells.contains_key(&key) {
            cells.clear();
        }
        Arc::clone(cells.entry(key).or_default())
    }
}

impl CachedVerdict {
    fn age(&self, now: Instant) -> Duration {
        suspend::age(self.first_ended, now)
    }

    pub(super) fn response(&self, now: Instant) -> BucketResponse {
        let age_us = u64::try_from(self.age(now).as_micros()).unwrap_or(u64::MAX).saturating_add(1);
        BucketResponse::Verdict { finding: self.finding, age_us, credits: self.credits.clone() }
    }

    /// Returns whether this verdict may answer a request that arrived at `requested_at`.
    pub(super) fn serves(
        &self,
        requested_at: Instant,
        now: Instant,
        limits: &TransferLimits,
    ) -> bool {
        if self.began >= requested_at {
            return true;
        }
        match self.finding {
            StockFinding::SoldOut { .. } => self.age(now) <= limits.sold_out_age_max / 2,
            // These findings promise nothing. Reusing them only limits the rate of checks.
            StockFinding::SomeLeft { .. } | StockFinding::Unclear => {
                now - self.began < limits.collect_every
            }
        }
    }
}
