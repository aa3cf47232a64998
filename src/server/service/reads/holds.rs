//! Reads an item's holds, the uses of idempotency keys, and the limits of a hold.

use holdfast_ledger::{
    Extend, HoldListing, HoldView, KeyScope, KeyUse, Ledger, NameRef, Recount, ShardId,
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
        let (mut holds, mut pace) = (Vec::new(), ReadPace::before(deadline));
        while runtime::now() < deadline {
            let step = self.read_local(shard, |ledger| ledger.hold_list_step(rest))?;
            (rest.after, rest.limit) = (step.next, rest.limit - step.holds.len());
            holds.extend(step.holds);
            if step.next.is_none() {
                return Some(holds);
            }
            pace.end_step().await;
        }
        None
    }

    /// Recounts an item's holds in steps, and returns the steps that have found a mismatch. Returns
    /// `None` if the deadline passes.
    pub(crate) async fn recount_holds(
        &self,
        shard: ShardId,
        name: NameRef<'_>,
        deadline: Instant,
    ) -> Option<Vec<Recount>> {
        let (mut faulty, mut from, mut pace) = (Vec::new(), None, ReadPace::before(deadline));
        while let Some(step) = self.read_local(shard, |it| it.recount_step(name, from)).flatten() {
            from = step.next;
            if !step.astray.is_empty() {
                faulty.push(step);
            }
            if from.is_none() {
                break;
            }
            if runtime::now() >= deadline {
                return None;
            }
            pace.end_step().await;
        }
        Some(faulty)
    }

    /// Returns whether an item's ledger takes `"k"` and `k` for one key.
    pub(crate) fn matches_both_spellings(&self, name: NameRef<'_>) -> bool {
        self.read_local(self.home_of(name), Ledger::has_v4_rules) == Some(true)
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
