//! Renewals, deadlines of payments and lasting verdicts, at every door and over 100 days.

use serde_json::{Value, json};

use crate::access::call;
use crate::cart_rules::{act, in_batch};
use crate::harness::{Clock, Fleet, Plan, SOON, wait_for};
use crate::orders::{basket, each, expired, order, with};
use crate::sales::{change, place, post};

const DAY_S: i64 = 86_400;
/// Enough items for an order to span several shards.
const GOODS: [&str; 4] = ["mug", "cap", "pen", "last"];

#[tokio::test]
async fn payments_get_one_verdict_on_one_shard() {
    Box::pin(payments_get_one_verdict(1)).await;
}

#[tokio::test]
async fn payments_get_one_verdict_on_four_shards() {
    Box::pin(payments_get_one_verdict(4)).await;
}

async fn payments_get_one_verdict(shards: u16) {
    let mut fleet = Fleet::prepare(Plan::new(3, shards).by_item().calm());
    let Some(clock) = Clock::new(fleet.dir().join("clock")) else { return };
    fleet.ids().for_each(|id| clock.drive(&mut fleet, id));
    fleet.unite().await;
    for (item, total) in GOODS.into_iter().zip([9, 9, 9, 1]).chain([("hall", 0)]) {
        fleet.put_units(item, total).await;
    }
    let seats = json!({"rows": [{"numbers": [1, 4]}]});
    call("", "PUT /v1/items/hall/sections/a").json(seats).gets(201, &fleet, 1).await;
    Box::pin(expired_order_is_renewed_or_shown(&fleet)).await;
    Box::pin(deadline_passes_on_an_idle_shard(&fleet)).await;
    Box::pin(verdicts_last_as_long_as_sales(&mut fleet, &clock)).await;
    fleet.settle().await;
}

async fn expired_order_is_renewed_or_shown(fleet: &Fleet) {
    let old = expired(fleet, "late", basket("late", &GOODS)).await;
    let rival = wait_for("the line has expired", SOON, async || {
        let answer = fleet.place(1, "last", "rival", &json!({"quantity": 1})).await;
        if answer.status == 201 { Ok(answer.body) } else { Err(answer.text) }
    })
    .await;
    fleet.settle().await;
    let paying = with(basket("late", &GOODS), json!({"ttl_ms": 1, "pay_within_ms": 600_000}));
    let operation = with(paying.clone(), json!({"op": "order", "key": "late"}));
    for node in fleet.ids() {
        let single = order("late", paying.clone()).gets(410, fleet, node).await.body;
        for problem in [single, in_batch(fleet, node, operation.clone()).await["problem"].take()] {
            let shown = json!([problem["renewal_refused"], problem["item"], problem["hold"]["id"]]);
            assert_eq!(shown, json!(["sold-out", "last", old["id"]]), "{problem}");
        }
    }
    change(fleet, &rival, "release", json!({})).await;
    let new = order("late", paying.clone()).gets(201, fleet, 2).await.body;
    assert_eq!((&new["renews"], &new["expires_at"]), (&old["id"], &new["pay_by"]));
    assert_eq!(in_batch(fleet, 3, operation).await["hold"]["id"], new["id"]);
    for verb in ["confirm", "release"] {
        act(&old, verb, verb).gets(404, fleet, 1).await;
    }
    let sold = change(fleet, &new, "confirm", json!({})).await;
    assert_eq!(each(&sold["lines"], "sold"), json!([1, 1, 1, 1]));
}

/// Only entries advance ledger time, and a refused repeat usually writes none.
async fn deadline_passes_on_an_idle_shard(fleet: &Fleet) {
    fleet.put_item("brief", &json!({"total": 1, "hold": {"max_lifetime_ms": 1_000}})).await;
    let job = order("idle", with(basket("idle", &["brief"]), json!({"pay_within_ms": 2_000})));
    wait_for("the payment's time is over", SOON, async || {
        let answer = job.to(fleet, 1).await;
        if answer.body["pay_in_ms"] == 0 { Ok(()) } else { Err(answer.text) }
    })
    .await;
}

async fn verdicts_last_as_long_as_sales(fleet: &mut Fleet, clock: &Clock) {
    let seated = order("seat", basket("seat", &["hall", "mug"]));
    let seat = seated.gets(201, fleet, 1).await.body;
    let plain = post(fleet, "/v1/orders", basket("plain", &["mug", "cap"])).await;
    for paid in [&seat, &plain] {
        change(fleet, paid, "confirm", json!({})).await;
    }
    let hold = place(fleet, "mug", json!({"quantity": 1})).await;
    change(fleet, &hold, "release", json!({"final": true})).await;
    in_batch(fleet, 2, json!({"op": "void", "item": "mug", "key": "no", "final": true})).await;
    let read = async |fleet: &Fleet, it: &Value| {
        fleet.read_hold(1, it["id"].as_str().expect("an id")).await.status
    };

    clock.restart_at(fleet, 89 * DAY_S).await;
    assert_eq!(fleet.place(1, "mug", "no", &json!({"quantity": 1})).await.slug(), "key-voided");
    assert_eq!([read(fleet, &hold).await, read(fleet, &plain).await], [200; 2]);
    // Each shard retains its records with its own first entries after the start.
    wait_for("four records are retained", SOON, async || {
        let count = fleet.read(1, "/admin/v1/cluster").await.body["retained_records"].clone();
        if count == 4 { Ok(()) } else { Err(count.to_string()) }
    })
    .await;

    call("", "PUT /admin/v1/limits").json(json!({"history_ms": 0})).gets(200, fleet, 1).await;
    clock.restart_at(fleet, 100 * DAY_S).await;
    wait_for("the others are forgotten", SOON, async || {
        let found = [read(fleet, &hold).await, read(fleet, &plain).await];
        if found == [404; 2] { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    assert_eq!(seated.to(fleet, 3).await.slug(), "hold-confirmed");
}
