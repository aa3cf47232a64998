//! `GET /v1/stock`: the stock of many items, from this node's replicas.
//!
//! The cost depends on the size of the page, not on the number of items; `includes` visits all
//! bundles. No request reaches another node, and the route works without a quorum.

use holdfast_ledger::NameRef;
use holdfast_ledger::shop::cart::BundlePart;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ArrayBuilder, Schema};

use super::bodies::StockBody;
use super::bundles::LocalParts;
use super::region_stock;
use super::stock::sum_stock;
use crate::http::openapi::parameter::{cursor, limit, one_of, query, unicode_name};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::readings::NameReadings;
use crate::http::request::{HttpCall, Parameters};
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::service::LocalStock;

/// The most `item` parameters of a request.
pub const NAMED_ITEMS_MAX: usize = 100;
/// The parameters that select a page. None goes with `item`.
const PAGE_PARAMETERS: [&str; 5] = ["limit", "cursor", "prefix", "order", "includes"];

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
    let known = [&["item"][..], &PAGE_PARAMETERS, &["region"]].concat();
    let parameters = call.query_beside("item", &known)?;
    let named = call.readings("item", &known)?;
    let tenant = call.tenant()?;
    let limit = parameters.limit()?;
    let after = parameters.id("cursor")?;
    let prefix = parameters.id("prefix")?;
    let part = parameters.id("includes")?;
    let region = parameters.id("region")?;
    // The route never waits, but refuses a malformed deadline like the others.
    call.deadline()?;
    state.all_shards()?;
    let mut parts = LocalParts::new(state, tenant).in_region(region.as_deref());
    if !named.is_empty() {
        check_named(&parameters, named.len())?;
        let items = stock_of_named(&mut parts, &named);
        return response::ok(&StockList { items, next_cursor: None });
    }
    let mut names = match parameters.text("order") {
        None | Some("name") => {
            let after = after.as_deref();
            let prefix = prefix.as_deref().unwrap_or_default();
            // One extra name shows whether there is a next page.
            let wanted = limit as usize + 1;
            if let Some(part) = &part {
                let bundles = state.gateway.bundles_with(tenant, part).into_iter();
                let is_wanted = |it: &String| it.starts_with(prefix) && Some(it.as_str()) > after;
                bundles.filter(is_wanted).take(wanted).collect()
            } else {
                state.gateway.item_names(tenant, prefix, after, wanted)
            }
        }
        Some("busy") if after.is_some() || prefix.is_some() => {
            let detail = "`order=busy` returns one page, and takes neither `cursor` nor `prefix`.";
            return Err(HttpError::malformed(detail));
        }
        Some("busy") if part.is_some() => {
            return Err(HttpError::malformed("`order=busy` takes no `includes`."));
        }
        Some("busy") => state.gateway.busiest_items(tenant, limit as usize),
        Some(_) => return Err(parameters.wrong("order", "`name` or `busy`")),
    };
    let next_cursor = response::truncate_page(&mut names, limit).cloned();
    let items = names.iter().filter_map(|item| Some(parts.stock_of(item)?.0));
    response::ok(&StockList { items: items.collect(), next_cursor })
}

pub(crate) fn list_doc() -> RouteDoc {
    let order = "`name` by default. `busy` lists the items whose holds changed most recently, on \
                 one page and without `cursor` or `prefix`.";
    let named = "Only these items, each once, in this order. Unknown items are omitted. Takes no \
                 other parameter but `region`.";
    let includes = "Only the bundles that have this item as a part. Not with `order=busy`.";
    RouteDoc::read("items", "Lists items with their stock, from this node's replicas")
        .with(query("item", named_schema(), named))
        .with(limit())
        .with(cursor())
        .with(query("prefix", unicode_name(), "Filters by the beginning of the name."))
        .with(query("includes", unicode_name(), includes))
        .with(query("order", one_of(&["name", "busy"]), order))
        .with(region_stock::parameter())
        .returns::<StockList>(200, "A page.")
}

/// Refuses too many names, and names beside the parameters of a page.
fn check_named(parameters: &Parameters, count: usize) -> Result<(), HttpError> {
    if let Some(other) = PAGE_PARAMETERS.into_iter().find(|it| parameters.text(it).is_some()) {
        return Err(HttpError::malformed(format!(
            "`item` returns the named items on one page, in the order of the query. Leave out \
             `{other}`."
        )));
    }
    check_named_count(count)
}

pub(super) fn named_schema() -> RefOr<Schema> {
    ArrayBuilder::new().items(unicode_name()).max_items(Some(NAMED_ITEMS_MAX)).into()
}

pub(super) fn check_named_count(count: usize) -> Result<(), HttpError> {
    if count > NAMED_ITEMS_MAX {
        return Err(HttpError::malformed(format!(
            "The query gives `item` {count} times, and at most {NAMED_ITEMS_MAX} are allowed. \
             Split the names among several calls."
        )));
    }
    Ok(())
}

/// Returns the stock of the items that exist, each once, in the order of their first mention.
fn stock_of_named(parts: &mut LocalParts<'_>, named: &[NameReadings]) -> Vec<StockBody> {
    let mut items: Vec<StockBody> = Vec::new();
    for readings in named {
        let found = readings.iter().find_map(|item| Some(parts.stock_of(item)?.0));
        items.extend(found.filter(|it| items.iter().all(|earlier| earlier.item != it.item)));
    }
    items
}

/// Sums an item's buckets, and adds a bundle's parts. Returns `None` if there is no such item.
pub(super) fn own_stock(
    state: &HttpState,
    name: NameRef<'_>,
    detail: bool,
) -> Option<(StockBody, Vec<BundlePart>)> {
    let LocalStock { at_home, parts, waiting, mark, has_named_units, includes } =
        state.gateway.local_stock(name)?;
    let mut stock = sum_stock(name.item.to_owned(), at_home, &parts, detail);
    // A lagging donor still counts units that their receiver already has.
    let taken = stock.held.saturating_add(stock.sold).saturating_add(stock.earmarked);
    stock.available = stock.available.min(stock.total.saturating_sub(taken));
    Some((StockBody { mark, named_units: has_named_units, ..stock.with_list(waiting) }, includes))
}
