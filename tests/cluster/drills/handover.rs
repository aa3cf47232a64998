//! Leadership transfer: the old leader stops answering from memory, and the sale continues.

use std::time::Duration;

use crate::harness::{Fleet, Plan, Witness, rounds};

/// A stopping node transfers its leadership while a unit is held, released and queried.
#[tokio::test]
async fn transferred_leadership_answers_nothing_from_memory() {
    let mut fleet = Fleet::start(Plan::new(3, 1).undisturbed()).await;
    fleet.put_units("unit", 1).await;
    for round in 0..rounds(3) {
        let old = fleet.leader_of("unit").await;
        let movers: Vec<_> = fleet.others(old).into_iter().map(|id| fleet.http(id)).collect();
        let witness = Witness::start("unit", movers, &[fleet.http(old); 6]);
        witness.wait_moves(12).await;
        fleet.terminate(old);
        let status = fleet.wait_exit(old, Duration::from_secs(10)).await;
        assert_eq!(status.code(), Some(0), "{}", fleet.stderr_of(old));
        let next = fleet.leader_of("unit").await;
        assert_ne!(next, old);
        witness.wait_moves(6).await;
        fleet.start_node(old);
        fleet.wait_ready().await;
        witness.wait_moves(12).await;
        witness.wait_answers(5).await;
        let report = witness.finish().await;
        println!("round {round}: {report:?}");
        assert!(report.free > 5 && report.taken > 5, "too few were told anything: {report:?}");
        let output = fleet.stderr_of(old);
        assert!(output.contains("leadership was handed over"), "it just died: {output}");
        assert!(output.contains("this node is stopping"), "no cause is logged: {output}");
    }
    fleet.settle().await;
    fleet.audit("unit").await;
}
