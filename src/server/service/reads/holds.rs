//! Reads the uses of idempotency keys, and the limits of a hold.

use holdfast_ledger::{Extend, KeyScope, KeyUse, Ledger, NameRef, ShardId};

use crate::service::gateway::Gateway;

impl Gateway {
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
