//! The timers change node by node, and a leader that is cut off meanwhile refuses nothing stale.

use std::path::PathBuf;

use serde_json::json;

use crate::harness::{Fleet, Plan, Sluices, binary};

const LEADER: usize = 1;
const FOLLOWERS: [usize; 2] = [2, 3];

/// Sets a node's timers by its lease. A leader answers from memory for nine tenths of that.
fn set_lease(fleet: &mut Fleet, node: usize, lease_ms: u64) {
    fleet.set_on(node, "raft.heartbeat_ms", lease_ms / 10);
    fleet.set_on(node, "raft.election_min_ms", lease_ms / 2);
    fleet.set_on(node, "raft.election_max_ms", lease_ms);
    fleet.set_on(node, "raft.pause_after_ms", lease_ms * 9 / 10);
}

async fn sell_out_and_cut_off(fleet: Fleet) -> (Fleet, Sluices) {
    let (fleet, sluices) = Sluices::unite(fleet).await;
    fleet.put_units("ticket", 1).await;
    fleet.make_leader(LEADER).await;
    let one = json!({"quantity": 1});
    assert!(fleet.place(LEADER, "ticket", "first", &one).await.status < 300);
    assert_eq!(fleet.place(LEADER, "ticket", "second", &one).await.status, 409);
    sluices.part(LEADER, &FOLLOWERS);
    (fleet, sluices)
}

async fn deliver_and_ask_the_former_leader(fleet: &Fleet) {
    let delivery = json!({"delta": 1, "reason": "a delivery"});
    let path = "/v1/items/ticket/adjustments";
    assert_eq!(fleet.insist(FOLLOWERS[0], path, "delivery", &delivery).await.status, 200);
    let answer = fleet.caller(LEADER).place("ticket", "third", &json!({"quantity": 1})).await;
    let answer = answer.expect("an answer");
    assert!(answer.status >= 503, "{answer:?}");
}

/// The leader said "sold out" for as long as its own timers allowed.
pub(crate) async fn raise_on_the_leader(binary_of_followers: PathBuf) {
    let mut fleet = Fleet::prepare(Plan::new(3, 1));
    set_lease(&mut fleet, LEADER, 30_000);
    for follower in FOLLOWERS {
        set_lease(&mut fleet, follower, 1_500);
        fleet.binary_on(follower, binary_of_followers.clone());
    }
    let (fleet, _sluices) = sell_out_and_cut_off(fleet).await;
    deliver_and_ask_the_former_leader(&fleet).await;
}

#[tokio::test]
async fn acknowledgement_counts_only_for_the_lease_of_its_sender() {
    raise_on_the_leader(binary()).await;
}

#[tokio::test]
async fn voter_that_restarts_with_a_shorter_lease_honours_the_earlier_one() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1));
    fleet.ids().for_each(|node| set_lease(&mut fleet, node, 8_000));
    let (mut fleet, _sluices) = sell_out_and_cut_off(fleet).await;
    fleet.kill_all(&FOLLOWERS);
    for follower in FOLLOWERS {
        set_lease(&mut fleet, follower, 600);
        fleet.start_node(follower);
    }
    deliver_and_ask_the_former_leader(&fleet).await;
}
