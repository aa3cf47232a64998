//! Keeps the sold-out verdicts that a node's callers need, so that it can refuse a line at once.
//!
//! The leader of the item's home shard makes each verdict (`sold_out.rs`). A node asks for one
//! after a bucket has refused a line, and again whenever a request finds it half used up. It uses a
//! verdict only while all of this holds:
//!
//! 1. It is younger than `stock.sold_out_age_ms_max`.
//! 2. Each bucket is empty in this node's replica, and has the credits of the verdict. The replica
//!    has then applied every grant before the verdict, and knows of no unit that came back since.
//! 3. The replica of the buyer's bucket has the item's rules as the home replica has them, and
//!    refuses the line for nothing but stock. So a pause or a buyer's limit keeps its answer.
//!
//! Replicas lag, so this is [`Evidence::Cached`]. `service/carts/verdict.rs` decides which orders
//! may be refused on it, and checks their keys.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{
    Answer, BucketId, CommitPoint, ItemRef, LogIndex, Place, Precheck, Refusal, RegionOrdinal,
    ShardId,
};

use super::evidence::Evidence;
use super::exchange::StockExchange;
use super::kept_verdicts::KeptVerdict;
use crate::routing::{BucketResponse, SpreadLayout, StockFinding};
use crate::runtime::{self, Instant};

/// A running node's access to its kept verdicts.
#[derive(Debug, Clone)]
pub struct VerdictReader(pub(crate) Arc<StockExchange>);

/// The finding that a line's item is sold out in its region.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SoldOutFinding {
    pub(crate) may_return: bool,
    /// The position of this node's replica of the buyer's bucket.
    pub(crate) commit: CommitPoint,
    /// The item's home shard, and the index at which its replica was read.
    pub(crate) home: ShardId,
    pub(crate) home_index: LogIndex,
}

impl VerdictReader {
    /// Asks for the verdict on a line that its bucket has just refused as sold out.
    pub(crate) fn keep(&self, line: &Place) {
        let Some(layout) = self.0.router.directory.named(line.name.borrowed()) else { return };
        if let Some(owner) = layout.owner(line.borrowed().key_scope()) {
            self.refresh(layout.item(), owner.region);
        }
    }

    /// Returns `None` unless a verdict meets the conditions above for a line of an order.
    pub(crate) fn find(&self, line: &Place) -> Option<SoldOutFinding> {
        let router = &self.0.router;
        let name = line.name.borrowed();
        let layout = router.directory.named(name)?;
        let item = layout.item();
        let owner = layout.owner(line.borrowed().key_scope())?;
        let verdict = self.young_verdict(item, owner.region)?;
        if !self.agrees_with_replicas(&verdict, &layout, owner.region) {
            return None;
        }

        let home = router.homes.of(name);
        let state = router.shard(home)?.replica.read();
        let config = state.ledger.config_for_verdict(name, item)?;
        let home_index = state.applied?.index;
        drop(state);

        let state = router.shard(owner.shard)?.replica.read();
        let precheck = state.ledger.precheck_probe(line);
        let lacks_only_stock = matches!(
            precheck,
            Precheck::Answer(Answer::Refused(Refusal::InsufficientStock { .. }))
        );
        if !lacks_only_stock || !state.ledger.has_config(item, config) {
            return None;
        }
        let at = state.applied?;
        let commit = CommitPoint { shard: owner.shard, leader: at.leader, index: at.index };
        Some(SoldOutFinding { may_return: verdict.may_return, commit, home, home_index })
    }

    /// Counts a refusal on a finding in the metrics of the buyer's bucket.
    pub(crate) fn count(&self, finding: &SoldOutFinding) {
        let refusal = Refusal::SoldOut { may_return: finding.may_return };
        if let Some(shard) = self.0.router.shard(finding.commit.shard) {
            shard.meter.answered(&Answer::Refused(refusal), true);
        }
    }

    /// Returns a verdict that may still be used, and asks for the next one in time.
    fn young_verdict(&self, item: ItemRef, region: RegionOrdinal) -> Option<Arc<KeptVerdict>> {
        let verdict = self.0.kept_verdicts.latest((item, region))?;
        let age = verdict.age(runtime::now());
        let age_max = self.0.waiters.limits.sold_out_age_max;
        if age > age_max / 2 {
            self.refresh(item, region);
        }
        (age <= age_max).then_some(verdict)
    }

    fn agrees_with_replicas(
        &self,
        verdict: &KeptVerdict,
        layout: &SpreadLayout,
        region: RegionOrdinal,
    ) -> bool {
        let own_credits = |bucket: BucketId| {
            let state = self.0.router.shard(layout.place_of(bucket)?.shard)?.replica.read();
            state.ledger.credits_if_dry(layout.bucket(bucket), region)
        };
        verdict.credits.iter().all(|(bucket, credits)| own_credits(*bucket) == Some(*credits))
    }

    /// Replaces a verdict in the background, unless that is under way.
    fn refresh(&self, item: ItemRef, region: RegionOrdinal) {
        let deadline = self.0.step_deadline();
        if !self.0.kept_verdicts.begin_request((item, region), runtime::now(), deadline) {
            return;
        }
        let exchange = Arc::clone(&self.0);
        runtime::spawn(async move {
            let verdict = exchange.fetch_verdict(item, region, deadline).await;
            exchange.kept_verdicts.end_request((item, region), verdict);
        });
    }
}

impl StockExchange {
    /// Returns `None` unless the home shard finds the item sold out.
    async fn fetch_verdict(
        &self,
        item: ItemRef,
        region: RegionOrdinal,
        deadline: Instant,
    ) -> Option<KeptVerdict> {
        let requested_at = runtime::now();
        let response = self.request_verdict(item, region, Evidence::Cached, deadline).await?;
        let BucketResponse::Verdict { finding, age_us, credits } = response else { return None };
        let StockFinding::SoldOut { may_return } = finding else { return None };
        let age_at_request = Duration::from_micros(age_us);
        Some(KeptVerdict { may_return, requested_at, age_at_request, credits })
    }
}
