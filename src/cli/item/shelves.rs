//! Reads the figures that a count starts from, for many items at once or for one exactly.

use std::collections::HashMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{Client, path_segment};
use holdfast_server::http::NAMED_ITEMS_MAX;
use serde_json::Value;

use super::concurrency;
use super::outline::{decode_stock, is_collapsed};
use crate::CliError;
use crate::output::{list_in, progress};
use crate::request::availability_path;
use crate::response::decode;

/// A query takes no further name beyond this many bytes. Proxies commonly allow 8 KiB.
const QUERY_BYTES_MAX: usize = 6 << 10;
/// The concurrent calls of `GET /v1/stock`. More would only delay a running sale.
const READS_AT_ONCE: usize = 4;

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
    /// False for an item with sections. Only [`read_current`] also sees one on several shards.
    pub(super) is_countable: bool,
}

impl ShelfReading {
    /// Returns the item's name and its figures.
    fn of(body: &Value) -> Result<(String, ShelfReading), CliError> {
        let stock = decode_stock(body)?;
        let reading = ShelfReading {
            on_hand: stock.on_hand,
            allowance: stock.allowance.unwrap_or(0),
            shipped: stock.shipped,
            revision: stock.revision,
            total: stock.total,
            held: stock.held,
            unshipped: stock.sold.saturating_sub(stock.shipped),
            is_countable: !stock.named_units,
        };
        Ok((stock.item, reading))
    }
}

/// Reads an item's current figures. Returns `None` if it does not exist.
pub(super) async fn read_current(
    client: &Client,
    item: &str,
) -> Result<Option<ShelfReading>, CliError> {
    let stock = client.find(&(availability_path(item) + "&detail=buckets")).await?;
    let Some(stock) = stock else { return Ok(None) };
    let (_, mut reading) = ShelfReading::of(&stock)?;
    let buckets = list_in(&stock["buckets"]);
    let has_several_shards = buckets.windows(2).any(|pair| pair[0]["shard"] != pair[1]["shard"]);
    if has_several_shards && !is_collapsed(client, item).await? {
        reading.is_countable = false;
    }
    Ok(Some(reading))
}

/// Reads the figures of each name from a node's replicas, which may lag or still lack the item.
pub(super) async fn read_local(
    client: &Client,
    names: &[&str],
) -> Result<Vec<Option<ShelfReading>>, CliError> {
    let bar = progress::bar(names.len() as u64, "items read");
    let mut rest = names;
    let calls = std::iter::from_fn(|| {
        let mut path = "/v1/stock?".to_owned();
        let mut taken = 0;
        while taken < rest.len().min(NAMED_ITEMS_MAX) && path.len() < QUERY_BYTES_MAX {
            path += &format!("item={}&", path_segment(rest[taken]));
            taken += 1;
        }
        path.pop();
        let page = rest.split_off(..taken).filter(|page| !page.is_empty())?;
        Some(Box::pin(read_page(client, path, page)))
    });
    let mut pages = stream::iter(calls).buffered(concurrency(client).await.min(READS_AT_ONCE));
    let mut figures = Vec::with_capacity(names.len());
    while let Some(page) = pages.try_next().await? {
        bar.inc(page.len() as u64);
        figures.extend(page);
    }
    bar.finish_and_clear();
    Ok(figures)
}

async fn read_page(
    client: &Client,
    path: String,
    names: &[&str],
) -> Result<Vec<Option<ShelfReading>>, CliError> {
    let items: Vec<Value> = decode(&client.get(&path).await?.body["items"])?;
    let found = items.iter().map(ShelfReading::of).collect::<Result<HashMap<_, _>, _>>()?;
    Ok(names.iter().map(|name| found.get(*name).copied()).collect())
}
