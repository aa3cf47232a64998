//! The records of schema version 9: exchanged units, erased lines and a ticket in a parcel.

use serde_json::{Map, Value, json};

use super::shop::note;
use crate::access::call;
use crate::changes::swap;
use crate::harness::Fleet;
use crate::orders::{basket, with};
use crate::sales::{change, post};

/// Writes one order that has all three. Needs a cluster of one shard.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let [cap, coat, vip] = ["cap", "coat", "vip"].map(|stem| format!("billed-{stem}-{round}"));
    fleet.put_units(&cap, 9).await;
    fleet.put_units(&coat, 9).await;
    fleet.put_item(&vip, &json!({"total": 9, "ships": false, "includes": [{"item": cap}]})).await;
    let four = json!({"lines": [{"item": vip, "quantity": 4}]});
    let order = post(fleet, "/v1/orders", with(basket("billed", &[]), four)).await;
    change(fleet, &order, "confirm", json!({})).await;
    change(fleet, &order, "ship", json!({})).await;
    let two = json!({"hold": order["lines"][0]["id"], "quantity": 2, "after_shipment": true});
    let gift = json!({"returns": two, "confirm": true});
    post(fleet, "/v1/orders", with(basket("billed", &[&vip]), gift)).await;
    change(fleet, &order, "change", swap("", &coat)).await;
    call("", &format!("DELETE /v1/items/{coat}?erase_sales=true")).gets(200, fleet, 1).await;
}

/// Returns each read of those records, with the members that time does not change.
pub(super) async fn note_reads(fleet: &Fleet) -> Map<String, Value> {
    let path = "/v1/orders?reference=billed";
    let members = "item quantity sold shipped came_back billable missing_lines";
    Map::from_iter([(path.to_owned(), note(fleet, path, members).await)])
}
