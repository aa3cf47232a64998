//! The records of changed orders, and of items that never ship. They need schema version 8.

use serde_json::{Map, Value, json};

use super::shop::note;
use crate::cart_rules::act;
use crate::changes::swap;
use crate::harness::Fleet;
use crate::orders::{basket, with};
use crate::sales::{change, post};

/// Writes a shipped order with an appended bundle, a write-off and a stored refusal.
pub(super) async fn add_records_of_one_shard(fleet: &Fleet, round: u32) {
    let [vase, code, kit] = ["vase", "code", "kit"].map(|stem| format!("changed-{stem}-{round}"));
    fleet.put_units(&vase, 9).await;
    fleet.put_item(&code, &json!({"total": 9, "ships": false})).await;
    fleet.put_item(&kit, &json!({"total": 9, "includes": [{"item": vase}, {"item": code}]})).await;
    let order = post(fleet, "/v1/orders", basket("changed", &[&vase, &code])).await;
    change(fleet, &order, "confirm", json!({})).await;
    change(fleet, &order, "ship", json!({"line_count": 2, "unit_count": 1})).await;
    let broken = json!({"item": vase, "quantity": 1, "after_shipment": true, "restock": false});
    change(fleet, &order, "change", with(swap("", &kit), json!({"returns": [broken]}))).await;
    let greedy = with(swap("", &format!("{vase}=99")), json!({"final": true}));
    act(&order, "change", "refused").json(greedy).gets(409, fleet, 1).await;
}

/// Returns each read of those records, with the members that time does not change.
pub(super) async fn note_reads(fleet: &Fleet) -> Map<String, Value> {
    let mut reads = Map::new();
    for (path, members) in [
        ("/v1/orders?reference=changed", "item sold shipped changes change ships to_ship"),
        ("/v1/items/changed-code-0", "ships"),
        ("/v1/items/changed-code-1", "ships"),
    ] {
        reads.insert(path.to_owned(), note(fleet, path, members).await);
    }
    reads
}
