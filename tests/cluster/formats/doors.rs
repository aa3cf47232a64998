//! Before the upgrade to its schema version, a change is refused at every door and leaves no trace.

use std::fs;

use serde_json::{Value, json};

use super::{ask, start_sample};
use crate::access::{Call, call};
use crate::backup::command_in;
use crate::cart_rules::{act, hall, in_batch};
use crate::changes::{lines_of, swap};
use crate::harness::{Fleet, Plan, finish, place_line};
use crate::orders::{basket, moving, order, with};
use crate::sales::{change, place, post, sell};
use crate::shipments::item_on;

/// A way to ask for one change.
#[derive(Debug)]
enum Door {
    Single(Call),
    Batch(Value),
    /// A command line.
    Verb(String),
}

impl Door {
    /// Returns the answer, unless the change was made.
    async fn refusal(&self, fleet: &Fleet) -> Option<String> {
        match self {
            Door::Single(call) => {
                let answer = call.to(fleet, 1).await;
                (answer.status >= 300).then_some(answer.text)
            }
            Door::Batch(operation) => {
                let result = in_batch(fleet, 1, operation.clone()).await;
                (result["status"].as_u64() >= Some(300)).then(|| result.to_string())
            }
            Door::Verb(line) => {
                let finished = finish(&mut command_in(fleet, line));
                (finished.code != Some(0)).then(|| finished.output())
            }
        }
    }
}

/// Returns an operation of a batch, or the same as a request of its own.
fn door(mut operation: Value, key: &str, is_batched: bool) -> Door {
    let members = operation.as_object_mut().expect("an object");
    if is_batched {
        if members["op"] != "ship" {
            members.insert("key".to_owned(), json!(key));
        }
        return Door::Batch(operation);
    }
    let mut take = |name| members.remove(name)?.as_str().map(str::to_owned);
    let line = match (take("op").expect("a verb"), take("item"), take("hold")) {
        (verb, Some(item), _) if verb == "sale" => format!("POST /v1/items/{item}/sales"),
        (_, Some(item), _) => place_line(&item),
        (verb, None, hold) => format!("POST /v1/holds/{}/{verb}", hold.expect("a hold")),
    };
    Door::Single(call("", &line).key(key).json(operation))
}

/// Prepares a hold for each operation on holds, and returns its door.
async fn changes_of_holds(fleet: &Fleet, is_batched: bool) -> Vec<Door> {
    let one = || json!({"buyer": "ann", "quantity": 1});
    let sold = async || sell(fleet, "mug", one()).await["id"].clone();
    let lines = json!([{"item": "cup", "quantity": 1}]);
    let cart = sell(fleet, "mug", json!({"buyer": "ann", "quantity": 1, "lines": lines})).await;
    let held = place(fleet, "mug", one()).await["id"].clone();
    let seat = sell(fleet, "hall", one()).await;
    let returns = json!({"hold": sold().await, "quantity": 1});
    let operations = [
        json!({"op": "ship", "hold": sold().await}),
        json!({"op": "return", "hold": sold().await, "restock": false}),
        json!({"op": "return", "hold": seat["id"], "units": seat["units"], "restock": false}),
        json!({"op": "return", "hold": cart["id"], "lines": true}),
        json!({"op": "place", "item": "mug", "buyer": "ann", "quantity": 2, "replaces": held}),
        json!({"op": "place", "item": "mug", "buyer": "bob", "quantity": 1, "returns": returns}),
    ];
    let numbered = operations.into_iter().enumerate();
    numbered.map(|(n, it)| door(it, &format!("{is_batched}-{n}"), is_batched)).collect()
}

/// Prepares an item for each change of an item, and returns its door.
async fn changes_of_items(fleet: &Fleet) -> Vec<Door> {
    let put = |path, body| Door::Single(call("", &format!("PUT /v1/items/{path}")).json(body));
    let adjust = |item, body| {
        let adjust = call("", &format!("POST /v1/items/{item}/adjustments"));
        Door::Single(adjust.key("k").header("If-Match", "1").json(body))
    };
    for item in ["counted", "allowed", "listed", "typed", "plain"] {
        fleet.put_units(item, 5).await;
    }
    let parts = json!([{"item": "cup"}]);
    vec![
        adjust("counted", json!({"on_hand": 3, "shipped": 0})),
        adjust("allowed", json!({"allowance": 3})),
        put("set", json!({"total": 5, "includes": parts})),
        put("spread-set", json!({"total": 8, "buckets": 2, "includes": parts})),
        put("plain", json!({"includes": parts})),
        put("hall/sections/b", json!({"on_request": true, "rows": [{"numbers": [1, 2]}]})),
        put("hall/sections/c", json!({"rows": [{"numbers": [1, 2], "on_request": true}]})),
    ]
}

/// Prepares a hold for each command that needs one, and returns the doors of the command line.
async fn verbs(fleet: &Fleet) -> Vec<Door> {
    let one = || json!({"buyer": "ann", "quantity": 1});
    let id = |hold: Value| hold["id"].as_str().expect("an id").to_owned();
    let sold = async || id(sell(fleet, "mug", one()).await);
    let sheet = "item,on_hand,shipped,revision\nlisted,4,0,1\n";
    fs::write(fleet.dir().join("count.csv"), sheet).expect("written");
    let lines = [
        "item import --count count.csv".to_owned(),
        "item adjust typed --on-hand 3 --shipped 0 --if-match 1".to_owned(),
        "item create pack --total 5 --includes cup".to_owned(),
        format!("hold ship {}", sold().await),
        format!("hold return {} --no-restock", sold().await),
        format!("hold place mug --buyer ann --replaces {}", id(place(fleet, "mug", one()).await)),
        format!("hold place mug --buyer bob --returns {}=1", sold().await),
    ];
    lines.into_iter().map(Door::Verb).collect()
}

#[tokio::test]
async fn each_change_of_version_6_is_refused_at_version_5_and_made_after_the_upgrade() {
    let fleet = start_sample(Plan::new(1, 2), 2, 5).await;
    fleet.put_units("mug", 100).await;
    fleet.put_units("cup", 100).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 9]}]})).await;
    let mut doors = Box::pin(changes_of_items(&fleet)).await;
    doors.extend(Box::pin(verbs(&fleet)).await);
    for is_batched in [false, true] {
        doors.extend(Box::pin(changes_of_holds(&fleet, is_batched)).await);
    }
    // An import sees that the figures of a count are missing, and sends none.
    open_with_the_upgrade(&fleet, &doors, &["needs schema version 6", "cannot take counts"]).await;
}

/// Prepares a sale for each operation of version 7, and returns its door.
async fn changes_of_sales(fleet: &Fleet, is_batched: bool) -> Vec<Door> {
    let sold = async |item| sell(fleet, item, json!({"buyer": "ann", "quantity": 1})).await;
    let shipped = async |item| change(fleet, &sold(item).await, "ship", json!({})).await;
    let exchange = |old: Value, mut returns: Value| {
        (returns["hold"], returns["quantity"]) = (old["id"].clone(), json!(1));
        json!({"op": "place", "item": "mug", "buyer": "bob", "quantity": 1, "returns": returns})
    };
    let (seat, mut gift) = (shipped("hall").await, exchange(sold("mug").await, json!({})));
    gift["confirm"] = json!(true);
    let operations = [
        json!({"op": "return", "hold": shipped("mug").await["id"], "after_shipment": true}),
        json!({"op": "return", "hold": seat["id"], "units": seat["units"], "after_shipment": true}),
        exchange(shipped("mug").await, json!({"after_shipment": true})),
        exchange(sold("mug").await, json!({"restock": false})),
        gift,
        json!({"op": "sale", "item": "cup", "buyer": "ann", "quantity": 1}),
    ];
    let numbered = operations.into_iter().enumerate();
    numbered.map(|(n, it)| door(it, &format!("{is_batched}-{n}"), is_batched)).collect()
}

#[tokio::test]
async fn each_change_of_version_7_is_refused_at_version_6_and_made_after_the_upgrade() {
    let fleet = start_sample(Plan::new(1, 2), 2, 6).await;
    fleet.put_units("mug", 100).await;
    fleet.put_units("cup", 100).await;
    post(&fleet, "/v1/items/cup/pause", json!({})).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 9]}]})).await;
    let kept = 400 * 86_400_000_u64;
    let changes = [
        ("PUT /v1/items/gig", json!({"total": 5, "sold_retention_ms": kept})),
        ("PUT /v1/items/fair", json!({"total": 8, "buckets": 2, "sold_retention_ms": kept})),
        ("PUT /v1/items/mug", json!({"sold_retention_ms": kept})),
        (
            "POST /v1/items/mug/adjustments",
            json!({"delta": -1, "only_free": true, "reason": "van"}),
        ),
    ];
    let single = |(line, body)| Door::Single(call("", line).key("k").json(body));
    let mut doors = Vec::from(changes.map(single));
    for is_batched in [false, true] {
        doors.extend(Box::pin(changes_of_sales(&fleet, is_batched)).await);
    }
    open_with_the_upgrade(&fleet, &doors, &["needs schema version 7"]).await;
}

#[tokio::test]
async fn orders_are_refused_at_version_6_and_placed_after_the_upgrade() {
    let fleet = start_sample(Plan::new(1, 1), 1, 6).await;
    for item in ["mug", "cup", "paused"] {
        fleet.put_units(item, 100).await;
    }
    post(&fleet, "/v1/items/paused/pause", json!({})).await;
    let old = sell(&fleet, "cup", json!({"buyer": "ann", "quantity": 1})).await;
    let exchange = json!({"returns": {"hold": old["id"], "quantity": 1}, "confirm": true});
    let (mug, paid) = (|| basket("o7", &["mug"]), || basket("o8", &["paused"]));
    let void = || json!({"order": true, "buyer": "ann"});
    let single = |line, body| Door::Single(call("", line).key("k").json(body));
    let doors = [
        Door::Single(order("exchange", with(mug(), exchange))),
        Door::Single(order("plain", mug())),
        Door::Batch(with(mug(), json!({"op": "order", "key": "batched"}))),
        single("POST /v1/sales", paid()),
        Door::Batch(with(paid(), json!({"op": "sale", "order": true, "key": "paid"}))),
        single("POST /v1/receipts/gone/void", void()),
        Door::Batch(with(void(), json!({"op": "void", "key": "lost"}))),
        single("PUT /v1/order-book", json!({"hold": {"ttl_ms": 900_000}})),
        single("POST /v1/adjustments", moving(1, "mug", "cup")),
    ];
    assert_eq!(fleet.read(1, "/v1/orders?reference=o7").await.body, json!({"orders": []}));
    open_with_the_upgrade(&fleet, &doors, &[r#""reason":"schema-version""#]).await;
}

#[tokio::test]
async fn each_change_of_version_8_is_refused_at_version_7_and_made_after_the_upgrade() {
    let mut fleet = Fleet::start(Plan::new(1, 1).set("node.schema_max", 7)).await;
    fleet.kill(1);
    fleet.set_on(1, "node.schema_max", 8);
    fleet.start_node(1);
    fleet.wait_ready().await;
    fleet.put_units("mug", 100).await;
    fleet.put_units("cup", 100).await;
    let single = |line, body| Door::Single(call("", line).key(&line.replace(' ', "")).json(body));
    let void = || json!({"item": "mug", "buyer": "ann", "final": true});
    let mut doors = vec![
        single("PUT /v1/order-book", json!({"hold_for_payment_ms": 86_400_000})),
        single("PUT /v1/items/gig", json!({"total": 5, "ships": false})),
        single("POST /v1/receipts/gone/void", void()),
        Door::Batch(with(void(), json!({"op": "void", "key": "lost"}))),
        single(
            "POST /v1/items/mug/adjustments",
            json!({"delta": -1, "reason": "van", "final": true}),
        ),
        single("POST /v1/adjustments", with(moving(1, "mug", "cup"), json!({"final": true}))),
    ];
    for (key, value) in [("pay_within_ms", json!(60_000)), ("reacquire", json!(true))] {
        let body = with(basket("o7", &["mug"]), json!({key: value}));
        doors.push(Door::Single(order(key, body.clone())));
        doors.push(Door::Batch(with(body, json!({"op": "order", "key": format!("{key}-2")}))));
    }
    for is_batched in [false, true] {
        let held = place(&fleet, "mug", json!({"buyer": "ann", "quantity": 1})).await;
        doors.push(door(
            json!({"op": "release", "hold": held["id"], "final": true}),
            "k",
            is_batched,
        ));
        let paid = post(&fleet, "/v1/orders", basket("paid", &["mug"])).await;
        change(&fleet, &paid, "confirm", json!({})).await;
        for (op, body) in [("change", swap("", "cup")), ("ship", json!({"line_count": 1}))] {
            doors.push(door(with(body, json!({"op": op, "hold": paid["id"]})), op, is_batched));
        }
    }
    // The old version does not store how many lines this shipment had.
    let shipped = post(&fleet, "/v1/orders", basket("shipped", &["mug"])).await;
    for verb in ["confirm", "ship"] {
        change(&fleet, &shipped, verb, json!({})).await;
    }
    let to_ship = async || {
        let page = fleet.read(1, "/v1/orders?unshipped=true").await.body;
        Vec::from_iter(page["orders"].as_array().expect("a list").iter().map(lines_of))
    };
    assert_eq!(to_ship().await, ["mug 1/1"; 2]);
    open_with_the_upgrade(&fleet, &doors, &[r#""reason":"schema-version""#]).await;
    change(&fleet, &shipped, "change", swap("", "cup")).await;
    act(&shipped, "ship", "late").json(json!({})).gets(422, &fleet, 1).await;
    assert_eq!(to_ship().await, ["mug 1/0, cup 1/1"; 3]);
}

/// The upgrade is an entry of shard 0, so the other shard's ledger still has the old rules.
#[tokio::test]
async fn idle_shard_exchanges_a_line_right_after_the_upgrade() {
    let (fleet, mug) = (start_sample(Plan::new(1, 2), 2, 6).await, item_on(1, "mug"));
    fleet.put_units(&mug, 9).await;
    let lines = json!([{"item": mug, "quantity": 1}]);
    let cart = sell(&fleet, &mug, json!({"buyer": "ann", "quantity": 1, "lines": lines})).await;
    let returns = json!({"hold": cart["lines"][0]["id"], "quantity": 1});
    let gift = json!({"op": "place", "item": mug, "quantity": 1, "returns": returns});
    open_with_the_upgrade(&fleet, &[door(gift, "k", false)], &["in-cart"]).await;
}

/// Checks that each door refuses with one of `causes`, and accepts after one upgrade.
async fn open_with_the_upgrade(fleet: &Fleet, doors: &[Door], causes: &[&str]) {
    let now = fleet.read(1, "/v1/events?after=now").await;
    for door in doors {
        let refusal = door.refusal(fleet).await.unwrap_or_default();
        assert!(causes.iter().any(|cause| refusal.contains(cause)), "{door:?}: {refusal}");
    }
    let since = fleet.read(1, &format!("/v1/events?after={}", now.text_of("next"))).await;
    assert_eq!(since.body["events"], json!([]));
    ask(fleet, "/admin/v1/cluster/upgrade", "up", &json!({})).await;
    for door in doors {
        assert_eq!(door.refusal(fleet).await, None, "{door:?}");
    }
}
