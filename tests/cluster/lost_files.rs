//! A node whose files are removed while it runs acknowledges nothing more, and says why.

use std::fs;

use serde_json::json;

use crate::backup::checkpoint;
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::history::paths_in;
use crate::identity::{no_quorum_comes_about, sell};

const CAUSE: &str = "was removed or replaced while this node ran";

/// After `rm log/*`, ten sales of five units were confirmed.
#[tokio::test]
async fn node_whose_log_is_removed_completes_no_majority() {
    let mut fleet = Fleet::start(Plan::new(3, 1).patient()).await;
    fleet.put_units("ticket", 5).await;
    fleet.make_leader(1).await;
    fleet.kill(3);
    sell(&fleet, 1, 2).await;
    for path in paths_in(fleet.data_dir(2).join("log")) {
        fs::remove_file(path).expect("a file of the log");
    }
    let why = fleet.says_why(2).await;
    assert!(why.contains(CAUSE), "{why}");
    no_quorum_comes_about(&fleet, 1).await;
    fleet.status_says(1, 3, CAUSE).await;
    assert_eq!(fleet.metrics(2).await.sum("holdfast_lost_writes", &[]), 1.0);
}

#[tokio::test]
async fn only_node_stops_selling_when_its_directory_is_moved_away() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 5).await;
    sell(&fleet, 1, 2).await;
    fs::rename(fleet.data_dir(1), fleet.dir().join("elsewhere")).expect("our directory");
    let why = fleet.says_why(1).await;
    assert!(why.contains(CAUSE), "{why}");
}

/// The node went on selling, and its next start found no state.
#[tokio::test]
async fn removed_checkpoints_are_written_again_from_memory() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 5).await;
    // The log is purged up to the older of two checkpoints.
    for key in ["a", "b", "c"] {
        assert_eq!(fleet.place(1, "ticket", key, &json!({"quantity": 1})).await.status, 201);
        checkpoint(&fleet, 1).await;
    }
    let shard = fleet.data_dir(1).join("shard-0");
    fs::remove_dir_all(&shard).expect("the checkpoints go");
    wait_for("a checkpoint is sealed", SOON, async || {
        shard.join("a.seal").exists().ok_or_else(|| fleet.stderr_of(1))
    })
    .await;
    fleet.kill(1);
    fleet.start_node(1);
    fleet.wait_ready().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 3);
}
