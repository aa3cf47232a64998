//! Reads an item's holds, the uses of idempotency keys, and the limits of a hold.

use holdfast_ledger::{Extend, HoldListing, HoldView, KeyScope, KeyUse, Ledger, NameRef, ShardId};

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
        while runtime::now() < deadline {
            let step = self.read_local(shard, |ledger| ledger.hold_list_step(rest))?;
            (rest.after, rest.limit) = (step.next, rest.limit - step.holds.len());
            holds.extend(step.holds);
            if step.next.is_none() {
                return Some(holds);
            }
            runtime::yield_now().await;
        }
        None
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
