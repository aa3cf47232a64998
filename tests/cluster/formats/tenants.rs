//! The records of tenants in schema version 12: a deleted name, a freed one, and a webhook for all.

use serde_json::{Value, json};

use super::sales::WEBHOOK_ORIGIN;
use crate::backup::exits;
use crate::changes::clerk::{Clerk, has, says};
use crate::harness::Fleet;

fn names(round: u32) -> [String; 2] {
    ["deleted", "freed"].map(|stem| format!("{stem}{round}"))
}

/// Deletes two tenants with a sale each, and gives the second name to another owner.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let [deleted, freed] = &names(round);
    for tenant in [deleted, freed] {
        let shop = Clerk::of(fleet, tenant);
        shop.stock("mug=9").await;
        shop.sell("erased", "mug").await;
        exits(fleet, &format!("tenant delete {tenant} --yes --erase-sales"), 0);
    }
    exits(fleet, &format!("tenant free {freed} --yes"), 0);
    Clerk::of(fleet, freed).stock("cap=7").await;
    let webhook = json!({"url": WEBHOOK_ORIGIN, "item": "absent"});
    Clerk::of(fleet, "*").grant(&format!("PUT /v1/webhooks/all-{round}"), webhook).await;
}

/// Checks that the deleted name is barred, and that the freed one shows nothing of its last owner.
pub(super) async fn check_refusals(fleet: &Fleet, round: u32) {
    let [deleted, freed] = &names(round);
    let barred = Clerk::of(fleet, deleted).send("GET /v1/items", "k", Value::Null).await;
    has(&says(barred, "403 forbidden"), json!({"reason": "tenant-deleted"}));

    let owner = Clerk::of(fleet, freed);
    has(&owner.read("/v1/items/cap").await, json!({"total": 7}));
    says(owner.send("GET /v1/items/mug", "k", Value::Null).await, "404");
    let events = owner.grant("GET /v1/events?item=mug", Value::Null).await;
    has(&events, json!({"events": []}));

    let line = format!("GET /v1/webhooks/all-{round}");
    has(&Clerk::of(fleet, "*").grant(&line, Value::Null).await, json!({"item": "absent"}));
}
