//! The verbs for parcels and exchanges, and the note of `status` about repeated returns.

use serde_json::json;

use crate::scripted::{Scripted, json as answer, node_view, sale};
use crate::stock::{row, sell, text};
use crate::with_ledger::{json as run, shop};

#[test]
fn repeated_exchange_succeeds_and_its_predecessor_stays_paid() {
    let url = shop();
    run(&url, "item create mug --total 5", 0);
    let old = sell(&url, "mug --quantity 2");
    run(&url, &format!("hold ship {old}"), 0);
    let back = text(&url, &format!("hold return {old} --after-shipment --quantity 1"), 0);
    assert_eq!(row(&back, "came_back"), ["came_back", "1"]);
    let flags = "--confirm --after-shipment --no-restock --key swap";
    let exchange = format!("hold place mug --returns {old}=1 {flags}");
    let new = run(&url, &exchange, 0);
    assert_eq!((&new["state"], &new["id"]), (&json!("sold"), &run(&url, &exchange, 0)["id"]));
    assert_eq!(run(&url, "item availability mug", 0)["total"], 4);
    let new = new["id"].as_str().expect("an id");
    let confirm = text(&url, &format!("hold confirm {old}"), 0);
    assert!(confirm.contains(&format!("exchanged for {new}")), "{confirm}");
    assert!(text(&url, &format!("hold release {old}"), 1).contains(&format!("hold get {new}")));
}

#[test]
fn return_of_everything_says_when_units_stay_sold() {
    let url = shop();
    run(&url, "item create mug --total 5", 0);
    let id = sell(&url, "mug --quantity 2");
    run(&url, &format!("hold ship {id} --shipped 1"), 0);
    assert!(text(&url, &format!("hold return {id}"), 0).contains("still sold"));
    assert!(!text(&url, &format!("hold return {id} --after-shipment"), 0).contains("still sold"));
}

#[test]
fn shipment_without_its_lines_says_so() {
    let url = shop();
    run(&url, "item create mug --total 5", 0);
    let mut cart = run(&url, &format!("hold ship {}", sell(&url, "mug")), 0);
    cart["lines_not_shipped"] = json!(true);
    let server = Scripted::start(vec![answer(200, &cart.to_string())]);
    assert!(text(&server.url(), "hold ship hld_1", 0).contains("the lines were not shipped"));
}

#[test]
fn flags_that_would_be_ignored_are_refused() {
    let server = Scripted::start(Vec::new());
    for line in [
        "place mug --confirm",
        "place mug --no-restock --replaces hld_1",
        "place mug --after-shipment --buyer ann --line cup=1",
        "return hld_1 --after-shipment --lines",
        "list --unshipped --state held",
    ] {
        text(&server.url(), &format!("hold {line}"), 2);
    }
    assert!(server.got().is_empty());
}

#[test]
fn list_of_unshipped_sales_passes_empty_pages_and_shows_the_units_left() {
    let sale = sale(&json!({"item": "mug", "sold": 4, "shipped": 3, "came_back": 1}));
    let pages = [json!({"holds": [], "next_cursor": "c"}), json!({"holds": [sale]})];
    let server = Scripted::start(pages.iter().map(|it| answer(200, &it.to_string())).collect());
    let list = text(&server.url(), "hold list mug --unshipped", 0);
    assert_eq!(row(&list, "hld_1"), ["hld_1", "mug", "2", "4", "ann"]);
}

#[test]
fn status_fails_for_a_cluster_that_awaits_its_migration() {
    let alert = json!({"severity": "broken", "kind": "awaits-upgrade", "what": "node 1 waits",
        "act": "holdfast cluster upgrade"});
    // A node of 0.1.1 sells under any version, and reports no such alert.
    for (alerts, code) in [(json!([alert]), 3), (json!([]), 0)] {
        let view = json!({"cluster_id": "c", "node": 1, "schema": {"active": 10},
            "shards": [{"shard": 0, "leader": 1}], "troubles": alerts});
        let server = Scripted::start((0..4).map(|_| node_view(&view.to_string())).collect());
        let status = text(&server.url(), "status", code);
        assert_eq!(status.contains("node 1 waits"), code == 3, "{status}");
        assert!(status.contains("holdfast cluster upgrade"), "{status}");
    }
}
