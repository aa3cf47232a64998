//! The requests of orders. Calls on an order's id are those of a hold.

use serde_json::{Value as Json, json};

use super::{post, present, read_request, returns};
use crate::client::{Request, encode};
use crate::history::Value;

/// Places or records an order. The key goes along as the reference, so that lists show it.
pub(super) fn placement(path: &str, input: &Value) -> Request {
    let line = |line: &Value| {
        let Value { item, locations, quantity, region, .. } = line;
        present([
            ("item", json!(item)),
            ("from", json!(locations)),
            ("quantity", json!(quantity)),
            ("region", json!(region)),
        ])
    };
    let body = present([
        ("buyer", json!(input.buyer)),
        ("reference", json!(input.key)),
        ("lines", input.lines.iter().flatten().map(line).collect()),
        ("ttl_ms", json!(input.ttl_ms)),
        ("replaces", json!(input.replaces)),
        ("returns", returns(input)),
        ("confirm", super::confirm(input)),
        ("pay_within_ms", json!(input.pay_within_ms)),
        ("reacquire", json!(input.reacquire)),
    ]);
    post(path.to_owned(), input.key.clone(), Json::Object(body))
}

/// Changes a paid order. The key goes along as the reference of each new line.
pub(super) fn change(path: String, input: &Value) -> Request {
    let line = |it: &Value| {
        present([
            ("item", json!(it.item)),
            ("quantity", json!(it.quantity)),
            ("region", json!(it.region)),
            ("reference", json!(input.key)),
        ])
    };
    let body = present([
        ("returns", json!(input.taken_back)),
        ("lines", input.lines.iter().flatten().map(line).collect()),
        ("final", json!(input.is_final == Some(true))),
    ]);
    post(path, input.key.clone(), Json::Object(body))
}

pub(super) fn joint_adjustment(path: &str, input: &Value) -> Request {
    let body = present([
        ("changes", json!(input.lines)),
        ("reason", json!("jepsen")),
        ("final", json!(input.is_final)),
    ]);
    post(path.to_owned(), input.key.clone(), Json::Object(body))
}

/// Lists one page of a buyer's holds.
pub(super) fn list(input: &Value) -> Request {
    let buyer = encode(input.buyer.as_deref().expect("names a buyer"));
    page(&format!("/v1/holds?buyer={buyer}&limit=1000"), input)
}

pub(super) fn find(input: &Value) -> Request {
    let reference = encode(input.basket.as_deref().expect("names an order"));
    page(&format!("/v1/orders?reference={reference}"), input)
}

pub(super) fn list_to_ship(input: &Value) -> Request {
    let limit = input.page_size.expect("has a page size");
    page(&format!("/v1/orders?unshipped=true&limit={limit}"), input)
}

/// Returns one page of a cancelled item's sales.
pub(super) fn bulk_return(path: &str, input: &Value) -> Request {
    let limit = input.page_size.expect("has a page size");
    post(page(&format!("{path}?limit={limit}"), input).path, None, json!({}))
}

fn page(path: &str, input: &Value) -> Request {
    let cursor = input.cursor.as_deref().map(|cursor| format!("cursor={}&", encode(cursor)));
    let cursor = cursor.unwrap_or_default();
    read_request(format!("{path}&{cursor}"), input)
}
