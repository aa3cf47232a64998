//! Reads an item's holds, the uses of idempotency keys, and the limits of a hold.

use holdfast_ledger::{
    BucketId, CountMismatch, Extend, HoldListing, HoldView, ItemNumber, KeyScope, KeyUse, Ledger,
    NameRef, Recount, ScopeRef, ShardId,
};

use super::pace::ReadPace;
use crate::runtime::{self, Instant};
use crate::service::gateway::Gateway;

impl Gateway {
    /// Returns whether any of these shards needs several steps to read the item's holds.
    pub(crate) fn has_long_hold_list(&self, shards: &[ShardId], name: NameRef<'_>) -> bool {
        let read = |ledger: &Ledger| ledger.has_long_hold_list(name);
        shards.iter().any(|shard| self.read_local(*shard, read) == Some(true))
    }

    /// Reads a page in steps. Returns `None` if the deadline passes, or the replica is missing.
    pub(crate) async fn list_holds(
        &self,
        shard: ShardId,
        mut rest: HoldListing<'_>,
        deadline: Instant,
    ) -> Option<Vec<HoldView>> {
        let mut holds = Vec::new();
        let mut pace = ReadPace::before(deadline);
        while runtime::now() < deadline {
            let step = self.read_local(shard, |ledger| ledger.hold_list_step(rest))?;
            rest.after = step.next;
            rest.limit -= step.holds.len();
            holds.extend(step.holds);
            if step.next.is_none() {
                return Some(holds);
            }
            pace.end_step().await;
        }
        None
    }

    /// Recounts an item's holds in steps. Returns `None` if the deadline passes, or the replica is
    /// missing.
    pub(crate) async fn recount_holds(
        &self,
        shard: ShardId,
        name: NameRef<'_>,
        deadline: Instant,
    ) -> Option<Vec<(ItemNumber, CountMismatch)>> {
        // An item that was deleted meanwhile has nothing left to recount.
        let read_step = |from| {
            self.read_local(shard, |ledger| ledger.recount_step(name, from).unwrap_or_default())
        };
        recount_in_steps(read_step, deadline).await
    }

    /// Returns whether this node's replicas have a record of a placing key.
    pub(crate) fn knows_key(&self, scope: ScopeRef<'_>) -> bool {
        let is_on = |shard| self.read_local(shard, |it| it.knows_key(scope)) == Some(true);
        if scope.name.stock_item().is_none() {
            return is_on(self.home_of(scope.name));
        }
        // The key of a spread item is in the bucket of its buyer.
        self.node.shards().into_iter().any(is_on)
    }

    /// Returns the operation, other than a placement, that has used a key on any shard.
    pub(crate) fn key_use(&self, scope: &KeyScope) -> Option<KeyUse> {
        let use_on = |shard| self.read_local(shard, |ledger| ledger.key_use(scope))?;
        self.node.shards().into_iter().find_map(use_on)
    }

    /// Returns the limit on extensions of a hold whose seats, lines or wait lower it.
    pub(crate) fn lowered_extensions_max(&self, shard: ShardId, extend: &Extend) -> Option<usize> {
        self.read_local(shard, |ledger| ledger.lowered_extensions_max(extend))?
    }
}

async fn recount_in_steps(
    mut read_step: impl FnMut(Option<(BucketId, u16)>) -> Option<Recount>,
    deadline: Instant,
) -> Option<Vec<(ItemNumber, CountMismatch)>> {
    let mut mismatches = Vec::new();
    let mut from = None;
    let mut pace = ReadPace::before(deadline);
    while runtime::now() < deadline {
        let step = read_step(from)?;
        mismatches.extend(step.astray.into_iter().map(|mismatch| (step.number, mismatch)));
        from = step.next;
        if from.is_none() {
            return Some(mismatches);
        }
        pace.end_step().await;
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::raft::fixtures::run;

    const MISMATCH: CountMismatch =
        CountMismatch { bucket: BucketId(0), held: 1, sold: 0, shipped: 0 };

    /// Recounts three slots, of which the second is wrong. The replica answers `reads` times.
    async fn recount_three_slots(reads: u16) -> Option<Vec<(ItemNumber, CountMismatch)>> {
        let read_step = |from: Option<(BucketId, u16)>| {
            let slot = from.map_or(0, |(_, slot)| slot);
            let astray = if slot == 1 { vec![MISMATCH] } else { Vec::new() };
            let next = (slot < 2).then_some((BucketId(0), slot + 1));
            (slot < reads).then_some(Recount { number: ItemNumber(7), astray, next })
        };
        recount_in_steps(read_step, runtime::now() + Duration::from_secs(400)).await
    }

    #[test]
    fn recount_reports_the_mismatch_of_any_step() {
        run(async {
            assert_eq!(recount_three_slots(3).await, Some(vec![(ItemNumber(7), MISMATCH)]));
        });
    }

    #[test]
    fn recount_fails_if_the_replica_goes_between_two_steps() {
        run(async { assert_eq!(recount_three_slots(1).await, None) });
    }
}
