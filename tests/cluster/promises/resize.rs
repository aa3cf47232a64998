//! A cluster grows, shrinks and replaces a node while it sells, and loses no acknowledged change.
//!
//! Covers these faults of other systems:
//! - A voter with an empty disk does not vote (databendlabs/openraft #1535).
//! - Removing a busy leader loses nothing (hashicorp/raft #79).
//! - A membership change does not wait for a dead node (databendlabs/openraft #808).
//! - A new voter that never answers stays a learner (f-rustrated/EastGuard #150).

use tokio::time::Instant;

use crate::harness::{Buying, Fleet, Plan, SOON, seed};

/// Three nodes become five and then three. One of the removed nodes is a leader. Covers
/// hashicorp/raft #79 and f-rustrated/EastGuard #150.
#[tokio::test]
async fn three_nodes_become_five_and_three_again_under_load_and_nothing_is_lost() {
    let seed = seed();
    let mut fleet = Fleet::start(Plan::new(3, 2).spares(2).brisk()).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 8, seed);
    buying.wait_grants(50).await;
    for id in [4, 5] {
        let from = Instant::now();
        fleet.add(id).await;
        println!("node {id} votes {:?} after its invitation", from.elapsed());
        assert_eq!(fleet.state_of(id).await, "voter");
        buying.wait_grants(50).await;
    }
    fleet.wait_voters(&[1, 2, 3, 4, 5]).await;
    for id in [1, 2] {
        let from = Instant::now();
        let (operation, _) = fleet.begin("DELETE", &format!("/admin/v1/nodes/{id}")).await;
        let ended = fleet.done(operation).await;
        println!("node {id} is out after {:?}: {}", from.elapsed(), ended["note"]);
        let why = fleet.says_why(id).await;
        assert!(why.contains("was removed from the cluster"), "{why}");
        buying.wait_grants(50).await;
        fleet.terminate(id);
        let status = fleet.wait_exit(id, SOON).await;
        assert!(status.success(), "{}", fleet.stderr_of(id));
    }
    fleet.wait_voters(&[3, 4, 5]).await;
    buying.wait_grants(50).await;
    let records = buying.finish().await;
    println!("{} holds; {:?}; longest {:?}", records.kept.len(), records.problems, records.longest);
    assert!(records.open.is_empty(), "never answered: {:?}", records.open);
    records.verify(&fleet, "ticket").await;
}

/// A dead node is replaced. If it returns, it serves nothing and explains why. Covers
/// databendlabs/openraft #808 and databendlabs/openraft #1535.
#[tokio::test]
async fn dead_node_is_replaced_under_load_and_serves_nothing_when_it_comes_back() {
    let seed = seed();
    let mut fleet = Fleet::start(Plan::new(3, 2).spares(1).brisk()).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 8, seed);
    buying.wait_grants(50).await;
    fleet.kill(3);
    buying.wait_grants(50).await;
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/3/replace").await;
    fleet.join(4, 1, &token.expect("a token")).await;
    let ended = fleet.done(operation).await;
    println!("{}", ended["note"]);
    assert_eq!(fleet.state_of(3).await, "removed");
    fleet.wait_voters(&[1, 2, 4]).await;
    buying.wait_grants(50).await;
    fleet.start_node(3);
    fleet.wait_up(3).await;
    let why = fleet.says_why(3).await;
    assert!(why.contains("was removed from the cluster"), "{why}");
    fleet.kill(3);
    let records = buying.finish().await;
    assert!(records.open.is_empty(), "never answered: {:?}", records.open);
    records.verify(&fleet, "ticket").await;
}
