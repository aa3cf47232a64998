//! `GET /v1/stock`: the stock of many items, from this node's replicas.
//!
//! The cost depends on the size of the page, not on the number of items. No request reaches another
//! node, and the route works without a quorum.

use serde::Serialize;
use utoipa::ToSchema;

use super::bodies::StockBody;
use super::stock::sum_stock;
use crate::server::http::problem::HttpError;
use crate::server::http::request::HttpCall;
use crate::server::http::response::{self, HandlerResult};
use crate::server::http::state::HttpState;
use crate::server::ledger::{NameRef, ShardId};
use crate::server::service::LocalStock;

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
            state.gateway.item_names(tenant, prefix, after, wanted)
        }
        Some("busy") if after.is_some() || prefix.is_some() => {
            let detail = "`order=busy` returns one page, and takes neither `cursor` nor `prefix`.";
            return Err(HttpError::malformed(detail));
        }
        Some("busy") => state.gateway.busiest_items(tenant, limit as usize),
        Some(_) => return Err(parameters.wrong("order", "`name` or `busy`")),
    };
    let next_cursor = response::truncate_page(&mut names, limit).cloned();
    let items = names.iter().filter_map(|item| stock_of(state, NameRef { tenant, item }, &shards));
    response::ok(&StockList { items: items.collect(), next_cursor })
}

/// Sums an item's buckets. Returns `None` if the item has just been deleted.
fn stock_of(state: &HttpState, name: NameRef<'_>, shards: &[ShardId]) -> Option<StockBody> {
    let LocalStock { at_home, parts, waiting, mark, has_named_units } =
        state.gateway.local_stock(name, shards)?;
    let mut stock = sum_stock(name.item.to_owned(), at_home, &parts, false);
    // A lagging donor still counts units that their receiver already has.
    let taken = stock.held.saturating_add(stock.sold).saturating_add(stock.earmarked);
    stock.available = stock.available.min(stock.total.saturating_sub(taken));
    Some(StockBody { mark, named_units: has_named_units, ..stock.with_list(waiting) })
}
