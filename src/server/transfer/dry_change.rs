//! Lets the change of a paid order borrow before it is refused, because a shop refunds on that.
//!
//! The ledger stores a final change's refusal for a dry bucket only if the change names the line as
//! exhausted (`ledger/command/change_order.rs`). So the change waits like a placement, and is
//! repeated with that finding. Before [`Rule::FinalChangeBorrowsFirst`] its first refusal lasts,
//! so the stock is pulled before the change is submitted.

use std::sync::Arc;

use holdfast_ledger::{
    Answer, BucketId, ChangeOrder, Command, NameRef, Precheck, Refusal, Rule, ShardId,
};

use super::evidence::Evidence;
use super::exchange::StockExchange;
use super::waiters::{WaitStart, WaiterNotice};
use crate::raft::PackedCommand;
use crate::runtime::{self, Instant, time_between};
use crate::shard::{Addressed, Outcome, Reply, Statement};

impl StockExchange {
    /// Replaces the refusal of a change whose line could not borrow in time by a retryable one.
    pub(super) fn unless_change(&self, addressed: &Addressed, refusal: Reply) -> Reply {
        if change_in(&addressed.statement).is_none() {
            return refusal;
        }
        if !self.borrows_first(addressed.shard) {
            return refusal;
        }
        Reply { outcome: Outcome::Answered(Answer::Refused(Refusal::StockMoving)), ..refusal }
    }

    fn borrows_first(&self, shard: ShardId) -> bool {
        self.router
            .shard(shard)
            .is_some_and(|it| it.replica.read().ledger.follows(Rule::FinalChangeBorrowsFirst))
    }

    /// Pulls the stock of final changes before they are submitted, on a shard that does not yet
    /// follow [`Rule::FinalChangeBorrowsFirst`].
    pub(crate) async fn supply_final_changes(
        self: &Arc<Self>,
        statements: &[Addressed],
        deadline: Instant,
    ) {
        let mut arrived = None;
        for Addressed { shard, statement, .. } in statements {
            let Some(change) = change_in(statement) else { continue };
            if !change.is_final || !self.must_supply_early(*shard) {
                continue;
            }
            let arrived = *arrived.get_or_insert_with(runtime::now);
            let most = self.waiters.limits.wait_max.min(time_between(arrived, deadline) / 2);
            let supply = async { while self.supply(*shard, change).await == Some(true) {} };
            runtime::timeout_at(arrived + most, Box::pin(supply)).await.ok();
        }
    }

    /// Returns whether this node leads a shard that would store the refusal of a dry bucket.
    fn must_supply_early(&self, shard: ShardId) -> bool {
        !self.router.directory.is_empty() && self.router.leads(shard) && !self.borrows_first(shard)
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
        let arrival = WaitStart { at: runtime::now(), needs: Evidence::Fresh };
        let mut wait = self.waiters.wait(bucket, more, self.ledger_time(shard), arrival)?;
        if wait.begins_pull {
            runtime::spawn(Arc::clone(self).pull_for(shard, layout, bucket));
        }
        Some(wait.notice().await? == WaiterNotice::Retry)
    }
}

/// Returns a final change with the finding that no bucket can help the line of its `refusal`.
pub(super) fn as_exhausted(addressed: &Addressed, refusal: &Refusal) -> Option<Addressed> {
    let change = change_in(&addressed.statement).filter(|change| change.is_final)?;
    let exhausted = ChangeOrder { exhausted: Some(refusal.dry_line()?), ..change.clone() };
    let statement = Command::ChangeOrder(Box::new(exhausted)).into();
    Some(Addressed { statement, ..addressed.clone() })
}

fn change_in(statement: &Statement) -> Option<&ChangeOrder> {
    let Statement::Command(PackedCommand::Other(command)) = statement else { return None };
    let Command::ChangeOrder(change) = &**command else { return None };
    Some(change)
}
