//! Orders that are paid after a backup come back exactly once, by each way of recording them.
//!
//! The lost cluster really sells them, so its figures are the expected ones.

use std::fs;

use serde_json::{Value, json};

use super::recorded::figure;
use super::{exits, report_of, serve, writing_to};
use crate::cart_rules::{hall, in_batch};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::sales::{change, post};

const ITEMS: [&str; 6] = ["mug", "cup", "set", "hall", "berlin", "lyon"];
pub(super) const HEADER: &str = "item,buyer,key,quantity,seats,as_order,order_reference,\
                                 replaces,returns,returns_item,shipped\n";

/// Sends an order of Ann to `/v1/orders` or `/v1/sales`.
pub(super) async fn send(fleet: &Fleet, path: &str, key: &str, body: &Value, status: u16) -> Value {
    let answer = fleet.insist(*fleet.ids().end(), &format!("/v1/{path}"), key, body).await;
    assert_eq!(answer.status, status, "{path} {key} {body}: {}", answer.text);
    answer.body
}

pub(super) fn order(lines: &[(&str, u64)]) -> Value {
    let line = |(item, units): &(&str, u64)| match item.split_once('|') {
        Some((first, second)) => json!({"from": [first, second], "quantity": units}),
        None => json!({"item": item, "quantity": units}),
    };
    json!({"buyer": "ann", "lines": Vec::from_iter(lines.iter().map(line))})
}

pub(super) fn with(mut body: Value, members: Value) -> Value {
    for (name, value) in members.as_object().expect("an object") {
        body[name] = value.clone();
    }
    body
}

pub(super) async fn open_shop(plan: Plan) -> Fleet {
    let fleet = Fleet::start(plan).await;
    for (item, total) in [("mug", 500), ("cup", 50), ("berlin", 0), ("lyon", 9)] {
        fleet.put_units(item, total).await;
    }
    fleet.put_item("set", &json!({"total": 9, "includes": [{"item": "cup"}]})).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 90]}]})).await;
    fleet
}

pub(super) async fn set_all(fleet: &Fleet, verb: &str) {
    for item in ITEMS {
        post(fleet, &format!("/v1/items/{item}/{verb}"), json!({})).await;
    }
}

pub(super) async fn expiry_of(fleet: &Fleet, order: &Value) {
    wait_for("the order and its lines expire", SOON, async || {
        let text = fleet.read_hold(1, order["id"].as_str().expect("an id")).await.text;
        if text.contains("\"held\"") { Err(text) } else { Ok(()) }
    })
    .await;
}

/// Returns the held and the sold units of each item.
pub(super) async fn figures(fleet: &Fleet) -> Vec<[u64; 2]> {
    let mut all = Vec::new();
    for item in ITEMS {
        all.push([figure(fleet, item, "held").await, figure(fleet, item, "sold").await]);
    }
    all
}

/// Replaces the node by a restore of its backup, which must not mention the book.
pub(super) async fn restore(fleet: &mut Fleet, to: &str, flags: &str, code: i32) -> Value {
    fleet.kill(1);
    let report = report_of(fleet, &writing_to(to, &format!("restore backup {flags}")), code);
    let read =
        |kind| fs::read_to_string(fleet.dir().join(format!("{to}.{kind}.csv"))).expect("text");
    let all = format!("{report}{}{}", read("resume"), read("books"));
    assert!(!all.contains(" orders"), "{all}");
    let shards = report["left"]["shards"].as_array().expect("a list").iter();
    let items: u64 = shards.filter_map(|shard| shard["items"].as_u64()).sum();
    assert_eq!((items, &report["left"]["paused"]), (6, &json!(6)), "{report}");
    serve(fleet, 1, to).await;
    report
}

/// An order as its shop remembers it. Its key is also its reference.
struct ShopOrder {
    key: &'static str,
    body: Value,
    placed: Value,
    /// The cells `replaces`, `returns` and `returns_item`.
    predecessor: String,
}

impl ShopOrder {
    async fn place(fleet: &Fleet, key: &'static str, body: Value) -> ShopOrder {
        let body = with(body, json!({"reference": key}));
        let predecessor = match body["returns"]["hold"].as_str() {
            Some(line) => format!("{line},1,"),
            None => format!("{},,", body["replaces"].as_str().unwrap_or_default()),
        };
        ShopOrder { key, placed: send(fleet, "orders", key, &body, 201).await, body, predecessor }
    }

    fn is_lost(&self) -> bool {
        self.key.starts_with("lost")
    }

    fn lines(&self) -> impl Iterator<Item = &Value> {
        self.placed["lines"].as_array().expect("lines").iter().filter(|it| it["included"].is_null())
    }

    /// Returns one row for each item. Only lost orders say that they are orders.
    fn rows(&self) -> String {
        let row = |item: &str| {
            let lines = || self.lines().filter(|line| line["item"] == item);
            let units: u64 = lines().filter_map(|line| line["quantity"].as_u64()).sum();
            let seats = lines().filter_map(|line| line["units"].as_array()).flatten();
            let seats = Vec::from_iter(seats.filter_map(Value::as_str)).join(" ");
            let (ShopOrder { key, predecessor, .. }, mark) = (self, self.is_lost());
            (units > 0)
                .then(|| format!("{item},ann,{key},{units},{seats},{mark},{key},{predecessor},\n"))
        };
        ITEMS.into_iter().filter_map(row).collect()
    }

    /// Returns the body for `/v1/sales`, which names the choices of a lost order.
    fn sale(&self) -> Value {
        let line = |it: &Value| match it["units"].is_array() {
            true => json!({"item": it["item"], "units": it["units"]}),
            false => json!({"item": it["item"], "quantity": it["quantity"]}),
        };
        let lines = json!({"lines": Vec::from_iter(self.lines().map(line))});
        with(self.body.clone(), if self.is_lost() { lines } else { json!({}) })
    }

    /// Checks that the order reads as one sale at every door.
    async fn is_sold(&self, fleet: &Fleet) {
        let ShopOrder { key, body, placed, .. } = self;
        let again = send(fleet, "orders", key, body, 409).await;
        assert_eq!(again["type"], "/problems/hold-confirmed", "{key}: {again}");
        let void = json!({"order": true, "buyer": "ann"});
        let found = fleet.read(1, &format!("/v1/orders?reference={key}")).await.body;
        let mut views = vec![
            send(fleet, "sales", key, body, 200).await,
            post(fleet, &format!("/v1/receipts/{key}/void"), void).await["hold"].take(),
            found["orders"][0].clone(),
        ];
        if !self.is_lost() {
            views.push(change(fleet, placed, "confirm", json!({"reacquire": true})).await);
            let edit = with(order(&[("mug", 1)]), json!({"replaces": placed["id"]}));
            send(fleet, "orders", "edit", &edit, 409).await;
        }
        for view in views {
            let is_same = view["id"] == again["hold"]["id"] && view["order"] == true;
            assert!(is_same && view["state"] == "sold", "{key}: {view}");
        }
    }
}

fn exchange(line: &Value, lines: &[(&str, u64)]) -> Value {
    with(order(lines), json!({"returns": {"hold": line["id"], "quantity": 1}, "confirm": false}))
}

/// Sells orders around a backup. Returns them, each after its predecessor.
async fn trade(fleet: &Fleet, is_one_shard: bool) -> Vec<ShopOrder> {
    let place = async |key, body| ShopOrder::place(fleet, key, body).await;
    let location = if is_one_shard { "berlin|lyon" } else { "lyon" };
    let mixed = || order(&[("mug", 2), ("set", 1), ("cup", 1), ("hall", 2), (location, 1)]);
    let mut all = vec![place("sold", mixed()).await, place("held", mixed()).await];
    let (sold, mut basket) = (change(fleet, &all[0].placed, "confirm", json!({})).await, json!({}));
    if is_one_shard {
        basket = place("basket", order(&[("hall", 1), ("cup", 3)])).await.placed;
        let swap = exchange(&sold["lines"][0], &[("cup", 1)]);
        for (key, body) in [("expired-swap", swap), ("expired", mixed())] {
            all.push(place(key, with(body, json!({"ttl_ms": 1}))).await);
        }
        expiry_of(fleet, &all[3].placed).await;
    }
    exits(fleet, "backup --to backup", 0);
    for known in &all {
        change(fleet, &known.placed, "confirm", json!({"reacquire": true})).await;
    }
    let mut lost = vec![("lost", mixed())];
    if is_one_shard {
        lost.extend([
            (
                "lost-edit",
                with(order(&[("hall", 1), ("mug", 1)]), json!({"replaces": basket["id"]})),
            ),
            ("lost-long", order(&[("mug", 1); 100])),
            ("lost-bundle-swap", exchange(&sold["lines"][1], &[("lyon", 1), ("cup", 2)])),
        ]);
    }
    for (key, body) in lost {
        all.push(place(key, body).await);
        change(fleet, &all[all.len() - 1].placed, "confirm", json!({})).await;
    }
    all
}

async fn paid_orders_come_back_once(shards: u16) {
    let mut fleet = open_shop(Plan::new(1, shards).by_item()).await;
    let orders = trade(&fleet, shards == 1).await;
    let (expected, rows) =
        (figures(&fleet).await, String::from_iter(orders.iter().map(ShopOrder::rows)));
    fs::write(fleet.dir().join("paid.csv"), format!("{HEADER}{rows}")).expect("written");
    for way in ["file", "command", "route"] {
        restore(&mut fleet, way, if way == "file" { "--sales paid.csv" } else { "" }, 0).await;
        if way == "command" {
            let report = report_of(&fleet, "sales record --from paid.csv", 0);
            assert_eq!(report["unknown_predecessors"], json!([]));
        }
        for paid in orders.iter().skip(1).filter(|_| way == "route") {
            let sale = with(paid.sale(), json!({"op": "sale", "order": true, "key": paid.key}));
            let result = in_batch(&fleet, 1, sale).await;
            assert_eq!(result["status"], 201, "{}: {result}", paid.key);
        }
        set_all(&fleet, "resume").await;
        for paid in &orders {
            paid.is_sold(&fleet).await;
        }
        let report = report_of(&fleet, "sales record --from paid.csv", 0);
        assert_eq!(report["known"], rows.lines().count(), "{way}: {report}");
        assert_eq!(figures(&fleet).await, expected, "{way}");
        send(&fleet, "orders", "new", &order(&[("mug", 1)]), 201).await;
        exits(&fleet, "audit", 0);
    }
    fleet.kill(1);
    let report = report_of(&fleet, "recover route --sales paid.csv", 4);
    assert_eq!(report["sales"]["known"], rows.lines().count(), "{report}");
}

#[tokio::test]
async fn paid_orders_come_back_once_on_one_shard() {
    paid_orders_come_back_once(1).await;
}

#[tokio::test]
async fn paid_orders_come_back_once_on_several_shards() {
    paid_orders_come_back_once(3).await;
}
