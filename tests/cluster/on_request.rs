//! Sections and rows on request, over HTTP and the command line.

use serde_json::{Value, json};

use crate::access::{self, Call, call, place_on};
use crate::cart_rules::{act, cart, hall, in_batch};
use crate::harness::{Answer, Fleet, Plan, SOON, wait_for};

/// Two ordinary seats, and two better ones on request.
fn stalls() -> Value {
    json!({"rows": [
        {"row": "W", "numbers": [1, 2], "category": "wheelchair", "on_request": true},
        {"row": "A", "numbers": [1, 2]},
    ]})
}

fn place(key: &str, body: Value) -> Call {
    place_on("", "hall").key(key).json(body)
}

fn put(section: &Value) -> Call {
    call("", "PUT /v1/items/hall/sections/s").json(section.clone())
}

#[track_caller]
fn assert_on_request(problem: &Value, available: u64, is_retryable: bool) {
    let members = ["type", "reason", "available_hint", "retryable"].map(|it| &problem[it]);
    let expected = json!(["/problems/insufficient-stock", "on-request", available, is_retryable]);
    assert_eq!(json!(members), expected, "{problem}");
    assert!(problem["detail"].to_string().contains("name them in `units`"), "{problem}");
}

#[tokio::test]
async fn seats_on_request_stay_free_through_any_node_and_a_restart() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    hall(&fleet, "hall", stalls()).await;
    let node = fleet.others(fleet.leader_of("hall").await)[0];
    let again = put(&stalls()).gets(200, &fleet, node).await.body;
    assert_eq!((&again["rows"], &again["on_request"]), (&stalls()["rows"], &json!(false)));
    let three = place("k", json!({"quantity": 3})).gets(409, &fleet, node).await;
    assert_on_request(&three.body, 2, false);
    let ann = place("ann", json!({"quantity": 2})).gets(201, &fleet, node).await.body;
    assert_eq!(ann["units"], json!(["s.A.1", "s.A.2"]));
    let one = json!({"op": "place", "item": "hall", "key": "k", "quantity": 1, "section": "s"});
    assert_on_request(&in_batch(&fleet, node, one.clone()).await["problem"], 0, true);
    act(&ann, "confirm", "pay").gets(200, &fleet, node).await;

    fleet.kill(node);
    fleet.start_node(node);
    fleet.wait_ready().await;
    let figures = |stock: &Value| json!([stock["available"], stock["on_request"]]);
    // `retryable` and `/v1/stock` come from the node's replica. A read of sections waits for it.
    let stock = async || {
        fleet.read(node, "/v1/items/hall/sections").await;
        fleet.read(node, "/v1/items/hall/availability?consistency=leader").await
    };
    assert_eq!(figures(&stock().await.body), json!([2, 2]));
    assert_on_request(&in_batch(&fleet, node, one).await["problem"], 0, false);
    let wish = json!({"quantity": 1, "category": "wheelchair"});
    assert_eq!(place("bob", wish).gets(201, &fleet, node).await.body["units"], json!(["s.W.1"]));
    assert_eq!(figures(&stock().await.body), json!([1, 1]));
    assert_eq!(
        figures(&fleet.read(node, "/v1/stock?item=hall").await.body["items"][0]),
        json!([1, 1])
    );
    let theirs = call("", "GET /v1/items/hall/sections/s").header("Holdfast-Tenant", "other");
    theirs.gets(404, &fleet, node).await;
    fleet.settle().await;
}

#[tokio::test]
async fn cart_and_reacquire_count_the_seats_on_request_that_they_name() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    hall(&fleet, "hall", stalls()).await;
    let wheelchair = json!({"quantity": 2, "category": "wheelchair"});
    let brief = json!({"units": ["s.W.1", "s.W.2"], "ttl_ms": 1});
    let lapsed = place("lapsed", brief).gets(201, &fleet, 1).await.body;
    let bob = wait_for("the first hold expires", SOON, async || {
        let placed = place("bob", wheelchair.clone()).to(&fleet, 1).await;
        if placed.status == 201 { Ok(placed.body) } else { Err(placed.text) }
    })
    .await;
    let is_retryable = |refused: Answer| refused.body["retryable"] == true;
    let order =
        |key, own: &Value| cart("hall", key, own.clone(), json!([{"item": "hall", "quantity": 2}]));
    assert!(is_retryable(order("k1", &wheelchair).gets(409, &fleet, 1).await));
    let cy = place("cy", json!({"quantity": 2})).gets(201, &fleet, 1).await.body;
    assert!(!is_retryable(order("k2", &json!({"quantity": 1})).gets(409, &fleet, 1).await));
    act(&cy, "confirm", "pay").gets(200, &fleet, 1).await;
    let reacquire = act(&lapsed, "confirm", "pay").json(json!({"reacquire": true}));
    assert!(is_retryable(reacquire.gets(409, &fleet, 1).await));

    act(&cy, "return", "back").gets(200, &fleet, 1).await;
    act(&bob, "release", "leave").gets(200, &fleet, 1).await;
    let held = order("k3", &wheelchair).gets(201, &fleet, 1).await.body;
    assert_eq!([&held["units"][0], &held["lines"][0]["units"][0]], ["s.W.1", "s.A.1"]);
}

#[tokio::test]
async fn on_request_is_lifted_only_by_a_plan_that_mentions_it() {
    let fleet = Fleet::start(Plan::new(1, 1).calm()).await;
    fleet.put_units("hall", 0).await;
    let file = fleet.dir().join("hall.json");
    let apply = |section: &Value| {
        let mut section = section.clone();
        section["section"] = json!("s");
        std::fs::write(&file, json!([section]).to_string()).expect("the directory is writable");
        access::run(&fleet, &format!("item sections hall --file {}", file.display()))
    };
    let marked = || {
        let listed = access::run(&fleet, "unit list hall --json").stdout;
        listed.matches("on_request").count()
    };
    assert!(apply(&stalls()).stdout.contains("on_request"));
    let mut silent = stalls();
    silent["rows"][0].as_object_mut().expect("a row").remove("on_request");
    silent["category"] = json!("gold");
    assert!(apply(&silent).stderr.contains("keeps its units on request"));
    access::run(&fleet, "unit block hall s.A.1");
    assert_eq!(marked(), 2);
    assert!(access::run(&fleet, "unit list hall --map").stdout.contains("··  on request\n"));

    let mut read = fleet.read(1, "/v1/items/hall/sections/s").await;
    read.body["rows"] = silent["rows"].clone();
    put(&read.body).gets(428, &fleet, 1).await;
    let tag = read.header("etag").expect("a tag");
    let lifted = put(&read.body).header("If-Match", tag).gets(200, &fleet, 1).await;
    assert!(!lifted.text.contains("on_request"), "{}", lifted.text);
    silent["on_request"] = json!(true);
    apply(&silent);
    assert_eq!(marked(), 4);

    for wrong in [json!(false), json!("yes")] {
        silent["rows"][1]["on_request"] = wrong;
        let refused = put(&silent).gets(422, &fleet, 1).await.body["errors"].take();
        assert_eq!(
            (&refused[0]["field"], &refused[1]),
            (&json!("rows.1.on_request"), &Value::Null)
        );
    }
}
