//! `GET /v1/stock`: the stock of many items, from this node's replicas.
//!
//! The cost depends on the size of the page, not on the number of items. No request reaches another
//! node, and the route works without a quorum.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::Serialize;
use utoipa::ToSchema;

use super::bodies::StockBody;
use super::stock::sum_stock;
use crate::server::http::backend::home_among;
use crate::server::http::problem::HttpError;
use crate::server::http::request::HttpCall;
use crate::server::http::response::{self, HandlerResult};
use crate::server::http::state::HttpState;
use crate::server::ledger::{Ledger, NameRef, ShardId};

/// A page of items with their stock.
#[derive(Serialize, ToSchema)]
pub(crate) struct StockList {
    /// The items.
    items: Vec<StockBody>,
    /// The cursor of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next_cursor: Option<String>,
}

/// `GET /v1/stock`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor", "prefix", "order"])?;
    let (tenant, limit) = (call.tenant()?, parameters.limit()?);
    let (after, prefix) = (parameters.id("cursor")?, parameters.id("prefix")?);
    // The route never waits, but refuses a malformed deadline like the others.
    call.deadline()?;
    let shards = state.all_shards()?;
    let mut names = match parameters.text("order") {
        None | Some("name") => {
            let (after, prefix) = (after.as_deref(), prefix.as_deref().unwrap_or_default());
            // One extra name shows whether there is a next page.
            let wanted = limit as usize + 1;
            merged(state, &shards, |ledger| ledger.names_at_home(tenant, prefix, after, wanted))
        }
        Some("busy") if after.is_some() || prefix.is_some() => {
            let detail = "`order=busy` returns one page, and takes neither `cursor` nor `prefix`.";
            return Err(HttpError::malformed(detail));
        }
        Some("busy") => busiest(state, &shards, tenant, limit as usize),
        Some(_) => return Err(parameters.wrong("order", "`name` or `busy`")),
    };
    let next_cursor = response::truncate_page(&mut names, limit).cloned();
    let items = names.iter().filter_map(|item| stock_of(state, NameRef { tenant, item }, &shards));
    response::ok(&StockList { items: items.collect(), next_cursor })
}

/// Reads a list from each shard, and sorts the lists into one.
fn merged<T: Ord>(
    state: &HttpState,
    shards: &[ShardId],
    read: impl Fn(&Ledger) -> Vec<T>,
) -> Vec<T> {
    let lists = shards.iter().filter_map(|shard| state.read_local(*shard, &read));
    let mut all: Vec<T> = lists.flatten().collect();
    all.sort();
    all
}

fn busiest(state: &HttpState, shards: &[ShardId], tenant: &str, limit: usize) -> Vec<String> {
    let ranked = merged(state, shards, |ledger| {
        let items = ledger.busiest_items(tenant, limit).into_iter();
        items.map(|(rank, name)| (Reverse(rank), name)).collect()
    });
    // A spread item is ranked on several shards.
    let mut seen = BTreeSet::new();
    let names = ranked.into_iter().map(|(_, name)| name);
    names.filter(|name| seen.insert(name.clone())).take(limit).collect()
}

/// Sums an item's buckets. Returns `None` if the item has just been deleted.
fn stock_of(state: &HttpState, name: NameRef<'_>, shards: &[ShardId]) -> Option<StockBody> {
    let read = |shard| state.read_local(shard, |ledger| ledger.stock_here(name)).flatten();
    let home = home_among(name, shards);
    let (at_home, others) = read(home)?;
    let mut parts: Vec<_> =
        others.into_iter().filter_map(|shard| Some((shard, read(shard)?.0))).collect();
    // A lagging replica may still have a deleted item of the same name.
    let number = at_home.number;
    parts.retain(|(_, part)| part.number == number);
    parts.push((home, at_home.clone()));
    let mut stock = sum_stock(name.item.to_owned(), at_home, &parts, false);
    // A lagging donor still counts units that their receiver already has.
    let taken = stock.held.saturating_add(stock.sold).saturating_add(stock.earmarked);
    stock.available = stock.available.min(stock.total.saturating_sub(taken));
    let (list, mark, named_units) = state.read_local(home, |ledger| {
        let mark = ledger.draw_named(name).map(|draw| draw.mark().level);
        (ledger.waiting_for(name), mark, ledger.has_named_units(name, number))
    })?;
    Some(StockBody { mark, named_units, ..stock.with_list(list) })
}
