//! A region that accepts connections and never answers.

use std::net::TcpListener;

use serde_json::json;

use super::{pair, write};
use crate::access::call;
use crate::backup::{Job, exits, report_of};
use crate::harness::{Fleet, SOON, place_line, wait_for};

/// More than twice the items that are read at once.
const ITEMS: usize = 70;

fn names() -> Vec<String> {
    (0..ITEMS).map(|number| format!("i{number}")).collect()
}

/// Creates the items for a tenant, and returns that tenant's table of the file of regions.
fn region(fleet: &Fleet, name: &str, total: u64) -> String {
    let rows: String = names().iter().map(|item| format!("{item},{total}\n")).collect();
    std::fs::write(fleet.dir().join("items.csv"), format!("item,total\n{rows}")).expect("written");
    exits(fleet, &format!("item import items.csv --tenant {name}"), 0);
    format!("[{name}]\nurl = {:?}\ntenant = {name:?}\n", fleet.url(1))
}

/// Takes a unit of each item from `us`, which then has none, and waits until each has one again.
async fn us_is_refilled(fleet: &Fleet, key: &str) {
    let in_us = |line: String| call("", &line).header("Holdfast-Tenant", "us");
    for item in names() {
        let lower = in_us(place_line(&item)).key(key);
        lower.json(json!({"quantity": 1, "buyer": "ann"})).gets(201, fleet, 1).await;
    }
    for item in names() {
        wait_for(&format!("{item} is refilled"), SOON, async || {
            let links = in_us(format!("GET /v1/items/{item}/links")).gets(200, fleet, 1).await;
            if links.body["free"] == 1 { Ok(()) } else { Err(links.text) }
        })
        .await;
    }
}

/// Gives `eu` units to spare. If it had them while `asia` answers, a slow answer would let both
/// regions refill the same item.
async fn supply_eu(fleet: &Fleet) {
    for item in names() {
        let raise = call("", &format!("POST /v1/items/{item}/adjustments")).key("supply");
        let raise = raise.json(json!({"delta": 7, "reason": "delivery"}));
        raise.header("Holdfast-Tenant", "eu").gets(200, fleet, 1).await;
    }
}

/// Every round waited for the silent region, and kept other items from their turn. No request of
/// this link ever times out, so it must not wait at all.
#[tokio::test]
async fn other_regions_trade_while_the_richest_is_silent() {
    let [near, far] = pair([0, 0]).await;
    write(
        &near,
        &[region(&near, "eu", 1), region(&near, "us", 1), region(&far, "asia", 10)].concat(),
    );
    let run = format!("link run regions.toml {} --low 1 --keep 0", names().join(" "));
    exits(&near, &format!("{run} --once"), 0);
    let run = format!("{run} --timeout-ms 600000");

    let mut link = Job::start(&near, &run);
    us_is_refilled(&near, "all answer").await;
    assert!(link.so_far().stdout.contains("asia -> us  sent 1"));
    far.freeze(1);
    supply_eu(&near).await;
    us_is_refilled(&near, "falls silent").await;
    assert!(!link.so_far().stderr.contains(" in asia: "), "the link has waited for a timeout");
    drop(link);
    let _link = Job::start(&near, &run);
    us_is_refilled(&near, "silent from the start").await;

    far.thaw(1);
    // A send that has waited in the socket of `asia` is in transit until the link delivers it.
    wait_for("every unit is in a region", SOON, async || {
        let all = report_of(&near, &format!("link status regions.toml {}", names().join(" ")), 0);
        let mut items = all["items"].as_array().expect("items").iter();
        let wrong = items.find(|it| [&it["total"], &it["in_transit"], &it["held"]] != [19, 0, 3]);
        wrong.map_or(Ok(()), |item| Err(item.to_string()))
    })
    .await;
}

#[tokio::test]
async fn link_reports_a_silent_region_and_serves_it_when_it_is_back() {
    let [eu, us] = pair([100, 0]).await;
    us.freeze(1);
    let mut link = Job::start(&eu, "link run regions.toml ticket --timeout-ms 1000");
    link.prints("ticket in us: ").await;
    us.thaw(1);
    link.prints("ticket in us is back").await;
    link.prints("eu -> us  delivered 5").await;
}

#[tokio::test]
async fn command_that_ends_does_not_ask_a_silent_region_for_every_item() {
    let [eu, _] = pair([0, 0]).await;
    let near = region(&eu, "eu", 1);
    for verb in ["status", "run --once"] {
        let silent = TcpListener::bind((eu.http(1).ip(), 0)).expect("a free port");
        let address = silent.local_addr().expect("it is bound");
        write(&eu, &format!("{near}[us]\nurl = \"http://{address}\"\n"));
        let line = format!("link {verb} regions.toml {} --timeout-ms 1000", names().join(" "));
        assert_eq!(exits(&eu, &line, 3).stderr.matches(" in us: ").count(), ITEMS);
        silent.set_nonblocking(true).expect("a socket of ours");
        let connections = silent.incoming().map_while(Result::ok).count();
        assert!((1..ITEMS).contains(&connections), "{verb}: {connections} connections");
    }
}
