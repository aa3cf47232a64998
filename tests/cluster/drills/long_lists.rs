//! Long reads of one item, through a node that is level with its leader and one that is not.

use serde_json::{Value, json};

use crate::harness::{LinkFault, Plan, Sluices};

fn placements(batch: usize) -> Vec<Value> {
    let place = |number| {
        let key = format!("{batch}-{number}");
        json!({"op": "place", "item": "ticket", "key": key, "quantity": 1})
    };
    Vec::from_iter((0..1_000).map(place))
}

/// The list waited for the local replica, and failed at its deadline.
#[tokio::test]
async fn node_that_lags_asks_the_leader_for_a_long_list_and_an_audit() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 1).calm()).await;
    fleet.put_units("ticket", 9_000).await;
    let leader = fleet.leader_of("ticket").await;
    let [lagging, level] = fleet.others(leader)[..] else { panic!("three nodes") };
    for batch in 0..3 {
        fleet.place_batch(leader, &placements(batch)).await;
    }
    fleet.digests_equal().await;
    sluices.impair(lagging, LinkFault::LosesLargeEntries);
    let missed = fleet.place_batch(leader, &placements(3)).await;
    let id = missed[0]["hold"]["id"].as_str().expect("a hold");
    let confirmed =
        fleet.insist(leader, &format!("/v1/holds/{id}/confirm"), "pay", &json!({})).await;
    assert_eq!(confirmed.status, 200, "{confirmed:?}");

    for node in [lagging, level] {
        let sold = fleet.read(node, "/v1/holds?item=ticket&state=sold").await.body;
        assert_eq!(sold["holds"][0]["id"], id, "node {node}: {sold}");
        let audit = fleet.read(node, "/v1/items/ticket/audit").await.body;
        assert_eq!(audit["conserved"], true, "node {node}: {audit}");
        assert_eq!(audit["buckets"][0]["held_counted"], 3_999, "node {node}: {audit}");
    }
}
