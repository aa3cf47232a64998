//! Tests the nemesis on fake nodes: detection of exits, and cleanup after unproven faults.

use std::path::Path;
use std::sync::Arc;

use super::{Fault, Nemesis};
use crate::cluster::Cluster;
use crate::history::Action;
use crate::recorder::Recorder;
use crate::rng::Rng;

/// Ends at once.
const ENDS: &[&str] = &["true"];
/// Runs until it is killed.
const RUNS: &[&str] = &["tail", "-f", "/dev/null"];

fn nemesis(dir: &Path) -> Nemesis {
    let recorder = Recorder::create(&dir.join("history.jsonl")).expect("a file");
    Nemesis::new(Rng::new(7, "nemesis"), Arc::new(recorder))
}

/// Returns the nodes with a recorded unexpected exit.
fn ended(nemesis: &Nemesis) -> Vec<u64> {
    let history = nemesis.recorder.finish().expect("written");
    history
        .seen(Action::Ended)
        .flat_map(|event| event.value.nodes.clone().expect("named"))
        .collect()
}

#[tokio::test]
async fn node_that_ended_by_itself_is_told_of() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nemesis = nemesis(dir.path());
    let mut cluster = Cluster::of_programs(dir.path(), &[RUNS, ENDS]).await;
    cluster.wait_for_exit(2).await;
    nemesis.restart_exited(&mut cluster);
    assert_eq!(ended(&nemesis), [2]);
    assert_eq!(nemesis.broken, None, "it was started again");
}

#[tokio::test]
async fn node_that_had_to_end_is_excused() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nemesis = nemesis(dir.path());
    let mut cluster = Cluster::of_programs(dir.path(), &[ENDS]).await;
    cluster.wait_for_exit(1).await;
    nemesis.excused.insert(1);
    nemesis.restart_exited(&mut cluster);
    assert!(ended(&nemesis).is_empty());
}

#[tokio::test]
async fn dead_node_does_not_pass_for_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nemesis = nemesis(dir.path());
    let mut cluster = Cluster::of_programs(dir.path(), &[ENDS]).await;
    cluster.wait_for_exit(1).await;
    assert!(nemesis.inject(&mut cluster, Fault::KillOne).await.is_none());
    assert_eq!(nemesis.scores[&Fault::KillOne].effective, 0);
    nemesis.restart_exited(&mut cluster);
    assert_eq!(ended(&nemesis), [1]);
}

#[tokio::test]
async fn killed_node_has_not_ended_by_itself() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nemesis = nemesis(dir.path());
    let mut cluster = Cluster::of_programs(dir.path(), &[RUNS]).await;
    assert!(nemesis.inject(&mut cluster, Fault::KillOne).await.is_some());
    assert_eq!(nemesis.scores[&Fault::KillOne].effective, 1);
    nemesis.restart_exited(&mut cluster);
    assert!(ended(&nemesis).is_empty());
}

#[tokio::test]
async fn clock_that_cannot_be_proven_wrong_is_set_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nemesis = nemesis(dir.path());
    let mut cluster = Cluster::of_programs(dir.path(), &[RUNS]).await;
    for fault in [Fault::ClockJump, Fault::ClockDrift] {
        let skewed = nemesis.skew(&mut cluster, fault, 1, 0).await;
        assert!(skewed.is_err(), "nobody answers");
        let clock = std::fs::read_to_string(dir.path().join("n1.clock")).expect("read");
        assert_eq!(clock, "+0.000\n", "{}", fault.name());
    }
}
