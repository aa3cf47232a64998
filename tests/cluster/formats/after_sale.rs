//! The records of schema version 7: retention, parcels that come back, exchanges and paid sales.

use serde_json::{Map, Value, json};

use super::shop::{count, note};
use crate::access::call;
use crate::cart_rules::hall;
use crate::harness::{Clock, Fleet, SOON, wait_for};
use crate::sales::{change, place, post, sell};

/// The age of the old sale. It has less than one of a sample's receipt retentions left.
const OLD_SALE_DAYS: i64 = 3_500;
const ITEMS: [&str; 7] = ["vase", "print", "box", "fair", "stay", "owed", "paid"];

/// Gives a node that has not started the date of the old sale.
pub(super) fn turn_back(fleet: &mut Fleet) -> Clock {
    let clock = Clock::new(fleet.dir().join("clock")).expect("a new sample needs libfaketime");
    clock.set(-OLD_SALE_DAYS * 86_400);
    clock.drive(fleet, 1);
    clock
}

/// Writes a sale that will be compacted with a return's key. Its unshipped units keep it for ever.
pub(super) async fn add_old_sale(fleet: &Fleet) {
    fleet.put_units("relic", 20).await;
    count(fleet, "relic", json!({"on_hand": 20, "shipped": 0})).await;
    let sale = sell(fleet, "relic", json!({"buyer": "ann", "quantity": 9})).await;
    change(fleet, &sale, "return", json!({"quantity": 1})).await;
}

/// Prolongs the old sale, and writes the [`ITEMS`], each with `-{round}` appended.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let [vase, print, boxed, fair, stay, owed, paid] = ITEMS.map(|it| format!("{it}-{round}"));
    let old = fleet.read(1, "/v1/holds?item=relic").await.body["holds"][0].take();
    change(fleet, &old, "ship", json!({"shipped": round + 1})).await;

    fleet.put_units(&vase, 40).await;
    for allowance in [50, 0, 0, 0] {
        count(fleet, &vase, json!({"on_hand": 39, "shipped": 0, "allowance": allowance})).await;
    }
    let moved = json!({"delta": -2, "only_free": true, "reason": "van"});
    post(fleet, &format!("/v1/items/{vase}/adjustments"), moved).await;
    let sale = sell(fleet, &vase, json!({"buyer": "ann", "quantity": 4})).await;
    change(fleet, &sale, "ship", json!({"shipped": 3})).await;
    change(fleet, &sale, "return", json!({"quantity": 1, "after_shipment": true})).await;
    let broken =
        json!({"hold": sale["id"], "quantity": 1, "after_shipment": true, "restock": false});
    place(fleet, &vase, json!({"buyer": "ann", "quantity": 1, "returns": broken, "confirm": true}))
        .await;

    hall(fleet, &print, json!({"rows": [{"numbers": [1, 9]}]})).await;
    let pair = sell(fleet, &print, json!({"buyer": "ann", "quantity": 2})).await;
    change(fleet, &pair, "ship", json!({})).await;
    let one = json!({"units": [pair["units"][0]], "after_shipment": true});
    change(fleet, &pair, "return", one).await;

    fleet.put_item(&boxed, &json!({"total": 9, "includes": [{"item": vase, "quantity": 2}]})).await;
    let bundle = sell(fleet, &boxed, json!({"buyer": "bob", "quantity": 4})).await;
    change(fleet, &bundle, "ship", json!({"shipped": 3, "lines": true})).await;
    for restock in [true, false] {
        let back = json!({"quantity": 1, "after_shipment": true, "restock": restock});
        change(fleet, &bundle, "return", back).await;
    }
    wait_for("the parts are back", SOON, async || {
        let stock = fleet.read(1, &format!("/v1/items/{vase}/availability")).await;
        if stock.body["sold"] == 7 { Ok(()) } else { Err(stock.text) }
    })
    .await;

    let shards = fleet.view(1).await.expect("it answers").shards.len();
    for (item, buckets) in [(&fair, shards), (&stay, 1)] {
        let kept = 3_660 * 86_400_000_u64;
        let rules = json!({"total": 20, "buckets": buckets, "sold_retention_ms": kept});
        fleet.put_item(item, &rules).await;
    }
    let order = json!({"buyer": "cem", "quantity": 1, "lines": [{"item": stay, "quantity": 1}]});
    let cart = sell(fleet, &fair, order).await;
    let line = json!({"hold": cart["lines"][0]["id"], "quantity": 1});
    sell(fleet, &stay, json!({"buyer": "dee", "quantity": 1, "returns": line, "confirm": false}))
        .await;
    change(fleet, &cart, "return", json!({"lines": true})).await;
    add_paid_sales(fleet, &owed, &paid).await;
    add_orphan(fleet, &stay).await;
}

/// Writes the return of a part whose bundle was deleted.
async fn add_orphan(fleet: &Fleet, part: &str) {
    let bundle = format!("with-{part}");
    fleet.put_item(&bundle, &json!({"total": 1, "includes": [{"item": part}]})).await;
    let sale = sell(fleet, &bundle, json!({"buyer": "eve", "quantity": 1})).await;
    wait_for("the bundle is deleted", SOON, async || {
        let answer =
            call("", &format!("DELETE /v1/items/{bundle}?erase_sales=true")).to(fleet, 1).await;
        if answer.status == 200 { Ok(()) } else { Err(answer.text) }
    })
    .await;
    change(fleet, &sale["lines"][0], "return", json!({})).await;
}

/// Writes a paid cart, and a paid sale that leaves the untracked item `owed` with a deficit.
async fn add_paid_sales(fleet: &Fleet, owed: &str, paid: &str) {
    for item in [owed, paid] {
        fleet.put_units(item, 2).await;
        post(fleet, &format!("/v1/items/{item}/pause"), json!({})).await;
    }
    let cart = json!({"buyer": "ann", "quantity": 1, "lines": [{"item": owed, "quantity": 1}]});
    post(fleet, &format!("/v1/items/{paid}/sales"), cart).await;
    post(fleet, &format!("/v1/items/{owed}/sales"), json!({"buyer": "bob", "quantity": 3})).await;
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
pub(super) async fn note_reads(fleet: &Fleet, rounds: u32, has_events: bool) -> Map<String, Value> {
    const HOLD: &str = "id state sold shipped came_back replaces replaced_by stayed_sold units";
    let mut reads = Map::new();
    let items = (0..rounds).flat_map(|round| ITEMS.map(|stem| format!("{stem}-{round}")));
    for item in items.chain(["relic".to_owned()]) {
        let mut paths = vec![
            (format!("/v1/items/{item}"), "total sold_retention_ms"),
            (format!("/v1/items/{item}/availability"), "sold shipped on_hand short"),
            (format!("/v1/items/{item}/audit"), "excess received written_off"),
            (format!("/v1/holds?item={item}"), HOLD),
        ];
        if has_events {
            let members = "cause units reason after_shipment";
            paths.push((format!("/v1/items/{item}/movements"), members));
        }
        for (path, members) in paths {
            reads.insert(path.clone(), note(fleet, &path, members).await);
        }
    }
    reads
}
