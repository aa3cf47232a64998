//! Files and calls that say too little about an order, or something wrong.

use std::fs;

use serde_json::json;

use super::orders::{HEADER, expiry_of, figures, open_shop, order, restore, send, set_all, with};
use super::recorded::figure;
use super::{exits, is_refused, report_of};
use crate::cart_rules::in_batch;
use crate::harness::{Fleet, Plan};
use crate::sales::{change, post};

/// Writes `paid.csv` from rows that may lack their last cells.
fn write(fleet: &Fleet, rows: &[&str]) {
    let row = |it: &&str| format!("{it}{}\n", ",".repeat(10 - it.matches(',').count()));
    let file = format!("{HEADER}{}", String::from_iter(rows.iter().map(row)));
    fs::write(fleet.dir().join("paid.csv"), file).expect("written");
}

#[tokio::test]
async fn order_that_came_back_as_separate_sales_is_neither_sold_again_nor_voided() {
    for (shards, location) in [(1, "berlin|lyon"), (3, "lyon")] {
        // The backup has no book.
        let mut fleet = open_shop(Plan::new(1, shards).by_item()).await;
        exits(&fleet, "backup --to backup", 0);
        write(&fleet, &["set,ann,a,1", "mug,ann,a,1", "lyon,ann,b,2", "cup,ann,c,1,,yes,#7"]);
        restore(&mut fleet, "new", "--sales paid.csv", 0).await;
        set_all(&fleet, "resume").await;
        let (before, void) = (figures(&fleet).await, json!({"order": true, "buyer": "ann"}));
        for (key, body) in [("a", order(&[("set", 1), ("mug", 1)])), ("b", order(&[(location, 2)]))]
        {
            let single = post(&fleet, &format!("/v1/receipts/{key}/void"), void.clone()).await;
            let batch =
                in_batch(&fleet, 1, with(void.clone(), json!({"op": "void", "key": key}))).await;
            assert!(
                single["hold"]["state"] == "sold" && batch["hold"]["state"] == "sold",
                "{single} {batch}"
            );
            assert_eq!(
                send(&fleet, "orders", key, &body, 409).await["type"],
                "/problems/hold-confirmed"
            );
            send(&fleet, "sales", key, &body, 200).await;
        }
        send(&fleet, "sales", "b", &order(&[("lyon", 3)]), 422).await;
        assert_eq!(post(&fleet, "/v1/receipts/d/void", void).await["state"], "voided");
        assert_eq!(figures(&fleet).await, before);
        assert_eq!(
            fleet.read(1, "/v1/orders?reference=%237").await.body["orders"][0]["state"],
            "sold"
        );
        send(&fleet, "orders", "e", &order(&[("lyon", 2)]), 201).await;
    }
}

#[tokio::test]
async fn rows_find_the_lines_of_lost_and_expired_orders() {
    let mut fleet = open_shop(Plan::new(1, 1)).await;
    let brief = with(order(&[("mug", 1), ("cup", 1)]), json!({"ttl_ms": 1}));
    let late = send(&fleet, "orders", "late", &brief, 201).await;
    let basket = with(order(&[("lyon", 8)]), json!({"reference": "r1"}));
    let basket = send(&fleet, "orders", "basket", &basket, 201).await;
    send(&fleet, "orders", "held", &order(&[("cup", 1)]), 201).await;
    send(&fleet, "orders", "unpaid", &order(&[("lyon", 1)]), 201).await;
    expiry_of(&fleet, &late).await;
    exits(&fleet, "backup --to backup", 0);
    let seats = String::from_iter((1..=70).map(|seat| format!("s.{seat} ")));
    write(
        &fleet,
        &[
            "cup,ann,a-swap,1,,yes,,key:lost,1,mug",
            &format!("cup,ann,b-swap,1,,yes,,{},1", late["lines"][0]["id"]),
            "mug,ann,late,1",
            "cup,ann,late,1",
            "mug,ann,lost,3,,yes,r2",
            "set,ann,lost,1,,yes,,,,,1",
            &format!("hall,ann,lost,70,{seats},yes"),
            "mug,ann,edit,1",
            &format!("lyon,ann,edit,7,,,,{}", basket["id"]),
            "cup,ann,held,1,,yes,r3",
        ],
    );
    for (to, flags) in [("a", "--sales paid.csv"), ("b", "")] {
        restore(&mut fleet, to, flags, 0).await;
        if flags.is_empty() {
            exits(&fleet, "sales record --from paid.csv", 0);
        }
        assert_eq!(
            figures(&fleet).await,
            [[0, 3], [0, 5], [0, 1], [0, 70], [0, 0], [1, 7]],
            "{to}"
        );
        for (reference, at, lines, shipped) in [("r1", 0, 2, 0), ("r2", 1, 5, 2), ("r3", 0, 1, 0)] {
            let found = fleet.read(1, &format!("/v1/orders?reference={reference}")).await;
            let sold = &found.body["orders"][at];
            assert!(sold["state"] == "sold" && sold["line_count"] == lines, "{}", found.text);
            assert_eq!(sold.to_string().matches("\"shipped\":1").count(), shipped, "{sold}");
        }
    }
}

#[tokio::test]
async fn doubtful_rows_of_an_order_sell_nothing() {
    let mut fleet = open_shop(Plan::new(1, 1)).await;
    let brief = with(order(&[("mug", 1)]), json!({"ttl_ms": 1}));
    send(&fleet, "orders", "0042", &brief, 201).await;
    expiry_of(&fleet, &send(&fleet, "orders", "late", &brief, 201).await).await;
    let released = send(&fleet, "orders", "released", &order(&[("cup", 1)]), 201).await;
    change(&fleet, &released, "release", json!({})).await;
    post(&fleet, "/v1/receipts/void/void", json!({"order": true, "buyer": "ann"})).await;
    exits(&fleet, "backup --to backup", 0);
    write(
        &fleet,
        &[
            "mug,ann,42,1",
            "cup,ann,late,1",
            "cup,ann,released,1",
            "cup,ann,void,1",
            "lyon,ann,half,1,,yes",
            "paris,ann,half,1,,yes",
        ],
    );
    restore(&mut fleet, "new", "--sales paid.csv", 4).await;
    let resume = fs::read_to_string(fleet.dir().join("new.resume.csv")).expect("text");
    assert!(["mug", "cup", "lyon"].iter().all(|item| !resume.contains(item)), "{resume}");
    let report = report_of(&fleet, "sales record --from paid.csv", 1);
    assert_eq!(report["refused"].as_array().map(Vec::len), Some(6), "{report}");
    is_refused(&fleet, "sales record mug --key late --buyer ann --quantity 1", 1, &["/v1/sales"]);
    assert_eq!(figures(&fleet).await, [[0, 0]; 6]);
    let long = format!("mug,ann,c,1,,yes,{}", "r".repeat(129));
    write(&fleet, &["mug,ann,a,1,,yes,r", "cup,ann,a,1,,yes,s", "mug,,b,1,,yes", &long]);
    is_refused(&fleet, "sales record --from paid.csv", 2, &["differs", "has a buyer", "128 bytes"]);
}

/// The first key of an edited order sold both versions, and the number as key sold an order twice.
#[tokio::test]
async fn rows_under_a_wrong_key_of_their_order_sell_nothing() {
    let mut fleet = open_shop(Plan::new(1, 1)).await;
    for key in ["fewer", "added", "dropped"] {
        send(&fleet, "orders", key, &order(&[("mug", 2), ("cup", 1)]), 201).await;
    }
    let numbered = with(order(&[("lyon", 2)]), json!({"reference": "o7"}));
    change(&fleet, &send(&fleet, "orders", "k", &numbered, 201).await, "confirm", json!({})).await;
    exits(&fleet, "backup --to backup", 0);
    let before = figures(&fleet).await;
    let rows = "mug,ann,fewer,1,,yes cup,ann,fewer,1,,yes mug,ann,added,2,,yes \
                cup,ann,added,1,,yes lyon,ann,added,1,,yes \
                mug,ann,dropped,2,,yes lyon,ann,o7,2,,yes,o7";
    write(&fleet, &Vec::from_iter(rows.split(' ')));
    let report = restore(&mut fleet, "new", "--sales paid.csv", 4).await;
    assert_eq!(report["sales"]["unfit"].as_array().map(Vec::len), Some(7), "{report}");
    let report = report_of(&fleet, "sales record --from paid.csv", 1);
    assert_eq!(figures(&fleet).await, before, "{report}");
}

#[tokio::test]
async fn paid_order_needs_a_pause_and_its_choices_but_no_stock() {
    let fleet = open_shop(Plan::new(3, 1).calm()).await;
    fleet.put_item("berlin", &json!({"total": 0, "limit_per_buyer": 1})).await;
    let body = order(&[("berlin", 2), ("cup", 50), ("set", 1)]);
    post(&fleet, "/v1/items/berlin/pause", json!({})).await;
    assert_eq!(send(&fleet, "sales", "k", &body, 422).await["item"], "cup");
    set_all(&fleet, "pause").await;
    for (item, field) in [("berlin|lyon", "lines.0.from"), ("hall", "lines.0.units")] {
        let refused = send(&fleet, "sales", "k", &order(&[(item, 1)]), 422).await;
        assert_eq!(refused["errors"][0]["field"], field, "{refused}");
    }
    let sold = send(&fleet, "sales", "k", &body, 201).await;
    assert_eq!(
        (figure(&fleet, "berlin", "short").await, figure(&fleet, "cup", "short").await),
        (2, 1)
    );
    change(&fleet, &sold, "ship", json!({})).await;
    change(&fleet, &sold, "return", json!({"after_shipment": true})).await;
    assert_eq!(send(&fleet, "sales", "k", &body, 200).await["state"], "returned");
    assert_eq!(figures(&fleet).await, [[0, 0]; 6]);
    fleet.digests_equal().await;
}
