//! The records of a cancelled item, which belong to schema version 12: an order and a single hold
//! that were called off, and sales that came back in bulk.

use serde_json::{Map, Value, json};

use super::shop::note;
use crate::backup::exits;
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::{Fleet, SOON, wait_for};
use crate::sales::{change, place, sell};

/// Returns the names of a round's items, and last the number of its unpaid order.
fn names(round: u32) -> [String; 4] {
    ["show", "show-pass", "poster", "called-off"].map(|stem| format!("{stem}-{round}"))
}

/// Cancels `show-{round}`, and returns an order's line, a bundle's part and a shipped sale.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let shop = Clerk::of(fleet, "default");
    let [show, pass, poster, unpaid] = &names(round);
    shop.stock(&format!("{show}=20 {poster}=20")).await;
    shop.define(pass, json!({"total": 9, "includes": units(show)})).await;
    shop.sell(show, &format!("{show}=3 {poster}")).await;
    sell(fleet, pass, json!({"buyer": "bob", "quantity": 1})).await;
    let shipped = sell(fleet, show, json!({"buyer": "cem", "quantity": 2})).await;
    change(fleet, &shipped, "ship", json!({})).await;
    place(fleet, show, json!({"buyer": "dee", "quantity": 1})).await;
    says(shop.place(unpaid, &format!("{poster} {show}=2")).await, "201");
    wait_for("every line is sold", SOON, async || {
        let figures = shop.figures(show).await;
        if figures["sold"] == 6 { Ok(()) } else { Err(figures.to_string()) }
    })
    .await;

    exits(fleet, &format!("item cancel {show} --yes"), 0);
    exits(fleet, &format!("item return {show} --shipped --yes"), 0);
    has(&shop.figures(show).await, json!({"held": 0, "sold": 0, "total": 18}));
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
pub(super) async fn note_reads(fleet: &Fleet, rounds: u32) -> Map<String, Value> {
    let mut reads = Map::new();
    for round in 0..rounds {
        let [show, ..] = names(round);
        for (path, members) in [
            (format!("/v1/items/{show}"), "total state cancelled"),
            (format!("/v1/items/{show}/sales"), "id sold sold_at included returned_in_bulk"),
            (format!("/v1/orders?reference={show}"), "item sold sold_at returned_in_bulk"),
        ] {
            reads.insert(path.clone(), note(fleet, &path, members).await);
        }
    }
    reads
}

/// Checks that the unpaid order still names the item and the line that ended it.
pub(super) async fn check_refusals(fleet: &Fleet, round: u32) {
    let [show, _, poster, unpaid] = &names(round);
    let repeat = Clerk::of(fleet, "default").place(unpaid, &format!("{poster} {show}=2")).await;
    let cause = json!({"item": show, "line": 1});
    has(&says(repeat, "409 hold-released")["hold"], json!({"cancelled": cause}));
}
