//! A cancellation goes on by itself through the loss of a leader, and outlasts a restart.

use std::time::Duration;

use serde_json::{Value, json};

use super::is_called_off;
use crate::access::call;
use crate::backup::exits;
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::{Fleet, Plan, SOON, try_again, wait_for};
use crate::homes::Till;
use crate::orders::{basket, with};
use crate::shipments::hand_over;

const CANCEL: &str = "/v1/items/ticket/cancel";
/// More than two of the rounds in which a leader releases baskets.
const BASKETS: usize = 700;
const PER_BATCH: usize = 100;

/// Returns the result of each operation, once all are decided.
async fn decide(fleet: &Fleet, node: usize, operations: &[Value]) -> Vec<Value> {
    let mut all = Vec::new();
    for batch in operations.chunks(PER_BATCH) {
        let request = call("", "POST /v1/holds:batch").json(json!({"operations": batch}));
        let results = wait_for("a batch is decided", SOON, async || {
            let answer = request.to(fleet, node).await;
            let results = answer.body["results"].as_array().ok_or(&answer.text)?;
            let open = results.iter().find(|result| result["status"].as_u64() >= Some(500));
            open.map_or_else(|| Ok(results.clone()), |open| Err(open.to_string()))
        });
        all.extend(results.await);
    }
    all
}

#[tokio::test]
async fn hundreds_of_baskets_end_although_the_leader_is_killed_and_stay_so_after_a_restart() {
    let mut fleet = Fleet::start(crate::history::plan(3)).await;
    Clerk::of(&fleet, "default").stock("ticket=1000 mug=1000").await;
    let order = |number| {
        let own = json!({"op": "order", "key": "k", "buyer": format!("b{number}")});
        with(basket("o", &["mug", "ticket"]), own)
    };
    let placed = decide(&fleet, 1, &Vec::from_iter((0..BASKETS).map(order))).await;
    let confirm = |it: &Value| json!({"op": "confirm", "hold": it["hold"]["id"], "key": "pay"});
    let confirms = Vec::from_iter(placed.iter().map(confirm));
    let paid = 20;
    decide(&fleet, 1, &confirms[..paid]).await;

    let (leader, _) = fleet.leader_of_shard(0).await;
    let node = fleet.others(leader)[0];
    let mut operator = fleet.caller(leader);
    wait_for("the cancellation has committed", SOON, async || {
        operator = fleet.caller(leader);
        operator.write("POST", CANCEL, &[], Some(&json!({}))).await.expect("sent");
        let item = fleet.read(leader, "/v1/items/ticket?consistency=local").await;
        if item.body["cancelled"] == true { Ok(()) } else { Err(item.text) }
    })
    .await;
    fleet.kill(leader);

    // Nobody repeats the call, and no buyer calls.
    for item in ["ticket", "mug"] {
        Till { node, ..Till::of(&fleet, "default") }.has_taken(item, [0, paid as u64]).await;
    }
    fleet.kill_all(&fleet.running());
    fleet.ids().for_each(|id| fleet.start_node(id));
    fleet.wait_ready().await;
    let results = decide(&fleet, leader, &confirms).await;
    for sale in &results[..paid] {
        has(&sale["hold"], json!({"state": "sold"}));
    }
    let cause = json!({"item": "ticket", "line": 1});
    for refusal in &results[paid..] {
        has(&refusal["problem"]["hold"], json!({"state": "released", "cancelled": cause}));
    }
    says(Clerk::of(&fleet, "default").place("new", "ticket").await, "409 item-closed");
    fleet.settle().await;
    has(&fleet.audit("ticket").await.body, json!({"held": 0, "sold": paid}));
}

/// Gives the buyer of each bucket a single hold and an order. Returns them with their causes.
async fn fill_each_bucket(fleet: &Fleet) -> Vec<(Value, Value)> {
    let till = Till::of(fleet, "default");
    let mut unpaid = Vec::new();
    for buyer in till.buyers_by_bucket("ticket").await {
        let single = json!({"buyer": buyer, "quantity": 1});
        let single = till.achieve("POST /v1/items/ticket/holds", single).await;
        unpaid.push((single, json!({"item": "ticket"})));
        let order = json!({"buyer": buyer, "lines": units("mug ticket")});
        let order = till.achieve("POST /v1/orders", order).await;
        unpaid.push((order, json!({"item": "ticket", "line": 1})));
    }
    unpaid
}

#[tokio::test]
async fn spread_item_answers_202_until_every_shard_has_released_its_lines() {
    let plan = Plan::new(3, 2).patient().set("stock.transit_percent_max", 100);
    let mut fleet = Fleet::start(plan.set("raft.prefer_every_ms", 86_400_000)).await;
    Clerk::of(&fleet, "default").stock("mug=9").await;
    Till::of(&fleet, "default").define("ticket", json!({"total": 40, "buckets": 2})).await;
    let unpaid = Box::pin(fill_each_bucket(&fleet)).await;
    let home = fleet.shard_of("ticket").await;
    let other = 1 - home;
    hand_over(&fleet, home, 1).await;
    hand_over(&fleet, other, 3).await;
    let (_, before) = fleet.leader_of_shard(other).await;

    fleet.kill(3);
    let brief = Duration::from_millis(500);
    let first = wait_for("the cancellation is stored", SOON, async || {
        let sent = fleet.caller(1).post_within(CANCEL, "k", &json!({}), brief).await;
        if try_again(&sent) { Err(format!("{sent:?}")) } else { Ok(sent.expect("an answer")) }
    })
    .await;
    // On a busy machine the other shard may have its next leader already.
    let now = &fleet.view(1).await.expect("a view").shards[usize::from(other)];
    let has_elected = now.term > before.term;
    assert!(first.status == 202 || (first.status == 200 && has_elected), "{first:?}");
    has(&first.body, json!({"cancelled": true}));

    exits(&fleet, "item cancel ticket --yes", 0);
    let shop = Clerk { node: 2, ..Clerk::of(&fleet, "default") };
    has(&shop.figures("ticket").await, json!({"held": 0, "sold": 0}));
    for (hold, cause) in &unpaid {
        is_called_off(shop.act(hold, "confirm", "pay", json!({})).await, cause);
        let again = json!({"buyer": hold["buyer"], "lines": units("ticket")});
        says(shop.send("POST /v1/orders", "again", again).await, "409 item-closed");
    }
    Till::of(&fleet, "default").has_taken("mug", [0, 0]).await;
    fleet.settle().await;
}
