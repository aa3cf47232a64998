//! Ten thousand buyers race for a hundred named seats while the leader is killed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;
use tokio::task::JoinSet;

use crate::harness::{Caller, Fleet, Plan, SOON, all_holds, pass, try_again, wait_for};

const SEATS: usize = 100;
const BUYERS: usize = 10_000;
const CONNECTIONS: usize = 96;

/// Serves buyers until none is left. A hundred in succession ask for the same seat. Returns the
/// granted seats with their buyers.
async fn buy(
    nodes: Vec<SocketAddr>,
    mut at: usize,
    next: Arc<AtomicUsize>,
) -> Vec<(String, String)> {
    let (mut caller, mut granted) = (Caller::new(nodes[at % nodes.len()]), Vec::new());
    while let number @ ..BUYERS = next.fetch_add(1, Ordering::AcqRel) {
        let (seat, buyer) = (format!("hall.{}", number * SEATS / BUYERS), format!("b{number}"));
        let (body, began) = (json!({"units": [seat], "buyer": buyer}), std::time::Instant::now());
        let answer = loop {
            let sent = caller.place("concert", &buyer, &body).await;
            if !try_again(&sent) {
                break sent.expect("a definite answer");
            }
            assert!(began.elapsed() < SOON, "{buyer} hangs: {sent:?}");
            at += 1;
            caller.turn_to(nodes[at % nodes.len()]);
            pass(std::time::Duration::from_millis(50)).await;
        };
        assert_eq!(answer.body["units"], json!([seat]), "{answer:?}");
        if answer.slug() != "units-taken" {
            granted.push((seat, buyer));
        }
    }
    granted
}

#[tokio::test]
async fn each_of_a_hundred_seats_has_one_buyer_although_the_leader_is_killed() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("concert", 0).await;
    fleet.put_item("concert/sections/hall", &json!({"rows": [{"numbers": [0, SEATS - 1]}]})).await;
    let leader = fleet.leader_of("concert").await;
    let next = Arc::new(AtomicUsize::new(0));
    let tasks: JoinSet<_> =
        (0..CONNECTIONS).map(|at| buy(fleet.all_http(), at, Arc::clone(&next))).collect();
    for reached in (0..BUYERS / 3).step_by(CONNECTIONS) {
        wait_for("more buyers have asked", SOON, async || {
            let started = next.load(Ordering::Acquire);
            if started > reached { Ok(()) } else { Err(started.to_string()) }
        })
        .await;
    }
    fleet.kill(leader);
    let mut owners = BTreeMap::new();
    for (seat, buyer) in tasks.join_all().await.concat() {
        assert_eq!(owners.insert(seat, buyer), None);
    }
    assert_eq!(owners.len(), SEATS);
    for node in fleet.others(leader) {
        let logged = fleet.metrics(node).await.sum("holdfast_batch_commands_sum", &[]);
        println!("node {node} proposed {logged} commands");
        assert!(logged < 5.0 * SEATS as f64, "refusals reached the log");
    }
    fleet.start_node(leader);
    fleet.wait_ready().await;
    fleet.settle().await;
    assert_eq!(all_holds(&fleet, leader, "concert").await.len(), SEATS);
    for (seat, buyer) in owners {
        let found = fleet.read(leader, &format!("/v1/holds?item=concert&unit={seat}")).await;
        assert_eq!(found.body["holds"][0]["buyer"], buyer);
    }
}
