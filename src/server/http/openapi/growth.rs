//! The descriptions of the routes for limits and for links between clusters.

use serde_json::json;
use utoipa::openapi::Required;

use super::parameter::{consistency, dry_run};
use super::route_doc::RouteDoc;
use crate::api::ProblemKind as K;
use crate::server::http::admin::limits::{ClusterLimits, PutLimits};
use crate::server::http::items::links::{LinkRequest, LinksBody, OTHER_STOCK};
use crate::server::http::seats::problems::UNITS_ARE_NAMED;

pub(crate) fn read_limits() -> RouteDoc {
    RouteDoc::new(
        "admin",
        "Reads each shard's limits on items and sales, from this node's replicas",
    )
    .returns::<ClusterLimits>(200, "The limits and their use.")
    .or(&[K::NotServing])
}

pub(crate) fn put_limits() -> RouteDoc {
    RouteDoc::change("cluster", "Changes the limits of every shard; the call is safe to repeat")
        .with(dry_run())
        .body::<PutLimits>(Required::True)
        .example(json!({"items_per_shard": 1_000_000}))
        .returns::<ClusterLimits>(200, "Every shard has the limits, or would have after a dry run.")
        .returns::<ClusterLimits>(202, "The `missing` shards may lack them. Repeat the request.")
}

pub(crate) fn list_links() -> RouteDoc {
    RouteDoc::read("items", "Reads an item's stock and its running totals with other clusters")
        .with(consistency())
        .returns::<LinksBody>(200, "The links. An item that cannot be linked is refused.")
        .or(&[K::Validation, K::ClusterRefused])
        .or(&[UNITS_ARE_NAMED])
}

pub(crate) fn put_link() -> RouteDoc {
    RouteDoc::change("items", "Sends units to another cluster or accepts its units; needs no key")
        .body::<LinkRequest>(Required::True)
        .example(json!({"stock_id": "5f0c9e41b7a2d836", "sent": 350}))
        .returns::<LinksBody>(200, "The running total has at least this value.")
        .or(&[K::StockCommitted, K::ItemClosed])
        .or(&[OTHER_STOCK, UNITS_ARE_NAMED])
}
