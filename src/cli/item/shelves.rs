//! Reads the figures that a count starts from, for many items at once or for one exactly.

use std::collections::HashMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;

use super::concurrency;
use super::outline::StockOutline;
use crate::cli::CliError;
use crate::cli::output::progress;
use crate::cli::request::{availability_path, fetch_as, find_as};
use crate::client::{Client, path_segment};
use crate::server::http::NAMED_ITEMS_MAX;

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
    /// False for an item with sections. Only [`read_current`] also sees several buckets.
    pub(super) is_countable: bool,
}

impl ShelfReading {
    fn of(stock: &StockOutline) -> Result<ShelfReading, CliError> {
        let (Some(shipped), Some(revision)) = (stock.shipped, stock.revision) else {
            let message = "the cluster does not report `shipped` and `revision`, so it cannot take \
                           counts: upgrade it";
            return Err(CliError::Usage(message.to_owned()));
        };
        Ok(ShelfReading {
            on_hand: stock.on_hand,
            allowance: stock.allowance,
            shipped,
            revision,
            total: stock.total,
            held: stock.held,
            unshipped: stock.unshipped(),
            is_countable: !stock.named_units && stock.buckets.len() <= 1,
        })
    }
}

/// Reads an item's current figures. Returns `None` if it does not exist.
pub(super) async fn read_current(
    client: &Client,
    item: &str,
) -> Result<Option<ShelfReading>, CliError> {
    let stock = find_as(client, &(availability_path(item) + "&detail=buckets")).await?;
    stock.as_ref().map(ShelfReading::of).transpose()
}

/// Reads the figures of each name from a node's replicas, which may lag or still lack the item.
pub(super) async fn read_local(
    client: &Client,
    names: &[&str],
) -> Result<Vec<Option<ShelfReading>>, CliError> {
    let bar = progress::bar(names.len() as u64, "items read");
    let mut rest = names;
    let calls = std::iter::from_fn(|| {
        let (mut path, mut taken) = ("/v1/stock?".to_owned(), 0);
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
    #[derive(Deserialize)]
    struct PageOfStock {
        items: Vec<StockOutline>,
    }
    let PageOfStock { items } = fetch_as(client, &path).await?;
    let found: HashMap<_, _> = items.iter().map(|it| (it.item.as_str(), it)).collect();
    names.iter().map(|name| found.get(name).copied().map(ShelfReading::of).transpose()).collect()
}
