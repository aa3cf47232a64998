//! The records of schema version 12 that a caller's choice leaves: the terms of limits, dropped
//! rules, changed bundles, a close in a pause, units that have left, and the void of a change.

use serde_json::{Map, Value, json};

use super::shop::{count, note};
use crate::changes::clerk::{Clerk, has, says, swap, units};
use crate::harness::{Answer, Fleet, place_line};
use crate::sales::{change, sell};

const ITEMS: [&str; 8] =
    ["rationed", "regional", "apart", "unruled", "season", "rained", "teapot", "jug"];

fn names(round: u32) -> [String; 8] {
    ITEMS.map(|stem| format!("{stem}-{round}"))
}

/// Writes the [`ITEMS`], each with `-{round}` appended.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let shop = Clerk::of(fleet, "default");
    let [rationed, regional, apart, unruled, season, rained, teapot, jug] = &names(round);
    let period = 400 * 86_400_000_u64;
    shop.define(rationed, json!({"total": 9, "limit_per_buyer": 2, "limit_period_ms": period}))
        .await;
    let per_region = json!({"limit_per_buyer": 2, "limit_per_region": true});
    shop.define_local(regional, [(4, 0), (4, 0)], per_region).await;
    let regions = json!({"default": {"quota": 4}, "us": {"quota": 4, "floor": 2}});
    shop.define(apart, json!({"total": 8, "regions": regions, "local_regions": false})).await;
    shop.define(unruled, json!({"total": 9, "limit_per_buyer": 2})).await;
    shop.define(unruled, json!({"limit_per_buyer": null})).await;

    let one = || json!({"buyer": "ann", "quantity": 1});
    shop.define(season, json!({"total": 9, "includes": units(unruled)})).await;
    sell(fleet, season, one()).await;
    let parts = units(&format!("{unruled}=2"));
    shop.define(season, json!({"includes": parts, "sold_keep_parts": true})).await;

    fleet.put_units(rained, 9).await;
    sell(fleet, rained, one()).await;
    for verb in ["pause", "close"] {
        shop.grant(&format!("POST /v1/items/{rained}/{verb}"), json!({})).await;
    }

    fleet.put_units(teapot, 0).await;
    count(fleet, teapot, json!({"allowance": 20, "reason": "pre-orders"})).await;
    change(fleet, &sell(fleet, teapot, one()).await, "ship", json!({"have_left": true})).await;

    fleet.put_units(jug, 9).await;
    shop.sell(jug, jug).await;
}

async fn change_greedily(shop: Clerk<'_>, jug: &str) -> Answer {
    let order = shop.read(&format!("/v1/orders?reference={jug}")).await["orders"][0].take();
    shop.act(&order, "change", "greedy", swap("", &format!("{jug}=99"))).await
}

/// Writes the void of a change, which homes by item allow only on one shard.
pub(super) async fn add_records_of_one_shard(fleet: &Fleet, round: u32) {
    let shop = Clerk::of(fleet, "default");
    let [.., jug] = &names(round);
    has(&says(change_greedily(shop, jug).await, "409"), json!({"final": true}));
    // Only its void refuses that change from now on.
    shop.deliver(jug, 99).await;
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
pub(super) async fn note_reads(fleet: &Fleet, rounds: u32) -> Map<String, Value> {
    const RULES: &str = "total limit_per_buyer limit_period_ms limit_per_region includes";
    let mut reads = Map::new();
    for round in 0..rounds {
        let [rationed, regional, apart, unruled, season, _, teapot, jug] = names(round);
        for (path, members) in [
            (rationed, RULES),
            (regional, RULES),
            (apart, "local_regions quota floor"),
            (format!("{unruled}/availability"), "sold"),
            (unruled, RULES),
            (season, RULES),
            (format!("{teapot}/availability"), "sold shipped on_hand"),
            (format!("{jug}/sales"), "id sold sold_at undated"),
        ] {
            let path = format!("/v1/items/{path}");
            reads.insert(path.clone(), note(fleet, &path, members).await);
        }
    }
    reads
}

/// Checks the records that only the refusal of a change or an exchange shows.
pub(super) async fn check_refusals(fleet: &Fleet, round: u32) {
    let shop = Clerk::of(fleet, "default");
    let [.., rained, _, jug] = &names(round);
    says(change_greedily(shop, jug).await, "409 key-voided");

    let sale = shop.read(&format!("/v1/holds?item={rained}")).await["holds"][0].take();
    let returns = json!({"hold": sale["id"], "quantity": 1});
    let resale = json!({"buyer": "bob", "quantity": 1, "returns": returns, "confirm": true});
    says(shop.send(&place_line(rained), "resale", resale).await, "409 item-closed");
}
