//! A majority that needs a member which slept through a change, or which has a new address.

use serde_json::json;

use crate::harness::{Fleet, Plan, SOON, copy_dir, holdfast, wait_for};

/// Checks that each of these nodes sells a unit.
async fn assert_sales(fleet: &Fleet, nodes: &[usize], round: &str) {
    for node in nodes {
        let key = format!("{round}-{node}");
        let placed = fleet.place(*node, "ticket", &key, &json!({"quantity": 1})).await;
        assert_eq!(placed.status, 201, "{placed:?}");
    }
}

/// Node 3 refused node 4 as unknown, also after restarts, and advised replacing it.
#[tokio::test]
async fn voter_that_slept_through_a_replacement_sells_with_the_new_node() {
    let mut fleet = Fleet::start(Plan::new(3, 2).spares(1)).await;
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
    let mut fleet = Fleet::start(Plan::new(3, 2)).await;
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
    fleet.kill(moved);
    std::fs::remove_dir_all(fleet.data_dir(moved)).expect("it is removed");
    copy_dir(&copy, &fleet.data_dir(moved));
    fleet.move_node(moved);
    fleet.start_node(moved);
    fleet.wait_up(moved).await;

    let (url, address) = (fleet.url(leader), format!("{moved}={}", fleet.peer(moved)));
    wait_for("the refusal", SOON, async || {
        let refused =
            holdfast(&["node", "moved", &address, "--old-process-is-gone", "--url", &url]);
        assert_eq!(refused.code, Some(1), "{refused:?}");
        if refused.stderr.contains("old copy") { Ok(()) } else { Err(refused.output()) }
    })
    .await;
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
