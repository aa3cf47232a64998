//! Probes of the state with which a leader admits, refuses and stamps placements.

use std::collections::BTreeSet;
use std::rc::Rc;

use holdfast::api::Timestamp;
use holdfast_server::clock::WallClock;
use serde_json::{Value, json};

use super::relay::Loss;
use super::stage::{PATIENCE, STRANDED, Stage, Step, get, one, put, release};
use crate::access::{call, everywhere};
use crate::orders::{basket, order};

pub(super) async fn limit(stage: &Stage, tenant: &str, limits: Value) {
    everywhere(stage.fleet(), &format!("PUT /admin/v1/tenants/{tenant}"), limits).await;
}

/// Gives a tenant these limits and an item `ticket`.
async fn open_shop(stage: &Stage, tenant: &str, limits: Value) {
    limit(stage, tenant, limits).await;
    stage.gets(201, put("ticket", json!({"total": 99})).header("Holdfast-Tenant", tenant)).await;
}

/// Sends a batch to the leader once, and returns its results.
async fn batch(stage: &Stage, operations: &[Value]) -> Vec<Value> {
    let within = if stage.is_cut_off() { STRANDED } else { PATIENCE };
    let (mut caller, body) =
        (stage.fleet().caller(stage.leader()), json!({"operations": operations}));
    let answer =
        caller.post_within("/v1/holds:batch", "-", &body, within).await.expect("an answer");
    answer.body["results"].as_array().unwrap_or_else(|| panic!("{}", answer.text)).clone()
}

fn statuses(results: &[Value]) -> BTreeSet<u64> {
    results.iter().map(|result| result["status"].as_u64().expect("a status")).collect()
}

/// A placement in flight claims its key, its seat, a unit and a part of its buyer's limit. The hall
/// and the limit have no room to spare, so any claim that is left blocks a placement.
pub(super) async fn claims_are_released(stage: Rc<Stage>) {
    // With their long keys and buyers, these placements overfill the two entries in flight.
    const SEATS: usize = 48;
    let item = stage.create("hall", 1, json!({"total": 0, "limit_per_buyer": 1})).await;
    let section = call("", &format!("PUT /v1/items/{item}/sections/hall"));
    stage.gets(201, section.json(json!({"rows": [{"numbers": [1, SEATS]}]}))).await;
    let seat = |key: &str, buyer: usize, seat: usize| {
        let (key, buyer) = (format!("{key:-<100}"), format!("{buyer:0100}"));
        let units = [format!("hall.{seat}")];
        json!({"op": "place", "item": item, "key": key, "buyer": buyer, "units": units})
    };
    let all_seats = |key| (1..=SEATS).map(|n| seat(key, n, n)).collect::<Vec<_>>();

    stage.enter(Step::Leaving).await;
    if stage.is_cut_off() {
        // The first placements are proposed, the others queued, and the rival is parked.
        let results =
            batch(&stage, &[all_seats("first"), vec![seat("rival", 0, 1)]].concat()).await;
        assert_eq!(statuses(&results[..SEATS]), [503, 504].into());
        assert_eq!(statuses(&results[SEATS..]), [503].into());
    } else {
        assert_eq!(statuses(&batch(&stage, &all_seats("first")).await), [201].into());
    }

    stage.enter(Step::Away).await;
    let holds = batch(&stage, &all_seats("first")).await;
    let retried = if stage.venue.loss == Loss::Election { 201 } else { 200 };
    assert_eq!(statuses(&holds), [retried].into());
    let release = |held: &Value| json!({"op": "release", "key": "r", "hold": held["hold"]["id"]});
    let releases: Vec<_> = holds.iter().map(release).collect();
    assert_eq!(statuses(&batch(&stage, &releases).await), [200].into());

    stage.enter(Step::Back).await;
    assert_eq!(statuses(&batch(&stage, &all_seats("first")).await), [409].into(), "old keys");
    assert_eq!(statuses(&batch(&stage, &all_seats("second")).await), [201].into(), "new keys");
    assert_eq!(statuses(&batch(&stage, &[seat("rival", 0, 1)]).await), [409].into());
}

/// Every node answers in every step, so each has forwarded to both leaders and cached responses.
pub(super) async fn refusals_and_replays_are_current_on_every_node(stage: Rc<Stage>) {
    let item = stage.create("last", 1, json!({"total": 1})).await;
    let all_say = async |buyer: &str, expected: (u16, &str)| {
        for node in stage.fleet().ids() {
            let answer = one(&item, "k", buyer).to(stage.fleet(), node).await;
            assert_eq!((answer.status, answer.slug()), expected, "node {node}: {}", answer.text);
            let leader = answer.header("holdfast-leader").and_then(|id| id.parse().ok());
            assert_eq!(leader, Some(stage.leader()), "node {node}: {answer:?}");
        }
    };

    stage.enter(Step::Warm).await;
    let hold = stage.gets(201, one(&item, "k", "ann")).await;
    all_say("ann", (200, "")).await;
    all_say("bob", (409, "sold-out")).await;

    stage.enter(Step::Away).await;
    all_say("bob", (409, "sold-out")).await;
    stage.gets(200, release(&hold)).await;

    stage.enter(Step::Back).await;
    all_say("ann", (409, "hold-released")).await;
    stage.gets(201, one(&item, "k", "bob")).await;
    all_say("cat", (409, "sold-out")).await;
}

/// A has answered that there is no book, and B then creates it.
pub(super) async fn order_book_is_current_on_every_node(stage: Rc<Stage>) {
    let near = stage.create("near", 0, json!({"total": 9})).await;
    let far = stage.create("far", 1, json!({"total": 9})).await;
    let place = |key| order(key, basket("o7", &[&near, &far]));
    let all_find = async |count| {
        for node in stage.fleet().ids() {
            let found = get("/v1/orders?reference=o7").gets(200, stage.fleet(), node).await;
            assert_eq!(found.body["orders"].as_array().map(Vec::len), Some(count), "{found:?}");
        }
    };

    stage.enter(Step::Warm).await;
    all_find(0).await;

    stage.enter(Step::Away).await;
    stage.gets(201, place("first")).await;
    all_find(1).await;

    stage.enter(Step::Back).await;
    stage.gets(200, place("first")).await;
    stage.gets(201, place("second")).await;
    all_find(2).await;
}

pub(super) async fn attempts_are_counted_from_zero(stage: Rc<Stage>) {
    open_shop(&stage, "attempts", json!({"buyer_attempts_per_minute": 1})).await;
    for step in [Step::Warm, Step::Away, Step::Back] {
        stage.enter(step).await;
        let attempt = |key: &str| one("ticket", key, "ann").header("Holdfast-Tenant", "attempts");
        stage.gets(201, attempt(&format!("{step:?}"))).await;
        // A key that shares a cell of the in-flight filter with one of another probe's batch passes
        // for a retry, and is not counted.
        let mut reasons = Vec::new();
        for key in (0..5).map(|number| format!("{step:?}-{number}")) {
            reasons
                .push(attempt(&key).to(stage.fleet(), stage.leader()).await.body["reason"].take());
        }
        assert!(reasons.contains(&json!("buyer")), "{step:?}: {reasons:?}");
    }
}

/// A's estimate lacks the hold that B has granted.
pub(super) async fn holds_are_counted_again(stage: Rc<Stage>) {
    open_shop(&stage, "quota", json!({"holds": 3})).await;
    let attempt = |buyer: &str| one("ticket", "k", buyer).header("Holdfast-Tenant", "quota");
    for step in [Step::Warm, Step::Away, Step::Back] {
        stage.enter(step).await;
        stage.gets(201, attempt(&format!("{step:?}"))).await;
    }
    assert_eq!(stage.gets(429, attempt("more")).await.text_of("reason"), "holds");
}

/// Ledger time loses the delay of one entry at each change of leader, but not A's time away.
pub(super) async fn ledger_time_has_run_on(stage: Rc<Stage>) {
    const ERROR_MS_MAX: u64 = 2_000;
    let item = stage.create("timed", 0, json!({"total": 9})).await;
    let (clock, mut last) = (WallClock::system(), Timestamp(0));
    for step in [Step::Warm, Step::Away, Step::Back] {
        stage.enter(step).await;
        let earliest = last.0.max(clock.now().0 - ERROR_MS_MAX);
        let mut hold = stage.gets(201, one(&item, &format!("{step:?}"), "ann")).await;
        last = serde_json::from_value(hold.body["placed_at"].take()).expect("a time");
        let expected = earliest..=clock.now().0 + ERROR_MS_MAX;
        assert!(expected.contains(&last.0), "{step:?}: {last:?} is not in {expected:?}");
    }
}
