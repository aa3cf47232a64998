//! The list of orders to ship is derived, and the receipts of changes are stored. Both must last.

use serde_json::{Value, json};

use super::clerk::{Clerk, has, lines_of, says, swap, units};
use crate::backup::{checkpoint, exits};
use crate::harness::{Fleet, Plan};
use crate::homes::{reopen, tenant_on};
use crate::orders::with;
use crate::shipments::hand_over;

/// The orders to ship that [`trade`] leaves.
const TO_SHIP: [&str; 3] =
    ["mug 1/0, set 1/1, ticket 1/0, +mug 2/2", "mug 0/0, pen 1/1", "mug 1/0, pen 0/0, pen 2/2"];

/// Leaves orders in every state of shipment, and returns the first.
async fn trade(shop: Clerk<'_>) -> Value {
    shop.stock("mug=99 pen=99 ticket=9 cap=0").await;
    shop.define("set", json!({"total": 9, "includes": units("mug=2")})).await;
    let first = shop.sell("first", "mug").await;
    shop.does(&first, "ship", json!({})).await;
    shop.does(&shop.sell("swapped", "mug").await, "change", swap("mug", "pen")).await;
    shop.does(&shop.sell("digital", "mug").await, "change", swap("mug", "ticket")).await;
    shop.does(&shop.sell("gone", "mug").await, "ship", json!({})).await;
    says(shop.place("unpaid", "mug").await, "20");
    let rest = shop.sell("rest", "mug pen").await;
    shop.does(&rest["lines"][0], "ship", json!({})).await;
    shop.does(&rest, "return", json!({})).await;
    shop.does(&rest, "change", swap("", "pen=2")).await;
    says(shop.act(&first, "change", "yes", swap("", "set ticket")).await, "200");
    let last_try = with(swap("", "cap"), json!({"final": true}));
    says(shop.act(&first, "change", "no", last_try).await, "409 sold-out");
    shop.deliver("cap", 1).await;
    first
}

async fn answers_as_before(shop: Clerk<'_>, first: &Value) {
    let again = says(shop.act(first, "change", "yes", swap("", "ticket set")).await, "200");
    has(&again, json!({"id": first["id"], "changes": 1}));
    says(shop.act(first, "change", "yes", swap("", "set")).await, "422 idempotency-key-reused");
    says(shop.act(first, "change", "no", swap("", "cap")).await, "409 key-voided");
    says(shop.place("first", "mug").await, "409 hold-confirmed");
    shop.fails(first, "ship", json!({}), "422 line_count").await;
    assert_eq!(Vec::from_iter(shop.to_ship(2).await.iter().map(lines_of)), TO_SHIP);
    has(&shop.read("/v1/items/ticket").await, json!({"ships": false}));
}

#[tokio::test]
async fn list_and_receipts_outlast_a_checkpoint_a_killed_leader_and_a_regroup() {
    let mut plan = Plan::new(3, 3).by_item().brisk();
    plan.shards = 1;
    let (mut fleet, tenant) = (Fleet::start(plan).await, &tenant_on(2));
    let first = &Box::pin(trade(Clerk::of(&fleet, tenant))).await;
    fleet.settle().await;
    checkpoint(&fleet, 1).await;
    fleet.kill(1);
    fleet.start_node(1);
    fleet.wait_ready().await;
    hand_over(&fleet, 0, 1).await;
    Box::pin(answers_as_before(Clerk::of(&fleet, tenant), first)).await;
    fleet.settle().await;

    fleet.kill(1);
    Box::pin(answers_as_before(Clerk { node: 2, ..Clerk::of(&fleet, tenant) }, first)).await;
    fleet.settle().await;

    fleet.kill_all(&[2, 3]);
    exits(&fleet, "regroup n1/data n2/data n3/data --shards 4 --to new --yes", 0);
    reopen(&mut fleet, "new").await;
    let shop = Clerk::of(&fleet, tenant);
    has(&shop.read("/v1/items/mug").await["layout"], json!({"home_shard": 2}));
    Box::pin(answers_as_before(shop, first)).await;
    shop.does(first, "change", swap("set", "cap")).await;
    assert_eq!(shop.lines(first).await, "mug 1/0, set 0/0, ticket 1/0, +mug 0/0, cap 1/1");
    shop.ships(first).await;
    shop.sell("newest", "pen=3").await;
    let listed = Vec::from_iter(shop.to_ship(1).await.iter().map(lines_of));
    assert_eq!(listed, [TO_SHIP[1], TO_SHIP[2], "pen 3/3"]);
}
