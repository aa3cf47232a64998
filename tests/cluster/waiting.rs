//! The waiting list through HTTP and the command line, on real nodes.

use crate::harness::{Answer, Fleet, Plan, SOON, holdfast, try_again, wait_for};
use serde_json::{Value, json};

fn wait(buyer: &str, quantity: u64) -> Value {
    json!({"quantity": quantity, "buyer": buyer, "wait_ms": 600_000})
}

fn path_of(hold: &Answer, tail: &str) -> String {
    format!("/v1/holds/{}{tail}", hold.text_of("id"))
}

async fn put(fleet: &Fleet, body: &Value) -> Answer {
    wait_for("a definite answer", SOON, async || {
        let sent = fleet.caller(1).send("PUT", "/v1/items/lamp", &[], Some(body)).await;
        if try_again(&sent) { Err(format!("{sent:?}")) } else { Ok(sent.expect("answered")) }
    })
    .await
}

async fn wait_state(fleet: &Fleet, hold: &Answer, state: &str) -> Answer {
    wait_for(state, SOON, async || {
        let read = fleet.read(1, &path_of(hold, "")).await;
        if read.text_of("state") == state { Ok(read) } else { Err(read.text) }
    })
    .await
}

#[tokio::test]
async fn hold_waits_is_shown_as_waiting_and_gets_the_released_units() {
    let fleet = Fleet::start(Plan::new(3, 2).by_item().calm()).await;
    fleet.put_item("lamp", &json!({"total": 2, "limit_per_buyer": 2, "waiting": {"max": 2}})).await;
    let item = fleet.read(2, "/v1/items/lamp").await.body;
    assert_eq!(item["waiting"], json!({"max": 2, "longest_ms": 86_400_000}));
    assert_eq!((&item["limit_per_buyer"], &item["metadata"]), (&json!(2), &json!({})));
    let ann = fleet.place(1, "lamp", "k", &wait("ann", 2)).await;
    assert_eq!(ann.text_of("state"), "held");
    let bob = fleet.place(2, "lamp", "k", &wait("bob", 2)).await;
    assert_eq!((bob.status, bob.text_of("state"), bob.number_of("ahead")), (202, "waiting", 0));
    assert_eq!(bob.header("location"), Some(path_of(&bob, "").as_str()));
    let again = fleet.place(3, "lamp", "k", &wait("bob", 2)).await;
    assert_eq!((again.status, again.header("idempotent-replayed")), (202, Some("true")));

    let operations =
        [("cat", Some(600_000)), ("dan", Some(600_000)), ("eve", None)].map(|(who, ms)| {
            json!({"op": "place", "key": "k", "item": "lamp", "quantity": 1, "buyer": who,
            "wait_ms": ms})
        });
    let batch = fleet.insist(1, "/v1/holds:batch", "b", &json!({"operations": operations})).await;
    let results = &batch.body["results"];
    assert_eq!((&results[0]["status"], &results[0]["hold"]["ahead"]), (&json!(202), &json!(1)));
    assert_eq!(results[1]["problem"]["type"], "/problems/waiting-list-full");
    assert!(results[2]["problem"]["waiting"].is_u64(), "{results}");

    for (node, verb) in (1..).zip(["/confirm", "/extend", "/return"]) {
        let early = fleet.insist(node, &path_of(&bob, verb), "c", &json!({})).await;
        assert_eq!((early.status, early.slug()), (409, "hold-waiting"));
        let late = fleet.place(node, "lamp", "k", &json!({"buyer": "late", "quantity": 1})).await;
        assert_eq!((late.slug(), late.number_of("waiting")), ("sold-out", 3));
    }
    for (filter, count) in [("waiting", 2), ("held", 1), ("waiting&buyer=bob", 1)] {
        let page = fleet.read(2, &format!("/v1/holds?item=lamp&state={filter}")).await;
        assert_eq!(page.body["holds"].as_array().map(Vec::len), Some(count), "{filter}");
    }
    fleet.settle().await;
    let stock = fleet.read(3, "/v1/items/lamp/availability?consistency=linearizable").await;
    assert_eq!(["held", "waiting", "waiting_holds"].map(|name| stock.number_of(name)), [2, 3, 2]);
    assert_eq!(fleet.read(3, "/v1/stock").await.body["items"][0]["waiting"], 3);

    let released = fleet.insist(1, &path_of(&ann, "/release"), "r", &json!({})).await;
    let offer = fleet.place(2, "lamp", "k", &wait("bob", 2)).await;
    assert_eq!((offer.status, offer.text_of("id")), (200, bob.text_of("id")));
    assert_eq!(offer.number_of("revision"), released.number_of("revision"), "the same entry");
    assert!(offer.body["ahead"].is_null() && offer.body["offered_at"].is_string(), "{offer:?}");
    let sold = fleet.insist(3, &path_of(&bob, "/confirm"), "c", &json!({})).await;
    assert_eq!(sold.text_of("state"), "sold");
    fleet.settle().await;
    let metrics = fleet.metrics(2).await;
    for name in ["holds", "units", "offers_total"] {
        assert_eq!(metrics.sum(&format!("holdfast_waiting_{name}"), &[]), 1.0, "{name}");
    }
    assert_eq!(metrics.sum("holdfast_holds", &["state=\"held\""]), 0.0);
    fleet.audit("lamp").await;
    expect_events(&fleet, &bob).await;
}

async fn expect_events(fleet: &Fleet, hold: &Answer) {
    let expected =
        json!([["hold.waiting", "waiting"], ["hold.placed", "held"], ["hold.confirmed", "sold"]]);
    wait_for("the hold's events", SOON, async || {
        let page = fleet.read(3, "/v1/events?type=hold").await;
        let events = page.body["events"].as_array().into_iter().flatten();
        let own = events.filter(|event| event["data"]["id"] == hold.body["id"]);
        let seen: Value = own.map(|event| json!([event["type"], event["data"]["state"]])).collect();
        if seen == expected { Ok(()) } else { Err(seen.to_string()) }
    })
    .await;
}

#[tokio::test]
async fn idle_shard_ends_waits_and_passes_on_an_offer_that_runs_out() {
    let fleet = Fleet::start(Plan::new(1, 1).calm()).await;
    fleet.put_item("lamp", &json!({"total": 0, "limit_per_buyer": 1, "waiting": {}})).await;
    let brief = json!({"quantity": 1, "buyer": "ann", "wait_ms": 50});
    let ann = fleet.place(1, "lamp", "k", &brief).await;
    assert!(wait_state(&fleet, &ann, "expired").await.body["offered_at"].is_null());
    assert!(fleet.place(1, "lamp", "k", &brief).await.text.contains("without units"));
    let absent = json!({"quantity": 1, "buyer": "bob", "wait_ms": 600_000, "ttl_ms": 50});
    let bob = fleet.place(1, "lamp", "k", &absent).await;
    let cat = fleet.place(1, "lamp", "k", &wait("cat", 1)).await;
    fleet.insist(1, "/v1/items/lamp/adjustments", "a", &json!({"delta": 1, "reason": "r"})).await;
    wait_state(&fleet, &cat, "held").await;
    assert!(wait_state(&fleet, &bob, "expired").await.body["offered_at"].is_string());
}

#[tokio::test]
async fn line_of_a_cart_cannot_pass_the_list_and_frees_its_unit_for_it() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    fleet.put_item("lamp", &json!({"total": 1, "limit_per_buyer": 1, "waiting": {}})).await;
    fleet.put_units("desk", 9).await;
    let cart = async |buyer: &str| {
        let lines = json!([{"item": "lamp", "quantity": 1}]);
        let body = json!({"quantity": 1, "buyer": buyer, "lines": lines});
        fleet.place(1, "desk", "k", &body).await
    };
    let ann = cart("ann").await;
    let bob = fleet.place(1, "lamp", "k", &wait("bob", 1)).await;
    let eve = cart("eve").await;
    assert_eq!((eve.slug(), eve.number_of("line"), eve.number_of("waiting")), ("sold-out", 0, 1));
    fleet.insist(1, &path_of(&ann, "/release"), "r", &json!({})).await;
    wait_state(&fleet, &bob, "held").await;
}

#[tokio::test]
async fn invalid_lists_and_waits_are_refused_by_field() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    let check = |answer: Answer, field: &str| {
        assert_eq!(answer.body["errors"][0]["field"], field, "{answer:?}");
    };
    for (body, field) in [
        (json!({"total": 5, "waiting": {}}), "waiting"),
        (json!({"total": 5, "limit_per_buyer": 1, "buckets": 2, "waiting": {}}), "waiting"),
        (json!({"total": 5, "limit_per_buyer": 1, "waiting": {"max": 0}}), "waiting.max"),
        (json!({"total": 5, "waiting": {}, "metadata": {"\0settings": ""}}), "metadata"),
    ] {
        check(put(&fleet, &body).await, field);
    }
    fleet.put_units("lamp", 5).await;
    check(fleet.place(1, "lamp", "k", &wait("ann", 1)).await, "wait_ms");
    let full = json!({"k": "v".repeat(4_095)});
    fleet.put_item("lamp", &json!({"limit_per_buyer": 500, "waiting": {}, "metadata": full})).await;
    let nameless = fleet.place(1, "lamp", "k", &json!({"quantity": 1, "wait_ms": 5})).await;
    assert_eq!((nameless.status, nameless.text_of("field")), (428, "buyer"));
    for (body, field) in [
        (json!({"quantity": 1, "buyer": "ann", "wait_ms": 0}), "wait_ms"),
        (json!({"quantity": 1, "buyer": "ann", "wait_ms": 86_400_001}), "wait_ms"),
        (wait("ann", 6), "quantity"),
    ] {
        check(fleet.place(1, "lamp", "k", &body).await, field);
    }
    fleet.insist(1, "/v1/items/lamp/adjustments", "a", &json!({"delta": 500, "reason": "r"})).await;
    check(fleet.place(1, "lamp", "k", &wait("ann", 101)).await, "quantity");
}

#[tokio::test]
async fn command_line_sets_up_joins_lists_and_leaves_a_waiting_list() {
    let fleet = Fleet::start(Plan::new(1, 1).calm()).await;
    let run = |line: &str, code: i32| {
        let line = format!("{line} --json --url {}", fleet.url(1));
        let done = holdfast(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(done.code, Some(code), "{line}: {}", done.output());
        serde_json::from_str::<Value>(&done.stdout).unwrap_or_default()
    };
    run("item create lamp --total 0 --limit-per-buyer 2 --waiting-max 7", 0);
    run("item create lamp --total 0 --no-waiting", 1);
    assert_eq!(run("item set lamp --ttl-ms 90000", 0)["waiting"]["max"], 7);
    let hold = run("hold place lamp --buyer ann --wait 1h --key k", 0);
    assert_eq!((&hold["state"], &hold["wait_ms"]), (&json!("waiting"), &json!(3_600_000)));
    let id = hold["id"].as_str().expect("an id");
    assert_eq!(run("hold list lamp --state waiting", 0)["holds"][0]["id"], id);
    assert_eq!(run("hold void k --item lamp --buyer ann", 0)["state"], "waiting");
    run(&format!("hold confirm {id}"), 1);
    run("item delete lamp --yes", 1);
    run("audit", 0);
    assert!(run("item set lamp --no-waiting", 0)["waiting"].is_null());
    assert_eq!(run(&format!("hold release {id}"), 0)["state"], "released");
    assert_eq!(run("bench waiting --holds 1500 --warm-up 0", 0)["units_added"], 750);
}
