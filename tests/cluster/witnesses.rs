//! A witness's evidence outlasts its restart, and that of a twin bars nobody.

use std::fs;
use std::time::Duration;

use crate::harness::{Fleet, Plan, SOON, copy_dir, pass};
use crate::identity::{no_quorum_comes_about, sell};
use crate::promises::old_copy::{
    COPIED, LAGGING, LEADER, put_back, sell_again, sell_out_after_a_copy,
};

/// Ten of five units were sold beside the running node that had the first five.
#[tokio::test]
async fn restarted_witness_still_bars_an_old_copy() {
    let mut fleet = Fleet::start(Plan::new(3, 1).patient()).await;
    sell_out_after_a_copy(&mut fleet, false).await;
    fleet.stop_all().await;
    fleet.start_node(LEADER);
    fleet.wait_up(LEADER).await;
    put_back(&mut fleet);
    let why = fleet.says_why(COPIED).await;
    assert!(why.contains("has lost writes that it acknowledged"), "{why}");

    fleet.kill(LEADER);
    fleet.start_node(LAGGING);
    fleet.wait_up(LAGGING).await;
    no_quorum_comes_about(&fleet, LAGGING).await;
}

/// The witness dropped five paid orders, and `status` exited 0.
#[tokio::test]
async fn witness_that_starts_too_late_keeps_its_sales_and_says_so() {
    let mut fleet = Fleet::start(Plan::new(3, 1).patient()).await;
    sell_out_after_a_copy(&mut fleet, false).await;
    fleet.stop_all().await;
    put_back(&mut fleet);
    fleet.start_node(LAGGING);
    fleet.wait_up(LAGGING).await;
    sell_again(&fleet).await;

    // A restart must not make it follow either.
    for _ in 0..2 {
        fleet.start_node(LEADER);
        fleet.wait_up(LEADER).await;
        fleet.status_says(LEADER, 3, "node 1 has sales that its leader").await;
        fleet.kill(LEADER);
    }
}

/// Two healthy nodes barred themselves for good, on the word of twins that were then refused.
#[tokio::test]
async fn twins_from_a_rehearsal_bar_no_healthy_node() {
    let mut fleet = Fleet::start(Plan::new(3, 1).patient().spares(2)).await;
    fleet.put_units("ticket", 100).await;
    fleet.stop_all().await;
    let saved = |fleet: &Fleet, id| fleet.dir().join(format!("production-{id}"));
    (1..=3).for_each(|id| copy_dir(&fleet.data_dir(id), &saved(&fleet, id)));

    (1..=3).for_each(|id| fleet.start_node(id));
    fleet.wait_ready().await;
    for leader in [1, 2, 3, 1, 2] {
        fleet.make_leader(leader).await;
        sell(&fleet, leader, 5).await;
    }
    fleet.stop_all().await;
    for (twin, original) in [(4, 1), (5, 2)] {
        copy_dir(&fleet.data_dir(original), &fleet.data_dir(twin));
    }
    for id in 1..=3 {
        fs::remove_dir_all(fleet.data_dir(id)).expect("the rehearsal's volume goes");
        fs::rename(saved(&fleet, id), fleet.data_dir(id)).expect("that of production is back");
    }

    (1..=3).for_each(|id| fleet.start_node(id));
    fleet.wait_ready().await;
    for (twin, original) in [(4, 1), (5, 2)] {
        let (status, output) = fleet.start_refused(twin).await;
        let runs = format!("node {original} runs already");
        assert!(!status.success() && output.contains(&runs), "{output}");
    }
    // Several rounds of testimony pass, and then a node that starts asks for stored evidence.
    pass(Duration::from_secs(2)).await;
    fleet.terminate(3);
    fleet.wait_exit(3, SOON).await;
    fleet.start_node(3);
    fleet.wait_ready().await;
    sell(&fleet, 3, 2).await;
    fleet.status_says(3, 0, "").await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 2);
}
