//! Keeps a node's cache of layouts in step with its replica of one home shard.

use std::time::Duration;

use holdfast_ledger::ItemRef;

use crate::routing::Router;
use crate::runtime::{self, Instant};
use crate::shard::ShardHandle;

/// The most layouts that one poll caches or examines: about a millisecond of work.
const LAYOUTS_PER_POLL: usize = 512;
/// The interval at which a full cache is searched for deleted items.
const EVICT_EVERY: Duration = runtime::REST_TICK;

/// Caches the layouts that have changed, and evicts those of deleted items from a full cache.
#[derive(Debug, Default)]
pub(super) struct LayoutUpkeep {
    evict_at: Option<Instant>,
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
        let now = runtime::now();
        if self.evict_at.is_none_or(|at| at <= now) {
            self.evict_at = Some(runtime::next_tick(now, EVICT_EVERY));
            let is_gone =
                |item| router.directory.home_of(item) == shard.shard() && is_deleted(item);
            self.next = router.directory.evict_deleted(self.next, LAYOUTS_PER_POLL, is_gone);
        }
    }
}
