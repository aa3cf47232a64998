//! The records of schema version 11: an item with local regions that was counted and is short, with
//! loans between its buckets, unshipped sales in both regions, and a part in its bundle's region.

use serde_json::{Map, Value, json};

use super::shop::note;
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::Fleet;
use crate::orders::each;

/// Writes the items `pooled` and `pooled-kit`, each with `-{round}` appended.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let shop = Clerk::of(fleet, "default");
    let [pooled, kit] = ["pooled", "pooled-kit"].map(|stem| format!("{stem}-{round}"));
    shop.define_local(&pooled, [(10, 5), (10, 5)], json!({})).await;
    shop.define_local(&kit, [(4, 0), (4, 0)], json!({"includes": units(&pooled)})).await;

    // Europe borrows 4 units. Two of them come back, and America borrows one for its kits.
    let european = shop.sell_in(&pooled, &format!("{pooled}@eu=14")).await;
    shop.does(&european["lines"][0], "return", json!({"quantity": 2})).await;
    let american = shop.sell_in(&kit, &format!("{pooled}@us=5 {kit}@us=2")).await;
    assert_eq!(each(&american["lines"], "region"), json!(["us", "us", "us"]));
    has(&says(shop.count(&pooled, 16).await, "200"), json!({"on_hand": 16, "short": 3}));
}

/// Delivers to both regions of `pooled-{round}` in one step, which needs a cluster of one shard.
pub(super) async fn add_delivery(fleet: &Fleet, round: u32) {
    let item = format!("pooled-{round}");
    let changes = json!([
        {"item": item, "delta": 1, "region": "eu"},
        {"item": item, "delta": 4, "region": "us", "protect": true},
    ]);
    let note = json!({"changes": changes, "reason": "delivery 4711"});
    Clerk::of(fleet, "default").grant("POST /v1/adjustments", note).await;
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
pub(super) async fn note_reads(fleet: &Fleet, rounds: u32) -> Map<String, Value> {
    let mut reads = Map::new();
    for round in 0..rounds {
        let item = format!("/v1/items/pooled-{round}");
        for (path, members) in [
            (format!("{item}/availability"), "available sold on_hand shipped short"),
            (format!("{item}/audit"), "sold available conserved"),
            (format!("{item}/transfers"), "from to sent accepted"),
            (format!("/v1/holds?item=pooled-{round}&state=sold"), "id region sold"),
            (item, "total local_regions quota floor"),
        ] {
            reads.insert(path.clone(), note(fleet, &path, members).await);
        }
    }
    reads
}
