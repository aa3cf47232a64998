//! Reads items and their stock into the client's types, also from an older or a newer node.

use holdfast_client::api::{ItemState, SaleState};
use holdfast_client::{CallError, Client, ItemInfo, StockRow};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::request::{availability_path, item_path};
use crate::response::decode;

pub(crate) fn decode_item(body: &Value) -> Result<ItemInfo, CallError> {
    ItemInfo::read(with_known_state::<ItemState>(body))
}

pub(crate) async fn find_item(client: &Client, item: &str) -> Result<Option<ItemInfo>, CallError> {
    client.find(&item_path(item, "")).await?.as_ref().map(decode_item).transpose()
}

/// Reads an availability or a row of stock.
pub(crate) fn decode_stock(body: &Value) -> Result<StockRow, CallError> {
    decode(body).or_else(|_| decode(&with_known_state::<SaleState>(body)))
}

/// Reads the current figures. An item that does not exist has no units.
pub(crate) async fn read_stock(client: &Client, item: &str) -> Result<StockRow, CallError> {
    let stock = client.find(&availability_path(item)).await?;
    stock.as_ref().map_or(Ok(StockRow::default()), decode_stock)
}

/// A state that only a newer node knows counts as paused.
fn with_known_state<S: DeserializeOwned>(body: &Value) -> Value {
    let mut body = body.clone();
    if let Some(state) = body.get_mut("state").filter(|state| decode::<S>(state).is_err()) {
        *state = "paused".into();
    }
    body
}

/// Returns the names of a bundle's parts.
pub(super) fn parts_of(item: ItemInfo) -> Vec<String> {
    item.includes.into_iter().map(|part| part.item).collect()
}

pub(super) async fn is_collapsed(client: &Client, item: &str) -> Result<bool, CallError> {
    Ok(find_item(client, item).await?.is_some_and(|item| item.collapsed))
}

/// Returns whether several buckets take new holds.
pub(super) fn is_spread(item: &ItemInfo) -> bool {
    item.layout.buckets.len() > 1 && !item.collapsed
}

/// Returns whether buckets on several shards take new holds. Such an item has no shelf to count.
pub(super) fn sells_on_several_shards(item: &ItemInfo) -> bool {
    is_spread(item) && !is_on_one_shard(item)
}

pub(super) fn is_on_one_shard(item: &ItemInfo) -> bool {
    item.layout.buckets.iter().all(|bucket| bucket.shard == item.layout.home_shard)
}

/// Returns whether the item sells by several regions.
pub(super) fn has_regions(item: &ItemInfo) -> bool {
    item.regions.len() > 1 && !item.collapsed
}

/// Returns the number of buckets that take new holds, unless they are in several regions.
pub(super) fn buckets_of(item: &ItemInfo) -> Option<usize> {
    if item.collapsed {
        return Some(1);
    }
    (item.regions.len() == 1).then_some(item.layout.buckets.len())
}

/// An entry of any list of items.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ListedName {
    pub(crate) item: String,
}

/// The causes of a pause that `item resume` cannot end.
#[derive(PartialEq, Deserialize)]
#[serde(tag = "paused_reason", rename_all = "lowercase")]
pub(super) enum ForcedPause {
    Deletion,
    Invariant,
}

impl ForcedPause {
    pub(super) fn applies_to(self, item: &Value) -> bool {
        ForcedPause::deserialize(item).is_ok_and(|cause| cause == self)
    }
}
