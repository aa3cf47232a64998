//! A majority beside a firewall, or with a member that slept through a change or has moved.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::harness::{Fleet, LinkFault, Plan, SOON, Sluices, copy_dir, holdfast, pass, wait_for};

/// Checks that each of these nodes sells a unit.
async fn assert_sales(fleet: &Fleet, nodes: &[usize], round: &str) {
    for node in nodes {
        let key = format!("{round}-{node}");
        let placed = fleet.place(*node, "ticket", &key, &json!({"quantity": 1})).await;
        assert_eq!(placed.status, 201, "{placed:?}");
    }
}

/// The measured connections were older than the firewall, so nobody noticed the failing forwards.
#[tokio::test]
async fn followers_sell_beside_a_firewall_that_spares_established_connections() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 1)).await;
    let leader = fleet.leader_of_shard(0).await.0;
    let created = holdfast(&["item", "create", "ticket", "--total=9", "--url", &fleet.url(leader)]);
    assert_eq!(created.code, Some(0), "{created:?}");
    sluices.impair(leader, LinkFault::AdmitsNoDial);
    assert_sales(&fleet, &fleet.others(leader), "walled").await;
}

/// The leader gave way to a node that could not dial its voters, and then nobody sold.
#[tokio::test]
async fn leader_keeps_selling_if_no_node_admits_a_new_connection() {
    let (fleet, sluices) = Sluices::start(Plan::new(3, 1).brisk().undisturbed()).await;
    let leader = fleet.leader_of_shard(0).await.0;
    let created = holdfast(&["item", "create", "ticket", "--total=9", "--url", &fleet.url(leader)]);
    assert_eq!(created.code, Some(0), "{created:?}");
    // Every link is measured twice a second.
    pass(Duration::from_secs(2)).await;
    fleet.ids().for_each(|id| sluices.impair(id, LinkFault::AdmitsNoDial));
    let (follower, body) = (fleet.others(leader)[0], json!({"quantity": 1}));
    let forwarded = fleet.caller(follower).post("/v1/items/ticket/holds", "lost", &body).await;
    assert!(forwarded.is_ok_and(|answer| answer.status >= 500), "the forward needs a dial");
    pass(Duration::from_secs(6)).await;
    assert_sales(&fleet, &[leader], "walled").await;
}

/// Node 3 refused node 4 as unknown, also after restarts, and advised replacing it.
#[tokio::test]
async fn voter_that_slept_through_a_replacement_sells_with_the_new_node() {
    let mut fleet = Fleet::start(Plan::new(3, 2).by_item().spares(1)).await;
    fleet.put_units("ticket", 100).await;
    fleet.kill(3);
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/2/replace").await;
    fleet.join(4, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    fleet.kill_all(&[1, 2, 4]);
    for node in [3, 4] {
        fleet.start_node(node);
        fleet.wait_up(node).await;
    }
    assert_sales(&fleet, &[3, 4], "awake").await;
    assert!(!fleet.stderr_of(3).contains("node replace 4"), "{}", fleet.stderr_of(3));
}

/// The follower misses entries, so only node 1 can lead, and it must call the new address.
#[tokio::test]
async fn status_names_the_step_that_lets_a_moved_follower_complete_the_majority() {
    let mut fleet = Fleet::start(Plan::new(3, 2).by_item()).await;
    fleet.put_units("ticket", 100).await;
    let old = fleet.peer(3);
    fleet.kill(3);
    // These items have their homes on both shards.
    for number in 0..8 {
        fleet.put_units(&format!("missed-{number}"), 1).await;
    }
    fleet.kill(2);
    fleet.move_node(3);
    fleet.start_node(3);
    fleet.wait_up(3).await;

    let (url, moved) = (fleet.url(1), format!("3={}", fleet.peer(3)));
    let step = format!("holdfast node moved {moved} --old-process-is-gone");
    wait_for("status names the step", SOON, async || {
        let status = holdfast(&["status", "--url", &url]);
        let words = Vec::from_iter(status.stdout.split_whitespace()).join(" ");
        if status.code == Some(3) && words.contains(&step) { Ok(()) } else { Err(status.output()) }
    })
    .await;
    let confirm =
        |moved: &str| holdfast(&["node", "moved", moved, "--old-process-is-gone", "--url", &url]);
    let unconfirmed = holdfast(&["node", "moved", &moved, "--url", &url]);
    assert_eq!(unconfirmed.code, Some(2), "{unconfirmed:?}");
    let mistyped = confirm(&format!("3={old}"));
    assert_eq!(mistyped.code, Some(1), "{mistyped:?}");
    assert!(mistyped.stderr.contains("does not answer"), "{mistyped:?}");

    let confirmed = confirm(&moved);
    assert_eq!(confirmed.code, Some(0), "{confirmed:?}");
    assert_sales(&fleet, &[1, 3], "confirmed").await;
    for node in [1, 3] {
        fleet.kill(node);
        fleet.start_node(node);
        fleet.wait_up(node).await;
    }
    assert_sales(&fleet, &[1, 3], "restarted").await;
}

/// The leader ended itself when the copy denied entries that the node had acknowledged.
#[tokio::test]
async fn old_copy_of_a_moved_node_is_not_confirmed() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    fleet.put_units("ticket", 100).await;
    let leader = fleet.leader_of("ticket").await;
    let [moved, down] = fleet.others(leader)[..] else { panic!("three nodes") };
    let copy = fleet.dir().join("copy");
    fleet.kill(moved);
    copy_dir(&fleet.data_dir(moved), &copy);
    fleet.start_node(moved);
    fleet.wait_up(moved).await;
    fleet.kill(down);
    assert_sales(&fleet, &[leader], "after-the-copy").await;
    move_old_copy(&mut fleet, moved, &copy).await;

    let (url, address) = (fleet.url(leader), format!("{moved}={}", fleet.peer(moved)));
    assert!(fleet.says_why(moved).await.contains("old copy"));
    let refused = holdfast(&["node", "moved", &address, "--old-process-is-gone", "--url", &url]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
}

/// The majority recorded the address, and the copy then never caught up with that leader.
#[tokio::test]
async fn old_copy_of_a_moved_node_does_not_announce_itself() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    fleet.put_units("ticket", 100).await;
    let leader = fleet.leader_of("ticket").await;
    let [moved, other] = fleet.others(leader)[..] else { panic!("three nodes") };
    let (copy, recorded) = (fleet.dir().join("copy"), fleet.peer(moved).to_string());
    fleet.kill(moved);
    copy_dir(&fleet.data_dir(moved), &copy);
    fleet.start_node(moved);
    fleet.wait_up(moved).await;
    // Without the other follower, a sale proves that the node has acknowledged it.
    fleet.kill(other);
    assert_sales(&fleet, &[leader], "after-the-copy").await;
    fleet.start_node(other);
    assert_sales(&fleet, &[other], "back").await;
    move_old_copy(&mut fleet, moved, &copy).await;

    wait_for("the node's warning", SOON, async || {
        let log = fleet.stderr_of(moved);
        if log.contains("old copy") { Ok(()) } else { Err(log) }
    })
    .await;
    let listed = holdfast(&["node", "list", "--json", "--url", &fleet.url(leader)]).output();
    assert!(listed.contains(&recorded), "{listed}");
    assert_sales(&fleet, &[leader, other], "without-it").await;
}

/// Starts a node at a new address, on a `copy` of its directory.
async fn move_old_copy(fleet: &mut Fleet, node: usize, copy: &Path) {
    fleet.kill(node);
    std::fs::remove_dir_all(fleet.data_dir(node)).expect("it is removed");
    copy_dir(copy, &fleet.data_dir(node));
    fleet.move_node(node);
    fleet.start_node(node);
    fleet.wait_up(node).await;
}

/// The recorded addresses still reach the same processes, so no operator is needed.
#[tokio::test]
async fn nodes_that_only_spell_their_addresses_anew_sell_without_a_confirmation() {
    let mut fleet = Fleet::start(Plan::new(3, 1)).await;
    fleet.put_units("ticket", 100).await;
    fleet.kill_all(&[1, 2, 3]);
    // A fleet's loopback address has no name, so the port gets a leading zero.
    let aliases = [1, 2, 3].map(|node| fleet.peer(node).to_string().replace(':', ":0"));
    for (node, alias) in (1..).zip(&aliases) {
        fleet.set_on(node, "peer.advertise", alias.clone());
        fleet.start_node(node);
    }
    fleet.wait_ready().await;
    wait_for("the recorded aliases", SOON, async || {
        let listed = holdfast(&["node", "list", "--json", "--url", &fleet.url(1)]).output();
        if aliases.iter().all(|alias| listed.contains(alias)) { Ok(()) } else { Err(listed) }
    })
    .await;
    assert_sales(&fleet, &[1, 2, 3], "renamed").await;
}
