//! `GET /v1/sold-out`: the items that cannot be reserved, from this node's replicas.
//!
//! One walk in short steps finds all of a tenant's items, and each request cuts its page from that
//! list. The list of a large tenant is reused for a second. An older one is never served.
//! Each `region` has a list of its own.

use std::sync::Arc;
use std::time::Duration;

use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::{Found, NameRef, Query, ShardId, SoldOutItem};

use super::bundles::LocalParts;
use super::region_stock;
use crate::http::items;
use crate::http::openapi::parameter::{cursor, integer, query};
use crate::http::openapi::route_doc::{NOT_MODIFIED, RouteDoc};
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::shared_walk::{COMPOSITES_AT_ONCE, SharedWalks};
use crate::http::state::HttpState;
use crate::runtime::{self, Instant};
use crate::service::ReadPace;
use crate::shard::Consistency;

/// How long a list is reused after its walk has ended: as long as a cache may keep the response.
const REUSE: Duration = Duration::from_secs(1);
/// A walk with at most this many pauses is too cheap to be reused. It covers about 1,000 items.
const CHEAP_PAUSES_MAX: usize = 3;

/// A node's lists.
pub(crate) type SoldOutLists = SharedWalks<SoldOutScope, SoldOutList>;

/// The callers that share a list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SoldOutScope {
    tenant: String,
    region: Option<String>,
}

/// The result of one walk.
pub(crate) struct SoldOutList {
    /// By name. `None` if a replica could not be read.
    items: Option<Vec<api::SoldOutItem>>,
    expires: Instant,
}

/// `GET /v1/sold-out`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor", "region"])?;
    let region = parameters.id("region")?;
    let limit = parameters.limit_to(api::SOLD_OUT_LIMIT_MAX, api::SOLD_OUT_LIMIT_MAX)?;
    let after = items::cursor(state, call, &parameters, Consistency::Local).await?;
    let shards = state.all_shards()?;
    // One extra entry shows whether there is a next page.
    let wanted = limit + 1;
    let scope = SoldOutScope { tenant: call.tenant()?.to_owned(), region };
    let list = recent(state, &scope, &shards, call.deadline()?).await?;
    let mut items = match &list.items {
        Some(all) => {
            let first = all.partition_point(|entry| Some(&entry.item) <= after.as_ref());
            all[first..].iter().take(wanted as usize).cloned().collect()
        }
        None => {
            let page = query_page(state, call, &shards, after, wanted).await?;
            if scope.region.is_some() {
                let detail = "This node offers no replicas, which `region` needs. Read each \
                              item's availability with `region` instead.";
                return Err(HttpError::new(ProblemKind::NotImplemented, detail));
            }
            page
        }
    };
    let next_cursor = response::truncate_page(&mut items, limit).map(|item| item.item.clone());
    let body = response::to_json(&api::SoldOut { items, next_cursor });
    // The tag is a hash of the body, so equal lists have equal tags on every node.
    let tag = format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&body));
    let mut response = response::tagged(call, &tag, || body);
    response::cache_for_a_second(&mut response, call);
    Ok(response)
}

pub(crate) fn list_doc() -> RouteDoc {
    RouteDoc::read("items", "Lists the items that cannot be reserved, from this node's replicas")
        .with(query("limit", integer(1, api::SOLD_OUT_LIMIT_MAX.into()), "The page size."))
        .with(cursor())
        .with(region_stock::parameter())
        .returns::<api::SoldOut>(200, "A page.")
        .returns_text(304, NOT_MODIFIED)
        .or(&[ProblemKind::NotImplemented])
}

/// Returns the last list if that has not expired, and else waits for the next.
///
/// # Errors
///
/// If the walk outlasts the deadline.
async fn recent(
    state: &HttpState,
    scope: &SoldOutScope,
    shards: &[ShardId],
    deadline: Instant,
) -> Result<Arc<SoldOutList>, HttpError> {
    let shared = state.sold_out_lists.of(scope);
    if let Some(list) = shared.latest().filter(|list| runtime::now() < list.expires) {
        return Ok(list);
    }
    let state = state.this.upgrade().ok_or_else(HttpError::late_read)?;
    let shards = shards.to_vec();
    let scope = scope.clone();
    let next = async move { walk(&state, &scope, &shards).await };
    shared.refresh(next, deadline).await.ok_or_else(HttpError::late_read)
}

/// Finds all entries. Between two steps, the shard and the thread serve the sale.
async fn walk(state: &HttpState, scope: &SoldOutScope, shards: &[ShardId]) -> SoldOutList {
    let tenant = scope.tenant.as_str();
    let mut own = Vec::new();
    let mut bundles = Vec::new();
    let mut regional = Vec::new();
    let mut pauses = 0;
    let mut pace = ReadPace::shared();
    for shard in shards {
        let mut after = None;
        loop {
            let Some(step) = state.gateway.sold_out_step(*shard, tenant, after.as_deref()) else {
                return SoldOutList { items: None, expires: runtime::now() };
            };
            own.extend(step.items.into_iter().map(entry_of));
            bundles.extend(step.bundles);
            regional.extend(step.regional);
            after = step.next;
            if after.is_none() {
                break;
            }
            pauses += 1;
            pace.end_step().await;
        }
    }
    let mut items = Vec::new();
    let mut parts = LocalParts::new(state, tenant).in_region(scope.region.as_deref());
    for some in bundles.chunks(COMPOSITES_AT_ONCE) {
        items.extend(some.iter().filter_map(|bundle| parts.sold_out(bundle)));
        if some.len() == COMPOSITES_AT_ONCE {
            pauses += 1;
            pace.end_step().await;
        }
    }
    if let Some(region) = &scope.region {
        let entry = |item: &String| region_stock::sold_out(state, NameRef { tenant, item }, region);
        for some in regional.chunks(COMPOSITES_AT_ONCE) {
            items.extend(some.iter().filter_map(entry));
            if some.len() == COMPOSITES_AT_ONCE {
                pauses += 1;
                pace.end_step().await;
            }
        }
    }
    // An item's first entry counts: that for its parts, for the region, or for its whole stock.
    items.append(&mut own);
    items.sort_by(|a, b| a.item.cmp(&b.item));
    items.dedup_by(|later, first| later.item == first.item);
    let reuse = if pauses > CHEAP_PAUSES_MAX { REUSE } else { Duration::ZERO };
    SoldOutList { items: Some(items), expires: runtime::now() + reuse }
}

/// Reads up to `limit` entries of each shard by a query. A program's own `NodeApi` may offer no
/// replicas, and a node that has stopped tells its reason this way.
async fn query_page(
    state: &HttpState,
    call: &HttpCall,
    shards: &[ShardId],
    after: Option<String>,
    limit: u32,
) -> Result<Vec<api::SoldOutItem>, HttpError> {
    let query = Query::SoldOut { tenant: call.tenant()?.to_owned(), after, limit };
    let mut items = Vec::new();
    for found in state.find_all(call, shards, &query, Consistency::Local).await? {
        let Found::SoldOut(some) = found else { return Err(HttpError::unexpected(&found)) };
        items.extend(some.into_iter().map(entry_of));
    }
    items.sort_by(|a, b| a.item.cmp(&b.item));
    Ok(items)
}

fn entry_of(found: SoldOutItem) -> api::SoldOutItem {
    api::SoldOutItem {
        item: found.item,
        paused_reason: found.paused.map(|reason| reason.word().to_owned()),
        may_return: found.may_return,
    }
}
