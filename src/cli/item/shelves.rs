//! The figures that a count starts from.

use holdfast_client::{CallError, ItemInfo};

use super::batches::{ItemBatches, ItemReading};
use super::outline::{decode_stock, sells_on_several_shards};

/// An item's stock, as far as a count concerns it.
#[derive(Clone, Copy)]
pub(super) struct ShelfReading {
    /// `None` for an item that is not tracked.
    pub(super) on_hand: Option<i64>,
    pub(super) allowance: i64,
    pub(super) shipped: u64,
    pub(super) revision: u64,
    pub(super) total: u64,
    pub(super) held: u64,
    /// Units that are sold and not shipped.
    pub(super) unshipped: u64,
    /// False for an item with sections, or on several shards.
    pub(super) is_countable: bool,
}

impl ShelfReading {
    /// Returns an item's figures, or `None` if it was deleted meanwhile.
    pub(super) async fn of(
        batches: &ItemBatches<'_>,
        reading: &ItemReading,
        item: &ItemInfo,
    ) -> Result<Option<ShelfReading>, CallError> {
        let Some(stock) = batches.availability(reading).await? else { return Ok(None) };
        let stock = decode_stock(&stock)?;
        Ok(Some(ShelfReading {
            on_hand: stock.on_hand,
            allowance: stock.allowance.unwrap_or(0),
            shipped: stock.shipped,
            revision: stock.revision,
            total: stock.total,
            held: stock.held,
            unshipped: stock.sold.saturating_sub(stock.shipped),
            is_countable: !stock.named_units && !sells_on_several_shards(item),
        }))
    }
}
