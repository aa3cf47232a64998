//! Lists holds over all of a tenant's items, by merging the searches of all shards.
//!
//! The shard that is furthest behind always takes the next step. All holds before its position are
//! therefore known, and a page can end there at any time.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::history::FiledHolds;
use holdfast_ledger::{
    BucketRef, FoundHolds, HoldId, HoldSearch, HoldView, Ledger, SearchPoint, ShardId,
};

use super::pace::ReadPace;
use crate::runtime::{self, Instant};
use crate::service::gateway::{FailedReply, Gateway};

/// The steps of a page after each shard's first. They cover about 32,000 items.
const STEPS_MAX: usize = 32;
/// The filed holds of one lookup. Each may take the read of a volume.
const FILED_MAX: usize = 64;

impl Gateway {
    /// Returns up to `limit` holds from `from` on, and perhaps none although more follow.
    pub(crate) async fn search_holds(
        &self,
        shards: &[ShardId],
        search: HoldSearch<'_>,
        from: &SearchPoint,
        limit: usize,
        deadline: Instant,
    ) -> Result<FoundHolds, FailedReply> {
        let start = runtime::now();
        let until = start + (deadline.max(start) - start) / 2;
        let mut unfinished: BTreeSet<_> =
            shards.iter().map(|shard| (from.clone(), *shard)).collect_tree();
        let mut found: BTreeMap<SearchPoint, HoldView> = BTreeMap::new();
        let mut filed = BTreeMap::new();
        let mut pace = ReadPace::before(deadline);
        for steps in 0..shards.len() + STEPS_MAX {
            let is_late = steps >= shards.len() && runtime::now() > until;
            if is_late
                || unfinished.first().is_some_and(|(point, _)| found.range(..point).count() > limit)
            {
                break;
            }
            let Some((point, shard)) = unfinished.pop_first() else { break };
            let (step, known) =
                self.search_step(shard, search, &point, filed.get(&shard), deadline).await?;
            filed.insert(shard, known);
            let holds = step.holds.into_iter().filter(|hold| self.has_item_of(hold, shard));
            found.extend(holds.map(|hold| (search.point_of(&hold), hold)));
            unfinished.extend(step.next.map(|next| (next, shard)));
            pace.end_step().await;
        }
        let searched_to = unfinished.pop_first().map(|(point, _)| point);
        let next = searched_to.into_iter().chain(found.keys().nth(limit).cloned()).min();
        let is_on_page = |point: &SearchPoint| next.as_ref().is_none_or(|next| point < next);
        let holds = found.into_iter().take_while(|(point, _)| is_on_page(point));
        Ok(FoundHolds { holds: holds.map(|(_, hold)| hold).collect(), next })
    }

    /// Takes and returns the filed holds that the shard's next step may reuse.
    async fn search_step(
        &self,
        shard: ShardId,
        search: HoldSearch<'_>,
        from: &SearchPoint,
        known: Option<&FiledHolds>,
        deadline: Instant,
    ) -> Result<(FoundHolds, FiledHolds), FailedReply> {
        let read = |ledger: &Ledger| {
            let step = ledger.search_holds(search, from);
            let history = ledger.history();
            let range = || Some((history.range_of_search(search, from)?, FILED_MAX + 1));
            match known.and_then(|known| known.reused(history, from)) {
                Some(filed) => ((history.merge_step(search, step, &filed), filed), None),
                None => ((step, FiledHolds::new(history)), range()),
            }
        };
        self.read_with_history((shard, deadline), read, |history, (step, filed), hits| {
            let filed = filed.with(hits, FILED_MAX);
            (history.merge_step(search, step, &filed), filed)
        })
        .await
    }

    /// Returns whether a hold's item exists. A deleted item's copies are erased later.
    fn has_item_of(&self, hold: &HoldView, found_on: ShardId) -> bool {
        let HoldId { home, item, bucket, .. } = hold.id;
        let bucket = BucketRef { home, item, bucket };
        let name = hold.name.borrowed();
        let home = self.home_of(name);
        found_on == home || self.has_bucket_of(home, name, bucket)
    }
}
