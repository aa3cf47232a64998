//! The chapters of the API reference: first a shop's, then an operator's.

use serde_json::{Value, json};
use utoipa::openapi::tag::{Tag, TagBuilder};

use crate::http::route::Route;

/// The calls with which the page begins: place, checkout, ship, change and return.
pub(super) const FIVE_VERBS: [Route; 5] =
    [Route::PlaceOrder, Route::ConfirmHold, Route::ShipHold, Route::ChangeOrder, Route::ReturnHold];

/// The chapters in which the page shows these calls, whatever their tags are.
const CHAPTERS: [(&str, &[Route]); 3] = [
    ("holds", &[Route::ChangeOrder]),
    ("backup", &[Route::RecordOrder, Route::RecordSale, Route::RecordRefund]),
    ("backup", &[Route::CheckSales, Route::ResumeOrderBook]),
];

const TAGS: [(&str, &str); 13] = [
    (
        "orders",
        "An order holds several items for one buyer, all or none. A shop needs five verbs:\n\n\
         1. **Place** the order: `POST /v1/orders`\n\
         2. **Checkout**: take the payment, and then `POST /v1/orders/{id}/confirm`\n\
         3. **Ship** it: `POST /v1/orders/{id}/ship`\n\
         4. **Change** it: `POST /v1/orders/{id}/change`\n\
         5. **Return** it: `POST /v1/orders/{id}/return`\n\n\
         In these paths, `{id}` is the order's id.",
    ),
    (
        "holds",
        "A single hold reserves units of one item without an order. The calls under \
         `/v1/holds/{id}` also take the id of an order or of one of its lines.",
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
    ("backup", "A backup copies a running cluster. After a restore, record the later sales."),
];

/// Returns the tags in the order in which the reference shows them.
pub(super) fn all() -> [Tag; TAGS.len()] {
    TAGS.map(|(name, about)| TagBuilder::new().name(name).description(Some(about)).build())
}

/// Moves calls into their chapters, in the page's copy of the document. `/openapi.json` must keep
/// the released tags, because generated clients name their classes and modules after them.
pub(super) fn regroup(document: &mut Value) {
    for (chapter, routes) in CHAPTERS {
        for route in routes {
            let method = route.method().to_lowercase();
            document["paths"][route.path()][method]["tags"] = json!([chapter]);
        }
    }
}
