//! The route that reads an item's availability.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use holdfast_client::api::{self, SaleState};
use holdfast_ledger::{
    Availability, Found, ItemName, ItemView, Mode, Query, ShardId, ShelfFigures, StockFacts,
};

use super::bodies::StockBody;
use super::bundles;
use super::region_stock::{self, RegionLevels};
use crate::http::openapi::parameter::{one_of, query};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::service::shards_of;
use crate::shard::Consistency;

/// `GET /v1/items/{item}/availability`
pub(crate) async fn availability(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["consistency", "detail", "region"])?;
    let region = parameters.id("region")?;
    let consistency = parameters.consistency(Consistency::Local)?;
    let detail = match parameters.text("detail") {
        None => false,
        Some("buckets") => true,
        Some(_) => return Err(parameters.wrong("detail", "`buckets`")),
    };
    let (mut stock, item, mut origin) =
        read_own(state, call, call.item()?, consistency, detail).await?;
    let mut of_bundle = None;
    if let Some(region) = &region {
        let of_line = region_stock::line_region(&item, region);
        let levels = Box::pin(RegionLevels::read(state, call, item.clone(), consistency)).await?;
        levels.narrow(&mut stock, of_line);
        of_bundle = Some(of_line);
    }
    if !item.definition.settings.parts().is_empty() {
        Box::pin(bundles::limit_stock(state, call, &mut stock, &item, of_bundle, consistency))
            .await?;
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
    .with(region_stock::parameter())
}

/// Reads the stock of a whole item from this node's replicas.
pub(super) async fn read_here(
    state: &HttpState,
    call: &HttpCall,
    name: ItemName,
) -> Result<StockBody, HttpError> {
    let local = Consistency::Local;
    let (mut stock, item, _) = read_own(state, call, name, local, false).await?;
    if !item.definition.settings.parts().is_empty() {
        Box::pin(bundles::limit_stock(state, call, &mut stock, &item, None, local)).await?;
    }
    Ok(stock)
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
    let found = state.find_in(call, &shards, &Query::Stock(name.clone()), consistency).await?;
    let mut read = Vec::with_capacity(found.len());
    let home = shards[0];
    let mut home_origin = found[0].1;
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
    let shelf = facts.shelf.map(|shelf| whole_shelf(shelf, read));
    let shipped = shelf.map_or_else(|| shipped_on(read), |shelf| shelf.shipped);
    body.with_facts(StockFacts { shipped, shelf, ..facts })
}

/// Puts the unshipped units of other shards on the shelf of a collapsed item.
///
/// A count oversells if it brings too high a `shipped`. A lagging replica overstates the sum of the
/// shipments, and an absent one understates the unshipped units, so the lower result counts.
pub(super) fn whole_shelf(shelf: ShelfFigures, read: &[(ShardId, Availability)]) -> ShelfFigures {
    let copies = read.iter().filter(|(_, stock)| stock.total.is_none());
    let not_shipped = copies.map(|(_, stock)| {
        let units = stock.buckets.iter().flat_map(|it| [it.available, it.held, it.sold]);
        let shipped = stock.facts.map_or(0, |facts| facts.shipped);
        units.fold(0, u64::saturating_add).saturating_sub(shipped)
    });
    shelf.with_shipped(not_shipped.fold(shelf.shipped, u64::saturating_sub).min(shipped_on(read)))
}

fn shipped_on(read: &[(ShardId, Availability)]) -> u64 {
    read.iter().filter_map(|(_, stock)| Some(stock.facts?.shipped)).fold(0, u64::saturating_add)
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
