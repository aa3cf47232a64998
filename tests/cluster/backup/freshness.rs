//! A backup counts only if it can be restored, and its output warns if it is not private.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use serde_json::json;

use super::{Job, command_in, exits, has_age, names_in, verified_sales};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::sales::sell;

/// Runs a command with this stdout, and returns its stderr.
fn stderr_with(fleet: &Fleet, line: &str, stdout: impl Into<Stdio>) -> String {
    let output = command_in(fleet, line).stdout(stdout).output().expect("the binary starts");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{line}: {stderr}");
    stderr
}

/// The job went on after its base was deleted, and reported logs that nothing could restore.
#[tokio::test]
async fn following_job_makes_a_new_base_when_a_needed_file_is_lost_and_only_then() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("gig", 100).await;
    let mut job = Job::follow(&fleet, "").await;
    let path = |name: &str| fleet.dir().join("backup").join(name);
    let bases = || names_in(&fleet, "backup", ".base");
    for (round, loss) in (1..).zip(["base", "cut base", "logs"]) {
        sell(&fleet, "gig", json!({"quantity": 1})).await;
        job.catch_up().await;
        let old = bases();
        let newest = path(old.last().expect("a base"));
        match loss {
            "base" => fs::remove_file(&newest).expect("deleted"),
            "cut base" => fs::write(&newest, "").expect("cut"),
            _ => names_in(&fleet, "backup", ".log").iter().for_each(|log| {
                fs::remove_file(path(log)).expect("deleted");
            }),
        }
        job.catch_up().await;
        assert!(bases().last() > old.last(), "{loss}: the first new report is of a base");
        assert_eq!(job.so_far().stderr.matches("making a new base").count(), round, "{loss}");
        // The damaged files and their gaps would fail the check.
        for name in old {
            let _ = fs::remove_file(path(&name));
        }
        assert_eq!(verified_sales(&fleet, "backup"), round as u64, "{loss}");
    }

    let own = path(&bases()[0]);
    exits(&fleet, "backup --to backup", 0);
    wait_for("the nightly job deletes the follower's base", SOON, async || {
        exits(&fleet, "backup --to backup --keep 1s", 0);
        if own.exists() { Err(format!("{:?}", bases())) } else { Ok(()) }
    })
    .await;
    job.catch_up().await;
    assert_eq!(job.so_far().stderr.matches("making a new base").count(), 3);
    job.stop().await;
    assert_eq!(verified_sales(&fleet, "backup"), 3);
}

#[tokio::test]
async fn discarded_base_is_no_backup_and_a_public_file_with_a_secret_becomes_private() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let stderr = stderr_with(&fleet, "backup --to -", Stdio::null());
    assert!(stderr.contains("do not count this as a backup"), "{stderr}");
    assert!(!has_age(&fleet, 1).await);

    for line in ["backup --to -", "token create --all-tenants --scope read --name test"] {
        for (mode, after) in [(0o644, 0o600), (0o640, 0o640), (0o600, 0o600)] {
            let path = fleet.dir().join("output");
            let file = File::create(&path).expect("a file");
            file.set_permissions(Permissions::from_mode(mode)).expect("set");
            let stderr = stderr_with(&fleet, line, file);
            let found = path.metadata().expect("the file").permissions().mode() & 0o777;
            assert_eq!(found, after, "{line} with {mode:o}: {stderr}");
        }
    }
    assert!(has_age(&fleet, 1).await);
}

/// The job ended, and `status` went on showing a fresh backup that no longer existed.
#[tokio::test]
async fn following_job_makes_its_lost_directory_again_and_locks_it() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("gig", 100).await;
    sell(&fleet, "gig", json!({"quantity": 1})).await;
    let (mut job, dir) = (Job::follow(&fleet, "").await, fleet.dir().join("backup"));
    // The job may add a file during the deletion.
    let delete = async || fs::remove_dir_all(&dir).map_err(|error| error.to_string());
    wait_for("the directory is deleted", SOON, delete).await;
    job.catch_up().await;
    exits(&fleet, "backup --to backup --follow", 3);
    job.stop().await;
    assert_eq!(fs::metadata(&dir).expect("a directory").permissions().mode() & 0o777, 0o700);
    assert_eq!(verified_sales(&fleet, "backup"), 1);
}
