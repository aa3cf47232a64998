//! History beside other features. Each case sells, and goes on nine years later.

use serde_json::{Value, json};

use super::{NINE_YEARS, OldShop, PAST_RETENTION, plan};
use crate::changes::clerk::{Clerk, has, lines_of, says, swap, units};
use crate::harness::{Answer, place_line};
use crate::homes::Till;
use crate::orders::{each, with};

#[tokio::test]
async fn carts_bundles_seats_waits_draws_spread_items_and_adjustments_last_nine_years() {
    let mut plan = plan(1).set("stock.transit_percent_max", 100);
    plan.shards = 2;
    let Some(mut shop) = OldShop::start(plan).await else { return };
    let clerk = shop.clerk(1);
    let bundles = Box::pin(sell_bundles(clerk)).await;
    let scarce = Box::pin(sell_scarce_items(clerk)).await;
    let spread = Box::pin(sell_spread_item(clerk)).await;
    clerk.build_hall(2).await;
    let seated = clerk.sell("seated", "hall mug").await;
    for units in 1..4 {
        clerk.deliver("mug", units).await;
    }
    shop.pass_days(NINE_YEARS).await;
    // A seat keeps its order and the other line, but no other sale of mugs.
    shop.wait_filed(3).await;

    let clerk = shop.clerk(1);
    Box::pin(orders_have_their_lines_on_every_shard(&shop, spread)).await;
    Box::pin(bundles_come_back_with_their_parts(clerk, bundles)).await;
    Box::pin(scarce_items_keep_their_rules(clerk, scarce)).await;
    assert_eq!(clerk.lines(&seated).await, "hall 1/1, mug 1/1");
    clerk.does(&seated, "return", json!({})).await;
    clerk.has_sold("hall=0 mug=0").await;
    clerk.deliver("mug", 4).await;
    let listed = clerk.pages("/v1/items/mug/adjustments?", "adjustments", 2).await;
    assert_eq!(each(&json!(listed), "delta"), json!([4, 3, 2, 1]));
    for item in ["mug", "cap", "set", "lamp", "ticket", "pass"] {
        shop.fleet.audit(item).await;
    }
}

fn parcel() -> Value {
    json!({"after_shipment": true})
}

/// Places one unit outside an order, under the buyer's only key.
async fn place(clerk: Clerk<'_>, item: &str, buyer: &str, members: Value) -> Answer {
    let body = with(json!({"buyer": buyer, "quantity": 1}), members);
    clerk.send(&place_line(item), "only", body).await
}

async fn pay(clerk: Clerk<'_>, placed: Answer) -> Value {
    clerk.does(&says(placed, "20"), "confirm", json!({})).await
}

/// Returns a cart, a bundle, and an order with a bundle and a card that never ships.
async fn sell_bundles(clerk: Clerk<'_>) -> [Value; 3] {
    clerk.stock("card=9").await;
    clerk.define("set", json!({"total": 9, "includes": units("mug=2")})).await;
    let cart = pay(clerk, place(clerk, "cap", "cy", json!({"lines": units("card")})).await).await;
    let bundle = pay(clerk, place(clerk, "set", "cy", json!({})).await).await;
    [cart, bundle, clerk.sell("bundled", "set card").await]
}

async fn bundles_come_back_with_their_parts(clerk: Clerk<'_>, [cart, bundle, order]: [Value; 3]) {
    assert_eq!(each(&clerk.reread(&cart).await["lines"], "id"), each(&cart["lines"], "id"));
    let again = place(clerk, "cap", "cy", json!({"lines": units("card")})).await;
    assert_eq!(says(again, "409 hold-confirmed")["hold"]["id"], cart["id"]);
    clerk.does(&cart["lines"][0], "return", json!({})).await;
    // Nobody has reported these parcels, and filing counts them as shipped.
    for sale in [&cart, &bundle] {
        clerk.fails(sale, "return", json!({}), "409 hold-shipped").await;
        clerk.does(sale, "return", parcel()).await;
    }
    assert_eq!(clerk.lines(&order).await, "set 1/0, card 1/0, +mug 2/0");
    let returns = with(json!({"hold": order["lines"][0]["id"], "quantity": 1}), parcel());
    let gift = json!({"buyer": "dee", "confirm": true, "lines": units("cap"), "returns": returns});
    let gift = clerk.grant("POST /v1/orders", gift).await;
    clerk.does(&order, "change", swap("card", "cap")).await;
    assert_eq!(clerk.lines(&order).await, "set 0/0, card 0/0, +mug 0/0, cap 1/1");
    let found = clerk.pages("/v1/orders?reference=bundled&", "orders", 1).await;
    assert_eq!(each(&json!(found), "id"), json!([gift["id"], order["id"]]));
    clerk.has_sold("set=0 card=0 cap=2").await;
}

/// Returns a sale after a wait, and one after a draw.
async fn sell_scarce_items(clerk: Clerk<'_>) -> [Value; 2] {
    clerk.define("lamp", json!({"total": 1, "limit_per_buyer": 1, "waiting": {}})).await;
    let rival = says(place(clerk, "lamp", "rival", json!({})).await, "201");
    let waiting = place(clerk, "lamp", "eve", json!({"wait_ms": 600_000})).await;
    assert_eq!(waiting.status, 202, "{}", waiting.text);
    clerk.does(&rival, "release", json!({})).await;
    crate::draw::open(clerk.fleet, "", json!({"total": 10_000})).await;
    let (_, buyers) = crate::draw::draw(clerk.fleet, "").await;
    let drawn = place(clerk, "ticket", &buyers[0].1, json!({})).await;
    [pay(clerk, waiting).await, pay(clerk, drawn).await]
}

async fn scarce_items_keep_their_rules(clerk: Clerk<'_>, [lamp, ticket]: [Value; 2]) {
    says(place(clerk, "lamp", "eve", json!({"wait_ms": 600_000})).await, "409 hold-confirmed");
    // The recalled sale still counts against Eve's limit, and its unit serves the list.
    let wait = json!({"buyer": "eve", "quantity": 1, "wait_ms": 600_000});
    says(clerk.send(&place_line("lamp"), "again", wait).await, "409 buyer-limit");
    let next = says(place(clerk, "lamp", "fay", json!({"wait_ms": 600_000})).await, "202");
    clerk.does(&lamp, "return", parcel()).await;
    has(&clerk.reread(&next).await, json!({"state": "held"}));
    let winner = ticket["buyer"].as_str().expect("a buyer");
    says(place(clerk, "ticket", winner, json!({})).await, "409 hold-confirmed");
    clerk.does(&ticket, "return", parcel()).await;
    clerk.has_sold("lamp=0 ticket=0").await;
}

/// Returns an order whose passes lie at home, and one whose passes lie on the other shard.
async fn sell_spread_item(clerk: Clerk<'_>) -> Vec<Value> {
    let (till, mut orders) = (Till::of(clerk.fleet, clerk.tenant), Vec::new());
    till.define("pass", json!({"total": 40, "buckets": 2})).await;
    till.define("trip", json!({"total": 9, "includes": units("pass")})).await;
    for buyer in till.buyers_by_bucket("pass").await {
        let body = json!({"buyer": buyer, "reference": buyer, "lines": units("mug pass trip")});
        orders.push(till.act(&till.achieve("POST /v1/orders", body).await, "confirm").await);
    }
    till.has_taken("pass", [0, 4]).await;
    orders
}

async fn orders_have_their_lines_on_every_shard(shop: &OldShop, orders: Vec<Value>) {
    let (clerk, records) = (shop.clerk(1), shop.records(1).await);
    for (order, level) in orders.iter().flat_map(|it| [(it, "local"), (it, "linearizable")]) {
        let [id, number] = ["id", "reference"].map(|it| order[it].as_str().expect("a text"));
        let read = async |path: String| {
            clerk.grant(&format!("GET {path}consistency={level}"), Value::Null).await
        };
        let by_id = read(format!("/v1/holds/{id}?")).await;
        let found = read(format!("/v1/orders?reference={number}&")).await;
        for shown in [&by_id, &found["orders"][0]] {
            assert_eq!(each(&shown["lines"], "id"), each(&order["lines"], "id"), "{level}");
        }
    }
    assert_eq!(shop.records(1).await, records, "a read recalls nothing");
    for order in &orders {
        clerk.fails(order, "return", json!({}), "409 hold-shipped").await;
        for _ in 0..2 {
            let returned = says(clerk.act(order, "return", "whole", parcel()).await, "200");
            assert_eq!(lines_of(&returned), "mug 0/0, pass 0/0, trip 0/0, +pass 0/0");
        }
    }
    Till::of(clerk.fleet, clerk.tenant).has_taken("pass", [0, 0]).await;
}

/// The line was once filed alone. It then counted as shipped, and the parcel lacked it.
#[tokio::test]
async fn unshipped_line_on_another_shard_stays_as_long_as_its_order() {
    let mut plan = plan(1);
    plan.shards = 2;
    let Some(mut shop) = Box::pin(OldShop::start(plan)).await else { return };
    let (mut orders, long) = (Vec::new(), json!({"sold_retention_ms": 400 * 86_400_000_u64}));
    // One tenant's orders are kept by a line, and the other's by its rules.
    for (tenant, lines) in [("default", "pre pass"), ("patient", "pass")] {
        let (clerk, till) = (Clerk::of(&shop.fleet, tenant), Till::of(&shop.fleet, tenant));
        till.define("pass", json!({"total": 40, "buckets": 2})).await;
        till.define("pre", with(json!({"total": 9}), long.clone())).await;
        if tenant == "patient" {
            clerk.grant("PUT /v1/order-book", long.clone()).await;
        }
        for buyer in till.buyers_by_bucket("pass").await {
            let body = json!({"buyer": buyer, "lines": units(lines)});
            let order = till.achieve("POST /v1/orders", body).await;
            orders.push((tenant, till.act(&order, "confirm").await));
            // Its filing shows that this shard was searched.
            let body = json!({"buyer": buyer, "quantity": 1});
            till.act(&till.achieve("POST /v1/items/pass/holds", body).await, "confirm").await;
        }
        till.has_taken("pass", [0, 4]).await;
    }
    shop.pass_days(PAST_RETENTION).await;
    shop.wait_filed(10).await;
    for (tenant, order) in &orders {
        let lines = Clerk::of(&shop.fleet, tenant).lines(order).await;
        assert!(lines.ends_with("pass 1/1"), "{tenant}: {lines}");
    }
    shop.file_after(NINE_YEARS).await;
}
