//! Probes of the work that a leader does without a request.

use std::rc::Rc;

use serde_json::json;

use super::stage::{
    A, BYSTANDER, PATIENCE, SHARDS, Stage, Step, get, is_held, one, order, post, put, release,
};
use crate::access::call;
use crate::harness::{Answer, Metrics, hold_path};

/// Acknowledges deliveries until one has the buyer's hold.
async fn receive(stage: &Stage, buyer: &str) {
    let has_arrived = async {
        loop {
            let events = stage.venue.receiver.next().await.respond("200 OK").await;
            if events.iter().any(|event| event["data"]["buyer"] == buyer) {
                break;
            }
        }
    };
    if tokio::time::timeout(PATIENCE, has_arrived).await.is_err() {
        let hook = stage.gets(200, get("/v1/webhooks/orders")).await;
        panic!("the hold of {buyer} was not delivered: {}", hook.text);
    }
}

/// A's sender ends in a pause of five minutes, and B's delivers the event.
pub(super) async fn webhook_delivers_without_its_old_pause(stage: Rc<Stage>) {
    let receiver = &stage.venue.receiver;
    let reads = async |state: &str| {
        stage.until(state, get("/v1/webhooks/orders"), |hook| hook.text_of("state") == state).await
    };
    let item = stage.create("hooked", 1, json!({"total": 9})).await;
    let hook = json!({"url": receiver.url, "item": item, "type": "hold.placed"});
    stage.gets(201, call("", "PUT /v1/webhooks/orders").json(hook)).await;

    stage.enter(Step::Warm).await;
    stage.gets(201, one(&item, "k", "ann")).await;
    receive(&stage, "ann").await;
    stage.gets(201, one(&item, "k", "bob")).await;
    receiver.next().await.respond("503 Service Unavailable\r\nretry-after: 300").await;
    reads("retrying").await;

    stage.enter(Step::Away).await;
    receive(&stage, "bob").await;
    // If a third node has won the election, that delivery was not B's.
    let acknowledge_all = async {
        loop {
            receiver.next().await.respond("200 OK").await;
        }
    };
    tokio::select! {
        _ = reads("active") => {}
        () = acknowledge_all => {}
    }

    stage.enter(Step::Back).await;
    stage.gets(201, one(&item, "k", "cat")).await;
    receive(&stage, "cat").await;
}

/// Any entry expires holds, and the comparison of replicas writes one every 5 s. The unit therefore
/// has to pass through more expiries than such entries could cause.
pub(super) async fn holds_expire_and_pass_to_the_waiting_list(stage: Rc<Stage>) {
    let rules = json!({"total": 1, "limit_per_buyer": 1, "waiting": {}});
    let item = stage.create("queued", 1, rules).await;
    let wait = async |buyer: &str, ttl_ms: u64| {
        let body = json!({"quantity": 1, "buyer": buyer, "ttl_ms": ttl_ms, "wait_ms": 600_000});
        stage.gets(202, order(&item, "k", body)).await
    };
    let is_offered = async |hold: &Answer| {
        let read = get(&hold_path(hold.text_of("id")));
        stage.until("an offer after expiries", read, is_held).await
    };

    stage.enter(Step::Warm).await;
    let first = stage.gets(201, one(&item, "k", "ann")).await;
    wait("absent", 10).await;
    let second = wait("bob", 600_000).await;
    stage.gets(200, release(&first)).await;
    is_offered(&second).await;

    stage.enter(Step::Away).await;
    for absent in 0..8 {
        wait(&format!("absent-{absent}"), 10).await;
    }
    let last = wait("cat", 600_000).await;

    stage.enter(Step::Quiet).await;
    stage.gets(200, release(&second)).await;
    is_offered(&last).await;
}

/// A batch ends only the cart, and leaves its lines to the leader.
pub(super) async fn lines_follow_their_cart(stage: Rc<Stage>) {
    let item = stage.create("cart", 0, json!({"total": 9})).await;
    let line = stage.create("line", 1, json!({"total": 1})).await;
    let body = json!({"quantity": 1, "buyer": "ann", "lines": [{"item": line, "quantity": 1}]});
    let end = async |cart: Answer, op: &str, member: &str| {
        let operations = json!({"operations": [{"op": op, "key": op, "hold": cart.body["id"]}]});
        stage.gets(200, post("/v1/holds:batch", "-", operations)).await;
        let stock = get(&format!("/v1/items/{line}/availability"));
        stage.until("the line has ended", stock, |stock| stock.body[member] == 1).await;
    };

    stage.enter(Step::Warm).await;
    end(stage.gets(201, order(&item, "warm", body.clone())).await, "release", "available").await;

    stage.enter(Step::Away).await;
    let cart = stage.gets(201, order(&item, "away", body)).await;

    stage.enter(Step::Back).await;
    end(cart, "confirm", "sold").await;
}

pub(super) async fn mark_rises(stage: Rc<Stage>) {
    let rules = |year: u32| {
        let sale = json!({"opens_at": format!("{year}-01-01T00:00:00Z")});
        json!({"total": 1, "draw": {"source": "dice"}, "sale": sale})
    };
    let item = stage.create("drawn", 0, rules(2200)).await;
    stage.gets(200, put(&item, rules(2000))).await;
    let path = format!("/v1/items/{item}/draw");

    stage.enter(Step::Warm).await;
    assert_eq!(stage.gets(409, one(&item, "k", "ann")).await.number_of("mark"), 0);

    stage.enter(Step::Away).await;
    stage.gets(200, post(&path, "-", json!({"value": "5f0c"}))).await;

    stage.enter(Step::Back).await;
    let mark = stage.gets(200, get(&path)).await.number_of("mark");
    let risen = stage.until("a raise", get(&path), |draw| draw.number_of("mark") > mark).await;
    // The mark admits one buyer in a million or fewer.
    let refused = stage.gets(409, one(&item, "k", "ann")).await;
    assert!(refused.number_of("mark") >= risen.number_of("mark"), "{}", refused.text);
}

pub(super) async fn replicas_are_compared(stage: Rc<Stage>) {
    let counts = |metrics: &Metrics| {
        let of = |shard| format!("shard=\"{shard}\"");
        let count = |shard| metrics.sum("holdfast_digest_comparisons_total", &[&of(shard)]);
        (0..SHARDS).map(count).collect::<Vec<_>>()
    };
    let rise_above = async |before: Vec<f64>| {
        let has_risen = |metrics: &Answer| {
            counts(&Metrics(metrics.text.clone())).iter().zip(&before).all(|(now, was)| now > was)
        };
        stage.until("a comparison on every shard", get("/metrics"), has_risen).await;
    };
    stage.enter(Step::Warm).await;
    rise_above(vec![0.0; SHARDS.into()]).await;

    stage.enter(Step::Away).await;
    let before = counts(&stage.fleet().metrics(A).await);

    stage.enter(Step::Back).await;
    rise_above(before).await;
}

/// Only the drain needs the leader of shard 0 to drive it.
pub(super) async fn membership_operations_finish(stage: Rc<Stage>) {
    let finishes = async |verb: &str| {
        let path = format!("/admin/v1/nodes/{BYSTANDER}/{verb}");
        let (operation, _) = stage.fleet().begin("POST", &path).await;
        let read = get(&format!("/admin/v1/operations/{operation}"));
        stage.until(verb, read, |operation| operation.text_of("state") == "done").await;
    };
    stage.enter(Step::Warm).await;
    finishes("drain").await;
    finishes("undrain").await;

    stage.enter(Step::Away).await;
    finishes("drain").await;

    stage.enter(Step::Back).await;
    for verb in ["undrain", "drain", "undrain"] {
        finishes(verb).await;
    }
}

/// A stores its records itself, then through B, then itself again.
pub(super) async fn audit_records_are_stored(stage: Rc<Stage>) {
    // The audit log begins with the cluster's first limit.
    super::gate::limit(&stage, "audited", json!({"holds": 9})).await;
    for step in [Step::Warm, Step::Away, Step::Back] {
        stage.enter(step).await;
        let item = format!("audited-{step:?}");
        put(&item, json!({"total": 1})).gets(201, stage.fleet(), A).await;
        let log = get("/admin/v1/actions?limit=100");
        stage.until("an audit record", log, |log| log.text.contains(&item)).await;
    }
}
