//! Tracked items, shipments, replacements and bundles through `restore` and `recover`.

use std::fs;

use serde_json::{Value, json};

use crate::access::place_on;
use crate::backup::{exits, report_of, serve};
use crate::cart_rules::hall;
use crate::formats::shop::{add_records, check_reads, count, note_reads};
use crate::harness::{Fleet, Plan, hold_path};
use crate::sales::{change, place, sell};

/// Returns some members of a read, separated by spaces.
async fn show(fleet: &Fleet, path: &str, members: &str) -> String {
    let body = fleet.read(1, path).await.body;
    members.split(' ').map(|name| body[name].to_string()).collect::<Vec<_>>().join(" ")
}

async fn only_sale(fleet: &Fleet, item: &str, buyer: &str) -> Value {
    let page = fleet.read(1, &format!("/v1/holds?item={item}&buyer={buyer}&state=sold")).await;
    assert_eq!(page.body["holds"].as_array().map(Vec::len), Some(1), "{}", page.text);
    page.body["holds"][0].clone()
}

#[tokio::test]
async fn stock_keeping_survives_a_restore_and_then_a_recovery() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    Box::pin(add_records(&fleet, 0)).await;
    let reads = note_reads(&fleet, 1, false).await;
    exits(&fleet, "backup --to backup", 0);
    let recover =
        "recover restored --to recovered --accept-loss --no-sales --yes --despite-majority";
    for (line, dir) in [
        ("restore backup --to restored --accept-loss --no-sales --yes", "restored"),
        (recover, "recovered"),
    ] {
        fleet.kill(1);
        let told = exits(&fleet, line, 0).stderr;
        assert!(told.contains("1 tracked item") && told.contains("shipments"), "{told}");
        exits(&fleet, &format!("doctor {dir}"), 0);
        serve(&mut fleet, 1, dir).await;
        check_reads(&fleet, &reads).await;
        exits(&fleet, "audit", 0);
        exits(&fleet, &format!("item resume --from {dir}.resume.csv"), 0);
    }
    // The short item still sells nothing, and each feature goes on.
    let order = place_on("", "mug-0").key("k").json(json!({"quantity": 1}));
    order.gets(409, &fleet, 1).await;
    let sale = only_sale(&fleet, "mug-0", "ann").await;
    change(&fleet, &sale, "ship", json!({"shipped": sale["sold"]})).await;
    count(&fleet, "mug-0", json!({"on_hand": 2, "shipped": 5})).await;
    order.gets(201, &fleet, 1).await;
    let returns = json!({"hold": only_sale(&fleet, "gig-0", "bob").await["id"], "quantity": 1});
    let resale = json!({"buyer": "cy", "quantity": 1, "returns": returns, "confirm": false});
    sell(&fleet, "gig-0", resale).await;
    let bundle = only_sale(&fleet, "kit-0", "ann").await;
    let returned = change(&fleet, &bundle, "return", json!({"quantity": 1})).await;
    assert_eq!(returned["sold"], 1);
    exits(&fleet, "audit", 0);
}

#[tokio::test]
async fn paid_sales_are_recorded_with_their_replacements_and_shipments_and_beyond_a_shelf() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    for (item, total) in [("gig", 3), ("mug", 3), ("day", 9)] {
        fleet.put_units(item, total).await;
    }
    fleet.put_item("set", &json!({"total": 9, "includes": [{"item": "mug"}]})).await;
    hall(&fleet, "hall", json!({"rows": [{"numbers": [1, 3]}]})).await;
    let one = |buyer| json!({"buyer": buyer, "quantity": 1});
    let unpaid = place(&fleet, "gig", one("eve")).await;
    let (held, sold) =
        (place(&fleet, "gig", one("ann")).await, sell(&fleet, "gig", one("bob")).await);
    let pair = sell(&fleet, "hall", json!({"buyer": "di", "units": ["s.1", "s.2"]})).await;
    let order = json!({"buyer": "gus", "quantity": 3});
    let known = fleet.place(1, "mug", "known", &order).await.body;
    change(&fleet, &known, "confirm", json!({})).await;
    count(&fleet, "mug", json!({"on_hand": 2, "shipped": 0})).await;
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);

    let [held, sold, pair] = [held, sold, pair].map(|it| it["id"].as_str().map(str::to_owned));
    let [held, sold, pair] = [held, sold, pair].map(Option::unwrap_or_default);
    let rows = [
        "item,buyer,key,quantity,seats,replaces,returns,shipped".to_owned(),
        format!("gig,ann,k,1,,{held},,"),
        format!("gig,cy,k,1,,{sold},1,0"),
        format!("hall,fay,k,,s.2,{pair},s.2,1"),
        format!("hall,hal,k,,s.1,{pair},,"),
        "mug,gus,known,3,,,,2".to_owned(),
        "mug,ida,k,2,,,,1".to_owned(),
        "set,jo,k,1,,,,".to_owned(),
    ];
    fs::write(fleet.dir().join("paid.csv"), rows.join("\n")).expect("written");
    let report =
        report_of(&fleet, "restore backup --to new --accept-loss --yes --sales paid.csv", 4);
    let (sales, doubts) = (&report["sales"], &report["left"]["doubts"]);
    let counts = ["known", "placed", "shipped", "released"].map(|name| &sales[name]);
    assert_eq!(json!(counts), json!([1, 5, 3, []]), "{sales}");
    assert!(sales["unfit"][0]["why"].to_string().contains("`returns`"), "{sales}");
    assert_eq!(json!([doubts[0]["item"], doubts[1]["item"]]), json!(["hall", "mug"]), "{doubts}");
    assert_eq!(doubts[1]["units_over"], 4);

    serve(&mut fleet, 1, "new").await;
    for (item, buyer, old) in [("gig", "ann", &held), ("gig", "cy", &sold), ("hall", "fay", &pair)]
    {
        assert_eq!(only_sale(&fleet, item, buyer).await["replaces"], **old);
    }
    let unpaid = hold_path(unpaid["id"].as_str().expect("an id"));
    assert_eq!(show(&fleet, &unpaid, "state").await, "\"held\"");
    assert_eq!(show(&fleet, &hold_path(&pair), "units").await, "[\"s.1\"]");
    assert_eq!(only_sale(&fleet, "mug", "ida").await["shipped"], 1);
    let figures = show(&fleet, "/v1/items/mug/availability", "sold shipped on_hand short").await;
    assert_eq!(figures, "6 3 -1 4");
    // The count finds the lost delivery, and the recorded sales keep their units.
    count(&fleet, "mug", json!({"on_hand": 5, "shipped": 3})).await;
    exits(&fleet, "item resume mug", 0);
    assert_eq!(show(&fleet, "/v1/items/mug/availability", "available short").await, "2 0");
    exits(&fleet, "audit", 0);
}
