//! Maps operations to HTTP requests, and responses to outcomes.
//!
//! 2xx is `ok`. A refusal (4xx, or 503, which promises no effect) is `fail`. Any other write that
//! may have reached a node is `info`.

mod orders;

use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use crate::client::{Request, Response, SendError, encode};
use crate::hall;
use crate::history::{Action, Commit, HoldFacts, HoldRow, HoldState, Kind, Value};

/// How an operation ended.
#[derive(Debug, Clone)]
pub(crate) struct Completion {
    pub(crate) kind: Kind,
    pub(crate) value: Value,
    pub(crate) commit: Option<Commit>,
    pub(crate) error: Option<String>,
}

impl Completion {
    /// The hold in the response.
    pub(crate) fn row(&self) -> Option<&HoldRow> {
        self.value.row.as_ref()
    }

    /// Returns whether the operation was refused with this slug.
    pub(crate) fn is(&self, slug: &str) -> bool {
        self.kind == Kind::Fail && self.error.as_deref() == Some(slug)
    }

    /// Returns whether the node was unavailable, so that the request had no effect and may be
    /// retried.
    pub(crate) fn was_unavailable(&self) -> bool {
        let status = self.value.status;
        self.kind == Kind::Fail && (status.is_none() || status == Some(503))
    }
}

/// Builds the request of an operation.
///
/// # Panics
///
/// Panics if a required field is missing, which is a bug in the suite.
pub(crate) fn request(action: Action, input: &Value) -> Request {
    Request { tenant: input.tenant.clone(), ..route(action, input) }
}

fn route(action: Action, input: &Value) -> Request {
    let item = || encode(input.item.as_deref().expect("names an item"));
    let hold = || encode(input.hold.as_deref().expect("names a hold"));
    let key = || input.key.clone().expect("has a key");
    let put = |path, body| Request { method: "PUT", ..post(path, None, body) };
    match action {
        Action::Place if input.is_order() => orders::placement("/v1/orders", input),
        Action::RecordSale => orders::placement("/v1/sales", input),
        Action::Adjust if input.is_order() => orders::joint_adjustment("/v1/adjustments", input),
        Action::Holds if input.item.is_none() => orders::list(input),
        Action::Find => orders::find(input),
        Action::Limits => Request::get("/admin/v1/limits"),
        Action::SetRetention => {
            put("/admin/v1/limits".to_owned(), json!({"sold_retention_ms": input.retention_ms}))
        }
        Action::Change => orders::change(format!("/v1/holds/{}/change", hold()), input),
        Action::OrdersToShip => orders::list_to_ship(input),
        Action::Create => put(format!("/v1/items/{}", item()), definition(input)),
        Action::Section => {
            let body = hall::section(input.seats.expect("is a hall"));
            put(format!("/v1/items/{}/sections/{}", item(), hall::SECTION), body)
        }
        Action::Map => read_request(format!("/v1/items/{}/units?", item()), input),
        Action::Relayout => Request {
            if_match: input.revision,
            ..put(format!("/v1/items/{}/layout", item()), json!({"regions": input.regions}))
        },
        Action::Delete => Request {
            method: "DELETE",
            path: format!("/v1/items/{}?erase_sales=true", item()),
            if_match: input.revision,
            ..Request::default()
        },
        Action::Pause | Action::Resume | Action::Close | Action::Collapse | Action::Cancel => {
            post(format!("/v1/items/{}/{}", item(), action.name()), None, json!({}))
        }
        Action::ReturnSales => orders::bulk_return(&format!("/v1/items/{}/returns", item()), input),
        Action::Move => {
            let body = json!({"from": input.from, "to": input.to, "quantity": input.quantity});
            post(format!("/v1/items/{}/transfers", item()), Some(key()), body)
        }
        Action::Layout => read_request(format!("/v1/items/{}/layout?", item()), input),
        Action::Place => {
            post(format!("/v1/items/{}/holds", item()), Some(key()), placement_body(input))
        }
        Action::Extend | Action::Confirm | Action::Release | Action::Return => {
            let verb = action.name();
            post(
                format!("/v1/holds/{}/{verb}", hold()),
                Some(key()),
                hold_action_body(action, input),
            )
        }
        Action::Ship => {
            let body = present([
                ("shipped", json!(input.shipped)),
                ("line_count", json!(input.line_count)),
                ("unit_count", json!(input.unit_count)),
            ]);
            post(format!("/v1/holds/{}/ship", hold()), None, Json::Object(body))
        }
        Action::Void => end_of_key(format!("/v1/receipts/{}/void", encode(&key())), input),
        Action::RecordRefund => {
            end_of_key(format!("/v1/receipts/{}/refund", encode(&key())), input)
        }
        Action::Receipt => {
            let mut path = format!("/v1/receipts/{}?item={}", encode(&key()), item());
            for (name, value) in [("buyer", &input.buyer), ("region", &input.region)] {
                if let Some(value) = value {
                    path.push_str(&format!("&{name}={}", encode(value)));
                }
            }
            Request::get(path)
        }
        Action::Adjust | Action::Count => Request {
            if_match: input.revision,
            ..post(format!("/v1/items/{}/adjustments", item()), Some(key()), adjustment(input))
        },
        Action::Stock => read_request(format!("/v1/items/{}/availability?", item()), input),
        Action::Audit => read_request(format!("/v1/items/{}/audit?", item()), input),
        Action::Hold => read_request(format!("/v1/holds/{}?", hold()), input),
        Action::Holds => read_request(format!("/v1/holds?item={}&limit=1000&", item()), input),
        Action::Digest
        | Action::Leader
        | Action::FaultStart
        | Action::FaultStop
        | Action::Recovered
        | Action::Majority
        | Action::CaughtUp
        | Action::Ended
        | Action::Operation
        | Action::Members
        | Action::Drained
        | Action::Removed
        | Action::Barred
        | Action::Machine
        | Action::Note => unreachable!("{action:?} is not a client request"),
    }
}

/// Builds one operation of a batch: the body of its single call, with its target and key.
pub(crate) fn batched(action: Action, input: &Value) -> Json {
    let Request { key, body, .. } = route(action, input);
    let mut body = body.expect("a write has a body");
    let target = match &input.hold {
        Some(hold) => ("hold", json!(hold)),
        None => ("item", json!(input.item)),
    };
    let is_order = action == Action::Place && input.is_order();
    let op = if is_order { json!("order") } else { json!(action) };
    let members = present([("op", op), ("key", json!(key)), target]);
    body.as_object_mut().expect("an object").extend(members);
    body
}

fn post(path: String, key: Option<String>, body: Json) -> Request {
    Request { method: "POST", path, key, body: Some(body), ..Request::default() }
}

fn end_of_key(path: String, input: &Value) -> Request {
    let mut body = scope(input);
    body.extend(present([
        ("item", json!(input.item)),
        ("order", json!(input.order)),
        ("final", json!(input.is_final)),
    ]));
    post(path, None, Json::Object(body))
}

fn read_request(mut path: String, input: &Value) -> Request {
    if let Some(consistency) = &input.consistency {
        path.push_str(&format!("consistency={consistency}"));
    }
    let path = path.trim_end_matches(['?', '&']);
    Request::get(path)
}

fn definition(input: &Value) -> Json {
    let ttl = input.ttl_ms.expect("an item has a lifetime of holds");
    let hold = json!({
        "ttl_ms": ttl, "max_ttl_ms": ttl * 4, "max_extends": 3, "max_lifetime_ms": ttl * 16,
    });
    let total = if input.seats.is_some() { Some(0) } else { input.total };
    let mut body = json!({"total": total, "hold": hold});
    let members = body.as_object_mut().expect("an object");
    if let Some(limit) = input.limit {
        members.insert("limit_per_buyer".to_owned(), json!(limit));
    }
    if let Some(max) = input.waiting_max {
        members.insert("waiting".to_owned(), json!({"max": max}));
    }
    if let Some(buckets) = input.buckets {
        members.insert("buckets".to_owned(), json!(buckets));
    }
    if let Some(regions) = &input.regions {
        members.insert("regions".to_owned(), regions.clone());
    }
    let has_regions = input.regions.is_some();
    members.extend(present([
        ("includes", json!(input.includes)),
        ("ships", json!(input.ships)),
        // The checkers take regions for spread ones, each with a limit of its own.
        ("local_regions", json!(input.local_regions.or(has_regions.then_some(false)))),
        ("limit_per_region", json!((has_regions && input.limit.is_some()).then_some(true))),
    ]));
    body
}

/// Collects the members that are not null.
fn present<const N: usize>(members: [(&str, Json); N]) -> Map<String, Json> {
    let members = members.into_iter().filter(|(_, value)| !value.is_null());
    members.map(|(name, value)| (name.to_owned(), value)).collect()
}

fn adjustment(input: &Value) -> Json {
    Json::Object(present([
        ("delta", json!(input.delta)),
        ("region", json!(input.region)),
        ("protect", json!(input.protect)),
        ("on_hand", json!(input.on_hand)),
        ("shipped", json!(input.shipped)),
        ("allowance", json!(input.allowance)),
        ("reason", json!("jepsen")),
    ]))
}

fn scope(input: &Value) -> Map<String, Json> {
    present([("buyer", json!(input.buyer)), ("region", json!(input.region))])
}

/// The body of a placement. The key goes along as the reference, so that lists show it.
fn placement_body(input: &Value) -> Json {
    let mut body = scope(input);
    body.insert("quantity".to_owned(), json!(input.quantity));
    body.insert("reference".to_owned(), json!(input.key));
    body.extend(present([
        ("units", json!(input.units)),
        ("adjacent", json!(input.adjacent)),
        ("lines", json!(input.lines)),
        ("wait_ms", json!(input.wait_ms)),
        ("ttl_ms", json!(input.ttl_ms)),
        ("replaces", json!(input.replaces)),
        ("returns", returns(input)),
        ("confirm", confirm(input)),
    ]));
    Json::Object(body)
}

/// Returns the member `confirm`, which an exchange needs, or null.
fn confirm(input: &Value) -> Json {
    json!(input.returns.as_ref().map(|_| input.confirm == Some(true)))
}

/// Returns the member `returns` of a placement, or null.
fn returns(input: &Value) -> Json {
    let Some(hold) = &input.returns else { return Json::Null };
    Json::Object(present([
        ("hold", json!(hold)),
        ("quantity", json!(input.returned)),
        ("after_shipment", json!(input.after_shipment)),
    ]))
}

fn hold_action_body(action: Action, input: &Value) -> Json {
    let mut body = present([("final", json!(input.is_final))]);
    if let Some(units) = &input.units {
        body.insert("units".to_owned(), json!(units));
    } else if action == Action::Confirm {
        if let Some(quantity) = input.quantity {
            body.insert("quantity".to_owned(), json!(quantity));
        }
        if input.reacquire == Some(true) {
            body.insert("reacquire".to_owned(), json!(true));
        }
    } else if action == Action::Return {
        body = present([
            ("quantity", json!(input.quantity)),
            ("restock", json!(input.restock)),
            ("lines", json!(input.with_lines)),
            ("after_shipment", json!(input.after_shipment)),
        ]);
    }
    Json::Object(body)
}

/// Converts a response or transport error to a completion.
pub(crate) fn completion(
    action: Action,
    input: &Value,
    received: Result<Response, SendError>,
) -> Completion {
    let response = match received {
        Ok(response) => response,
        Err(SendError::NotSent(why)) => return without_answer(Kind::Fail, input, why),
        // An unanswered read has no effect.
        Err(SendError::Unknown(why)) if !action.changes() => {
            return without_answer(Kind::Fail, input, why);
        }
        Err(SendError::Unknown(why)) => return without_answer(Kind::Info, input, why),
    };
    let commit = response.commit.as_deref().and_then(Commit::parse);
    interpret(action, input, response.status, &response.body, response.replayed, commit)
}

fn without_answer(kind: Kind, input: &Value, why: String) -> Completion {
    Completion { kind, value: input.clone(), commit: None, error: Some(why) }
}

/// Interprets one response, or one result of a batch.
pub(crate) fn interpret(
    action: Action,
    input: &Value,
    status: u16,
    body: &Json,
    replayed: bool,
    commit: Option<Commit>,
) -> Completion {
    let mut value = input.clone();
    value.status = Some(status);
    let slug = body["type"].as_str().and_then(|kind| kind.strip_prefix("/problems/"));
    match status {
        200..=299 => match read_output(action, body, &mut value) {
            Ok(()) => {
                value.replayed = replayed.then_some(true);
                Completion { kind: Kind::Ok, value, commit, error: None }
            }
            Err(why) => {
                let error = Some(format!("unreadable response: {why}"));
                Completion { kind: Kind::Info, value, commit: None, error }
            }
        },
        400..=499 | 501 | 503 => {
            // A refused replacement may show its predecessor, which is not the hold of its key.
            value.row = row(&body["hold"]).filter(|row| input.predecessor() != Some(&row.id));
            value.is_stored = body["final"].as_bool().filter(|is_stored| *is_stored);
            value.refused_item =
                body["item"].as_str().filter(|_| input.is_order()).map(str::to_owned);
            let error = slug.map_or_else(|| format!("status {status}"), str::to_owned);
            Completion { kind: Kind::Fail, value, commit, error: Some(error) }
        }
        _ => {
            let error = slug.map_or_else(|| format!("status {status}"), str::to_owned);
            let kind = if action.changes() { Kind::Info } else { Kind::Fail };
            Completion { kind, value, commit: None, error: Some(error) }
        }
    }
}

fn read_output(action: Action, body: &Json, value: &mut Value) -> Result<(), String> {
    let number = |name: &str| body[name].as_u64().ok_or(format!("no number `{name}`"));
    match action {
        Action::Create => {
            value.number = Some(number("number")?);
            value.revision = body["revision"].as_u64();
            value.home_shard = body["layout"]["home_shard"].as_u64();
        }
        Action::Place
        | Action::Extend
        | Action::Confirm
        | Action::Release
        | Action::Return
        | Action::Ship
        | Action::Change
        | Action::RecordSale
        | Action::Hold => {
            value.row = Some(row(body).ok_or("no hold")?);
        }
        Action::Void | Action::RecordRefund | Action::Receipt => {
            value.receipt = Some(body["state"].as_str().ok_or("no state")?.to_owned());
            value.row = row(&body["hold"]);
        }
        Action::Section => value.seats = Some(number("units")?),
        Action::Map => {
            let map = body["sections"][hall::SECTION].as_str().and_then(hall::decode_map);
            value.map = Some(map.ok_or("no map")?);
        }
        Action::Delete => value.number = Some(number("number")?),
        Action::Move => value.sent = Some(number("sent")?),
        Action::Pause | Action::Resume | Action::Close | Action::Collapse | Action::Cancel => {
            value.revision = Some(number("revision")?)
        }
        Action::Relayout | Action::Layout => {
            value.revision = Some(number("revision")?);
            value.layout = Some(Box::deserialize(body).map_err(|error| error.to_string())?);
        }
        Action::Adjust if value.is_order() => {}
        Action::Adjust | Action::Count => value.total = Some(number("total")?),
        Action::Stock | Action::Audit => {
            value.available = Some(number("available")?);
            value.held = Some(number("held")?);
            value.sold = Some(number("sold")?);
            value.in_transit = Some(number("in_transit")?);
            value.total = Some(number("total")?);
            if action == Action::Audit {
                value.written_off = Some(number("written_off")?);
                value.excess = body["excess"].as_u64();
                value.conserved = Some(body["conserved"].as_bool().ok_or("no `conserved`")?);
                let broken = body["broken"].as_array().filter(|broken| !broken.is_empty());
                value.note = broken.map(|broken| Json::Array(broken.clone()).to_string());
            } else {
                value.revision = body["revision"].as_u64();
                value.shipped = body["shipped"].as_u64();
                value.on_hand = body["on_hand"].as_i64();
                value.allowance = body["allowance"].as_i64();
                value.short = body["short"].as_u64();
            }
        }
        Action::ReturnSales => {
            value.sales = Some(Vec::deserialize(&body["sales"]).map_err(|it| it.to_string())?);
            value.note = body["next_cursor"].as_str().map(str::to_owned);
        }
        Action::Limits => {
            let shards = body["shards"].as_array().ok_or("no shards")?;
            let each = |name: &'static str| shards.iter().filter_map(move |it| it[name].as_u64());
            value.retention_ms = each("sold_retention_ms").max();
            value.filed = Some(each("filed").sum());
            value.volumes = Some(each("volumes").sum());
        }
        Action::Holds | Action::OrdersToShip | Action::Find => {
            let member = if action == Action::Holds { "holds" } else { "orders" };
            let list = body[member].as_array().ok_or("no list")?;
            // The lists of the items have the lines of a buyer's orders.
            let list = list.iter().filter(|hold| !value.is_order() || hold["order"] == true);
            let rows: Option<Vec<HoldRow>> = list.map(row).collect();
            value.rows = Some(rows.ok_or("a hold that cannot be read")?);
            value.note = body["next_cursor"].as_str().map(str::to_owned);
        }
        Action::Digest
        | Action::Leader
        | Action::FaultStart
        | Action::FaultStop
        | Action::Recovered
        | Action::Majority
        | Action::CaughtUp
        | Action::Ended
        | Action::Operation
        | Action::Members
        | Action::Drained
        | Action::Removed
        | Action::Barred
        | Action::Machine
        | Action::SetRetention
        | Action::Note => {}
    }
    Ok(())
}

/// Reads a hold.
pub(crate) fn row(body: &Json) -> Option<HoldRow> {
    let text = |name: &str| body[name].as_str().map(str::to_owned);
    let state = match body["state"].as_str()? {
        "waiting" => HoldState::Waiting,
        "held" => HoldState::Held,
        "sold" => HoldState::Sold,
        "released" => HoldState::Released,
        "expired" => HoldState::Expired,
        "returned" => HoldState::Returned,
        _ => return None,
    };
    Some(HoldRow {
        id: text("id")?,
        state,
        quantity: body["quantity"].as_u64()?,
        sold: body["sold"].as_u64()?,
        buyer: text("buyer"),
        region: text("region")?,
        reference: text("reference"),
        placed_at: unix_ms(&body["placed_at"])?,
        expires_at: unix_ms(&body["expires_at"])?,
        revision: body["revision"].as_u64()?,
        facts: Box::new(HoldFacts {
            offered_ms: unix_ms(&body["offered_at"]),
            ..HoldFacts::deserialize(body).ok()?
        }),
    })
}

/// Reads an RFC 3339 time as ms since 1970.
pub(crate) fn unix_ms(text: &Json) -> Option<u64> {
    let stamp: jiff::Timestamp = text.as_str()?.parse().ok()?;
    u64::try_from(stamp.as_millisecond()).ok()
}
