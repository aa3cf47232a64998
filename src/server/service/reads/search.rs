//! Lists holds over all of a tenant's items, by merging the searches of all shards.
//!
//! The shard that is furthest behind always takes the next step. All holds before its position are
//! therefore known, and a page can end there at any time.

use std::collections::{BTreeMap, BTreeSet};

use crate::server::collect::CollectTree;
use crate::server::ledger::{
    BucketRef, FoundHolds, HoldId, HoldSearch, HoldView, Ledger, SearchPoint, ShardId,
};
use crate::server::runtime;
use crate::server::service::gateway::Gateway;

/// The steps of a page after each shard's first. They cover about 32,000 items.
const STEPS_MAX: usize = 32;

impl Gateway {
    /// Returns up to `limit` holds from `from` on, and perhaps none although more follow. Returns
    /// `None` if the node lacks a replica.
    pub(crate) async fn search_holds(
        &self,
        shards: &[ShardId],
        search: HoldSearch<'_>,
        from: &SearchPoint,
        limit: usize,
    ) -> Option<FoundHolds> {
        let mut unfinished: BTreeSet<_> =
            shards.iter().map(|shard| (from.clone(), *shard)).collect_tree();
        let mut found: BTreeMap<SearchPoint, HoldView> = BTreeMap::new();
        for _ in 0..shards.len() + STEPS_MAX {
            if unfinished.first().is_some_and(|(point, _)| found.range(..point).count() > limit) {
                break;
            }
            let Some((point, shard)) = unfinished.pop_first() else { break };
            let step = self.read_local(shard, |ledger| ledger.search_holds(search, &point))?;
            let holds = step.holds.into_iter().filter(|hold| self.has_item_of(hold, shard));
            found.extend(holds.map(|hold| (search.point_of(&hold), hold)));
            unfinished.extend(step.next.map(|next| (next, shard)));
            // The thread also serves the sale.
            runtime::yield_now().await;
        }
        let searched_to = unfinished.pop_first().map(|(point, _)| point);
        let next = searched_to.into_iter().chain(found.keys().nth(limit).cloned()).min();
        let is_on_page = |point: &SearchPoint| next.as_ref().is_none_or(|next| point < next);
        let holds = found.into_iter().take_while(|(point, _)| is_on_page(point));
        Some(FoundHolds { holds: holds.map(|(_, hold)| hold).collect(), next })
    }

    /// Returns whether a hold's item exists. A deleted item's copies are erased later.
    fn has_item_of(&self, hold: &HoldView, found_on: ShardId) -> bool {
        let HoldId { home, item, bucket, .. } = hold.id;
        let bucket = BucketRef { home, item, bucket };
        let exists = |ledger: &Ledger| ledger.is_bucket_of(hold.name.borrowed(), bucket);
        let home = self.home_of(hold.name.borrowed());
        found_on == home || self.read_local(home, exists) == Some(true)
    }
}
