//! `GET /v1/items:batch`: many items, each with the results of its other reads.
//!
//! The items' home shards confirm their log positions once. The page is then read from this node's
//! replicas by the code of the single calls, so each result is as current as a linearizable one.

use std::collections::BTreeSet;

use holdfast_client::api::AdjustmentList;
use holdfast_ledger::{Found, ItemName, ItemView, NameRef, Query, ShardId};
use serde::Serialize;
use utoipa::ToSchema;

use super::audit::{self, AuditBody};
use super::bodies::{ItemBody, StockBody};
use super::links::{self, LinkBody};
use super::overview::{check_named_count, named_schema};
use super::spread::shards_of;
use super::{ITEMS_AT_ONCE, adjustments, stock};
use crate::http::holds::search::catch_up;
use crate::http::openapi::parameter::{cursor, limit, one_of, query};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, map_found};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::service::ReadPace;
use crate::shard::{Consistency, Statement};

const PARAMETERS: [&str; 7] =
    ["item", "limit", "cursor", "availability", "adjustments", "links", "audit"];
/// The newest adjustments that a page has of each item.
const ADJUSTMENTS_MAX: u32 = 64;

/// A page of items with the results of their other reads.
#[derive(Serialize, ToSchema)]
#[schema(as = ItemReadings)]
pub(crate) struct ReadingPage {
    /// The items, by name. A page may be short although another follows.
    items: Vec<ReadingBody>,
    /// The cursor of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    next_cursor: Option<String>,
}

/// An item and the requested results. If one is absent, make its single call.
#[derive(Serialize, ToSchema)]
#[schema(as = ItemReading)]
struct ReadingBody {
    item: ItemBody,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    availability: Option<StockBody>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    adjustments: Option<AdjustmentList>,
    /// The item's running totals with other clusters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    links: Option<Vec<LinkBody>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    audit: Option<AuditBody>,
}

/// The reads that a request wants for each item.
struct ItemReader<'a> {
    state: &'a HttpState,
    call: &'a HttpCall,
    /// The shards whose replicas here are current.
    current: Vec<ShardId>,
    /// Whether those are all of the tenant's, so that they have the parts of any bundle.
    has_all_shards: bool,
    availability: bool,
    adjustments: bool,
    links: bool,
    audit: bool,
}

/// `GET /v1/items:batch`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query_beside("item", &PARAMETERS)?;
    let named = call.readings("item", &PARAMETERS)?;
    check_named_count(named.len())?;
    let named = BTreeSet::from_iter(named.into_iter().flatten());
    let limit = parameters.limit()?;
    let after = parameters.id("cursor")?;
    let call = &call.without_redirect();
    let tenant = call.tenant()?;

    let homes = state.homes_of(tenant)?;
    let mut current = homes.clone();
    if !named.is_empty() {
        let home_of = |item: &String| state.gateway.home_of(NameRef { tenant, item });
        current.retain(|shard| named.iter().any(|item| home_of(item) == *shard));
    }
    let mut reader = ItemReader {
        state,
        call,
        has_all_shards: current == homes,
        current,
        availability: parameters.flag("availability")?,
        adjustments: parameters.flag("adjustments")?,
        links: parameters.flag("links")?,
        audit: parameters.flag("audit")?,
    };
    catch_up(state, call, &reader.current, Consistency::Linearizable).await?;
    reader.has_all_shards &= state.gateway.shards_beside_homes(tenant).is_empty();

    // One extra name shows whether there is a next page.
    let wanted = limit as usize + 1;
    let mut names = if named.is_empty() {
        state.gateway.item_names(tenant, "", after.as_deref(), wanted)
    } else {
        named.into_iter().filter(|name| Some(name) > after.as_ref()).take(wanted).collect()
    };
    let next_cursor = response::truncate_page(&mut names, limit).cloned();
    response::ok(&reader.page(names, next_cursor).await?)
}

pub(crate) fn read_doc() -> RouteDoc {
    let adds = |name, what| query(name, one_of(&["true", "false"]), what);
    RouteDoc::read("items", "Reads many items, each with the results of its other reads")
        .with(query("item", named_schema(), "Only these items. Unknown ones are omitted."))
        .with(limit())
        .with(cursor())
        .with(adds("availability", "True adds each item's stock."))
        .with(adds("adjustments", "True adds the first page of its adjustments, of up to 64."))
        .with(adds("links", "True adds its links to other clusters."))
        .with(adds("audit", "True adds its audit."))
        .returns::<ReadingPage>(200, "A page.")
}

impl ItemReader<'_> {
    /// Reads the items that exist. The page ends early after a quarter of the call's time.
    async fn page(
        &self,
        names: Vec<String>,
        next_cursor: Option<String>,
    ) -> Result<ReadingPage, HttpError> {
        let mut pace = ReadPace::before(self.call.deadline()?);
        let mut page = ReadingPage { items: Vec::with_capacity(names.len()), next_cursor };
        let count = names.len();
        for (number, item) in (1..).zip(names) {
            let name = ItemName { tenant: self.call.tenant()?.to_owned(), item };
            let query = Statement::query(Query::Item(name.clone()), None);
            let reply = self.state.send(self.call, query, Consistency::Local).await?;
            if let (Found::Item(item), _) = map_found(reply)? {
                page.items.push(self.reading_of(*item).await);
            }
            if number < count && pace.has_used_its_share() {
                page.next_cursor = Some(name.item);
                break;
            }
            if number % ITEMS_AT_ONCE == 0 {
                pace.end_step().await;
            }
        }
        Ok(page)
    }

    /// Leaves out a result that needs other shards, or that fails. Its single call names the cause.
    async fn reading_of(&self, item: ItemView) -> ReadingBody {
        let ItemReader { state, call, .. } = *self;
        let name = &item.name;
        let is_current = shards_of(&item).iter().all(|shard| self.current.contains(shard));
        let has_current_parts = self.has_all_shards || item.definition.settings.parts().is_empty();
        let mut availability = None;
        if self.availability && is_current && has_current_parts {
            availability = stock::read_here(state, call, name.clone()).await.ok();
        }
        let mut adjustments = None;
        if self.adjustments {
            let page = adjustments::page_of(state, call, &item, u64::MAX, ADJUSTMENTS_MAX, None);
            adjustments = Box::pin(page).await.ok().flatten();
        }
        let mut links = None;
        if self.links {
            links = links::read_here(state, call, name.clone()).await.ok();
        }
        let mut audit = None;
        if self.audit && is_current {
            let result = Box::pin(audit::audit_of(state, call, name, Consistency::Local)).await;
            audit = result.ok().map(|(audit, _)| audit);
        }
        ReadingBody { item: ItemBody::from(item), availability, adjustments, links, audit }
    }
}
