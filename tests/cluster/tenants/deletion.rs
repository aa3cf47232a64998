//! `holdfast tenant delete` and `tenant free`.

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{events_of, tenant_list};
use crate::access::BATCH;
use crate::backup::{Job, exits, is_refused};
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::{Fleet, Plan, SOON, hold_path, wait_for};
use crate::history::{OldShop, PAST_RETENTION, plan};
use crate::homes::Till;
use crate::orders::{basket, each, with};
use crate::shipments::hand_over;
use crate::webhooks::Receiver;

const DELETE: &str = "tenant delete gone --yes";
const ERASE: &str = "tenant delete gone --yes --erase-sales";
const VOUCHERS: usize = 300;

fn create_token(fleet: &Fleet, tenant: &str) -> String {
    let line = format!("token create --name till --tenant {tenant} --scope sell");
    exits(fleet, &line, 0).stdout.trim().to_owned()
}

#[tokio::test]
async fn deletion_is_refused_while_units_are_held_or_left_to_ship_and_then_changes_nothing() {
    let fleet = Fleet::start(Plan::new(1, 2)).await;
    Clerk::of(&fleet, "gone").stock("mug=9 ticket=9").await;
    let token = create_token(&fleet, "gone");
    let shop = Clerk { token: &token, ..Clerk::of(&fleet, "gone") };
    // Units that never ship are no obstacle.
    shop.sell("dates", "ticket=3").await;
    let order = says(shop.place("o1", "mug=2").await, "201");
    is_refused(&fleet, DELETE, 1, &["held (2)", "--erase-sales"]);
    assert_eq!(tenant_list(&fleet), ["gone open 2/2/3/0"]);
    shop.does(&order, "confirm", json!({})).await;
    is_refused(&fleet, DELETE, 1, &["left to ship (2)", "--erase-sales"]);
    is_refused(&fleet, "tenant delete gone --erase-sales", 2, &["final", "--yes"]);
    is_refused(&fleet, "tenant delete gnoe --yes", 1, &["not-found"]);
    assert_eq!(tenant_list(&fleet), ["gone open 2/0/5/2"]);

    shop.ships(&order).await;
    for _ in 0..2 {
        exits(&fleet, DELETE, 0);
        assert_eq!(tenant_list(&fleet), ["gone deleted 0/0/0/0"]);
    }
}

/// Checks that a node refuses every kind of call for the deleted tenant, and gives no verdict.
async fn is_barred(shop: Clerk<'_>, order: &Value) {
    let callback = with(basket("filed", &["mug"]), json!({"reacquire": true}));
    let operation = with(callback.clone(), json!({"op": "order", "key": "filed"}));
    let path = hold_path(order["id"].as_str().expect("an id"));
    for (line, body) in [
        ("POST /v1/orders", callback),
        (BATCH, json!({"operations": [operation]})),
        (&format!("POST {path}/confirm"), json!({})),
        ("POST /v1/receipts/filed/void", json!({"order": true, "buyer": "ann"})),
        ("PUT /v1/items/mug", json!({"total": 1})),
        (&format!("GET {path}?consistency=local"), Value::Null),
        ("GET /v1/receipts/filed?order=true&buyer=ann", Value::Null),
        ("GET /v1/holds?buyer=ann", Value::Null),
        ("GET /v1/events", Value::Null),
        ("GET /v1/webhooks", Value::Null),
    ] {
        let problem = says(shop.send(line, "filed", body).await, "403 forbidden");
        assert_eq!(problem["reason"], "tenant-deleted", "{line} at node {}", shop.node);
    }
}

/// Creates many items, and leaves a wait and an order in each bucket of a spread item open.
async fn fill(shop: Clerk<'_>) {
    let names = Vec::from_iter((0..VOUCHERS).map(|number| format!("voucher-{number}")));
    for chunk in names.chunks(50) {
        join_all(chunk.iter().map(|name| shop.define(name, json!({"total": 1})))).await;
    }
    let till = Till::of(shop.fleet, shop.tenant);
    till.define("pass", json!({"total": 40, "buckets": 2})).await;
    for buyer in till.buyers_by_bucket("pass").await {
        let order = json!({"buyer": buyer, "lines": units("mug pass")});
        till.achieve("POST /v1/orders", order.clone()).await;
        till.act(&till.achieve("POST /v1/orders", order).await, "confirm").await;
    }
    shop.define("lamp", json!({"total": 0, "limit_per_buyer": 9, "waiting": {}})).await;
    shop.join_list("lamp").await;
    shop.define("set", json!({"total": 9, "includes": units("mug=2")})).await;
    says(shop.place("bundle", "set voucher-7").await, "20");
    shop.build_hall(4).await;
    shop.sell("seats", "hall=2").await;
}

/// Waits until each node has so many items and holds in memory.
async fn wait_memory(fleet: &Fleet, wanted: [u64; 2]) {
    for node in fleet.running() {
        wait_for(&format!("node {node} has {wanted:?}"), SOON, async || {
            let metrics = fleet.metrics(node).await;
            let kept = ["holdfast_items", "holdfast_holds"].map(|it| metrics.sum(it, &[]) as u64);
            if kept == wanted { Ok(()) } else { Err(format!("{kept:?}")) }
        })
        .await;
    }
}

/// Deletes the tenant, and gives each shard another leader once the deletion is final.
async fn delete_while_leaders_change(fleet: &Fleet) {
    let deletion = Job::start(fleet, ERASE);
    wait_for("the first items are erased", SOON, async || {
        let tenant = fleet.read(1, "/admin/v1/tenants/gone").await;
        if tenant.number_of("items") < VOUCHERS as u64 { Ok(()) } else { Err(tenant.text) }
    })
    .await;
    join_all((0..2).map(async |shard| {
        let (leader, _) = fleet.leader_of_shard(shard).await;
        hand_over(fleet, shard, fleet.others(leader)[0]).await;
    }))
    .await;
    deletion.exits(0).await;
}

#[tokio::test]
async fn deletion_needs_every_node_erases_everything_and_bars_the_name_on_each() {
    let receiver = Receiver::start().await;
    let mut plan = plan(3).set("events.webhook_origins", &receiver.url);
    plan.shards = 2;
    let Some(mut shop) = OldShop::start(plan).await else { return };
    shop.sell(1).await;
    let gone = Clerk::of(&shop.fleet, "gone");
    gone.stock("mug=99").await;
    let filed = gone.ships(&gone.sell("filed", "mug").await).await;
    shop.file_after(PAST_RETENTION).await;
    shop.sell(1).await;
    Box::pin(fill(Clerk::of(&shop.fleet, "gone"))).await;
    let [own_token, other_token] = ["gone", "default"].map(|it| create_token(&shop.fleet, it));
    let webhook = json!({"url": receiver.url, "type": "hold.shipped"});
    for tenant in ["gone", "default"] {
        Clerk::of(&shop.fleet, tenant).grant("PUT /v1/webhooks/parcels", webhook.clone()).await;
    }

    shop.fleet.kill(3);
    let refusal = Clerk::of(&shop.fleet, "gone");
    let refusal = refusal.send("DELETE /admin/v1/tenants/gone?erase_sales=true", "k", Value::Null);
    has(&says(refusal.await, "409 cluster-refused"), json!({"reason": "node-silent"}));
    Clerk { token: &own_token, ..Clerk::of(&shop.fleet, "gone") }.sell("still", "mug").await;
    shop.fleet.start_node(3);
    shop.fleet.wait_ready().await;
    shop.fleet.settle().await;

    Box::pin(delete_while_leaders_change(&shop.fleet)).await;
    for is_restarted in [false, true] {
        if is_restarted {
            shop.pass_days(0).await;
        }
        for node in shop.fleet.ids() {
            let gone = Clerk { node, ..Clerk::of(&shop.fleet, "gone") };
            Box::pin(is_barred(gone, &filed)).await;
            let revoked = Clerk { token: &own_token, ..gone };
            says(revoked.send("GET /v1/items", "k", Value::Null).await, "401");
            Clerk { token: &other_token, ..shop.clerk(node) }.has_sold("mug=2 cap=2").await;
        }
        // The other tenant has two items, and one order of two lines that is not filed.
        wait_memory(&shop.fleet, [2, 3]).await;
    }
    assert_eq!(tenant_list(&shop.fleet), ["default open 2/0/4/0", "gone deleted 0/0/0/0"]);
    let events = events_of(Clerk::of(&shop.fleet, "*")).await;
    assert!(!events.is_empty() && events.iter().all(|event| event["tenant"] == "default"));
    shop.finds_all(2).await;
    shop.sell(1).await;
    let delivered = receiver.next().await.respond("200 OK").await;
    has(&delivered[0], json!({"type": "hold.shipped"}));

    exits(&shop.fleet, "tenant delete default --yes", 0);
    wait_memory(&shop.fleet, [0, 0]).await;
    shop.fleet.settle().await;
}

/// Checks that a tenant with an item `mug` finds nothing of these orders of its name's last owner.
async fn finds_none(shop: Clerk<'_>, orders: &[Value]) {
    for order in orders {
        let number = order["reference"].as_str().expect("a number");
        for hold in [order, &order["lines"][0]] {
            let line = format!("GET {}", hold_path(hold["id"].as_str().expect("an id")));
            says(shop.send(&line, "k", Value::Null).await, "404");
            says(shop.act(hold, "return", "back", json!({"after_shipment": true})).await, "404");
        }
        let receipt = format!("GET /v1/receipts/{number}?order=true&buyer=ann");
        has(&shop.grant(&receipt, Value::Null).await, json!({"state": "not_found"}));
        has(&shop.read(&format!("/v1/orders?reference={number}")).await, json!({"orders": []}));
    }
    for (path, member) in [
        ("/v1/holds?buyer=ann&", "holds"),
        ("/v1/holds?buyer=ann&item=mug&", "holds"),
        ("/v1/orders?item=mug&", "orders"),
        ("/v1/orders?sold_from=1970-01-01T00:00:00Z&", "orders"),
        ("/v1/items/mug/sales?", "sales"),
        ("/v1/items/mug/adjustments?", "adjustments"),
        ("/v1/sales-report?day=2000-01-01&last_day=2999-12-31&zone=UTC&", "items"),
    ] {
        assert_eq!(shop.pages(path, member, 100).await, Vec::<Value>::new(), "{path}");
    }
    has(&shop.grant("GET /v1/webhooks", Value::Null).await, json!({"webhooks": []}));
    let movements = shop.grant("GET /v1/items/mug/movements", Value::Null).await;
    assert_eq!(each(&movements["movements"], "units"), json!([7]));
}

#[tokio::test]
async fn next_owner_of_a_freed_name_sees_nothing_of_the_last() {
    let receiver = Receiver::start().await;
    let plan = plan(1).set("events.webhook_origins", &receiver.url);
    let Some(mut shop) = OldShop::start(plan).await else { return };
    let gone = Clerk::of(&shop.fleet, "gone");
    gone.stock("mug=99").await;
    gone.deliver("mug", 1).await;
    let filed = gone.ships(&gone.sell("filed", "mug").await).await;
    shop.file_after(PAST_RETENTION).await;
    let gone = Clerk::of(&shop.fleet, "gone");
    let orders = [filed, gone.sell("recent", "mug").await];
    gone.grant("PUT /v1/webhooks/old", json!({"url": receiver.url, "type": "hold.shipped"})).await;
    let token = create_token(&shop.fleet, "gone");
    let old_events = events_of(gone).await;

    is_refused(&shop.fleet, "tenant free gone --yes", 1, &["not deleted"]);
    exits(&shop.fleet, ERASE, 0);
    for line in ["token create --name z --tenant gone --scope sell", "tenant set gone --holds 9"] {
        is_refused(&shop.fleet, line, 1, &["is deleted"]);
    }
    is_refused(&shop.fleet, "tenant free gone", 2, &["refund", "--yes"]);
    Box::pin(is_barred(gone, &orders[0])).await;
    exits(&shop.fleet, "tenant free gone --yes", 0);
    assert_eq!(events_of(gone).await, Vec::<Value>::new());
    gone.stock("mug=7").await;
    // With an order book, the tenant's lists reach the history.
    let basket = json!({"buyer": "bob", "lines": units("mug")});
    gone.grant("POST /v1/orders", basket).await;

    for is_restarted in [false, true] {
        if is_restarted {
            shop.pass_days(0).await;
        }
        let owner = Clerk::of(&shop.fleet, "gone");
        Box::pin(finds_none(owner, &orders)).await;
        says(Clerk { token: &token, ..owner }.place("o1", "mug").await, "401");
        for tenant in ["gone", "*"] {
            let events = events_of(Clerk { tenant, ..owner }).await;
            let is_old = |event: &Value| old_events.iter().any(|old| old["id"] == event["id"]);
            assert!(!events.iter().any(is_old), "{tenant}: {events:?}");
            assert!(events.iter().any(|event| event["data"]["buyer"] == "bob"), "{events:?}");
        }
    }
    // The old keys have no verdict.
    for number in ["filed", "recent"] {
        says(Clerk::of(&shop.fleet, "gone").place(number, "mug").await, "201");
    }
}
