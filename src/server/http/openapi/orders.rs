//! The descriptions of the routes of orders, and of joint adjustments.

use serde_json::json;
use utoipa::openapi::Required;
use utoipa::openapi::path::ParameterIn;

use super::parameter::{consistency, cursor, integer, parameter, query, text};
use super::route_doc::RouteDoc;
use super::routes::{ENDED, NO_STOCK};
use crate::api::ProblemKind as K;
use crate::server::http::holds::bodies::HoldBody;
use crate::server::http::holds::replacements::NOT_REPLACEABLE;
use crate::server::http::holds::requests::OrderRequest;
use crate::server::http::items::joint_adjustment::{JointAdjustmentBody, JointAdjustmentRequest};
use crate::server::http::orders::book::{OrderBookBody, OrderBookRequest};
use crate::server::http::orders::search::{OrderPage, PAGE_ORDERS_MAX};
use crate::server::http::problem::draws::NOT_ADMITTED;
use crate::server::http::problem::holds::{HOLD_GATHERING, HOLD_SHIPPED, PART_OF_CART};
use crate::server::http::seats::problems::{NOT_ADJACENT, UNITS_ARE_NAMED, UNITS_TAKEN};

pub(crate) fn place_order() -> RouteDoc {
    let lines = json!([{"item": "ticket", "quantity": 2}]);
    RouteDoc::change("holds", "Places, edits or exchanges an order")
        .keyed()
        .body::<OrderRequest>(Required::True)
        .example(json!({"buyer": "ann", "reference": "order-81", "lines": lines}))
        .returns::<HoldBody>(201, "Placed. The routes of holds confirm, ship and end the order.")
        .returns::<HoldBody>(200, "A replay: the order that this key placed for this buyer.")
        .or(&[K::NotFound, K::KeyVoided, K::SaleNotOpen])
        .or(&[UNITS_TAKEN, NOT_ADJACENT, NOT_ADMITTED])
        .or(&[NOT_REPLACEABLE, HOLD_SHIPPED, HOLD_GATHERING, PART_OF_CART])
        .or(&NO_STOCK)
        .or(&ENDED)
}

pub(crate) fn list_orders() -> RouteDoc {
    let reference = "The exact `reference` of the order, or of its confirm.";
    RouteDoc::read("holds", "Finds orders by their reference, newest first")
        .with(parameter("reference", ParameterIn::Query, true, text(), reference))
        .with(query("limit", integer(1, PAGE_ORDERS_MAX.into()), "The page size; 100 by default."))
        .with(cursor())
        .with(consistency())
        .returns::<OrderPage>(200, "A page.")
}

pub(crate) fn read_order_book() -> RouteDoc {
    RouteDoc::read("holds", "Reads the rules of the tenant's orders")
        .with(consistency())
        .returns::<OrderBookBody>(200, "The rules.")
}

pub(crate) fn put_order_book() -> RouteDoc {
    RouteDoc::change("holds", "Changes the rules of the tenant's orders")
        .body::<OrderBookRequest>(Required::True)
        .example(json!({"hold": {"ttl_ms": 900_000}}))
        .returns::<OrderBookBody>(200, "The rules.")
}

pub(crate) fn adjust_items() -> RouteDoc {
    let changes = json!([{"item": "mug/berlin", "delta": -5}, {"item": "mug/lyon", "delta": 5}]);
    RouteDoc::change("items", "Changes the stock of up to 250 items, all or none; needs one shard")
        .keyed()
        .body::<JointAdjustmentRequest>(Required::True)
        .example(json!({"reason": "van 12", "changes": changes}))
        .returns::<JointAdjustmentBody>(200, "Changed.")
        .or(&[K::NotFound, K::StockCommitted])
        .or(&[UNITS_ARE_NAMED])
}
