//! Stock routes: an item's availability, and the list of sold-out items.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use holdfast_client::api::{self, ProblemKind, SaleState};
use holdfast_ledger::{
    Availability, Found, ItemName, ItemView, Mode, Query, SchemaVersion, ShardId, StockFacts,
};

use super::bodies::StockBody;
use super::bundles::{self, LocalParts};
use crate::http::items;
use crate::http::openapi::parameter::{cursor, integer, one_of, query};
use crate::http::openapi::route_doc::{NOT_MODIFIED, RouteDoc};
use crate::http::problem::{HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::service::shards_of;
use crate::shard::Consistency;

/// `GET /v1/items/{item}/availability`
pub(crate) async fn availability(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["consistency", "detail"])?;
    let consistency = parameters.consistency(Consistency::Local)?;
    let detail = match parameters.text("detail") {
        None => false,
        Some("buckets") => true,
        Some(_) => return Err(parameters.wrong("detail", "`buckets`")),
    };
    let (mut stock, item, mut origin) =
        read_own(state, call, call.item()?, consistency, detail).await?;
    let includes = item.definition.settings.parts();
    if !includes.is_empty() {
        Box::pin(bundles::limit_stock(state, call, (&mut stock, includes), consistency)).await?;
        origin.commit = None;
    }
    Ok(response::json(StatusCode::OK, &stock, &origin))
}

pub(crate) fn availability_doc() -> RouteDoc {
    RouteDoc::lookup::<StockBody>(
        "items",
        "Reads an item's stock, from the local replica by default",
    )
    .with(query("detail", one_of(&["buckets"]), "Adds the stock of each region and bucket."))
}

/// Reads an item, and its stock without regard to any parts.
pub(super) async fn read_own(
    state: &HttpState,
    call: &HttpCall,
    name: ItemName,
    consistency: Consistency,
    detail: bool,
) -> Result<(StockBody, Box<ItemView>, Origin), HttpError> {
    let (item, _) = state.find_item(call, &name, consistency).await?;
    let shards = shards_of(&item);
    let found = find_stock(state, call, &name, &shards, consistency).await?;
    let mut read = Vec::with_capacity(found.len());
    let (home, mut home_origin) = (shards[0], found[0].1);
    for (&shard, (found, _)) in shards.iter().zip(found) {
        if let Found::Availability(stock) = found {
            read.push((shard, *stock));
        } else if found != Found::NotFound {
            return Err(HttpError::unexpected(&found));
        }
    }
    if shards.len() > 1 {
        home_origin.commit = None;
    }
    let Some((_, at_home)) = read.iter().find(|(shard, _)| *shard == home) else {
        return Err(home_origin.not_found("item"));
    };
    // The query's result has no room for the list, so the local replica supplies it.
    let local = || state.gateway.waiting_totals(&item);
    let mut list = local();
    if consistency != Consistency::Local
        && (list.is_some() || item.definition.settings.waiting.is_some())
    {
        let lags = state.gateway.still_lags(&home_origin, call.deadline()?).await;
        list = local().filter(|_| !lags);
    }
    let mut answer = sum_stock(name.item, at_home.clone(), &read, detail).with_list(list);
    answer.named_units = state.gateway.is_distinct(&item);
    answer.revision.get_or_insert(item.revision);
    Ok((answer, item, home_origin))
}

/// Reads an item's stock on each shard, with its shipments if every node can tell them.
async fn find_stock(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    shards: &[ShardId],
    consistency: Consistency,
) -> Result<Vec<(Found, Origin)>, HttpError> {
    if state.node.schema() >= SchemaVersion::SIXTH {
        match state.find_in(call, shards, &Query::Stock(name.clone()), consistency).await {
            // A program's own `NodeApi` knows only the released queries.
            Err(failure) if failure.problem.status == ProblemKind::NotImplemented.status() => {}
            result => return result,
        }
    }
    state.find_in(call, shards, &Query::Availability(name.clone()), consistency).await
}

pub(super) fn sum_stock(
    item: String,
    home: Availability,
    read: &[(ShardId, Availability)],
    detail: bool,
) -> StockBody {
    let mut sum = api::Stock::default();
    let mut regions: BTreeMap<String, api::Stock> = BTreeMap::new();
    let mut buckets = Vec::new();
    for (shard, stock) in read {
        for bucket in &stock.buckets {
            for part in [&mut sum, regions.entry(bucket.region.clone()).or_default()] {
                part.available = part.available.saturating_add(bucket.available);
                part.held = part.held.saturating_add(bucket.held);
                part.sold = part.sold.saturating_add(bucket.sold);
            }
            buckets.push(api::BucketStock {
                id: bucket.bucket.0,
                shard: shard.0,
                region: bucket.region.clone(),
                available: bucket.available,
                held: bucket.held,
                sold: bucket.sold,
                in_transit_out: bucket.in_transit_out,
                earmarked: bucket.earmarked,
            });
        }
    }
    buckets.sort_by_key(|bucket| bucket.id);
    let earmarked = buckets.iter().fold(0_u64, |sum, one| sum.saturating_add(one.earmarked));
    let in_buckets = [sum.available, sum.held, sum.sold, earmarked];
    let in_buckets = in_buckets.into_iter().fold(0, u64::saturating_add);
    let total = home.total.unwrap_or(in_buckets);
    // Units in no bucket are in transit. The donors' counters would count a unit twice until its
    // arrival is acknowledged.
    let in_transit = total.saturating_sub(in_buckets);
    let (state, paused_reason) = sale_state(&home, sum.available.saturating_add(in_transit));
    let body = StockBody {
        item,
        state,
        paused_reason,
        available: sum.available,
        held: sum.held,
        sold: sum.sold,
        in_transit,
        earmarked,
        total,
        as_of: response::time(read.iter().map(|(_, s)| s.as_of).min().unwrap_or(home.as_of)),
        regions: detail.then_some(regions),
        buckets: detail.then_some(buckets),
        ..StockBody::default()
    };
    let Some(facts) = home.facts else { return body };
    let shipped = read.iter().filter_map(|(_, stock)| Some(stock.facts?.shipped));
    // A count is checked against the shelf's figure, which includes dormant buckets.
    let shipped = facts.shelf.map_or_else(|| shipped.fold(0, u64::saturating_add), |it| it.shipped);
    body.with_facts(StockFacts { shipped, ..facts })
}

/// Returns an item's sale state. `within_reach` counts available units and units in transit.
fn sale_state(home: &Availability, within_reach: u64) -> (SaleState, Option<String>) {
    if home.invariant_broken {
        return (SaleState::Paused, Some("invariant".to_owned()));
    }
    let state = match home.mode {
        Mode::Paused => return (SaleState::Paused, Some("operator".to_owned())),
        Mode::Closed => SaleState::Closed,
        Mode::Open if home.opens_at.is_some_and(|at| home.as_of < at) => SaleState::Scheduled,
        Mode::Open if home.closes_at.is_some_and(|at| home.as_of >= at) => SaleState::Over,
        Mode::Open if within_reach == 0 => SaleState::SoldOut,
        Mode::Open => SaleState::OnSale,
    };
    (state, None)
}

/// `GET /v1/sold-out`: served from the local replicas.
pub(crate) async fn sold_out(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor"])?;
    let limit = parameters.limit_to(api::SOLD_OUT_LIMIT_MAX, api::SOLD_OUT_LIMIT_MAX)?;
    let after = items::cursor(state, call, &parameters, Consistency::Local).await?;
    let shards = state.all_shards()?;
    // One extra entry shows whether there is a next page.
    let (tenant, wanted) = (call.tenant()?, limit + 1);
    let query = Query::SoldOut { tenant: tenant.to_owned(), after: after.clone(), limit: wanted };
    let mut items = Vec::new();
    for found in state.find_all(call, &shards, &query, Consistency::Local).await? {
        let Found::SoldOut(some) = found else { return Err(HttpError::unexpected(&found)) };
        items.extend(some.into_iter().map(|one| api::SoldOutItem {
            item: one.item,
            paused_reason: one.paused.map(|reason| reason.word().to_owned()),
            may_return: one.may_return,
        }));
    }
    // The bundles come first, so their entries replace those for their own stock.
    let bundles = LocalParts::new(state, tenant).sold_out(after.as_deref(), wanted as usize);
    items.splice(0..0, bundles);
    items.sort_by(|a, b| a.item.cmp(&b.item));
    items.dedup_by(|later, first| later.item == first.item);
    let next_cursor = response::truncate_page(&mut items, limit).map(|item| item.item.clone());
    let body = response::to_json(&api::SoldOut { items, next_cursor });
    // The tag is a hash of the body, so equal lists have equal tags on every node.
    let tag = format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&body));
    let mut response = response::tagged(call, &tag, || body);
    response::cache_for_a_second(&mut response, call);
    Ok(response)
}

pub(crate) fn sold_out_doc() -> RouteDoc {
    RouteDoc::read("items", "Lists the items that cannot be reserved, from this node's replicas")
        .with(query("limit", integer(1, api::SOLD_OUT_LIMIT_MAX.into()), "The page size."))
        .with(cursor())
        .returns::<api::SoldOut>(200, "A page.")
        .returns_text(304, NOT_MODIFIED)
}
