//! The steps around a protected delivery (`ledger/command/protect.rs`).

use holdfast_ledger::{
    BucketId, Found, ItemView, Level, Protection, Query, RegionOrdinal, ShardId,
};

use super::{ItemError, ItemSteps, found_in};
use crate::shard::{Hop, Statement};

impl ItemSteps<'_> {
    /// Reads the units that a region has taken on other shards than the item's home.
    pub(crate) async fn protection_of(
        &self,
        item: &ItemView,
        region: RegionOrdinal,
    ) -> Result<Protection, ItemError> {
        let mut taken_elsewhere = 0_u64;
        for place in &item.buckets {
            if place.region == region && place.shard != item.home_shard() {
                // A bucket that is not open yet has taken nothing.
                let level = self.level_of(item, place.shard, place.bucket).await?;
                let taken = level.map_or(0, |level| level.held.saturating_add(level.sold));
                taken_elsewhere = taken_elsewhere.saturating_add(taken);
            }
        }
        Ok(Protection { taken_elsewhere })
    }

    /// Waits until the pledged units have left bucket 0. Until then their region could be told
    /// that it is sold out.
    pub(crate) async fn await_protection(&self, item: &ItemView) -> Result<(), ItemError> {
        // Such an item has no pledge. Its units off sale are an excess, which no transfer ends.
        if item.is_collapsed() || item.is_on_one_shard() {
            return Ok(());
        }
        loop {
            // The delivery is committed, so a failed read must not be reported as a refusal.
            let first = self.level_of(item, item.home_shard(), BucketId(0)).await;
            if first.is_ok_and(|level| level.is_none_or(|level| level.earmarked == 0)) {
                return Ok(());
            }
            self.pause().await?;
        }
    }

    async fn level_of(
        &self,
        item: &ItemView,
        shard: ShardId,
        bucket: BucketId,
    ) -> Result<Option<Level>, ItemError> {
        let query = Query::Levels(item.item_ref());
        let request = self.request(Statement::query(query, Some(shard)), Hop::Forward);
        let Some(Found::Levels(levels)) = found_in(self.node.ask(request).await)? else {
            return Ok(None);
        };
        Ok(levels.buckets.into_iter().find(|level| level.bucket == bucket))
    }
}
