//! The records of orders, which belong to schema version 7.

use serde_json::{Map, Value, json};

use super::ask;
use super::shop::note;
use crate::access::call;
use crate::cart_rules::hall;
use crate::harness::{Fleet, SOON, wait_for};
use crate::orders::{basket, expired, moving, order, with};
use crate::sales::{change, post};

/// Returns the names of a round's items, and last the reference of all its orders.
fn names(round: u32) -> [String; 5] {
    ["cap", "scarf", "outfit", "circle", "order"].map(|stem| format!("{stem}-{round}"))
}

/// Returns an order with a bundle and a wish for seats.
fn mixed(round: u32) -> Value {
    let [cap, _, outfit, circle, number] = &names(round);
    basket(number, &[cap, outfit, circle])
}

/// Returns an order whose line passes over its first item.
fn either(round: u32) -> Value {
    let [cap, scarf, .., number] = &names(round);
    with(basket(number, &[]), json!({"lines": [{"from": [scarf, cap], "quantity": 10}]}))
}

/// Writes the book's rules, a void, a sold order, one that came back, and a paid one.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let [cap, scarf, outfit, circle, number] = &names(round);
    fleet.put_units(cap, 200).await;
    fleet.put_units(scarf, 9).await;
    fleet.put_item(outfit, &json!({"total": 9, "includes": [{"item": scarf}]})).await;
    hall(fleet, circle, json!({"rows": [{"numbers": [1, 9]}]})).await;
    let sold = ask(fleet, "/v1/orders", number, &mixed(round)).await;
    change(fleet, &sold, "confirm", json!({"reference": format!("pay-{round}")})).await;
    let kept = 3_660 * 86_400_000_u64;
    let rules = json!({"hold": {"ttl_ms": 900_000 + round}, "sold_retention_ms": kept});
    call("", "PUT /v1/order-book").json(rules).gets(200, fleet, 1).await;
    let void = json!({"order": true, "buyer": "ann"});
    post(fleet, &format!("/v1/receipts/void-{round}/void"), void).await;

    let parcel = post(fleet, "/v1/orders", mixed(round)).await;
    change(fleet, &parcel, "confirm", json!({})).await;
    change(fleet, &parcel, "ship", json!({})).await;
    change(fleet, &parcel, "return", json!({"after_shipment": true})).await;
    wait_for("the part is back", SOON, async || {
        let stock = fleet.read(1, &format!("/v1/items/{scarf}/availability")).await;
        if stock.body["sold"] == 1 { Ok(()) } else { Err(stock.text) }
    })
    .await;

    post(fleet, &format!("/v1/items/{cap}/pause"), json!({})).await;
    post(fleet, "/v1/sales", basket(number, &[cap])).await;
    post(fleet, &format!("/v1/items/{cap}/resume"), json!({})).await;
}

/// Writes an edit, an exchange, a late confirm, a choice, a long order and a move.
pub(super) async fn add_records_of_one_shard(fleet: &Fleet, round: u32) {
    let [cap, scarf, outfit, _, number] = &names(round);
    // The replaced order will be forgotten, so it has a reference that no read names.
    let old = post(fleet, "/v1/orders", with(mixed(round), json!({"reference": "edited"}))).await;
    let edit = with(mixed(round), json!({"replaces": old["id"], "reference": null}));
    let new = post(fleet, "/v1/orders", edit).await;
    let sold = change(fleet, &new, "confirm", json!({"reference": number})).await;
    let exchange = json!({"returns": {"hold": sold["lines"][1]["id"], "quantity": 1}});
    let exchange = with(exchange, json!({"buyer": "bob", "confirm": true}));
    post(fleet, "/v1/orders", with(basket(number, &[scarf]), exchange)).await;

    expired(fleet, &format!("left-{round}"), basket("abandoned", &[cap])).await;
    let late = expired(fleet, &format!("late-{round}"), basket(number, &[cap, outfit])).await;
    change(fleet, &late, "confirm", json!({"reacquire": true})).await;
    let chosen = ask(fleet, "/v1/orders", &format!("either-{round}"), &either(round)).await;
    change(fleet, &chosen, "confirm", json!({})).await;

    let long = post(fleet, "/v1/orders", basket("long", &[cap.as_str(); 100])).await;
    change(fleet, &long, "confirm", json!({})).await;
    for line in [3, 40, 99] {
        change(fleet, &long["lines"][line], "ship", json!({})).await;
    }
    change(fleet, &long, "return", json!({})).await;
    post(fleet, "/v1/adjustments", moving(5, cap, scarf)).await;
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
/// Only the sample of a data directory has one shard, and events.
pub(super) async fn note_reads(
    fleet: &Fleet,
    rounds: u32,
    is_directory: bool,
) -> Map<String, Value> {
    const HOLD: &str = "id item order state came_back replaces replaced_by units";
    let mut paths = vec![("/v1/order-book".to_owned(), "ttl_ms sold_retention_ms")];
    for round in 0..rounds {
        let [cap, scarf, .., number] = names(round);
        paths.push((format!("/v1/orders?reference={number}"), HOLD));
        paths.push((format!("/v1/orders?reference=pay-{round}"), "id reference"));
        paths.push((format!("/v1/items/{cap}/audit"), "total sold shipped"));
        if is_directory {
            paths.push((format!("/v1/items/{scarf}/movements"), "cause units reason reference"));
        }
    }
    if is_directory {
        paths.push(("/v1/orders?reference=long".to_owned(), "line_count stayed_sold"));
        paths.push(("/v1/events?type=hold.confirmed&limit=10000".to_owned(), "order"));
    }
    let mut reads = Map::new();
    for (path, members) in paths {
        reads.insert(path.clone(), note(fleet, &path, members).await);
    }
    reads
}

/// Checks that this build computes the stored hashes of the requests, in a page and in the log.
pub(crate) async fn check_retries(fleet: &Fleet) {
    for round in 0..2 {
        for (stem, body) in [("order", mixed(round)), ("either", either(round))] {
            let retry = order(&format!("{stem}-{round}"), body).to(fleet, 1).await;
            assert_eq!(retry.slug(), "hold-confirmed", "{}", retry.text);
        }
    }
}
