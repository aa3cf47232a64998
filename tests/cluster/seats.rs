//! Distinct items over HTTP, on real processes.

use serde_json::{Value, json};

use crate::access::{self, Call, OPERATOR};
use crate::harness::{Answer, Fleet, Plan, SOON, place_line, wait_for};

/// Builds a call. `~` in its path stands for the item.
fn call(line: &str) -> Call {
    access::call(OPERATOR, &line.replace('~', "/v1/items/concert"))
}

fn place(key: &str, body: Value) -> Call {
    call("POST ~/holds").key(key).json(body)
}

fn finish(hold: &Value, verb: &str, body: Value) -> Call {
    let id = hold["id"].as_str().expect("a hold");
    call(&format!("POST /v1/holds/{id}/{verb}")).key(verb).json(body)
}

/// Starts a cluster that sells `examples/hall.json`. Returns it and a node that does not lead the
/// item, if there is one.
async fn concert(nodes: usize) -> (Fleet, usize) {
    let fleet = access::secured(Plan::new(nodes, 2).by_item().calm()).await;
    let item = call("PUT ~").json(json!({"total": 0})).gets(201, &fleet, 1).await;
    let leader: usize = item.header("holdfast-leader").and_then(|id| id.parse().ok()).expect("id");
    let hall: Value = serde_json::from_str(include_str!("../../examples/hall.json")).expect("JSON");
    for section in hall["sections"].as_array().expect("sections") {
        let name = section["section"].as_str().expect("a name");
        let put = call(&format!("PUT ~/sections/{name}")).json(section.clone());
        assert_eq!(put.gets(201, &fleet, 1).await.body["rows"], section["rows"]);
    }
    (fleet, 1 + leader % nodes)
}

fn units(answer: &Answer) -> Value {
    json!([answer.body["units"], answer.body["adjacent"]])
}

#[tokio::test]
async fn hall_is_sold_out_through_a_follower() {
    let (fleet, node) = concert(3).await;
    let gets = async |status, call: Call| call.gets(status, &fleet, node).await;
    let first = gets(200, call("GET ~/units?consistency=leader")).await;
    assert_eq!(
        first.body["sections"],
        json!({"stalls": "AAAMAAAA", "balcony": "AAAA", "box": "AA"})
    );
    let named = json!({"buyer": "ann", "units": ["box.2", "box.1"], "reference": "r"});
    let ann = gets(201, place("ann", named.clone())).await;
    assert_eq!((units(&ann), ann.text_of("reference")), (json!([["box.1", "box.2"], true]), "r"));
    assert_eq!(units(&gets(200, place("ann", named)).await), units(&ann));
    let taken = gets(409, place("k", json!({"units": ["box.2", "box.3"]}))).await;
    assert_eq!((taken.slug(), &taken.body["units"]), ("units-taken", &json!(["box.2"])));
    gets(200, finish(&ann.body, "confirm", json!({"units": ["box.2"]}))).await;
    let holder = gets(200, call("GET /v1/holds?item=concert&unit=box.2")).await;
    assert_eq!(holder.body["holds"][0]["buyer"], "ann");

    let since = format!("GET ~/units?since={}", first.text_of("revision"));
    let map = gets(200, call(&since)).await;
    assert_eq!((&map.body["full"], &map.body["sections"]), (&json!(false), &json!({"box": "IA"})));
    gets(304, call(&since).header("If-None-Match", map.header("etag").expect("a tag"))).await;

    let silver = |quantity, adjacent| {
        place("k", json!({"quantity": quantity, "category": "silver", "adjacent": adjacent}))
    };
    assert_eq!(gets(409, silver(7, true)).await.slug(), "not-adjacent");
    assert_eq!(gets(409, silver(13, false)).await.body["available_hint"], 12);
    assert_eq!(gets(201, silver(12, false)).await.body["adjacent"], false);
    let operations = json!([
        {"op": "place", "item": "concert", "key": "a", "units": ["box.4"]},
        {"op": "place", "item": "concert", "key": "b", "units": ["stalls.B.1"]},
        {"op": "place", "item": "concert", "key": "c", "quantity": 2},
        {"op": "return", "hold": ann.body["id"], "key": "d", "units": ["box.2"]},
    ]);
    let batch =
        gets(200, call("POST /v1/holds:batch").json(json!({"operations": operations}))).await;
    let results = &batch.body["results"];
    assert_eq!(results[0]["hold"]["units"], json!(["box.4"]));
    assert_eq!(results[1]["problem"]["units"], json!(["stalls.B.1"]));
    assert_eq!(results[2]["hold"]["units"], json!(["stalls.A.5", "stalls.A.6"]));
    assert_eq!(results[3]["hold"]["state"], "returned");

    gets(201, place("rest", json!({"quantity": 22}))).await;
    assert_eq!(gets(409, place("late", json!({"quantity": 1}))).await.slug(), "sold-out");
    let stock = gets(200, call("GET ~/availability?consistency=leader")).await;
    assert_eq!(["total", "held", "earmarked"].map(|name| stock.number_of(name)), [38, 37, 1]);
    assert_eq!(gets(200, call("GET ~/audit")).await.body["conserved"], true);
}

#[tokio::test]
async fn section_changes_only_at_the_revision_that_was_read() {
    let (fleet, node) = concert(1).await;
    let gets = async |status, call: Call| call.gets(status, &fleet, node).await;
    let tag = |answer: &Answer| answer.header("etag").expect("a tag").to_owned();
    let all = tag(&gets(200, call("GET ~/sections")).await);
    let read = gets(200, call("GET ~/sections/box")).await;
    let put = |body: &Value| call("PUT ~/sections/box").json(body.clone());
    gets(200, put(&read.body)).await;
    gets(304, call("GET ~/sections").header("If-None-Match", &all)).await;
    let codes = json!({"resale": false, "rows": [{"numbers": [1, 4]}]});
    gets(428, put(&codes)).await;
    gets(428, put(&codes).header("If-Match", "*")).await;
    gets(200, put(&codes).header("If-Match", &tag(&read))).await;
    gets(412, put(&read.body).header("If-Match", &tag(&read))).await;
    gets(200, call("GET ~/sections").header("If-None-Match", &all)).await;
    let hold = gets(201, place("k", json!({"units": ["box.3"]}))).await;
    gets(200, finish(&hold.body, "confirm", json!({}))).await;
    gets(200, finish(&hold.body, "return", json!({}))).await;
    assert_eq!(gets(200, put(&codes)).await.body["blocked"], json!(["3"]));
    for change in [
        call("POST ~/adjustments").json(json!({"delta": -1, "reason": "r"})),
        call("POST ~/transfers").json(json!({"from": 0, "to": 1, "quantity": 1})),
        call("PUT ~/layout").header("If-Match", "*").json(json!({"regions": {"eu": {"quota": 1}}})),
    ] {
        assert_eq!(gets(409, change.key("k")).await.slug(), "units-are-named");
    }
}

#[tokio::test]
async fn wrong_plans_and_choices_are_refused_by_field() {
    let (fleet, node) = concert(1).await;
    let put = |body| call("PUT ~/sections/new").json(body);
    let rows = |rows: Value| put(json!({"rows": rows}));
    let long: Vec<String> = (0..4_096).map(|n| format!("{n:032}")).collect();
    let a = json!({"row": "A", "numbers": [1, 2]});
    for (request, field) in [
        (put(json!({})), "rows"),
        (put(json!({"rows": [a], "blocked": ["new.A.1"]})), "blocked.0"),
        (put(json!({"rows": [a], "section": "other"})), "section"),
        (call("PUT ~/sections/a.b").json(json!({"rows": [a]})), "section"),
        (rows(json!([])), "rows"),
        (rows(json!([a, a])), "rows.1"),
        (rows(json!(vec![&a; 257])), "rows"),
        (rows(json!([a, {"numbers": [1, 2]}])), "rows.1.row"),
        (rows(json!([{"numbers": [0, u32::MAX]}])), "rows"),
        (rows(json!([{"numbers": [1, 2, 3]}])), "rows.0.numbers"),
        (rows(json!([{"numbers": [1, 4], "step": 2}])), "rows.0.step"),
        (rows(json!([{"numbers": [1, 4], "focus": 5}])), "rows.0.focus"),
        (rows(json!([{"names": []}])), "rows.0.names"),
        (rows(json!([{"names": ["a\nb"]}])), "rows.0.names.0"),
        (rows(json!([{"names": ["\u{e9}", "e\u{301}"]}])), "rows.0"),
        (rows(json!([{"names": long}])), "rows"),
        (place("k", json!({"units": []})), "units"),
        (place("k", json!({"units": long[..65]})), "units"),
        (place("k", json!({"units": [7]})), "units.0"),
        (place("k", json!({"units": ["box.1"], "quantity": 2})), "quantity"),
        (place("k", json!({"units": ["box.1"], "adjacent": true})), "units"),
        (place("k", json!({"category": "gold"})), "quantity"),
        (place("k", json!({"quantity": 1, "category": "Gold"})), "category"),
        (place("k", json!({"quantity": 1, "section": "pit"})), "section"),
        (place("k", json!({"quantity": 1, "section": "box", "row": "A"})), "row"),
        (call("GET /v1/holds?item=concert&unit=box.5"), "unit"),
    ] {
        let refused = request.gets(422, &fleet, node).await;
        assert_eq!(refused.body["errors"][0]["field"], field, "{}", refused.text);
    }
    call("GET ~/units?since=yesterday").gets(400, &fleet, node).await;
}

#[tokio::test]
async fn map_respects_tenants_and_hidden_positions() {
    let (fleet, node) = concert(1).await;
    for line in ["GET ~/units", "GET ~/sections", "GET /v1/holds?item=concert&unit=box.1"] {
        call(line).header("Holdfast-Tenant", "other").gets(404, &fleet, node).await;
    }
    let token = access::token(&fleet, Some("default"), &["sell"]).await;
    access::everywhere(&fleet, "PUT /admin/v1/tenants/default", json!({"hide_positions": true}))
        .await;
    access::call(&token, "PUT /v1/items/concert/sections/box").gets(403, &fleet, node).await;
    let map = access::call(&token, "GET /v1/items/concert/units").gets(200, &fleet, node).await;
    assert_eq!(map.text_of("revision"), "0.0.0");
    assert_eq!(map.header("cache-control"), Some("private, max-age=1"));
}

#[tokio::test]
async fn item_has_sections_or_a_waiting_list_but_never_both() {
    let (fleet, node) = concert(1).await;
    let gets = async |status, call: Call| call.gets(status, &fleet, node).await;
    let waiting = json!({"total": 0, "limit_per_buyer": 1, "waiting": {}});
    assert_eq!(gets(409, call("PUT ~").json(waiting.clone())).await.slug(), "units-are-named");
    gets(201, call("PUT /v1/items/other").json(waiting)).await;
    let section = json!({"rows": [{"numbers": [1, 2]}]});
    let add_section = || call("PUT /v1/items/other/sections/s").json(section.clone());
    gets(422, add_section()).await;
    let wait = json!({"buyer": "ann", "quantity": 1, "wait_ms": 60_000});
    assert_eq!(gets(409, place("k", wait.clone())).await.slug(), "units-are-named");
    let waiter = gets(202, call(&place_line("other")).key("k").json(wait)).await;
    gets(200, finish(&waiter.body, "release", json!({}))).await;
    let without_list = json!({"limit_per_buyer": null, "waiting": null});
    gets(200, call("PUT /v1/items/other").json(without_list)).await;
    gets(422, add_section()).await;
}

#[tokio::test]
async fn events_name_the_units_and_do_not_count_blocked_ones_as_available() {
    let (fleet, node) = concert(1).await;
    let now = call("GET /v1/events?after=now").gets(200, &fleet, node).await;
    place("k", json!({"units": ["box.1"]})).gets(201, &fleet, node).await;
    for (kind, member, expected) in
        [("hold.placed", "units", json!(["box.1"])), ("stock.changed", "available", json!(36))]
    {
        let line =
            format!("GET /v1/events?wait_ms=10000&type={kind}&after={}", now.text_of("next"));
        let page = call(&line).gets(200, &fleet, node).await;
        assert_eq!(page.body["events"][0]["data"][member], expected, "{}", page.text);
    }
}

#[tokio::test]
async fn seats_in_the_lines_of_a_cart_end_as_the_cart_does() {
    let (fleet, node) = concert(1).await;
    let gets = async |status, call: Call| call.gets(status, &fleet, node).await;
    let cart = |key, own, line| {
        let best = json!({"item": "concert", "quantity": 2, "category": "wheelchair"});
        let lines = json!([best, {"item": "concert", "units": [line]}]);
        place(key, json!({"buyer": "ann", "units": [own], "lines": lines}))
    };
    let refused = gets(409, cart("k1", "box.1", "stalls.B.1")).await;
    assert_eq!((&refused.body["units"], refused.number_of("line")), (&json!(["stalls.B.1"]), 1));
    let held = gets(201, cart("k2", "box.1", "box.2")).await;
    let line = &held.body["lines"][0];
    assert_eq!(line["units"], json!(["stalls.W.left", "stalls.W.right"]));
    gets(422, cart("k2", "box.1", "box.3")).await;
    let left = json!({"units": ["stalls.W.left"]});
    assert_eq!(gets(409, finish(line, "confirm", left.clone())).await.slug(), "part-of-cart");
    gets(200, finish(&held.body, "confirm", json!({"units": ["box.1"]}))).await;
    wait_for("the lines are sold", SOON, async || {
        let stock = gets(200, call("GET ~/availability")).await;
        if stock.number_of("sold") == 4 { Ok(()) } else { Err(stock.text) }
    })
    .await;
    gets(200, finish(line, "return", left)).await;
    let map = gets(200, call("GET ~/units")).await;
    assert_eq!(map.body["sections"], json!({"stalls": "AAAMAAAg", "balcony": "AAAA", "box": "oA"}));
}
