//! An order of nine years ago, at every door of every node.

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{NINE_YEARS, OldShop, PAST_RETENTION, plan};
use crate::access::BATCH;
use crate::changes::clerk::{Clerk, has, lines_of, says, swap, units};
use crate::harness::{Answer, hold_path};
use crate::orders::{basket, cursor_now, each, events_after, with};

/// The calls that learn the verdict of a key. Each has keys of its own, which it meets filed.
const CALLS: [&str; 3] = ["callback", "batch", "void"];

/// The ends of a key, with the answer to its callback and the state of its order.
const VERDICTS: [(&str, &str, Option<&str>); 4] = [
    ("sold", "409 hold-confirmed", Some("sold")),
    ("returned", "409 hold-released", Some("returned")),
    ("refunded", "409 hold-released", Some("released")),
    ("voided", "409 key-voided", None),
];

#[tokio::test]
async fn order_of_nine_years_ago_is_found_comes_back_once_and_keeps_its_verdict() {
    let Some(mut shop) = OldShop::start(plan(3)).await else { return };
    shop.sell(6).await;
    Box::pin(end_keys(shop.clerk(1))).await;
    let mut cursor = cursor_now(&shop.fleet).await;
    shop.file_after(NINE_YEARS).await;

    for node in shop.fleet.ids() {
        Box::pin(reads_as_before(shop.clerk(node), &shop.orders)).await;
    }
    Box::pin(sees_nothing(Clerk::of(&shop.fleet, "rival"), &shop.orders[0])).await;
    shop.fleet.settle().await;
    assert_eq!(shop.records(1).await, 0, "a read or a stranger has recalled an order");
    Box::pin(keys_have_their_verdicts(&shop)).await;
    shop.fleet.settle().await;
    assert_eq!(events_after(&shop.fleet, 1, &mut cursor).await, Vec::<Value>::new());

    Box::pin(rivals_take_one_unit(&shop)).await;
    Box::pin(copies_act_once(&shop)).await;

    for order in shop.clerk(1).to_ship(9).await {
        shop.clerk(1).does(&order, "ship", json!({"line_count": order["line_count"]})).await;
    }

    // The first rows are now stale, and the same calls meet later ones under another leader.
    shop.file_after(PAST_RETENTION).await;
    let leader = shop.fleet.leader_of_shard(0).await.0;
    shop.fleet.kill(leader);
    shop.finds_all(shop.fleet.running()[0]).await;
    Box::pin(copies_act_once(&shop)).await;
    Box::pin(keys_have_their_verdicts(&shop)).await;
    shop.fleet.settle().await;
    shop.fleet.audit("mug").await;
}

fn path_of(hold: &Value) -> String {
    hold_path(hold["id"].as_str().expect("an id"))
}

async fn receipt_of(clerk: Clerk<'_>, key: &str) -> Value {
    clerk.grant(&format!("GET /v1/receipts/{key}?order=true&buyer=ann"), Value::Null).await
}

async fn void(clerk: Clerk<'_>, key: &str) -> Answer {
    let scope = json!({"order": true, "buyer": "ann"});
    clerk.send(&format!("POST /v1/receipts/{key}/void"), key, scope).await
}

/// Gives keys every verdict. Each verdict has an item of its name, and `sold` is sold out.
async fn end_keys(clerk: Clerk<'_>) {
    clerk.stock("sold=3 returned refunded voided pen=9").await;
    for call in CALLS {
        clerk.does(&clerk.sell(&format!("sold-{call}"), "sold").await, "ship", json!({})).await;
        let returned = clerk.sell(&format!("returned-{call}"), "returned").await;
        clerk.does(&returned, "return", json!({})).await;
        let refunded = says(clerk.place(&format!("refunded-{call}"), "refunded").await, "20");
        clerk.does(&refunded, "release", json!({})).await;
        says(void(clerk, &format!("voided-{call}")).await, "200");
    }
    // The other tenant has a book and a history of its own.
    let rival = Clerk { tenant: "rival", ..clerk };
    rival.stock("mug").await;
    let order =
        rival.grant("POST /v1/orders", json!({"buyer": "bob", "lines": units("mug")})).await;
    rival.does(&order, "confirm", json!({})).await;
}

async fn keys_have_their_verdicts(shop: &OldShop) {
    let mut nodes = shop.fleet.running().into_iter().cycle();
    for call in CALLS {
        for (item, problem, state) in VERDICTS {
            let (clerk, key) =
                (shop.clerk(nodes.next().expect("a node")), format!("{item}-{call}"));
            let paid = with(basket(&key, &[item]), json!({"reacquire": true}));
            let receipt = receipt_of(clerk, &key).await;
            assert_eq!(receipt["hold"]["state"].as_str(), state, "{receipt}");
            has(&receipt, json!({"state": state.map_or("voided", |_| "committed")}));
            let answer = match call {
                "callback" => says(clerk.send("POST /v1/orders", &key, paid).await, problem),
                "batch" => {
                    let operations = [with(paid, json!({"op": "order", "key": key}))];
                    says(clerk.send(BATCH, &key, json!({"operations": operations})).await, problem)
                }
                _ => says(void(clerk, &key).await, "200"),
            };
            has(&answer["hold"], json!({"id": receipt["hold"]["id"], "state": state}));
        }
    }
}

async fn reads_as_before(clerk: Clerk<'_>, orders: &[Value]) {
    let order = &orders[0];
    let facts = |it: &Value| {
        let own = ["id", "state", "buyer", "reference", "placed_at"].map(|name| &it[name]);
        json!([own, each(&it["lines"], "id"), each(&it["lines"], "shipped"), lines_of(it)])
    };
    for consistency in ["local", "leader", "linearizable"] {
        let get = async |path: &str| {
            clerk.grant(&format!("GET {path}consistency={consistency}"), Value::Null).await
        };
        assert_eq!(facts(&get(&format!("{}?", path_of(order))).await), facts(order));
        assert_eq!(facts(&get("/v1/orders?reference=o0&").await["orders"][0]), facts(order));
        let line = get(&format!("{}?", path_of(&order["lines"][1]))).await;
        has(&line, json!({"item": "cap", "cart": order["id"], "sold": 1}));
        let of_ann = each(&get("/v1/holds?buyer=ann&limit=100&").await["holds"], "id");
        assert!(orders.iter().all(|it| of_ann.as_array().expect("ids").contains(&it["id"])));
        assert_eq!(each(&json!(clerk.holds_of("ann", 7).await), "id"), of_ann, "in short pages");
    }
}

async fn sees_nothing(stranger: Clerk<'_>, order: &Value) {
    for hold in [order, &order["lines"][0]] {
        says(stranger.send(&format!("GET {}", path_of(hold)), "-", Value::Null).await, "404");
        says(stranger.act(hold, "return", "theft", json!({"after_shipment": true})).await, "404");
    }
    has(&receipt_of(stranger, "o0").await, json!({"state": "not_found"}));
    has(&stranger.read("/v1/orders?reference=o0").await, json!({"orders": []}));
    assert_eq!(stranger.holds_of("ann", 100).await, Vec::<Value>::new());
}

/// The ways to take back the mug of an order: with all of it, by its line, and for a pen.
fn way_back(order: &Value, way: usize) -> (&Value, &'static str, Value) {
    let parcel = json!({"after_shipment": true});
    let returns = json!({"returns": [with(units("mug").remove(0), parcel.clone())]});
    match way {
        0 => (order, "return", parcel),
        1 => (&order["lines"][0], "return", with(parcel, json!({"quantity": 1}))),
        _ => (order, "change", with(swap("", "pen"), returns)),
    }
}

/// Sends a call to every node at once, singly and in a batch. Returns the statuses.
async fn race(shop: &OldShop, order: usize, key: impl Fn(usize) -> String) -> Vec<u16> {
    let (hold, verb, body) = way_back(&shop.orders[order], order % 3);
    let doors = shop.fleet.running().into_iter().flat_map(|node| [(node, false), (node, true)]);
    let calls = doors.enumerate().map(async |(door, (node, is_batched))| {
        let clerk = Clerk { is_batched, ..shop.clerk(node) };
        clerk.act(hold, verb, &key(door), body.clone()).await.status
    });
    join_all(calls).await
}

async fn rivals_take_one_unit(shop: &OldShop) {
    for order in 0..3 {
        let mut statuses = race(shop, order, |door| format!("rival-{door}")).await;
        statuses.retain(|status| ![409, 422].contains(status));
        assert_eq!(statuses, [200], "order {order}");
    }
    shop.clerk(1).has_sold("mug=3 cap=5 pen=1").await;
}

async fn copies_act_once(shop: &OldShop) {
    for order in 3..6 {
        let statuses = race(shop, order, |_| "parcel".to_owned()).await;
        assert!(statuses.iter().all(|status| *status == 200), "order {order}: {statuses:?}");
    }
    shop.clerk(shop.fleet.running()[0]).has_sold("mug=0 cap=4 pen=2").await;
}
