//! Reads an item's draw, and the earlier use that decides whether an item can get one.

use futures_util::future::join_all;
use holdfast_ledger::shop::draw::{DrawKey, DrawRef, ItemUse};
use holdfast_ledger::{ItemView, NameRef, Query, ShardId};

use super::items::shards_of;
use crate::runtime::Instant;
use crate::service::gateway::{FailedReply, Gateway};

/// An item's draw in this node's replicas.
pub(crate) struct DrawView {
    pub(crate) source: String,
    /// A secret until the sale is over.
    pub(crate) key: DrawKey,
    pub(crate) is_over: bool,
    pub(crate) value: Option<String>,
    pub(crate) mark: u64,
    /// The units that are neither held nor sold, on any shard.
    pub(crate) available: u64,
    /// The number of the given buyer, once the value is drawn.
    pub(crate) number: Option<u64>,
}

impl Gateway {
    pub(crate) fn draw(
        &self,
        home: ShardId,
        name: NameRef<'_>,
        buyer: Option<&str>,
    ) -> Option<DrawView> {
        let (mut view, item, copies) = self.read_local(home, |ledger| {
            let draw = ledger.draw_named(name)?;
            let view = DrawView {
                source: draw.source.to_owned(),
                key: draw.key(),
                is_over: draw.is_over(),
                value: draw.value().map(str::to_owned),
                mark: draw.mark().level,
                available: draw.stock_here().free(),
                number: buyer.and_then(|buyer| draw.number(buyer)),
            };
            Some((view, draw.item, draw.copies()))
        })??;
        for shard in copies {
            let copy = self.read_local(shard, |it| it.draw_of(item).map(DrawRef::stock_here));
            let taken = copy.flatten().unwrap_or_default().taken();
            view.available = view.available.saturating_sub(taken);
        }
        Some(view)
    }

    /// Returns an item's earlier use on each of its shards, the home shard first. Returns `None` if
    /// a replica does not catch up with its leader in time.
    pub(crate) async fn earlier_uses(
        &self,
        item: &ItemView,
        deadline: Instant,
    ) -> Result<Option<Vec<ItemUse>>, FailedReply> {
        let shards = shards_of(item);
        let at = item.item_ref();
        let catch_up = |shard| self.catch_up_with_leader(Query::Levels(at), Some(shard), deadline);
        let caught_up = join_all(shards.iter().copied().map(catch_up)).await;
        let mut uses = Vec::with_capacity(shards.len());
        for (shard, has_caught_up) in shards.into_iter().zip(caught_up) {
            if !has_caught_up? {
                return Ok(None);
            }
            uses.push(self.read_local(shard, |ledger| ledger.use_of(at)).unwrap_or_default());
        }
        Ok(Some(uses))
    }
}
