//! A shop's calls on paid orders, and a short notation for their lines.

use serde_json::{Value, json};

use crate::access::{BATCH, call};
use crate::harness::{Answer, Fleet, SOON, hold_path, verb_path, wait_for};
use crate::orders::with;

/// Turns `mug=2 cap` into a list of lines or returns.
pub(crate) fn units(words: &str) -> Vec<Value> {
    let line = |word: &str| {
        let (item, quantity) = word.split_once('=').unwrap_or((word, "1"));
        json!({"item": item, "quantity": quantity.parse::<u64>().expect("a number")})
    };
    words.split_whitespace().map(line).collect()
}

/// Returns the body of a change.
pub(crate) fn swap(returns: &str, lines: &str) -> Value {
    json!({"returns": units(returns), "lines": units(lines)})
}

/// Shows each line of an order as `item sold/to_ship`. A bundle's part begins with `+`.
pub(crate) fn lines_of(order: &Value) -> String {
    let show = |line: &Value| {
        let (item, is_part) = (line["item"].as_str().expect("an item"), line["included"] == true);
        format!("{}{item} {}/{}", if is_part { "+" } else { "" }, line["sold"], line["to_ship"])
    };
    let lines = order["lines"].as_array().unwrap_or_else(|| panic!("no lines: {order}"));
    Vec::from_iter(lines.iter().map(show)).join(", ")
}

/// Checks some members of an object. A `null` stands for an absent member.
#[track_caller]
pub(crate) fn has(object: &Value, expected: Value) {
    let names = expected.as_object().expect("an object").keys();
    let shown: Value = names.map(|name| (name.clone(), object[name].clone())).collect();
    assert_eq!(shown, expected, "{object}");
}

/// Checks the beginning of an answer's status, followed by its invalid field or its problem.
#[track_caller]
pub(crate) fn says(answer: Answer, expected: &str) -> Value {
    let cause = answer.body["errors"][0]["field"].as_str().unwrap_or(answer.slug());
    let shown = format!("{} {cause}", answer.status);
    assert!(shown.starts_with(expected), "{shown}, not {expected}: {}", answer.text);
    answer.body
}

fn fresh_key() -> String {
    format!("k{}", rand::random::<u64>())
}

fn id_of(hold: &Value) -> &str {
    hold["id"].as_str().unwrap_or_else(|| panic!("no hold: {hold}"))
}

/// One tenant's calls to one node.
#[derive(Clone, Copy)]
pub(crate) struct Clerk<'a> {
    pub(crate) fleet: &'a Fleet,
    pub(crate) tenant: &'a str,
    pub(crate) token: &'a str,
    pub(crate) node: usize,
    /// Whether changes, shipments and returns go in batches.
    pub(crate) is_batched: bool,
}

impl<'a> Clerk<'a> {
    pub(crate) fn of(fleet: &'a Fleet, tenant: &'a str) -> Clerk<'a> {
        Clerk { fleet, tenant, token: "", node: 1, is_batched: false }
    }

    /// Repeats a request until it is decided. An operator's pause is a decision. The result of a
    /// batch takes the form of a single call's answer.
    pub(crate) async fn send(self, line: &str, key: &str, body: Value) -> Answer {
        let request = call(self.token, line).header("Holdfast-Tenant", self.tenant).key(key);
        let request = if body.is_null() { request } else { request.json(body) };
        Box::pin(wait_for(line, SOON, async || {
            let mut answer = request.on(&mut self.fleet.caller(self.node)).await;
            if let Some(mut result) = answer.body.get("results").map(|all| all[0].clone()) {
                answer.status = serde_json::from_value(result["status"].take()).expect("a status");
                answer.body = result[if answer.status < 300 { "hold" } else { "problem" }].take();
            }
            let is_open = matches!(answer.status, 503 | 504) && answer.body["reason"] != "operator";
            if is_open { Err(answer.text) } else { Ok(answer) }
        }))
        .await
    }

    /// Sends a request that must succeed, with a fresh key.
    pub(crate) async fn grant(self, line: &str, body: Value) -> Value {
        says(self.send(line, &fresh_key(), body).await, "20")
    }

    /// Makes a linearizable read.
    pub(crate) async fn read(self, path: &str) -> Value {
        let separator = if path.contains('?') { '&' } else { '?' };
        self.grant(&format!("GET {path}{separator}consistency=linearizable"), Value::Null).await
    }

    pub(crate) async fn define(self, item: &str, rules: Value) -> Value {
        self.grant(&format!("PUT /v1/items/{item}"), rules).await
    }

    /// Creates items with these totals. `card` and `ticket` never ship.
    pub(crate) async fn stock(self, totals: &str) {
        for line in units(totals) {
            let item = line["item"].as_str().expect("an item");
            let ships = !["card", "ticket"].contains(&item);
            self.define(item, json!({"total": line["quantity"], "ships": ships})).await;
        }
    }

    /// Creates `hall` with the seats from `a.1`.
    pub(crate) async fn build_hall(self, seats: u64) {
        self.stock("hall=0").await;
        self.define("hall/sections/a", json!({"rows": [{"numbers": [1, seats]}]})).await;
    }

    pub(crate) async fn deliver(self, item: &str, units: u64) {
        let line = format!("POST /v1/items/{item}/adjustments");
        self.grant(&line, json!({"delta": units, "reason": "van"})).await;
    }

    pub(crate) async fn figures(self, item: &str) -> Value {
        self.read(&format!("/v1/items/{item}/availability")).await
    }

    /// Checks the sold units of some items.
    pub(crate) async fn has_sold(self, sold: &str) {
        for line in units(sold) {
            let figures = self.figures(line["item"].as_str().expect("an item")).await;
            has(&figures, json!({"sold": line["quantity"]}));
        }
    }

    /// Places an order of Ann. Its number is also its key.
    pub(crate) async fn place(self, number: &str, lines: &str) -> Answer {
        let body = json!({"buyer": "ann", "reference": number, "lines": units(lines)});
        self.send("POST /v1/orders", number, body).await
    }

    pub(crate) async fn sell(self, number: &str, lines: &str) -> Value {
        self.does(&says(self.place(number, lines).await, "20"), "confirm", json!({})).await
    }

    /// Lets Eve wait for one unit.
    pub(crate) async fn join_list(self, item: &str) -> Value {
        let wait = json!({"buyer": "eve", "quantity": 1, "wait_ms": 600_000});
        says(self.send(&format!("POST /v1/items/{item}/holds"), &fresh_key(), wait).await, "202")
    }

    pub(crate) async fn act(self, hold: &Value, verb: &str, key: &str, body: Value) -> Answer {
        if !self.is_batched || verb == "confirm" {
            return self.send(&format!("POST {}", verb_path(id_of(hold), verb)), key, body).await;
        }
        let mut operation = with(body, json!({"op": verb, "hold": hold["id"]}));
        if verb != "ship" {
            operation["key"] = json!(key);
        }
        self.send(BATCH, key, json!({"operations": [operation]})).await
    }

    /// Sends a verb that must succeed, with a fresh key.
    pub(crate) async fn does(self, hold: &Value, verb: &str, body: Value) -> Value {
        says(self.act(hold, verb, &fresh_key(), body).await, "200")
    }

    /// Ships an order with the counts that it has now.
    pub(crate) async fn ships(self, order: &Value) -> Value {
        let now = self.reread(order).await;
        let counts = json!({"line_count": now["line_count"], "unit_count": now["unit_count"]});
        self.does(order, "ship", counts).await
    }

    /// Checks that a verb gets a problem, as for [`says`], and leaves the hold as it was.
    pub(crate) async fn fails(self, hold: &Value, verb: &str, body: Value, why: &str) -> Value {
        let state = async || {
            let now = self.reread(hold).await;
            (now["state"].clone(), now["changes"].clone(), now.get("lines").map(|_| lines_of(&now)))
        };
        let before = state().await;
        let problem = says(self.act(hold, verb, &fresh_key(), body).await, why);
        assert_eq!(state().await, before, "{problem}");
        problem
    }

    pub(crate) async fn reread(self, hold: &Value) -> Value {
        self.read(&hold_path(id_of(hold))).await
    }

    /// Returns the present lines of an order, as [`lines_of`] shows them. Checks that the list of
    /// orders to ship has the order exactly if a line has units to send.
    pub(crate) async fn lines(self, order: &Value) -> String {
        let now = self.reread(order).await;
        let is_due = now["lines"].as_array().into_iter().flatten().any(|it| it["to_ship"] != 0);
        let listed = self.to_ship(100).await.into_iter().find(|it| it["id"] == now["id"]);
        assert_eq!(listed.as_ref().map(lines_of), is_due.then(|| lines_of(&now)), "{now}");
        lines_of(&now)
    }

    /// Reads all pages of the orders to ship.
    pub(crate) async fn to_ship(self, limit: usize) -> Vec<Value> {
        self.pages("/v1/orders?unshipped=true&", "orders", limit).await
    }

    /// Reads all pages of a buyer's holds.
    pub(crate) async fn holds_of(self, buyer: &str, limit: usize) -> Vec<Value> {
        self.pages(&format!("/v1/holds?buyer={buyer}&"), "holds", limit).await
    }

    /// Joins the lists `member` of all pages. The path ends with `?` or `&`.
    pub(crate) async fn pages(self, path: &str, member: &str, limit: usize) -> Vec<Value> {
        let (mut all, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.read(&format!("{path}limit={limit}{cursor}")).await;
            let list = page[member].as_array().expect("a list");
            assert!(list.len() <= limit, "{page}");
            all.extend_from_slice(list);
            let Some(next) = page["next_cursor"].as_str() else { return all };
            cursor = format!("&cursor={next}");
        }
    }
}
