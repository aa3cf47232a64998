//! The HTTP contract of bundles, of carts in batches and of the return of a whole cart.

use crate::harness::{Answer, Fleet, Plan, SOON, place_path, verb_path, wait_for};
use serde_json::{Value, json};

/// Sends with a long deadline: a retry would turn the first answer into a replay.
async fn post(fleet: &Fleet, node: usize, path: &str, key: &str, body: Value) -> Answer {
    fleet.caller(node).post_within(path, key, &body, SOON).await.expect("an answer")
}

async fn place(fleet: &Fleet, node: usize, item: &str, key: &str, body: Value) -> Answer {
    post(fleet, node, &place_path(item), key, body).await
}

async fn act(fleet: &Fleet, hold: &Value, verb: &str, body: Value) -> Answer {
    let path = verb_path(hold["id"].as_str().expect("a hold"), verb);
    post(fleet, 1, &path, &format!("{verb}{body}").replace('"', ""), body).await
}

async fn put(fleet: &Fleet, item: &str, body: Value) -> Answer {
    let (path, headers) = (format!("/v1/items/{item}"), [("Holdfast-Deadline-Ms", "10000")]);
    fleet.caller(1).send("PUT", &path, &headers, Some(&body)).await.expect("an answer")
}

async fn batch(fleet: &Fleet, node: usize, operations: Value) -> Value {
    let body = json!({"operations": operations});
    post(fleet, node, "/v1/holds:batch", "-", body).await.body["results"].take()
}

/// Returns one member of a cart and of each of its lines.
fn each(cart: &Value, member: &str) -> Value {
    let lines = cart["lines"].as_array().into_iter().flatten();
    [cart].into_iter().chain(lines).map(|hold| hold[member].clone()).collect()
}

fn buying(buyer: &str, quantity: u64) -> Value {
    json!({"buyer": buyer, "quantity": quantity})
}

/// Returns the operation of a batch that places one unit.
fn of(item: &str, buyer: &str) -> Value {
    json!({"op": "place", "key": "k", "item": item, "buyer": buyer, "quantity": 1})
}

fn field(answer: &Answer) -> &str {
    answer.body["errors"][0]["field"].as_str().unwrap_or(&answer.text)
}

/// Starts a festival whose weekend pass takes one unit of Saturday and two of Sunday.
async fn festival(nodes: usize) -> Fleet {
    let fleet = Fleet::start(Plan::new(nodes, 4).by_item().calm()).await;
    for (item, total) in [("saturday", 5), ("sunday", 40), ("shirt", 40)] {
        fleet.put_units(item, total).await;
    }
    let includes = json!([{"item": "saturday"}, {"item": "sunday", "quantity": 2}]);
    fleet.put_item("weekend", &json!({"total": 1_000, "includes": includes})).await;
    fleet
}

/// Returns the pass's `available`, `state` and `limited_by`, and its entry in `/v1/sold-out`.
async fn offer(fleet: &Fleet) -> Value {
    fleet.settle().await;
    let figures = |it: &Value| json!([it["available"], it["state"], it["limited_by"]]);
    let listed = figures(&fleet.read(1, "/v1/stock?prefix=weekend").await.body["items"][0]);
    for consistency in ["local", "leader", "linearizable"] {
        let path = format!("/v1/items/weekend/availability?consistency={consistency}");
        assert_eq!(figures(&fleet.read(1, &path).await.body), listed, "{consistency}");
    }
    let sold_out = fleet.read(1, "/v1/sold-out?cursor=v").await.body["items"].take();
    assert!(sold_out[1].is_null(), "{sold_out}");
    json!([listed, sold_out[0]["may_return"]])
}

#[tokio::test]
async fn bundle_takes_its_parts_at_every_door() {
    let fleet = festival(3).await;
    let mut first = Value::Null;
    for node in 1..=3 {
        let placed = place(&fleet, node, "weekend", "k", buying("ann", 1)).await;
        assert_eq!(placed.status, if node == 1 { 201 } else { 200 }, "{placed:?}");
        assert_eq!(each(&placed.body, "quantity"), json!([1, 1, 2]));
        assert_eq!(each(&placed.body, "included"), json!([null, true, true]));
        serde_json::from_str::<holdfast::api::Hold>(&placed.text).expect("an ordinary hold");
        first = placed.body;
    }
    let lines = json!([{"item": "weekend", "quantity": 1}]);
    let in_cart = json!({"buyer": "bob", "quantity": 1, "lines": lines});
    let in_cart = place(&fleet, 2, "shirt", "k", in_cart).await;
    assert_eq!(each(&in_cart.body, "item"), json!(["shirt", "weekend", "saturday", "sunday"]));

    let plain =
        batch(&fleet, 3, json!([of("weekend", "cy"), of("shirt", "cy"), of("weekend", "ann")]))
            .await;
    assert_eq!([0, 1, 2].map(|at| plain[at]["status"].clone()), [201, 201, 200], "{plain}");
    assert_eq!(each(&plain[0]["hold"], "item"), json!(["weekend", "saturday", "sunday"]));
    assert_eq!(plain[2]["hold"]["id"], first["id"]);
    let mut cart = of("shirt", "ed");
    cart["lines"] = lines;
    let extend = json!({"op": "extend", "key": "e", "hold": first["id"]});
    let general =
        batch(&fleet, 1, json!([7, cart, of("weekend", "di"), extend, of("shirt", "fe")])).await;
    let results = general.as_array().expect("results").iter();
    let results = Value::from_iter(
        results.map(|it| json!([it["status"], it["hold"]["buyer"], it["hold"]["line_count"]])),
    );
    let expected = json!([
        [422, null, null],
        [201, "ed", 3],
        [201, "di", 2],
        [200, "ann", 2],
        [201, "fe", null]
    ]);
    assert_eq!(results, expected, "{general}");

    assert_eq!(offer(&fleet).await, json!([[0, "sold-out", "saturday"], true]));
    let late = place(&fleet, 2, "weekend", "k", buying("gus", 1)).await;
    let verdict = json!([late.slug(), late.body["item"], late.body["retry_same_key"]]);
    assert_eq!(verdict, json!(["sold-out", "saturday", true]), "{late:?}");
    assert_eq!(
        batch(&fleet, 2, json!([of("weekend", "gus")])).await[0]["problem"]["item"],
        "saturday"
    );
    act(&fleet, &first, "release", json!({})).await;
    assert_eq!(offer(&fleet).await, json!([[1, "on-sale", "saturday"], null]));
    fleet.order("POST", "/v1/items/sunday/pause", &json!({})).await;
    assert_eq!(offer(&fleet).await[0], json!([1, "paused", "saturday"]));
    fleet.order("POST", "/v1/items/sunday/close", &json!({})).await;
    assert_eq!(offer(&fleet).await, json!([[0, "sold-out", "sunday"], false]));
}

#[tokio::test]
async fn returns_reach_parts_and_lines_and_show_what_stayed_sold() {
    let fleet = festival(1).await;
    let pass = place(&fleet, 1, "weekend", "k", buying("ann", 3)).await.body;
    assert_eq!(field(&act(&fleet, &pass, "confirm", json!({"quantity": 1})).await), "quantity");
    act(&fleet, &pass, "confirm", json!({})).await;
    assert_eq!(act(&fleet, &pass["lines"][0], "return", json!({})).await.slug(), "part-of-cart");
    for _ in 0..2 {
        let back =
            act(&fleet, &pass, "return", json!({"quantity": 1, "restock": false})).await.body;
        assert_eq!((each(&back, "sold"), &back["returning"]), (json!([2, 2, 4]), &Value::Null));
    }
    assert_eq!(fleet.audit("sunday").await.number_of("total"), 38);
    act(&fleet, &pass["lines"][0], "ship", json!({"shipped": 1})).await;
    let back = batch(&fleet, 1, json!([{"op": "return", "key": "r", "hold": pass["id"]}])).await;
    assert_eq!(back[0]["hold"]["returning"], true, "{back}");
    wait_for("the leader delivers the return", SOON, async || {
        let read = fleet.read_hold(1, pass["id"].as_str().expect("an id")).await;
        let seen = json!([each(&read.body, "sold"), read.body["stayed_sold"]]);
        if seen == json!([[0, 1, 0], [0]]) { Ok(()) } else { Err(read.text) }
    })
    .await;
    // Ann keeps a part, so a repeated checkout must not refund her order.
    assert_eq!(place(&fleet, 1, "weekend", "k", buying("ann", 3)).await.slug(), "hold-confirmed");
    let events =
        fleet.read(1, "/v1/events?item=sunday&type=hold.returned").await.body["events"].take();
    let seen = |at: usize| json!([events[at]["data"]["sold"], events[at]["data"]["included"]]);
    assert_eq!([0, 1, 2].map(seen), [json!([4, true]), json!([0, true]), json!([null, null])]);

    fleet.put_item("mug", &json!({"total": 400, "buckets": 2})).await;
    for (buyer, restock, sold, stayed) in
        [("bob", true, 0, json!(null)), ("cy", false, 0, json!(null)), ("di", true, 1, json!([1]))]
    {
        let lines = json!([{"item": "weekend", "quantity": 1}, {"item": "mug", "quantity": 1}]);
        let order = json!({"buyer": buyer, "quantity": 2, "lines": lines});
        let cart = place(&fleet, 1, "shirt", "k", order).await.body;
        act(&fleet, &cart, "confirm", json!({})).await;
        if sold > 0 {
            act(&fleet, &cart["lines"][1], "ship", json!({})).await;
        }
        assert_eq!(
            field(&act(&fleet, &cart, "return", json!({"lines": true, "quantity": 1})).await),
            "lines"
        );
        let back =
            act(&fleet, &cart, "return", json!({"lines": true, "restock": restock})).await.body;
        assert_eq!(
            (each(&back, "sold"), &back["stayed_sold"]),
            (json!([0, 0, sold, 0, 0]), &stayed)
        );
    }
}

#[tokio::test]
async fn definitions_and_unfit_parts_are_refused_by_name() {
    let fleet = festival(1).await;
    fleet.put_units("hall", 0).await;
    let part = |item| json!([{"item": "sunday"}, {"item": item}]);
    fleet.put_item("seated", &json!({"total": 9, "includes": part("hall")})).await;
    put(&fleet, "hall/sections/A", json!({"rows": [{"numbers": [1, 4]}]})).await;
    for (includes, expected) in [
        (json!("saturday"), "includes"),
        (json!(vec![json!({"item": "saturday"}); 33]), "includes"),
        (json!(["saturday"]), "includes.0"),
        (json!([{"item": "saturday", "quantity": 1_000_001}]), "includes.0.quantity"),
        (part("monday"), "includes.1.item"),
        (part("weekend"), "includes.1.item"),
        (part("hall"), "includes.1.item"),
        (part("sunday"), "includes.1.item"),
        (part("pass"), "includes.1.item"),
    ] {
        let answer = put(&fleet, "pass", json!({"total": 9, "includes": includes})).await;
        assert_eq!((answer.status, field(&answer)), (422, expected), "{answer:?}");
    }
    assert_eq!(field(&put(&fleet, "weekend", json!({"limit_per_buyer": 2})).await), "includes");
    assert_eq!(field(&place(&fleet, 1, "weekend", "k", json!({"quantity": 1})).await), "buyer");
    let lines = vec![json!({"item": "weekend", "quantity": 1}); 11];
    let long =
        place(&fleet, 1, "shirt", "k", json!({"buyer": "ann", "quantity": 1, "lines": lines}))
            .await;
    assert_eq!(field(&long), "lines.10.item");
    let seated = place(&fleet, 1, "seated", "k", buying("ann", 1)).await;
    assert_eq!((seated.status, seated.text_of("item")), (422, "hall"), "{seated:?}");

    let first = place(&fleet, 1, "weekend", "k", buying("ann", 1)).await.body;
    let changed =
        put(&fleet, "weekend", json!({"includes": [{"item": "shirt"}], "sold_keep_parts": true}))
            .await;
    assert_eq!(changed.body["includes"], json!([{"item": "shirt", "quantity": 1}]), "{changed:?}");
    let events = fleet.read(1, "/v1/events?item=weekend&type=item.changed").await.body;
    assert_eq!(events["events"][1]["data"]["definition"]["includes"], changed.body["includes"]);
    fleet.order("DELETE", "/v1/items/shirt", &Value::Null).await;
    let gone = place(&fleet, 1, "weekend", "k", buying("bob", 1)).await;
    assert_eq!((gone.status, gone.text_of("item")), (404, "shirt"), "{gone:?}");
    assert_eq!(offer(&fleet).await, json!([[0, "sold-out", "shirt"], false]));
    for includes in [json!([{"item": "shirt", "quantity": 2}]), json!([])] {
        let changed = json!({"includes": includes, "sold_keep_parts": true});
        assert_eq!(put(&fleet, "weekend", changed).await.status, 200);
        let again = place(&fleet, 1, "weekend", "k", buying("ann", 1)).await;
        assert_eq!(each(&again.body, "id"), each(&first, "id"), "{again:?}");
    }
    assert_eq!(place(&fleet, 1, "weekend", "k", buying("bob", 1)).await.body["lines"], Value::Null);
}

#[tokio::test]
async fn rules_of_a_part_apply_to_its_bundle() {
    let fleet = Fleet::start(Plan::new(1, 4).by_item().calm()).await;
    fleet.put_item("day", &json!({"total": 400, "buckets": 4, "limit_per_buyer": 2})).await;
    fleet.put_item("bus", &json!({"total": 2, "limit_per_buyer": 9, "waiting": {}})).await;
    let includes = json!([{"item": "day"}, {"item": "bus"}]);
    fleet.put_item("trip", &json!({"total": 400, "buckets": 2, "includes": includes})).await;
    let many = place(&fleet, 1, "day", "k", buying("bob", 2)).await;
    let over = place(&fleet, 1, "trip", "k", buying("bob", 1)).await;
    assert_eq!((many.status, over.slug(), over.text_of("item")), (201, "buyer-limit", "day"));
    let trip = place(&fleet, 1, "trip", "k", buying("ann", 2)).await.body;
    act(&fleet, &trip, "confirm", json!({})).await;
    let waiting =
        place(&fleet, 1, "bus", "k", json!({"buyer": "cy", "quantity": 1, "wait_ms": 600_000}))
            .await;
    assert_eq!(waiting.status, 202, "{waiting:?}");
    assert_eq!(
        each(&act(&fleet, &trip, "return", json!({"quantity": 1})).await.body, "sold"),
        json!([1, 1, 1])
    );
    let offered = fleet.read_hold(1, waiting.text_of("id")).await;
    assert_eq!(offered.text_of("state"), "held");
    Box::pin(floors_of_other_regions_are_not_offered(&fleet)).await;
}

async fn floors_of_other_regions_are_not_offered(fleet: &Fleet) {
    let regions = json!({"eu": {"quota": 2}, "us": {"quota": 8, "floor": 7}});
    fleet.put_item("console", &json!({"total": 10, "regions": regions})).await;
    fleet.put_item("weekend", &json!({"total": 99, "includes": [{"item": "console"}]})).await;
    wait_for("the quota arrives", SOON, async || {
        let read = fleet.read(1, "/v1/items/console/availability?detail=buckets").await;
        if read.body["regions"]["us"]["available"] == 8 { Ok(()) } else { Err(read.text) }
    })
    .await;
    assert_eq!(offer(fleet).await, json!([[3, "on-sale", "console"], null]));
    let abroad = place(fleet, 1, "console", "k", json!({"quantity": 1, "region": "us"})).await;
    assert_eq!(abroad.status, 201, "{abroad:?}");
    let mut attempts = 0..;
    let pass = wait_for("the offered units are granted", SOON, async || {
        let key = format!("k{}", attempts.next().expect("a number"));
        let pass = place(fleet, 1, "weekend", &key, buying("ann", 3)).await;
        if pass.status == 201 { Ok(pass.body) } else { Err(pass.text) }
    })
    .await;
    assert_eq!(offer(fleet).await, json!([[0, "sold-out", "console"], true]));
    act(fleet, &pass, "confirm", json!({})).await;
    assert_eq!(offer(fleet).await, json!([[0, "sold-out", "console"], false]));
}

#[tokio::test]
#[cfg(feature = "drills")]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn cart_of_version_5_is_completed_and_returned_whole_after_a_migration() {
    let mut fleet = crate::released::migration::start_at(5, Plan::new(1, 2).by_item()).await;
    for item in ["shirt", "mug"] {
        fleet.put_units(item, 5).await;
    }
    let order = json!({"buyer": "ann", "quantity": 1, "lines": [{"item": "mug", "quantity": 2}]});
    let cart = fleet.place(1, "shirt", "k", &order).await.body;
    let bundle = json!({"total": 5, "includes": [{"item": "mug"}]});
    let whole = json!({"lines": true});
    crate::released::migration::migrate(&mut fleet).await;
    let again = fleet.place(1, "shirt", "k", &order).await;
    assert_eq!(each(&again.body, "id"), each(&cart, "id"));
    assert_eq!(each(&act(&fleet, &cart, "confirm", json!({})).await.body, "sold"), json!([1, 2]));
    assert_eq!(each(&act(&fleet, &cart, "return", whole).await.body, "sold"), json!([0, 0]));
    assert_eq!(put(&fleet, "set", bundle).await.status, 201);
}
