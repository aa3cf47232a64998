//! Shipments, counts and write-offs on real nodes, and where they meet other features.

use serde_json::{Value, json};

use crate::access::call;
use crate::harness::{Answer, Fleet, Plan, SOON, Sluices, verb_path, wait_for};

async fn act(fleet: &Fleet, node: usize, hold: &str, verb: &str, body: Value) -> Answer {
    let key = format!("{verb}{body}").replace(['"', '/'], "");
    fleet.insist(node, &verb_path(hold, verb), &key, &body).await
}

/// Places and confirms a hold, and returns its id.
async fn sell(fleet: &Fleet, item: &str, order: Value) -> String {
    let hold = wait_for("the bucket has stock", SOON, async || {
        let placed = fleet.place(1, item, "sale", &order).await;
        if placed.status < 300 { Ok(placed.text_of("id").to_owned()) } else { Err(placed.text) }
    })
    .await;
    assert_eq!(act(fleet, 1, &hold, "confirm", json!({})).await.status, 200);
    hold
}

async fn stock(fleet: &Fleet, node: usize, item: &str) -> Value {
    fleet.read(node, &format!("/v1/items/{item}/availability?consistency=linearizable")).await.body
}

fn pick(body: &Value, members: &[&str]) -> Value {
    members.iter().map(|member| body[member].clone()).collect()
}

async fn count(fleet: &Fleet, node: usize, item: &str, key: &str, body: Value) -> Answer {
    let tag = format!("\"{}\"", stock(fleet, node, item).await["revision"]);
    let headers = [("Idempotency-Key", key), ("If-Match", &tag), ("Holdfast-Deadline-Ms", "20000")];
    let path = format!("/v1/items/{item}/adjustments");
    fleet.caller(node).send("POST", &path, &headers, Some(&body)).await.expect("an answer")
}

/// Returns an item's events of these types, once there are `count` of them.
async fn events(fleet: &Fleet, item: &str, types: &str, count: usize) -> Vec<Value> {
    let path = format!("/v1/events?item={item}&type={types}");
    wait_for("the events arrive", SOON, async || {
        let page = fleet.read(1, &path).await;
        let events = page.body["events"].as_array().cloned().unwrap_or_default();
        if events.len() >= count { Ok(events) } else { Err(page.text) }
    })
    .await
}

const FIGURES: [&str; 5] = ["available", "shipped", "on_hand", "allowance", "short"];

#[tokio::test]
async fn shelf_is_shipped_and_counted_through_any_node_and_survives_its_leader() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    fleet.put_units("mug", 10).await;
    let leader = fleet.leader_of("mug").await;
    let follower = fleet.others(leader)[0];
    let hold = sell(&fleet, "mug", json!({"quantity": 6})).await;
    let path = verb_path(&hold, "ship");
    let (mut caller, body) = (fleet.caller(follower), json!({"shipped": 2}));
    let shipped = caller.send("POST", &path, &[], Some(&body)).await.expect("an answer");
    assert_eq!(pick(&shipped.body, &["state", "sold", "shipped"]), json!(["sold", 6, 2]));
    let operations = [
        json!({"op": "ship", "hold": hold, "shipped": 4}),
        json!({"op": "ship", "hold": hold, "shipped": 7}),
        json!({"op": "return", "hold": hold, "key": "r", "quantity": 5}),
    ];
    let batch = json!({"operations": operations});
    let batch = caller.post_within("/v1/holds:batch", "-", &batch, SOON).await.expect("an answer");
    let results = batch.body["results"].as_array().expect("results");
    assert_eq!(Vec::from_iter(results.iter().map(|it| &it["status"])), [200, 422, 409]);
    assert_eq!(results[2]["problem"]["type"], "/problems/hold-shipped");
    assert_eq!(
        pick(&stock(&fleet, follower, "mug").await, &FIGURES),
        json!([4, 4, null, null, null])
    );

    let body = json!({"on_hand": 1, "shipped": 4, "reason": "stock-take"});
    let counted = count(&fleet, follower, "mug", "n", body).await;
    assert_eq!(pick(&counted.body, &FIGURES), json!([null, 4, 1, 0, 1]), "{counted:?}");
    let allowed = count(&fleet, follower, "mug", "a", json!({"allowance": 3})).await;
    assert_eq!(allowed.status, 200, "{allowed:?}");
    let listed = fleet.read(follower, "/v1/items/mug/adjustments").await.body;
    let members = ["delta", "on_hand", "shipped", "allowance"];
    assert_eq!(pick(&listed["adjustments"][0], &members), json!([3, null, null, 3]));
    assert_eq!(pick(&listed["adjustments"][1], &members), json!([-5, 1, 4, null]));

    let shipments = events(&fleet, "mug", "hold.shipped,hold.returned", 2).await;
    let summary = |event: &Value| json!([event["type"], event["data"]["shipped"]]);
    let summaries: Value = shipments.iter().map(summary).collect();
    assert_eq!(summaries, json!([["hold.shipped", 2], ["hold.shipped", 4]]));
    // Creation, placement, confirm, count and allowance. An untracked item's shipment is none.
    let changes = events(&fleet, "mug", "stock", 5).await;
    assert_eq!(pick(&changes[2]["data"], &FIGURES), json!([4, null, null, null, null]));
    assert_eq!(pick(&changes[4]["data"], &FIGURES), json!([2, 4, 1, 3, 1]));

    fleet.kill(leader);
    assert_eq!(pick(&stock(&fleet, follower, "mug").await, &FIGURES), json!([2, 4, 1, 3, 1]));
    fleet.start_node(leader);
    fleet.wait_ready().await;
    fleet.settle().await;
    fleet.digests_equal().await;
    let row = fleet.read(leader, "/v1/stock").await.body["items"][0].clone();
    assert_eq!(pick(&row, &FIGURES), json!([2, 4, 1, 3, 1]));
    assert_eq!(pick(&fleet.audit("mug").await.body, &["shipped", "excess"]), json!([4, 0]));
}

#[tokio::test]
async fn batch_reaches_every_shard_and_its_equal_counts_make_no_event() {
    let fleet = Fleet::start(Plan::new(3, 2).by_item().calm()).await;
    fleet.put_units("mug", 10).await;
    fleet.put_item("shirt", &json!({"total": 10, "buckets": 2})).await;
    let follower = fleet.others(fleet.leader_of("mug").await)[0];
    let van =
        |item| json!({"item": item, "key": "v", "delta": -8, "only_free": true, "reason": "r"});
    for revision in 1..=3 {
        let key = format!("c{revision}");
        let count =
            json!({"item": "mug", "key": key, "on_hand": 9, "shipped": 0, "revision": revision});
        let body = json!({"adjustments": [count, van("shirt")]});
        wait_for("both are accepted", SOON, async || {
            let sent = fleet.insist(follower, "/v1/adjustments:batch", "-", &body).await;
            let totals = [0, 1].map(|at| &sent.body["results"][at]["item"]["total"]);
            if totals == [9, 2] { Ok(()) } else { Err(sent.text) }
        })
        .await;
    }
    let body = json!({"adjustments": [van("mug")]});
    fleet.insist(follower, "/v1/adjustments:batch", "-", &body).await;
    let seen = async |types, member: &str| -> Value {
        events(&fleet, "mug", types, 3)
            .await
            .iter()
            .map(|it| it["data"].pointer(member).cloned())
            .collect()
    };
    assert_eq!(seen("item", "/definition/revision").await, json!([1, 2, 5]));
    assert_eq!(seen("stock", "/available").await, json!([10, 9, 1]));
}

/// An import or an audit from a replica that is cut off would compare with old figures.
#[tokio::test]
async fn page_of_items_is_current_on_every_node_or_is_refused() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 1)).await;
    fleet.put_units("mug", 1).await;
    let page = call("", "GET /v1/items:batch?item=mug&availability=true");
    for total in 2..20 {
        let van = json!({"delta": 1, "reason": "van"});
        fleet.insist(1, "/v1/items/mug/adjustments", &format!("van-{total}"), &van).await;
        let read = page.gets(200, &fleet, 1 + total % 3).await;
        assert_eq!(read.body["items"][0]["availability"]["available"], total);
    }
    sluices.shut(0);
    for node in fleet.ids() {
        let refused = page.on(&mut fleet.caller(node)).await;
        assert_eq!(refused.status, 503, "{refused:?}");
    }
}

#[tokio::test]
async fn malformed_count_names_its_cause() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    fleet.put_units("mug", 10).await;
    for (body, field) in [
        (json!({"on_hand": 3}), "shipped"),
        (json!({"shipped": 0}), "shipped"),
        (json!({"on_hand": 3, "shipped": 1}), "shipped"),
        (json!({"on_hand": 1.5, "shipped": 0}), "on_hand"),
        (json!({"allowance": -9_007_199_254_740_992_i64}), "allowance"),
        (json!({"allowance": 1, "delta": 1}), "delta"),
    ] {
        let refused = count(&fleet, 1, "mug", "k", body).await;
        assert_eq!((refused.status, &refused.body["errors"][0]["field"]), (422, &json!(field)));
    }
    let blind = fleet.insist(1, "/v1/items/mug/adjustments", "k", &json!({"allowance": 1})).await;
    assert_eq!(blind.status, 428, "{blind:?}");
}

#[tokio::test]
async fn seats_ship_together_and_are_blocked_by_a_write_off() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("hall", 0).await;
    let (mut caller, section) = (fleet.caller(1), json!({"rows": [{"numbers": [1, 4]}]}));
    let made = caller.send("PUT", "/v1/items/hall/sections/A", &[], Some(&section)).await;
    assert_eq!(made.expect("an answer").status, 201);
    let hold = sell(&fleet, "hall", json!({"units": ["A.1", "A.2", "A.3"]})).await;
    let returned =
        act(&fleet, 1, &hold, "return", json!({"units": ["A.2"], "restock": false})).await;
    assert_eq!(returned.body["units"], json!(["A.1", "A.3"]), "{returned:?}");
    assert_eq!(pick(&stock(&fleet, 1, "hall").await, &["available", "earmarked"]), json!([1, 1]));
    let again = fleet.place(1, "hall", "k", &json!({"units": ["A.2"]})).await;
    assert_eq!(again.slug(), "units-taken");
    assert_eq!(act(&fleet, 1, &hold, "ship", json!({"shipped": 1})).await.status, 422);
    assert_eq!(act(&fleet, 1, &hold, "ship", json!({"shipped": 2})).await.body["shipped"], 2);
    assert_eq!(
        act(&fleet, 1, &hold, "return", json!({"units": ["A.1"]})).await.slug(),
        "hold-shipped"
    );
    assert_eq!(count(&fleet, 1, "hall", "n", json!({"allowance": 1})).await.status, 422);

    fleet.put_units("empty", 0).await;
    assert_eq!(count(&fleet, 1, "empty", "n", json!({"allowance": 0})).await.status, 200);
    let made = caller.send("PUT", "/v1/items/empty/sections/A", &[], Some(&section)).await;
    assert_eq!(made.expect("an answer").status, 422);
}

#[tokio::test]
async fn waiting_list_gets_neither_written_off_nor_missing_units() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_item("lamp", &json!({"total": 3, "limit_per_buyer": 3, "waiting": {}})).await;
    let hold = sell(&fleet, "lamp", json!({"quantity": 3, "buyer": "ann"})).await;
    let wait = json!({"quantity": 1, "buyer": "bob", "wait_ms": 600_000});
    let waiting = fleet.place(1, "lamp", "w", &wait).await;
    let state = async || fleet.read_hold(1, waiting.text_of("id")).await.body["state"].clone();
    act(&fleet, 1, &hold, "return", json!({"quantity": 1, "restock": false})).await;
    assert_eq!(state().await, "waiting");
    count(&fleet, 1, "lamp", "n", json!({"on_hand": 1, "shipped": 0})).await;
    assert_eq!(act(&fleet, 1, &hold, "return", json!({"quantity": 1})).await.body["sold"], 1);
    assert_eq!(state().await, "waiting");
    count(&fleet, 1, "lamp", "a", json!({"allowance": 1})).await;
    assert_eq!(state().await, "held");
}

#[tokio::test]
async fn lines_and_spread_items_ship_by_their_own_ids() {
    let fleet = Fleet::start(Plan::new(1, 3).by_item()).await;
    fleet.put_units("mug", 10).await;
    fleet.put_item("shirt", &json!({"total": 900, "buckets": 3})).await;
    for buyer in 0..6 {
        let hold = sell(&fleet, "shirt", json!({"quantity": 2, "buyer": buyer.to_string()})).await;
        assert_eq!(act(&fleet, 1, &hold, "ship", json!({})).await.status, 200);
    }
    let order = json!({"quantity": 1, "buyer": "0", "lines": [{"item": "shirt", "quantity": 1}]});
    let cart = fleet.place(1, "mug", "cart", &order).await;
    let line = cart.body["lines"][0]["id"].as_str().expect("a line");
    for (hold, is_retryable) in [(line, true), (cart.text_of("id"), false)] {
        for verb in ["ship", "return"] {
            let early = act(&fleet, 1, hold, verb, json!({})).await;
            assert_eq!(early.slug(), "hold-not-sold");
            assert_eq!(early.body["retryable"], is_retryable, "{verb}");
        }
    }
    act(&fleet, 1, cart.text_of("id"), "confirm", json!({})).await;
    wait_for("the line ships", SOON, async || {
        let shipped = act(&fleet, 1, line, "ship", json!({})).await;
        if shipped.status == 200 { Ok(()) } else { Err(shipped.text) }
    })
    .await;
    assert_eq!(stock(&fleet, 1, "shirt").await["shipped"], 13);
    assert_eq!(fleet.read(1, "/v1/stock?prefix=shirt").await.body["items"][0]["shipped"], 13);
    assert_eq!(fleet.audit("shirt").await.body["shipped"], 13);
    assert_eq!(stock(&fleet, 1, "mug").await["shipped"], 0);
}
