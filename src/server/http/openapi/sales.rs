//! The descriptions of the routes that record paid sales.

use serde_json::json;
use utoipa::openapi::Required;

use super::route_doc::RouteDoc;
use super::routes::NO_STOCK;
use crate::api::ProblemKind as K;
use crate::server::http::holds::bodies::HoldBody;
use crate::server::http::holds::replacements::NOT_REPLACEABLE;
use crate::server::http::holds::requests::{OrderRequest, PlaceRequest};
use crate::server::http::problem::holds::{HOLD_GATHERING, HOLD_SHIPPED, PART_OF_CART};
use crate::server::http::seats::problems::UNITS_TAKEN;

pub(crate) fn record_sale() -> RouteDoc {
    let summary = "Records a paid sale on paused items, from the key and body of its placement";
    RouteDoc::change("holds", summary)
        .keyed()
        .body::<PlaceRequest>(Required::True)
        .example(json!({"quantity": 2, "buyer": "ann", "reference": "cart-81"}))
        .returns::<HoldBody>(201, "Sold. A counted item of one bucket shows a deficit as `short`.")
        .returns::<HoldBody>(200, "A replay: the sale that this key has made.")
        .or(&[K::KeyVoided, K::HoldReleased, K::HoldExpired])
        .or(&[UNITS_TAKEN, NOT_REPLACEABLE, HOLD_SHIPPED])
        .or(&NO_STOCK)
}

pub(crate) fn record_order() -> RouteDoc {
    let lines = json!([{"item": "ticket", "quantity": 2}]);
    RouteDoc::change("holds", "Records a paid order on paused items, from its key and body")
        .keyed()
        .body::<OrderRequest>(Required::True)
        .example(json!({"buyer": "ann", "reference": "order-81", "lines": lines}))
        .returns::<HoldBody>(201, "Sold. A counted item of one bucket shows a deficit as `short`.")
        .returns::<HoldBody>(200, "A replay: the order of this key, or one of its separate sales.")
        .or(&[K::NotFound, K::KeyVoided, K::HoldReleased, K::HoldExpired])
        .or(&[UNITS_TAKEN, NOT_REPLACEABLE, HOLD_SHIPPED, HOLD_GATHERING, PART_OF_CART])
        .or(&NO_STOCK)
}
