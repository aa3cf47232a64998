//! The chapters of the API reference: first a shop's, then an operator's.

use utoipa::openapi::tag::{Tag, TagBuilder};

const TAGS: [(&str, &str); 13] = [
    (
        "orders",
        "An order reserves several items for one buyer, all or none. Its id is a hold's id, so \
         the calls under **holds** confirm, ship, return and release it.",
    ),
    (
        "holds",
        "A hold reserves units until it is confirmed, is released or expires. The calls that take \
         a hold's id also take an order's, or a line's to ship or return a part.",
    ),
    ("items", "An item is one thing to sell, with its stock and the rules of its sale."),
    ("seats", "Sections give names to an item's units, such as seats, so that buyers can choose."),
    ("events", "Events report the changes of holds, stock and items to a reader with a cursor."),
    ("webhooks", "A webhook posts signed events to a URL of the shop."),
    ("draw", "A draw admits buyers in a random order when demand far exceeds the stock."),
    ("layout", "A layout spreads one item's stock over buckets in several shards or regions."),
    ("access", "Tokens decide who may call, and each tenant's limits decide how often."),
    ("node", "Each node reports its own health and metrics, and describes the API."),
    ("cluster", "These calls create a cluster, show its state and set its limits."),
    ("nodes", "These calls add, drain, replace and remove nodes, and move the shards' leaders."),
    ("backup", "`holdfast backup` uses these calls to copy a running cluster."),
];

/// Returns the tags in the order in which the reference shows them.
pub(super) fn all() -> [Tag; TAGS.len()] {
    TAGS.map(|(name, about)| TagBuilder::new().name(name).description(Some(about)).build())
}
