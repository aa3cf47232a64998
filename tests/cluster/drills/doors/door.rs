//! The doors: how each turns wishes into requests, and its answers into verdicts.
//!
//! A *wish* is a JSON object with the fields of a placement and these members: `item`, `key`,
//! `token` and `tenant`, and for a reacquire `hold` and the further fields of its `confirm`. For a
//! change, `hold` is a paid order. With `paid` a wish records a paid sale. A *verdict* is a
//! problem, or has the `type` `granted` or `waiting`.

use serde_json::{Value, json};

use super::merged;
use crate::access::{BATCH, Call, call};
use crate::harness::Answer;

/// The other item of a whole cart. It has no rules, and enough stock.
pub(super) const SPARE: &str = "spare";
/// As [`SPARE`], with two regions, so that its carts gather their lines step by step.
pub(super) const SPREAD_SPARE: &str = "spread-spare";

/// A way to take stock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Single,
    /// The only operation of a batch.
    PlainBatch,
    GeneralBatch,
    /// Several placements in one batch: the plain parser's template, and the ledger's packed path.
    PlainRun,
    GeneralRun,
    /// The item in the path of a cart.
    CartsOwn,
    Line,
    /// The only line of an order.
    Order,
    BatchedOrder,
    /// The only new line of a paid order's change.
    Change,
    BatchedChange,
    Reacquire,
    BatchedReacquire,
    /// The reacquire of an order.
    LateOrder,
    /// A placement with `wait_ms`.
    Wait,
    BatchedWait,
}

use Way::*;

/// Waits come last, because a waiting hold changes the answers of the other doors.
pub(super) const WAYS: [Way; 16] = [
    Single,
    PlainBatch,
    GeneralBatch,
    PlainRun,
    GeneralRun,
    CartsOwn,
    Line,
    Order,
    BatchedOrder,
    Change,
    BatchedChange,
    Reacquire,
    BatchedReacquire,
    LateOrder,
    Wait,
    BatchedWait,
];
pub(super) const RUNS: &[Way] = &[PlainRun, GeneralRun];
pub(super) const CARTS: &[Way] = &[CartsOwn, Line, Order, BatchedOrder];
pub(super) const ORDERS: &[Way] = &[Order, BatchedOrder];
pub(super) const CHANGES: &[Way] = &[Change, BatchedChange];
pub(super) const REACQUIRES: &[Way] = &[Reacquire, BatchedReacquire, LateOrder];
pub(super) const WAITS: &[Way] = &[Wait, BatchedWait];
pub(super) const KEY_IN_HEADER: &[Way] =
    &[Single, CartsOwn, Line, Order, Change, Reacquire, LateOrder, Wait];
pub(super) const ITEM_IN_PATH: &[Way] = &[Single, CartsOwn, Wait];

pub(super) fn all_but(ways: &[Way]) -> Vec<Way> {
    WAYS.into_iter().filter(|way| !ways.contains(way)).collect()
}

/// A way, and the node that gets the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Door {
    pub(super) way: Way,
    pub(super) is_forwarded: bool,
    /// The other item of a cart.
    pub(super) spare: &'static str,
}

/// A request, and the parser that must read it if it is a batch.
pub(super) struct Knock {
    pub(super) call: Call,
    pub(super) parser: Option<&'static str>,
}

impl Door {
    pub(super) fn all() -> impl Iterator<Item = Door> {
        let both = |way| [false, true].map(|is_forwarded| Door { way, is_forwarded, spare: SPARE });
        let by_steps = |&way| Door { way, is_forwarded: true, spare: SPREAD_SPARE };
        [CartsOwn, Line].iter().map(by_steps).chain(WAYS.into_iter().flat_map(both))
    }

    /// Returns whether the door sends all its wishes in one request.
    pub(super) fn is_run(self) -> bool {
        RUNS.contains(&self.way)
    }

    /// Returns the fewest wishes that pass the door as it is meant.
    pub(super) fn width(self) -> usize {
        if self.is_run() { 2 } else { 1 }
    }

    /// Builds one request. It has the credentials of the last wish.
    pub(super) fn knock(self, wishes: &[Value]) -> Knock {
        let wish = wishes.last().expect("a wish");
        let wait = json!({"wait_ms": 600_000});
        let placing = |item: &str, body: Value| {
            let route = if wish["paid"] == true { "sales" } else { "holds" };
            let line = format!("POST /v1/items/{}/{route}", encoded(item));
            Knock { call: signed(wish, &line).key(text(wish, "key")).json(body), parser: None }
        };
        let batch = |operation: &dyn Fn(&Value) -> Value| {
            let operations: Vec<Value> = wishes.iter().map(operation).collect();
            let parser = if operations.iter().all(is_plain) { "plain" } else { "general" };
            let call = signed(wish, BATCH).json(json!({"operations": operations}));
            Knock { call, parser: Some(parser) }
        };
        let (item, fields) = (text(wish, "item"), fields_of(wish));
        match self.way {
            Single => placing(item, fields),
            Wait => placing(item, merged(wait, &fields)),
            PlainBatch | PlainRun => batch(&place_operation),
            GeneralBatch | GeneralRun => batch(&|wish| {
                // Only the general parser knows this member, and a `null` changes nothing.
                let mut operation = place_operation(wish);
                operation["row"] = wish["row"].clone();
                operation
            }),
            BatchedWait => batch(&|wish| merged(wait.clone(), &place_operation(wish))),
            CartsOwn => {
                let lines = json!({"lines": [{"item": self.spare, "quantity": 1}]});
                placing(item, merged(fields, &lines))
            }
            Line => {
                let line = merged(fields, &json!({"item": item, "buyer": null}));
                placing(self.spare, json!({"buyer": wish["buyer"], "quantity": 1, "lines": [line]}))
            }
            Order => {
                let line = if wish["paid"] == true { "POST /v1/sales" } else { "POST /v1/orders" };
                let call = signed(wish, line).key(text(wish, "key")).json(order_of(wish));
                Knock { call, parser: None }
            }
            BatchedOrder => batch(&|wish| {
                let op = if wish["paid"] == true { "sale" } else { "order" };
                let operation = json!({"op": op, "order": wish["paid"], "key": wish["key"]});
                merged(order_of(wish), &operation)
            }),
            Change => {
                let line = format!("POST /v1/holds/{}/change", text(wish, "hold"));
                let call = signed(wish, &line).key(text(wish, "key")).json(change_of(wish));
                Knock { call, parser: None }
            }
            BatchedChange => batch(&|wish| {
                let operation = json!({"op": "change", "hold": wish["hold"], "key": wish["key"]});
                merged(operation, &change_of(wish))
            }),
            Reacquire | LateOrder => {
                let line = format!("POST /v1/holds/{}/confirm", text(wish, "hold"));
                let call = signed(wish, &line).key(text(wish, "key")).json(confirm_of(wish));
                Knock { call, parser: None }
            }
            BatchedReacquire => batch(&|wish| {
                let operation = json!({"op": "confirm", "hold": wish["hold"], "key": wish["key"]});
                merged(operation, &confirm_of(wish))
            }),
        }
    }

    /// Returns the verdicts in the answer to `count` wishes.
    pub(super) fn verdicts(self, answer: &Answer, count: usize) -> Vec<Value> {
        let Some(results) = answer.body["results"].as_array() else {
            return vec![self.verdict(answer.status.into(), &answer.body); count];
        };
        assert_eq!(results.len(), count, "{}", answer.text);
        let status = |result: &Value| result["status"].as_u64().expect("a status");
        results.iter().map(|result| self.verdict(status(result), &result["problem"])).collect()
    }

    fn verdict(self, status: u64, problem: &Value) -> Value {
        let Some(slug) = text(problem, "type").strip_prefix("/problems/") else {
            let keeps_id = REACQUIRES.contains(&self.way) || CHANGES.contains(&self.way);
            let grant = if keeps_id { 200 } else { 201 };
            return match status {
                202 => super::waiting(),
                status if status == grant => super::granted(),
                status => json!({"status": status}),
            };
        };
        let mut verdict = merged(problem.clone(), &json!({"status": status, "type": slug}));
        if let Some(field) = problem["errors"][0]["field"].as_str() {
            verdict["field"] = field.trim_start_matches("lines.0.").into();
        }
        verdict
    }
}

fn text<'a>(object: &'a Value, member: &str) -> &'a str {
    object[member].as_str().unwrap_or_default()
}

/// Starts a request with the token and the tenant of a wish.
pub(super) fn signed(wish: &Value, line: &str) -> Call {
    let call = call(text(wish, "token"), line);
    match wish["tenant"].as_str() {
        Some(tenant) => call.header("Holdfast-Tenant", tenant),
        None => call,
    }
}

/// Writes a name as a segment of a path.
pub(super) fn encoded(name: &str) -> String {
    name.bytes().map(percent_encoding::percent_encode_byte).collect()
}

/// Returns the fields of a wish's placement.
fn fields_of(wish: &Value) -> Value {
    let others = ["item", "key", "token", "tenant", "hold", "confirm", "paid"];
    let fields = merged(wish.clone(), &Value::from_iter(others.map(|name| (name, Value::Null))));
    // An exchange is only held.
    merged(fields, &json!({"confirm": wish["returns"].is_object().then_some(false)}))
}

/// Returns the body of an order whose only line is the wish.
fn order_of(wish: &Value) -> Value {
    let mut line = merged(fields_of(wish), &json!({"item": wish["item"]}));
    let own =
        ["buyer", "ttl_ms", "replaces", "returns", "confirm"].map(|name| (name, line[name].take()));
    merged(json!({"lines": [merged(line, &json!({}))]}), &Value::from_iter(own))
}

fn change_of(wish: &Value) -> Value {
    merged(order_of(wish), &json!({"buyer": null}))
}

fn place_operation(wish: &Value) -> Value {
    let op = if wish["paid"] == true { "sale" } else { "place" };
    merged(fields_of(wish), &json!({"op": op, "item": wish["item"], "key": wish["key"]}))
}

fn confirm_of(wish: &Value) -> Value {
    merged(json!({"reacquire": true}), wish.get("confirm").unwrap_or(&json!({})))
}

/// Returns whether the plain parser must take an operation. It leaves every refusal to the other.
fn is_plain(operation: &Value) -> bool {
    let is_text = |text: &str| {
        let is_special = |it: char| it.is_control() || matches!(it, '"' | '\\');
        (1..=128).contains(&text.len()) && !text.contains(is_special)
    };
    let is_id = |id: &str| is_text(id) && id.is_ascii() && !id.contains('/') && id.trim() == id;
    let is_up_to = |value: &Value, max| value.as_u64().is_some_and(|it| (1..=max).contains(&it));
    operation.as_object().expect("an object").iter().all(|(name, value)| match name.as_str() {
        "op" => value == "place",
        "item" | "key" | "buyer" | "region" => value.as_str().is_some_and(is_id),
        "reference" => value.as_str().is_some_and(is_text),
        "quantity" => is_up_to(value, (1 << 53) - 1),
        "ttl_ms" => is_up_to(value, 366 * 86_400_000),
        _ => false,
    })
}
