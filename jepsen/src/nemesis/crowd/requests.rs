//! The requests of a crowd: single holds, orders and batches, each for one unit of its item.

use serde_json::{Value as Json, json};

use crate::client::Request;
use crate::history::{Action, Value};
use crate::wire;

/// The crowd's item, and also its only buyer.
pub(super) const ITEM: &str = "crowd";
/// The placements of a batch, which costs a node much more than it costs its sender.
const BATCH_SIZE: u64 = 10;

/// Builds the request of a caller, whose number decides the kind.
pub(super) fn request(caller: u64, key: &str, has_orders: bool) -> Request {
    match caller % 4 {
        0 => batch(key),
        1 if has_orders => wire::request(Action::Place, &order(key)),
        _ => wire::request(Action::Place, &hold(key)),
    }
}

fn line() -> Value {
    Value { item: Some(ITEM.to_owned()), quantity: Some(1), ..Value::default() }
}

fn hold(key: &str) -> Value {
    Value { key: Some(key.to_owned()), buyer: Some(ITEM.to_owned()), ..line() }
}

fn order(key: &str) -> Value {
    Value { order: Some(true), lines: Some(vec![line()]), ..hold(key) }
}

fn batch(key: &str) -> Request {
    let placement = |at| wire::batched(Action::Place, &hold(&format!("{key}-{at}")));
    let operations: Json = (0..BATCH_SIZE).map(placement).collect();
    let body = Some(json!({"operations": operations}));
    Request { method: "POST", body, ..Request::get("/v1/holds:batch") }
}
