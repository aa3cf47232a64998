//! An item's links to other clusters. `holdfast link` calls these routes.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::link::{ItemLinks, LinkCounter, LinkState, PeerLink, StockId};
use holdfast_ledger::{Answer, Command, Found, ItemName, QUANTITY_MAX, Query, SetLink};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::conditions;
use crate::http::openapi::parameter::consistency;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::catalog::ProblemType;
use crate::http::problem::{HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::seats::problems::UNITS_ARE_NAMED;
use crate::http::state::HttpState;
use crate::shard::Consistency;

pub const OTHER_STOCK: ProblemType = ProblemType {
    uri: "/problems/other-stock",
    status: 409,
    title: "The item has another stock id.",
    retryable: false,
    retry_same_key: false,
    explanation: "`stock_id` names an item of another cluster, or one that was deleted and created \
                  again. Its running totals do not apply to this item. Nothing was changed. Read \
                  the links of both items again.",
};

/// An item's stock in this cluster, and its running totals with other clusters.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Links)]
pub(crate) struct LinksBody {
    /// Identifies this item of this cluster. A restore keeps it, and a recreated item has another.
    stock_id: String,
    /// `open`, `over` (the sale window has ended), `paused` or `closed`.
    #[schema(value_type = String)]
    state: LinkState,
    /// This cluster's share of the stock. Unlike the item's total, it excludes a deficit.
    total: u64,
    /// The units that could be sent now.
    free: u64,
    /// The units in holds.
    held: u64,
    /// The units sold.
    sold: u64,
    /// Empty until the item is linked.
    links: Vec<LinkBody>,
}

/// The running totals with one other cluster.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Link)]
pub(super) struct LinkBody {
    /// The `stock_id` of the other cluster's item.
    peer: String,
    /// All units that were sent to it.
    sent: u64,
    /// All units that were accepted from it.
    accepted: u64,
}

/// Raises one running total to at least the given value: either `sent` or `accepted`.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = PutLink)]
#[serde(deny_unknown_fields)]
pub(crate) struct LinkRequest {
    /// This item's own `stock_id`.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    stock_id: String,
    /// The increase is taken from this item's total.
    #[schema(maximum = 9007199254740991_u64)]
    sent: Option<u64>,
    /// A `sent` that was read from the peer. The increase is added to this item's total.
    #[schema(maximum = 9007199254740991_u64)]
    accepted: Option<u64>,
}

/// `GET /v1/items/{item}/links`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let consistency = call.consistency()?;
    let name = call.item()?;
    let (found, origin) = state.find(call, Query::Links(name), consistency).await?;
    let Found::Links(links) = found else { return Err(origin.not_found("item")) };
    respond(*links, &origin)
}

pub(crate) fn list_doc() -> RouteDoc {
    RouteDoc::read("items", "Reads an item's stock and its running totals with other clusters")
        .with(consistency())
        .returns::<LinksBody>(200, "The links. An item that cannot be linked is refused.")
        .or(&[ProblemKind::Validation, ProblemKind::ClusterRefused])
        .or(&[UNITS_ARE_NAMED])
}

/// `PUT /v1/items/{item}/links/{peer}`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.item()?;
    let peer = call.id_in_path(4, "peer")?;
    let mut fields = call.fields()?;
    let peer = peer.parse().map_err(|rule| HttpError::invalid("peer", rule))?;
    let stock_id = fields.required().id("stock_id").map(|text| text.parse::<StockId>());
    let stock_id = stock_id.and_then(|id| id.map_err(|rule| fields.reject("stock_id", rule)).ok());
    if fields.has("sent") == fields.has("accepted") {
        fields.reject("sent", "or `accepted` is needed, but not both");
    }
    let sent = fields.integer("sent", 0, QUANTITY_MAX).map(LinkCounter::Sent);
    let accepted = fields.integer("accepted", 0, QUANTITY_MAX).map(LinkCounter::Accepted);
    let (stock_id, counter) = fields.finish_with(stock_id.zip(sent.or(accepted)))?;
    conditions::check(state, call).await?;
    let set = SetLink { name, stock_id, peer, counter };
    let (answer, origin) = state.change(call, Command::SetLink(set)).await?;
    let Answer::Links(links) = answer else {
        return Err(HttpError::unexpected(&answer).with_origin(origin));
    };
    respond(*links, &origin)
}

pub(crate) fn put_doc() -> RouteDoc {
    RouteDoc::change("items", "Sends units to another cluster or accepts its units; needs no key")
        .conditional()
        .body::<LinkRequest>(Required::True)
        .returns::<LinksBody>(200, "The running total has at least this value.")
        .or(&[ProblemKind::StockCommitted, ProblemKind::ItemClosed])
        .or(&[OTHER_STOCK, UNITS_ARE_NAMED])
}

/// Reads an item's links from this node's replica. An item that cannot be linked has none.
pub(super) async fn read_here(
    state: &HttpState,
    call: &HttpCall,
    name: ItemName,
) -> Result<Vec<LinkBody>, HttpError> {
    let (found, origin) = state.find(call, Query::Links(name), Consistency::Local).await?;
    let Found::Links(found) = found else { return Err(origin.not_found("item")) };
    let links = if found.obstacle.is_some() { Vec::new() } else { found.links };
    Ok(links.into_iter().map(LinkBody::from).collect())
}

impl From<PeerLink> for LinkBody {
    fn from(PeerLink { peer, sent, accepted }: PeerLink) -> LinkBody {
        LinkBody { peer: peer.into(), sent, accepted }
    }
}

fn respond(links: ItemLinks, origin: &Origin) -> HandlerResult {
    let ItemLinks { stock_id, state, total, free, held, sold, links, obstacle } = links;
    if let Some(refusal) = obstacle {
        return Err(HttpError::from(refusal).with_origin(*origin));
    }
    let links = links.into_iter().map(LinkBody::from).collect();
    let body = LinksBody { stock_id: stock_id.into(), state, total, free, held, sold, links };
    let mut response = response::json(StatusCode::OK, &body, origin);
    // A cached `sent` could be from before a restore.
    response::set_caching(&mut response, "no-store");
    Ok(response)
}
