//! Reads over several items on real nodes: a buyer's holds, and the stock of named items.

use serde_json::{Value, json};

use crate::access::{self, call};
use crate::cart_rules::{act, cart};
use crate::harness::{Fleet, Plan, SOON, Sluices, holdfast, wait_for};

/// Returns one member of each element of a list.
fn column(list: &Value, member: &str) -> Vec<Value> {
    let list = list.as_array().unwrap_or_else(|| panic!("not a list: {list}"));
    list.iter().map(|it| it[member].clone()).collect()
}

/// Places a hold, once the buyer's bucket has stock.
async fn hold(fleet: &Fleet, item: &str, buyer: &str, key: &str) -> Value {
    let order = json!({"quantity": 1, "buyer": buyer});
    wait_for("a hold", SOON, async || {
        let placed = fleet.place(1, item, key, &order).await;
        if placed.status < 300 { Ok(placed.body) } else { Err(placed.text) }
    })
    .await
}

#[tokio::test]
async fn holds_of_a_buyer_include_lines_and_spread_items_and_a_cursor_works_on_any_node() {
    let fleet = Fleet::start(Plan::new(3, 3).by_item().calm()).await;
    for item in ["a", "b", "c", "d", "e"] {
        fleet.put_units(item, 9).await;
    }
    let regions = json!({"eu": {"quota": 40, "buckets": 2}, "us": {"quota": 40, "buckets": 2}});
    fleet.put_item("spread", &json!({"total": 80, "regions": regions})).await;
    for region in ["eu", "us"] {
        let order = json!({"quantity": 1, "buyer": "ann", "region": region});
        wait_for("the bucket has stock", SOON, async || {
            let placed = fleet.place(1, "spread", "k", &order).await;
            if placed.status < 300 { Ok(()) } else { Err(placed.text) }
        })
        .await;
    }
    let lines = json!([{"item": "a", "quantity": 1}, {"item": "e", "quantity": 1}]);
    let placed = cart("c", "cart", json!({"quantity": 1}), lines).gets(201, &fleet, 2).await.body;
    hold(&fleet, "d", "bob", "k").await;
    hold(&fleet, "b", "ann", "k").await;
    let (mut holds, mut cursor) = (Vec::new(), String::new());
    for node in (1..=3).cycle() {
        let page = fleet.read(node, &format!("/v1/holds?buyer=ann&limit=1{cursor}")).await;
        holds.push(page.body["holds"][0].clone());
        let Some(next) = page.body["next_cursor"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    let holds = Value::from(holds);
    assert_eq!(column(&holds, "item"), ["a", "b", "c", "e", "spread", "spread"]);
    assert_eq!([&holds[0]["cart"], &holds[2]["id"]], [&placed["id"]; 2]);
    assert_ne!(holds[4]["region"], holds[5]["region"]);

    let run = |line: &str| -> Value {
        serde_json::from_str(&access::run(&fleet, &format!("{line} --json")).stdout).expect("JSON")
    };
    assert_eq!(column(&run("hold list --buyer ann")["holds"], "id"), column(&holds, "id"));
    let cursor = run("hold list --buyer ann --limit 4")["next_cursor"].take();
    let rest = run(&format!("hold list --buyer ann --cursor {}", cursor.as_str().expect("more")));
    assert_eq!(column(&rest["holds"], "item"), ["spread", "spread"]);
}

#[tokio::test]
async fn lagging_replica_hides_no_hold_of_a_buyer_and_shows_none_of_a_deleted_item() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 2).by_item().calm()).await;
    fleet.put_item("spread", &json!({"total": 100, "buckets": 2})).await;
    let other_shard = 1 - fleet.shard_of("spread").await;
    let leaders = [fleet.leader_of_shard(0).await.0, fleet.leader_of_shard(1).await.0];
    let node = fleet.ids().find(|id| !leaders.contains(id)).expect("a node leads nothing");
    let list = |buyer: &str, consistency: &str| {
        call("", &format!("GET /v1/holds?buyer={buyer}&consistency={consistency}"))
    };
    let buyers = Vec::from_iter((0..12).map(|number| format!("b{number}")));
    for buyer in &buyers {
        let held = hold(&fleet, "spread", buyer, "k").await;
        act(&held, "confirm", "pay").gets(200, &fleet, 1).await;
        let page = list(buyer, "leader").gets(200, &fleet, node).await;
        assert_eq!(column(&page.body["holds"], "state"), ["sold"]);
    }

    sluices.isolate(node, other_shard);
    wait_for("the item is deleted", SOON, async || {
        let deleted =
            call("", "DELETE /v1/items/spread?erase_sales=true").to(&fleet, leaders[0]).await;
        let local = fleet.read(node, "/v1/items/spread?consistency=local").await;
        if local.status == 404 { Ok(()) } else { Err(deleted.text) }
    })
    .await;
    for buyer in &buyers {
        assert_eq!(list(buyer, "local").gets(200, &fleet, node).await.body["holds"], json!([]));
    }
    let soon = [("Holdfast-Deadline-Ms", "200")];
    let fresh = fleet.caller(node).send("GET", "/v1/holds?buyer=b0", &soon, None).await;
    assert_eq!(fresh.expect("an answer").status, 503);
}

#[tokio::test]
async fn longest_names_are_read_or_refused_with_advice() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    let plain = Vec::from_iter((0..100).map(|number| format!("{number:0128}")));
    let wide = Vec::from_iter((0..100).map(|number| format!("{}{number:02}", "\u{e9}".repeat(63))));
    let encoded = Vec::from_iter(wide.iter().map(|name| name.replace('\u{e9}', "%C3%A9")));
    fleet.put_units(&plain[99], 1).await;
    for name in [&encoded[0], &encoded[99]] {
        fleet.put_units(name, 1).await;
    }
    let read = async |names: &[String]| {
        fleet.read(1, &format!("/v1/stock?item={}", names.join("&item="))).await
    };
    assert_eq!(column(&read(&plain).await.body["items"], "item"), [plain[99].as_str()]);
    assert_eq!(column(&read(&encoded[..80]).await.body["items"], "item"), [wide[0].as_str()]);
    // A head slightly above the limit passes if it arrives at once.
    let refused = read(&[&encoded[..], &encoded[..80]].concat()).await;
    assert_eq!(refused.slug(), "head-too-large");
    assert!(refused.text.contains("a shorter URL"), "{}", refused.text);

    let url = fleet.url(1);
    let mut line = vec!["item", "stock", "--json", "--url", &url];
    line.extend(wide.iter().rev().map(String::as_str));
    let shown = holdfast(&line);
    let body: Value = serde_json::from_str(&shown.stdout).expect("JSON");
    assert_eq!(column(&body["items"], "item"), [wide[99].as_str(), wide[0].as_str()]);
    assert_eq!(shown.code, Some(1));
    assert!(shown.stderr.contains(&wide[1]) && !shown.stderr.contains(&wide[0]), "{shown:?}");
    assert!(access::run(&fleet, "item stock --prefix 00 --json").stdout.contains(&plain[99]));
}
