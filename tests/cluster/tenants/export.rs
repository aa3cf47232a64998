//! `holdfast tenant export` writes all that one tenant has, and nothing of another.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use crate::backup::{exits, is_refused, report_of};
use crate::changes::clerk::{Clerk, has, lines_of, says, units};
use crate::harness::{Fleet, Plan};
use crate::history::{OldShop, PAST_RETENTION, paths_in, plan};
use crate::homes::Till;

fn exported(fleet: &Fleet, file: &str) -> Vec<Value> {
    let text = fs::read_to_string(fleet.dir().join(format!("copy/{file}.jsonl"))).expect("a file");
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Shows some members of each line of a file, sorted.
fn members(fleet: &Fleet, file: &str, names: &[&str]) -> Vec<String> {
    let show = |line: &Value| {
        let cells = names.iter().map(|name| line[name].to_string().replace('"', ""));
        Vec::from_iter(cells).join(" ")
    };
    let mut lines = Vec::from_iter(exported(fleet, file).iter().map(show));
    lines.sort();
    lines
}

/// Sells a bundle and a unit of each bucket of a spread item. Leaves two orders unpaid.
async fn trade(shop: Clerk<'_>) {
    let till = Till::of(shop.fleet, shop.tenant);
    shop.define("set", json!({"total": 9, "includes": units("mug=2")})).await;
    till.define("pass", json!({"total": 40, "buckets": 2})).await;
    shop.sell("recent", "set").await;
    for buyer in till.buyers_by_bucket("pass").await {
        let hold = json!({"buyer": buyer, "quantity": 1, "reference": "spread"});
        till.act(&till.achieve("POST /v1/items/pass/holds", hold).await, "confirm").await;
    }
    says(shop.place("basket", "mug").await, "201");
    shop.does(&says(shop.place("dropped", "mug").await, "201"), "release", json!({})).await;
}

#[tokio::test]
async fn export_has_bundles_orders_filed_sales_and_a_spread_item() {
    let mut plan = plan(1).set("stock.transit_percent_max", 100);
    plan.shards = 2;
    let Some(mut shop) = OldShop::start(plan).await else { return };
    shop.sell(1).await;
    let leaving = Clerk::of(&shop.fleet, "leaving");
    leaving.stock("mug=20").await;
    leaving.deliver("mug", 5).await;
    leaving.ships(&leaving.sell("filed", "mug=3").await).await;
    shop.file_after(PAST_RETENTION).await;
    let fleet = &shop.fleet;
    Box::pin(trade(Clerk::of(fleet, "leaving"))).await;

    let token = exits(fleet, "token create --name copy --tenant leaving --scope read", 0).stdout;
    fs::write(fleet.dir().join("token"), token).expect("written");
    let summary = report_of(fleet, "tenant export leaving --to copy --token-file token", 0);
    assert_eq!(members(fleet, "items", &["item"]), ["mug", "pass", "set"]);
    let stock = ["mug 1 5", "pass 0 2", "set 0 1"];
    assert_eq!(members(fleet, "stock", &["item", "held", "sold"]), stock);
    let set = exported(fleet, "items").into_iter().find(|item| item["item"] == "set");
    has(&set.expect("the bundle"), json!({"includes": units("mug=2")}));
    assert_eq!(members(fleet, "adjustments", &["item", "delta", "reason"]), ["mug 5 van"]);

    let orders = ["basket held", "dropped released", "filed sold", "recent sold"];
    assert_eq!(members(fleet, "orders", &["reference", "state"]), orders);
    let filed = exported(fleet, "orders").into_iter().find(|order| order["reference"] == "filed");
    assert_eq!(lines_of(&filed.expect("the filed order")), "mug 3/0");
    let sales = ["mug filed 3", "mug recent 2", "pass spread 1", "pass spread 1", "set recent 1"];
    assert_eq!(members(fleet, "sales", &["item", "reference", "sold"]), sales);

    for (file, lines) in summary["lines"].as_object().expect("the counts") {
        assert_eq!(*lines, exported(fleet, file.trim_end_matches(".jsonl")).len(), "{file}");
    }
    let written = fs::read_to_string(fleet.dir().join("copy/tenant.json")).expect("a summary");
    assert_eq!(serde_json::from_str::<Value>(&written).expect("JSON"), summary);
    for file in paths_in(fleet.dir().join("copy")) {
        let mode = fs::metadata(&file).expect("a file").permissions().mode();
        assert_eq!(mode & 0o077, 0, "others can read {file:?}");
    }
    is_refused(fleet, "tenant export leaving --to copy", 2, &["not empty"]);
    is_refused(fleet, "tenant export leavnig --to other", 1, &["no items and no orders"]);
    is_refused(fleet, "tenant export default --to other --token-file token", 1, &["forbidden"]);
    assert!(!fleet.dir().join("other").exists());
}

/// A hall refuses the read of its links, and the export ended with that refusal.
#[tokio::test]
async fn export_has_a_hall_with_its_sections_and_its_sold_seats() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "leaving");
    shop.stock("mug=9").await;
    shop.build_hall(4).await;
    let order = shop.sell("seats", "hall=2").await;
    let hall = shop.grant("GET /v1/items/hall/sections", Value::Null).await;
    has(&hall["sections"][0], json!({"section": "a", "units": 4}));

    exits(&fleet, "tenant export leaving --to copy", 0);
    assert_eq!(members(&fleet, "halls", &["item"]), ["hall"]);
    assert_eq!(exported(&fleet, "halls")[0]["sections"], hall["sections"]);
    assert_eq!(members(&fleet, "sales", &["item", "reference", "sold"]), ["hall seats 2"]);
    assert_eq!(exported(&fleet, "orders")[0]["lines"][0]["units"], order["lines"][0]["units"]);
}

#[tokio::test]
async fn export_has_a_draw_and_a_waiting_list() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "leaving");
    let sale = json!({"opens_at": "2200-01-01T00:00:00Z"});
    shop.define("final", json!({"total": 9, "draw": {"source": "dice"}, "sale": sale})).await;
    shop.define("lamp", json!({"total": 0, "limit_per_buyer": 9, "waiting": {}})).await;
    shop.join_list("lamp").await;

    exits(&fleet, "tenant export leaving --to copy", 0);
    assert_eq!(members(&fleet, "draws", &["item"]), ["final"]);
    assert_eq!(members(&fleet, "holds", &["item", "buyer", "state"]), ["lamp eve waiting"]);
}
