//! An item's movements, and the events and books of the same changes.

use serde_json::{Value, json};

use crate::access::{call, run};
use crate::harness::{Finished, Fleet, Plan, SOON, holdfast, wait_for};
use crate::sales::{Accountant, change, place, post, sell, sell_many};

/// Reads all pages, from each node in turn. Returns the movements, the oldest first, and the last
/// page.
async fn read_all(fleet: &Fleet, item: &str, limit: usize) -> (Vec<Value>, Value) {
    let (mut all, mut cursor, mut nodes) = (Vec::new(), String::new(), fleet.ids().cycle());
    loop {
        let path = format!("/v1/items/{item}/movements?limit={limit}{cursor}");
        let page = fleet.read(nodes.next().expect("a node"), &path).await.body;
        let movements = page["movements"].as_array().unwrap_or_else(|| panic!("{page}"));
        assert!(
            movements.len() <= limit && page["since"].is_null() != page["next_cursor"].is_null()
        );
        all.extend_from_slice(movements);
        let Some(next) = page["next_cursor"].as_str() else {
            all.reverse();
            return (all, page);
        };
        cursor = format!("&cursor={next}");
    }
}

/// Shows those of the named members that each object has.
fn members<'a>(list: impl IntoIterator<Item = &'a Value>, names: &str) -> String {
    let show = |row: &Value| {
        let cells = names.split(' ').filter_map(|name| row.get(name));
        Vec::from_iter(cells.map(|cell| cell.to_string().replace('"', ""))).join(" ")
    };
    Vec::from_iter(list.into_iter().map(show)).join(", ")
}

async fn story(fleet: &Fleet, item: &str, names: &str) -> String {
    members(&read_all(fleet, item, 1).await.0, &format!("cause detail units {names}"))
}

async fn events(fleet: &Fleet, kind: &str, names: &str) -> String {
    let page = fleet.read(1, &format!("/v1/events?type={kind}")).await.body;
    members(page["events"].as_array().expect("events").iter().map(|it| &it["data"]), names)
}

/// Sends an adjustment at the item's present revision.
pub(crate) async fn adjust(fleet: &Fleet, item: &str, body: Value) {
    let revision = fleet.read(1, &format!("/v1/items/{item}")).await.number_of("revision");
    let adjust = call("", &format!("POST /v1/items/{item}/adjustments"));
    let adjust = adjust.key(&format!("a{revision}")).header("If-Match", &format!("\"{revision}\""));
    adjust.json(body).gets(200, fleet, 1).await;
}

fn command(fleet: &Fleet, words: &str, code: i32) -> Finished {
    let line = format!("item movements {words} --url {}", fleet.url(1));
    let finished = holdfast(&Vec::from_iter(line.split(' ')));
    assert_eq!(finished.code, Some(code), "{words}: {}", finished.output());
    finished
}

#[tokio::test]
async fn movements_events_and_books_tell_the_same_week() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("mug", 10).await;
    for _ in 0..2 {
        adjust(&fleet, "mug", json!({"on_hand": 10, "shipped": 0})).await;
    }
    post(&fleet, "/v1/items/mug/adjustments", json!({"delta": 5, "reason": "=van"})).await;
    let ann = sell(&fleet, "mug", json!({"quantity": 5, "buyer": "ann"})).await;
    for (verb, body) in [
        ("ship", json!({"shipped": 1})),
        ("ship", json!({"shipped": 3})),
        ("return", json!({"quantity": 1, "after_shipment": true})),
        ("return", json!({"quantity": 1, "after_shipment": true, "restock": false})),
    ] {
        change(&fleet, &ann, verb, body).await;
    }
    let returns = json!({"hold": ann["id"], "quantity": 2});
    let gift = json!({"quantity": 2, "buyer": "bob", "confirm": true, "returns": returns});
    place(&fleet, "mug", gift).await;
    adjust(&fleet, "mug", json!({"on_hand": 1, "shipped": 1, "allowance": 4})).await;

    let expected = "other created 10, count 0 10, delta 5 =van 15, sale -5 ann 15, \
        shipment -1 ann 14, shipment -2 ann 12, return 1 true ann 13, return 1 true ann 13, \
        write-off -1 ann 13, return 2 ann 13, sale -2 bob 13, count -12 1, allowance 4 1";
    let names = "after_shipment reason buyer on_hand";
    assert_eq!(story(&fleet, "mug", names).await, expected);
    assert_eq!(events(&fleet, "hold.shipped", "shipped parcel").await, "1 1, 3 2");
    let returned = events(&fleet, "hold.returned", "returned after_shipment restock").await;
    assert_eq!(returned, "1 true true, 1 true false, 2 false true");
    let adjusted = events(&fleet, "stock", "adjustments").await;
    assert!(
        adjusted.ends_with("[{cause:count,units:-12},{cause:allowance,units:4}]"),
        "{adjusted}"
    );
    let mut books = Accountant::new(&fleet, "books");
    let rows = ["sale|5|ann", "return|-1|ann", "return|-1|ann", "return|-2|ann", "sale|2|bob"];
    assert_eq!(books.next("", "type units buyer"), rows);

    let csv = command(&fleet, "mug --csv --delimiter semicolon", 0).stdout;
    assert!(csv.lines().count() == 14 && csv.contains(r#";"delta";;5;;"'=van";"#), "{csv}");
    let first = command(&fleet, "mug --limit 12", 0);
    assert!(first.stdout.contains("allowance") && !first.stdout.contains("created"));
    let cursor = first.stderr.split_whitespace().last().expect("a cursor");
    fleet.kill(1);
    fleet.start_node(1);
    fleet.wait_ready().await;
    assert_eq!(story(&fleet, "mug", names).await, expected);
    assert!(command(&fleet, &format!("mug --cursor {cursor}"), 0).stdout.contains("created"));

    run(&fleet, "item delete mug --erase-sales --yes");
    assert_eq!(command(&fleet, "mug --csv", 1).stdout, "");
    fleet.put_units("mug", 3).await;
    run(&fleet, "item create mug --total 99 --tenant other");
    assert_eq!(story(&fleet, "mug", "").await, "other created 3");
    for query in [&format!("cursor={cursor}"), "cursor=m1", "limit=0", "limit=1001"] {
        call("", &format!("GET /v1/items/mug/movements?{query}")).gets(400, &fleet, 1).await;
    }
}

#[tokio::test]
async fn seats_links_deficits_and_moves_have_their_movements() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("hall", 0).await;
    let section = json!({"blocked": ["A.9"], "rows": [{"row": "A", "numbers": [1, 9]}]});
    call("", "PUT /v1/items/hall/sections/s").json(section).gets(201, &fleet, 1).await;
    let seats = sell(&fleet, "hall", json!({"units": ["s.A.1", "s.A.2"]})).await;
    change(&fleet, &seats, "return", json!({"units": ["s.A.1"], "restock": false})).await;
    let expected = "other seats 8 8, sale -2 6, return 1 6, write-off -1 6";
    assert_eq!(story(&fleet, "hall", "available").await, expected);

    fleet.put_units("gig", 5).await;
    let own = fleet.read(1, "/v1/items/gig/links").await.body["stock_id"].take();
    let link = async |counter: &str, units: u64| {
        let put = call("", "PUT /v1/items/gig/links/5f0c9e41b7a2d836");
        put.json(json!({"stock_id": own, counter: units})).gets(200, &fleet, 1).await;
    };
    link("sent", 4).await;
    post(&fleet, "/v1/items/gig/pause", json!({})).await;
    post(&fleet, "/v1/items/gig/sales", json!({"quantity": 4, "buyer": "ann"})).await;
    link("accepted", 1).await;
    post(&fleet, "/v1/items/gig/adjustments", json!({"delta": 9, "reason": "more"})).await;
    let expected = "other created 5 5, link -4 1, sale -4 0 3, link 1 0 2, delta 9 7";
    assert_eq!(story(&fleet, "gig", "available short").await, expected);
    let mut books = Accountant::new(&fleet, "books");
    assert_eq!(books.next("", "item units"), ["hall|2", "hall|-1", "gig|4"]);

    for (item, total) in [("berlin", 10), ("van", 0), ("lyon", 0)] {
        fleet.put_units(item, total).await;
    }
    adjust(&fleet, "berlin", json!({"on_hand": 10, "shipped": 0})).await;
    run(&fleet, "item move berlin van --quantity 7 --reason tour");
    run(&fleet, "item move van lyon --quantity 6 --reason tour");
    let loss = json!({"reason": "tour", "changes": [{"item": "van", "delta": -1}]});
    post(&fleet, "/v1/adjustments", loss).await;
    assert_eq!(story(&fleet, "berlin", "").await, "other created 10, count 0, delta move -7");
    assert_eq!(story(&fleet, "van", "").await, "delta move 7, delta move -6, delta -1");
    assert_eq!(command(&fleet, "van", 0).stdout.matches("delta (move)").count(), 2);
}

#[tokio::test]
async fn pages_of_a_spread_item_add_up_on_every_node() {
    // This limit makes blocks of 16 KiB, so the pages cross blocks on disk and in memory.
    let fleet =
        Fleet::start(Plan::new(2, 2).by_item().calm().set("events.bytes_max", 1 << 20)).await;
    fleet.put_item("ticket", &json!({"total": 10_000, "buckets": 2})).await;
    for _ in 0..3 {
        sell_many(&fleet, "ticket", 80).await;
    }
    post(&fleet, "/v1/items/ticket/adjustments", json!({"delta": -7, "reason": "lost"})).await;
    let (all, last) = wait_for("no transfer is under way", SOON, async || {
        let (all, last) = read_all(&fleet, "ticket", 23).await;
        let transfers = all.iter().filter(|row| row["detail"] == "transfer");
        let is_settled =
            units_of(transfers) == 0 && all == read_all(&fleet, "ticket", 1_000).await.0;
        if is_settled { Ok((all, last)) } else { Err(members(&all, "cause units")) }
    })
    .await;
    assert_eq!((units_of(&all), &last["complete"]), (10_000 - 7 - 3 * (240 - 20), &json!(true)));
    assert!(all.is_sorted_by_key(|row| row["at"].as_str()));
    for bucket in 0..2 {
        let own = Vec::from_iter(all.iter().filter(|row| row["bucket"] == bucket));
        assert_eq!(own[own.len() - 1]["available"], units_of(own.iter().copied()), "{bucket}");
    }
}

fn units_of<'a>(rows: impl IntoIterator<Item = &'a Value>) -> i64 {
    rows.into_iter().map(|row| row["units"].as_i64().expect("units")).sum()
}

#[tokio::test]
#[cfg(feature = "drills")]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn list_says_when_events_are_from_before_a_migration() {
    let mut fleet = crate::released::migration::start_at(6, Plan::new(1, 1).by_item()).await;
    fleet.put_units("mug", 10).await;
    let ann = sell(&fleet, "mug", json!({"quantity": 3})).await;
    change(&fleet, &ann, "ship", json!({"shipped": 1})).await;
    change(&fleet, &ann, "return", json!({})).await;
    crate::released::migration::migrate(&mut fleet).await;
    assert_eq!(story(&fleet, "mug", "").await, "other, sale -3, shipment, return 2");
    assert_eq!(events(&fleet, "hold.returned", "returned restock").await, "2");
    assert!(command(&fleet, "mug --csv", 4).stderr.contains("have no `units`"));
}

#[tokio::test]
async fn list_says_when_events_are_gone() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("mug", 10).await;
    sell(&fleet, "mug", json!({"quantity": 3})).await;
    run(&fleet, "shard checkpoint 0");
    fleet.kill(1);
    std::fs::remove_dir_all(fleet.data_dir(1).join("events")).expect("removed");
    fleet.start_node(1);
    fleet.wait_ready().await;
    sell(&fleet, "mug", json!({"quantity": 4})).await;
    let (all, last) = read_all(&fleet, "mug", 1).await;
    assert_eq!((units_of(&all), &last["complete"]), (-4, &json!(false)));
    assert!(last["since"].as_str() <= all[0]["at"].as_str());
    for (words, code) in [("mug", 0), ("mug --csv", 4)] {
        assert!(command(&fleet, words, code).stderr.contains("lacks events from before"));
    }
}
