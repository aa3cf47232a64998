//! The records of schema version 10: local regions, a protected delivery, an exhausted change, and
//! the count of a collapsed item with an unshipped sale in a dormant bucket.

use serde_json::{Map, Value, json};

use super::shop::note;
use crate::access::call;
use crate::changes::clerk::{Clerk, says};
use crate::harness::Fleet;
use crate::regions::lines_in;

/// Writes the items `shared` and `counted`, each with `-{round}` appended.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let shop = Clerk::of(fleet, "default");
    let [shared, counted] = ["shared", "counted"].map(|stem| format!("{stem}-{round}"));
    for item in [&shared, &counted] {
        shop.define_local(item, [(8, 3), (2, 0)], json!({})).await;
    }
    let order = shop.sell_in(&shared, &format!("{shared}@us=4")).await;
    let greedy = json!({"lines": lines_in(&format!("{shared}@us=9")), "final": true});
    says(shop.act(&order, "change", "greedy", greedy).await, "409");
    let delivery = json!({"delta": 5, "region": "us", "protect": true, "reason": "van"});
    shop.grant(&format!("POST /v1/items/{shared}/adjustments"), delivery).await;

    shop.sell_in(&counted, &format!("{counted}@us=2")).await;
    let collapse = call("", &format!("POST /v1/items/{counted}/collapse"));
    collapse.header("If-Match", "*").json(json!({})).gets(200, fleet, 1).await;
    says(shop.count(&counted, 1).await, "200");
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
pub(super) async fn note_reads(fleet: &Fleet, rounds: u32) -> Map<String, Value> {
    let mut reads = Map::new();
    for round in 0..rounds {
        for (path, members) in [
            (format!("/v1/items/shared-{round}"), "total local_regions quota floor"),
            (format!("/v1/items/shared-{round}/audit"), "sold available conserved"),
            (format!("/v1/items/counted-{round}/availability"), "sold on_hand shipped short"),
        ] {
            reads.insert(path.clone(), note(fleet, &path, members).await);
        }
    }
    reads
}
