//! Carts that cross, on real nodes whose leader is killed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::harness::{
    Answer, Caller, Fleet, Plan, SOON, all_holds, place_path, rounds, try_again, verb_path,
    wait_for,
};
use serde_json::{Value, json};
use tokio::task::JoinSet;

const ITEMS: [&str; 3] = ["concert", "parking", "shirt"];
const UNITS: usize = 100;

/// Repeats a call on one node after another until it is decided. Its verb is its key.
pub(super) async fn decide(
    caller: &mut Caller,
    nodes: &[SocketAddr],
    path: &str,
    body: &Value,
) -> Answer {
    let key = path.rsplit('/').next().unwrap_or_default();
    wait_for("a decision", SOON, async move || {
        let sent = caller.post(path, key, body).await;
        if try_again(&sent) {
            let at = nodes.iter().position(|node| *node == caller.at).unwrap_or(0);
            caller.turn_to(nodes[(at + 1) % nodes.len()]);
            return Err(format!("{sent:?}"));
        }
        sent.map_err(|lost| format!("{lost:?}"))
    })
    .await
}

/// Orders all items, beginning with another one for each buyer. Every second buyer pays.
async fn buy(caller: &mut Caller, nodes: &[SocketAddr], buyer: usize) -> Option<String> {
    let lines = [1, 2].map(|step| json!({"item": ITEMS[(buyer + step) % 3], "quantity": 1}));
    let body = json!({"buyer": format!("b{buyer}"), "quantity": 1, "lines": lines});
    let placed = decide(caller, nodes, &place_path(ITEMS[buyer % 3]), &body).await;
    if placed.status >= 300 {
        assert!(matches!(placed.slug(), "sold-out" | "hold-released"), "{placed:?}");
        return None;
    }
    let (id, verb) = (placed.text_of("id"), ["confirm", "release"][buyer % 2]);
    let ended = decide(caller, nodes, &verb_path(id, verb), &json!({})).await;
    assert_eq!(ended.status, 200, "{ended:?}");
    (verb == "confirm").then(|| id.to_owned())
}

#[tokio::test]
async fn crossing_carts_are_sold_whole_through_the_death_of_a_leader() {
    let mut fleet = Fleet::start(Plan::new(3, 4).by_item()).await;
    for item in ITEMS {
        fleet.put_units(item, UNITS as u64).await;
    }
    let leader = fleet.leader_of(ITEMS[0]).await;
    let (next, mut tasks) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
    let local = tokio::task::LocalSet::new();
    for task in 0..48 {
        let (next, nodes) = (Arc::clone(&next), fleet.all_http());
        let buyers = async move {
            let (mut caller, mut sold) = (Caller::new(nodes[task % 3]), Vec::new());
            let buyers = std::iter::repeat_with(|| next.fetch_add(1, Relaxed));
            for buyer in buyers.take_while(|buyer| *buyer < rounds(1_000)) {
                sold.extend(buy(&mut caller, &nodes, buyer).await);
            }
            sold
        };
        tasks.spawn_local_on(buyers, &local);
    }
    let under_way = async || (next.load(Relaxed) > 80).ok_or_else(String::new);
    local.run_until(wait_for("the sale is under way", SOON, under_way)).await;
    fleet.kill(leader);
    let mut sold: BTreeSet<String> =
        local.run_until(tasks.join_all()).await.into_iter().flatten().collect();
    // The last carts may have been released after the crowd left. Latecomers buy those units.
    let (nodes, mut latecomer) = (fleet.all_http(), 2 * rounds(1_000));
    let mut caller = Caller::new(nodes[0]);
    wait_for("every unit is sold", SOON, async || {
        latecomer += 2;
        sold.extend(buy(&mut caller, &nodes, latecomer).await);
        if sold.len() >= UNITS { Ok(()) } else { Err(format!("{} carts", sold.len())) }
    })
    .await;
    assert_eq!(sold.len(), UNITS);

    fleet.start_node(leader);
    fleet.wait_ready().await;
    wait_for("no cart owes its lines an end", SOON, async || {
        fleet.settle().await;
        let owing = fleet.metrics(leader).await.sum("holdfast_carts_owing", &[]);
        if owing == 0.0 { Ok(()) } else { Err(format!("{owing} carts")) }
    })
    .await;
    fleet.settle().await;
    let mut parts: BTreeMap<String, usize> = BTreeMap::new();
    for item in ITEMS {
        assert_eq!(fleet.audit(item).await.number_of("held"), 0);
        for hold in all_holds(&fleet, leader, item).await.iter().filter(|it| it["state"] == "sold")
        {
            let cart = hold["cart"].as_str().or(hold["id"].as_str()).expect("an id");
            *parts.entry(cart.to_owned()).or_default() += 1;
        }
    }
    assert_eq!(parts, sold.into_iter().map(|cart| (cart, ITEMS.len())).collect());
}
