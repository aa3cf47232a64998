//! Keeps a node's cache of layouts in step with its replica of one home shard.

use crate::server::ledger::ItemRef;
use crate::server::routing::Router;
use crate::server::shard::ShardHandle;

/// The most layouts that one poll caches or examines: about a millisecond of work.
const LAYOUTS_PER_POLL: usize = 512;
/// A full cache is searched for deleted items once in this many polls, at least once a second.
const EVICTION_POLLS: u32 = 20;

/// Caches the layouts that have changed, and evicts those of deleted items from a full cache.
#[derive(Debug, Default)]
pub(super) struct LayoutUpkeep {
    polls: u32,
    /// The item at which the search for deleted ones continues.
    next: Option<ItemRef>,
}

impl LayoutUpkeep {
    /// Does one poll's share of the work.
    pub(super) fn advance(&mut self, shard: &ShardHandle, router: &Router) {
        let is_deleted = |item| shard.replica().read().ledger.is_deleted(item);
        for item in shard.replica().take_changed_layouts(LAYOUTS_PER_POLL) {
            // The name of a deleted item may belong to another one by now.
            if !is_deleted(item) {
                router.learn_locally(shard.shard(), item);
            }
        }
        self.polls = self.polls.wrapping_add(1);
        if self.polls.is_multiple_of(EVICTION_POLLS) {
            let is_gone =
                |item| router.directory.home_of(item) == shard.shard() && is_deleted(item);
            self.next = router.directory.evict_deleted(self.next, LAYOUTS_PER_POLL, is_gone);
        }
    }
}
