//! A node that is put back to a snapshot sells nothing twice: it never votes again, and says why.

use std::fs;

use serde_json::json;

use crate::harness::{Fleet, Plan, SOON, copy_dir, holdfast, wait_for};
use crate::identity::{no_quorum_comes_about, sell};

pub(crate) const LEADER: usize = 1;
pub(crate) const COPIED: usize = 2;
pub(crate) const LAGGING: usize = 3;

/// Copies a follower's directory, and then sells all five tickets without the lagging node.
pub(crate) async fn sell_out_after_a_copy(fleet: &mut Fleet, is_copied_running: bool) {
    fleet.put_units("ticket", 5).await;
    fleet.make_leader(LEADER).await;
    fleet.settle().await;
    let copy = fleet.dir().join("snapshot");
    if is_copied_running {
        fleet.freeze(COPIED);
        copy_dir(&fleet.data_dir(COPIED), &copy);
        fleet.thaw(COPIED);
    } else {
        fleet.kill(COPIED);
        copy_dir(&fleet.data_dir(COPIED), &copy);
        fleet.start_node(COPIED);
    }
    fleet.kill(LAGGING);
    sell(fleet, LEADER, 5).await;
}

pub(crate) fn put_back(fleet: &mut Fleet) {
    let copy = fleet.dir().join("snapshot");
    if fleet.running().contains(&COPIED) {
        fleet.kill(COPIED);
    }
    fs::remove_dir_all(fleet.data_dir(COPIED)).expect("the volume goes");
    fs::rename(&copy, fleet.data_dir(COPIED)).expect("the snapshot takes its place");
    fleet.start_node(COPIED);
}

/// Waits until the old copy and the lagging node sell a ticket again.
pub(crate) async fn sell_again(fleet: &Fleet) {
    let second = json!({"quantity": 1, "buyer": "second"});
    wait_for("the copy sells", SOON, async || {
        let answer = fleet.place(LAGGING, "ticket", "second", &second).await;
        if answer.status < 300 { Ok(()) } else { Err(answer.status.to_string()) }
    })
    .await;
}

async fn sell_out_and_put_back(fleet: &mut Fleet, is_copied_running: bool) {
    sell_out_after_a_copy(fleet, is_copied_running).await;
    put_back(fleet);
    let why = fleet.says_why(COPIED).await;
    assert!(why.contains("has lost writes that it acknowledged"), "{why}");
}

/// Ten sales of five units were confirmed.
#[tokio::test]
async fn old_copy_completes_no_majority_and_recover_still_reads_it() {
    let mut fleet = Fleet::start(Plan::new(3, 1).patient()).await;
    sell_out_and_put_back(&mut fleet, false).await;
    assert!(fleet.stderr_of(COPIED).contains("holdfast node replace 2"));

    // The bar outlasts a restart without any witness.
    fleet.kill_all(&[LEADER, COPIED]);
    fleet.start_node(LAGGING);
    fleet.start_node(COPIED);
    fleet.says_why(COPIED).await;
    fleet.wait_up(LAGGING).await;
    no_quorum_comes_about(&fleet, LAGGING).await;
    assert_eq!(fleet.metrics(COPIED).await.sum("holdfast_lost_writes", &[]), 1.0);
    let status = holdfast(&["status", "--url", &fleet.url(LAGGING)]);
    assert_eq!(status.code, Some(3), "{}", status.output());
    let text = Vec::from_iter(status.stdout.split_whitespace()).join(" ");
    for part in ["NO MAJORITY", "node 2 has lost writes", "holdfast recover"] {
        assert!(text.contains(part), "no `{part}` in {}", status.output());
    }

    fleet.kill_all(&[COPIED, LAGGING]);
    let [copied, lagging] = [COPIED, LAGGING].map(|id| fleet.data_dir(id).display().to_string());
    let new = fleet.dir().join("recovered").display().to_string();
    let recovered =
        fleet.recover(&[&copied, &lagging, "--to", &new, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.output());
}

#[tokio::test]
async fn snapshot_of_a_running_node_is_replaced_and_every_sale_stays() {
    let mut fleet = Fleet::start(Plan::new(3, 1).patient().spares(1)).await;
    sell_out_and_put_back(&mut fleet, true).await;

    fleet.start_node(LAGGING);
    fleet.wait_up(LAGGING).await;
    let late = json!({"quantity": 1, "buyer": "late"});
    assert_eq!(fleet.place(LAGGING, "ticket", "late", &late).await.status, 409);
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/2/replace").await;
    fleet.join(4, LEADER, &token.expect("a token")).await;
    fleet.done(operation).await;
    fleet.kill(COPIED);
    fleet.status_says(LEADER, 0, "").await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 5);
}

/// The returning witness exited, and `status` advised to replace the only record of five sales.
#[tokio::test]
async fn witness_that_returns_too_late_keeps_its_sales_and_says_so() {
    let witness = LEADER;
    let mut fleet = Fleet::start(Plan::new(3, 1).patient()).await;
    sell_out_after_a_copy(&mut fleet, false).await;
    fleet.freeze(witness);
    put_back(&mut fleet);
    fleet.start_node(LAGGING);
    fleet.wait_up(LAGGING).await;
    sell_again(&fleet).await;

    fleet.thaw(witness);
    fleet.says_why(COPIED).await;
    fleet.status_says(witness, 3, "node 1 has sales that its leader").await;

    fleet.kill_all(&[witness, COPIED, LAGGING]);
    let other_side = fleet.data_dir(LAGGING).display().to_string();
    let new = fleet.dir().join("recovered").display().to_string();
    let recovered =
        fleet.recover(&[&other_side, "--to", &new, "--accept-loss", "--no-sales", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.output());
}
