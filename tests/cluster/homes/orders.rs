//! Every ability of an order in a cluster of four shards, and orders with a line elsewhere.

use serde_json::{Value, json};

use super::{Till, exchange_of, tenant_on, verb_line};
use crate::harness::{Fleet, Plan, SOON, hold_path, wait_for};
use crate::orders::{basket, each, moving, with};
use crate::shipments::hand_over;

const DAY_MS: u64 = 86_400_000;

#[tokio::test]
async fn two_tenants_have_every_ability_through_a_new_node_and_under_a_new_leader() {
    let plan = Plan::new(2, 4).calm().spares(1).set("stock.transit_percent_max", 100);
    let mut fleet = Fleet::start(plan.set("raft.prefer_every_ms", DAY_MS)).await;
    let away = tenant_on(3);
    let homes = [("default", 0), (away.as_str(), 3)];
    for (tenant, home) in homes {
        Box::pin(every_ability(Till::of(&fleet, tenant), home, "founded")).await;
    }
    fleet.add(3).await;
    for (tenant, home) in homes {
        for leader in [2, 3] {
            hand_over(&fleet, home, leader).await;
            let till = Till { fleet: &fleet, tenant, node: 3 };
            Box::pin(every_ability(till, home, &leader.to_string())).await;
        }
    }
    hand_over(&fleet, 1, 1).await;
    hand_over(&fleet, 2, 2).await;
    let till = Till::of(&fleet, &away);
    Box::pin(till.sell_from_four_buckets("final")).await;
    till.define("cap", json!({"total": 9})).await;
    till.define("ticket", json!({"total": 400, "buckets": 4})).await;
    // The first buyer's bucket is at home, and that luck must change no answer.
    for (earlier, buyer) in (0..2).zip(till.buyers_by_bucket("ticket").await) {
        Box::pin(spread_line_follows_its_order(till, &buyer, earlier)).await;
    }
    fleet.settle().await;
}

/// Places an order, and waits until it has expired.
async fn lapsed(till: Till<'_>, body: Value) -> Value {
    let mut ttl_ms = 10;
    let order = wait_for("the order lives long enough to get its lines", SOON, async || {
        ttl_ms *= 3;
        let placed =
            till.send("POST /v1/orders", with(body.clone(), json!({"ttl_ms": ttl_ms}))).await;
        if placed.status == 201 { Ok(placed.body) } else { Err(placed.text) }
    })
    .await;
    wait_for("the order expires", SOON, async || {
        let now = till.read(&hold_path(order["id"].as_str().expect("an id"))).await;
        if now["state"] == "expired" { Ok(now) } else { Err(now.to_string()) }
    })
    .await
}

async fn every_ability(till: Till<'_>, home: u16, round: &str) {
    let items = ["cap", "mug", "jar"].map(|stem| format!("{stem}-{round}"));
    let [cap, mug, jar] = items.each_ref().map(String::as_str);
    for (item, total) in [(cap, 9_000), (mug, 9_000), (jar, 0)] {
        let made = till.define(item, json!({"total": total})).await;
        assert_eq!(made["layout"]["home_shard"], home, "{item}");
    }
    let old = till.order(basket(round, &[cap])).await;
    let new = till.order(with(basket(round, &[cap, mug]), json!({"replaces": old["id"]}))).await;
    let sold = till.act(&new, "confirm").await;
    let found = till.read(&format!("/v1/orders?reference={round}")).await;
    assert_eq!(each(&found["orders"], "state"), json!(["sold", "released"]));
    let swapped = till.order(exchange_of(&sold["lines"][0], mug)).await;
    till.act(&swapped["lines"][0], "ship").await;
    assert_eq!(till.send(&verb_line(&swapped, "return"), json!({})).await.slug(), "hold-shipped");

    let late = lapsed(till, basket("late", &[cap, mug])).await;
    let paid = till.grant(&verb_line(&late, "confirm"), json!({"reacquire": true})).await;
    assert_eq!([&paid["id"], &paid["state"]], [&late["id"], &json!("sold")]);
    till.grant("PUT /v1/order-book", json!({"hold_for_payment_ms": 14 * DAY_MS})).await;
    let lines = json!([{"from": [jar, mug], "quantity": 1}]);
    let due = till.order(json!({"buyer": "ann", "lines": lines, "pay_within_ms": DAY_MS})).await;
    assert_eq!(due["expires_at"], due["pay_by"]);
    till.sell(&[cap; 100]).await;
    till.has_taken(cap, [0, 101]).await;
    till.has_taken(mug, [1, 3]).await;

    let moved = till.grant("POST /v1/adjustments", moving(4_000, cap, jar)).await;
    assert_eq!(each(&moved["items"], "total"), json!([4_000, 5_000]));
    sale_is_two_entries(till, home, &[cap, mug, jar]).await;
}

/// A leader's own entry can fall between the readings, so the sale is repeated.
async fn sale_is_two_entries(till: Till<'_>, home: u16, items: &[&str]) {
    let ends = async || {
        till.fleet.settle().await;
        Vec::from_iter(
            till.fleet.view(1).await.expect("a view").shards.iter().map(|it| it.last_log),
        )
    };
    wait_for("a sale is two entries at home", SOON, async || {
        let mut wanted = ends().await;
        wanted[usize::from(home)] += 2;
        till.sell(items).await;
        let after = ends().await;
        if after == wanted { Ok(()) } else { Err(format!("{after:?}, not {wanted:?}")) }
    })
    .await;
}

/// Sells one `cap` for good, after `earlier` ones.
async fn spread_line_follows_its_order(till: Till<'_>, buyer: &str, earlier: u64) {
    let own = |body| with(body, json!({"buyer": buyer}));
    let both = || own(basket("mixed", &["cap", "ticket"]));
    let sold = till.act(&till.achieve("POST /v1/orders", both()).await, "confirm").await;
    till.has_taken("ticket", [0, 1]).await;
    let edit_of =
        |old: &Value| with(own(basket("mixed", &["cap"])), json!({"replaces": old["id"]}));
    let ticket = &sold["lines"][1];
    for (body, field) in
        [(exchange_of(ticket, "cap"), "returns.hold"), (edit_of(ticket), "replaces")]
    {
        let refused = till.send("POST /v1/orders", body).await;
        assert_eq!((refused.status, &refused.body["errors"][0]["field"]), (422, &json!(field)));
    }
    // The cap ships, and the shop cancels the rest.
    till.act(&sold["lines"][0], "ship").await;
    till.act(&sold, "return").await;
    till.has_taken("ticket", [0, 0]).await;

    let old = till.order(both()).await;
    let without_ticket = till.order(edit_of(&old)).await;
    till.has_taken("ticket", [0, 0]).await;
    till.act(&without_ticket, "release").await;

    let late = lapsed(till, both()).await;
    let refused = till.send(&verb_line(&late, "confirm"), json!({"reacquire": true})).await;
    assert_eq!(refused.status, 410, "{}", refused.text);
    till.has_taken("ticket", [0, 0]).await;
    till.has_taken("cap", [0, earlier + 1]).await;
}
