//! Single bases: pipes, the age of the last backup, and the deletion of old files.

use std::fs::{self, File};

use serde_json::json;

use super::{AGE, command_in, exits, has_age, is_refused, names_in, report_of, verified_sales};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::sales::sell;

#[tokio::test]
async fn base_goes_to_a_pipe_or_a_directory_that_keeps_what_a_span_needs() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    // A cluster that has neither items nor checkpoints has a backup too.
    exits(&fleet, "backup --to backup", 0);
    assert_eq!(verified_sales(&fleet, "backup"), 0);
    fleet.put_units("ticket", 10).await;
    sell(&fleet, "ticket", json!({"quantity": 3})).await;

    let file = File::create(fleet.dir().join("piped.base")).expect("a file");
    let piped = command_in(&fleet, "backup --to -").stdout(file).output().expect("it runs");
    assert!(piped.status.success(), "{piped:?}");
    assert_eq!(verified_sales(&fleet, "piped.base"), 3);
    is_refused(&fleet, "backup --to - --follow", 2, &["--follow"]);

    exits(&fleet, "backup --to backup --keep 1h", 0);
    let old = names_in(&fleet, "backup", ".base");
    assert_eq!(old.len(), 2);
    fs::write(fleet.dir().join("backup/notes.log"), "the operator's").expect("written");
    wait_for("both bases are a second old", SOON, async || {
        let age = report_of(&fleet, "backup verify backup", 0)["restores"]["age_ms"].as_u64();
        if age > Some(1_500) { Ok(()) } else { Err(format!("{age:?} ms")) }
    })
    .await;
    exits(&fleet, "backup verify backup --max-age 1h", 0);
    is_refused(&fleet, "backup verify backup --max-age 1s", 1, &["old, more than 1.0 s"]);
    exits(&fleet, "backup --to backup --keep 1s", 0);
    let kept = names_in(&fleet, "backup", ".base");
    assert!(!kept.contains(&old[0]), "no restore within the span needs it: {kept:?}");
    assert!(fleet.dir().join("backup/notes.log").exists());
    assert_eq!(verified_sales(&fleet, "backup"), 3);
}

#[tokio::test]
async fn every_node_reports_the_age_of_the_last_backup_even_after_a_restart() {
    let mut fleet = Fleet::start(Plan::new(2, 1)).await;
    assert!(!has_age(&fleet, 1).await, "there is no backup yet");
    let began = tokio::time::Instant::now();
    exits(&fleet, "backup --to backup", 0);
    let mut ages = Vec::new();
    for id in [1, 2] {
        ages.push(fleet.metrics(id).await.sum(AGE, &[]));
    }
    fleet.kill(2);
    fleet.start_node(2);
    fleet.wait_ready().await;
    let after = fleet.metrics(2).await.sum(AGE, &[]);
    // The nodes' time is the median of their estimated clocks.
    let most = began.elapsed().as_secs_f64() + 1.0;
    assert!(ages[0] < most && after < most && after > 0.0, "{ages:?}, then {after}");
}
