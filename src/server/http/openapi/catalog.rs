//! The descriptions of the routes that were made for the dashboard.

use super::parameter::{integer, limit, one_of, query, unicode_name};
use super::route_doc::RouteDoc;
use crate::api::{ProblemKind as K, UNITS_MAX};
use crate::server::http::admin::bodies::ClusterViews;
use crate::server::http::catalog::history::HistoryBody;
use crate::server::http::catalog::{CatalogBody, LISTED_MAX};

pub(crate) fn read_catalog() -> RouteDoc {
    let filters = one_of(&["all", "sold-out", "low", "short", "deficit", "paused"]);
    let order = "`name` by default. `rate` ranks by the units sold in the last minute, then in the \
                 last hour, then by held and by sold units.";
    let low = "The most available units of an item that is low; 5 by default.";
    let offset = "The items to skip. A list ends after 1,000 items: narrow it with `prefix`.";
    RouteDoc::read("items", "Sums all items and lists some of them, from this node's replicas")
        .with(query("filter", filters, "The items to list; `all` by default."))
        .with(query("order", one_of(&["name", "rate"]), order))
        .with(query("prefix", unicode_name(), "Filters by the beginning of the name."))
        .with(query("low", integer(1, UNITS_MAX), low))
        .with(limit())
        .with(query("offset", integer(0, LISTED_MAX as u64 - 1), offset))
        .returns::<CatalogBody>(200, "The totals and a page.")
}

pub(crate) fn read_sales_history() -> RouteDoc {
    RouteDoc::read("items", "Reads the units sold in the last hour, by minute and by second")
        .with(query("item", unicode_name(), "Only this item; all items by default."))
        .returns::<HistoryBody>(200, "The history.")
        .or(&[K::NotFound])
}

pub(crate) fn list_cluster_views() -> RouteDoc {
    RouteDoc::new("cluster", "Reads each member's own view of the cluster, through this node")
        .returns::<ClusterViews>(200, "The views of the members that answered.")
}
