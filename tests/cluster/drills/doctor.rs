//! `holdfast doctor` on damaged data directories of real nodes. Checks its findings and exit codes,
//! and that it changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::harness::{Finished, Fleet, Plan, SOON, copy_dir, holdfast, wait_for};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

/// The data directories of three nodes that stopped cleanly after a log purge, and of a node of
/// another cluster.
struct Prepared {
    dir: tempfile::TempDir,
    cluster_id: String,
    /// The address of node 1.
    first: String,
}

/// Numbers the batches: a key is never used twice.
static ROUND: AtomicU64 = AtomicU64::new(0);

static PREPARED: OnceCell<Prepared> = OnceCell::const_new();

async fn prepared() -> &'static Prepared {
    PREPARED.get_or_init(prepare).await
}

async fn purged_everywhere(fleet: &Fleet) {
    wait_for("purged logs", SOON + SOON, async || {
        let round = ROUND.fetch_add(1, Ordering::Relaxed);
        let operations: Vec<Value> = (0..50)
            .map(|n| {
                json!({"op": "place", "key": format!("k-{round}-{n}"), "quantity": 1,
                       "item": format!("ticket-{}", n % 4)})
            })
            .collect();
        fleet.place_batch(1, &operations).await;
        for id in fleet.ids() {
            let metrics = fleet.metrics(id).await;
            for shard in ["shard=\"0\"", "shard=\"1\""] {
                let purged = metrics.sum("holdfast_shard_purged_index", &[shard]);
                if purged == 0.0 {
                    return Err(format!("node {id}, {shard}: nothing purged"));
                }
            }
        }
        Ok(())
    })
    .await;
}

/// Stops all nodes at once and copies their directories. Repeats if a checkpoint was interrupted.
async fn end_all(mut fleet: Fleet, to: &Path, names: &[&str]) {
    let finished = |data: &Path| {
        let report = holdfast(&["doctor", "--quick", "--json", &data.display().to_string()]);
        let report: Value = serde_json::from_str(&report.stdout).expect("it is JSON");
        let shards = report["shards"].as_array().expect("shards").iter();
        let databases = shards.flat_map(|shard| shard["databases"].as_array().expect("two"));
        databases.into_iter().all(|database| database["state"] == "good")
    };
    for _ in 0..20 {
        for id in fleet.ids() {
            fleet.terminate(id);
        }
        for id in fleet.ids() {
            fleet.wait_exit(id, Duration::from_secs(10)).await;
        }
        if fleet.ids().all(|id| finished(&fleet.data_dir(id))) {
            for (id, name) in fleet.ids().zip(names) {
                copy_dir(&fleet.data_dir(id), &to.join(name));
            }
            return;
        }
        for id in fleet.ids() {
            fleet.start_node(id);
        }
        fleet.wait_ready().await;
        purged_everywhere(&fleet).await;
    }
    panic!("twenty times a checkpoint was under way");
}

async fn prepare() -> Prepared {
    let dir = tempfile::tempdir().expect("a directory");
    let plan = Plan::new(3, 2).by_item().set("checkpoint.interval_ms", 1_000).calm();
    let fleet = Fleet::start(plan).await;
    for n in 0..4 {
        fleet.put_units(&format!("ticket-{n}"), 1_000_000).await;
    }
    purged_everywhere(&fleet).await;
    let cluster_id = fleet.view(1).await.expect("it answers").cluster_id.expect("a cluster");
    let first = fleet.http(1).to_string();
    end_all(fleet, dir.path(), &["n1", "n2", "n3"]).await;
    let other = Fleet::start(Plan::new(1, 2).by_item().set("checkpoint.interval_ms", 1_000)).await;
    for n in 0..4 {
        other.put_units(&format!("ticket-{n}"), 1_000_000).await;
    }
    purged_everywhere(&other).await;
    end_all(other, dir.path(), &["other"]).await;
    Prepared { dir, cluster_id, first }
}

/// Copies a prepared directory for a test to damage.
fn patient(prepared: &Prepared, which: &str) -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    copy_dir(&prepared.dir.path().join(which), &data);
    (dir, data)
}

/// Records the kind, content, times and permissions of every path below a directory.
fn picture(dir: &Path) -> BTreeMap<PathBuf, (u64, i64, i64, u32, Vec<u8>)> {
    fn walk(dir: &Path, seen: &mut BTreeMap<PathBuf, (u64, i64, i64, u32, Vec<u8>)>) {
        for entry in fs::read_dir(dir).expect("a directory") {
            let path = entry.expect("a directory").path();
            let meta = fs::symlink_metadata(&path).expect("it is there");
            let bytes = if meta.is_dir() { Vec::new() } else { fs::read(&path).expect("read") };
            let times = (meta.mtime(), meta.mtime_nsec());
            seen.insert(path.clone(), (meta.ino(), times.0, times.1, meta.mode(), bytes));
            if meta.is_dir() {
                walk(&path, seen);
            }
        }
    }
    let mut seen = BTreeMap::new();
    let meta = fs::metadata(dir).expect("it is there");
    seen.insert(dir.into(), (meta.ino(), meta.mtime(), meta.mtime_nsec(), 0, Vec::new()));
    walk(dir, &mut seen);
    seen
}

/// Runs the doctor with text and with JSON output, and checks that the directory is unchanged.
fn examine(data: &Path) -> (Finished, Value) {
    let before = picture(data);
    let dir = data.display().to_string();
    let people = holdfast(&["doctor", &dir]);
    let programs = holdfast(&["doctor", "--json", &dir]);
    assert!(picture(data) == before, "something in {dir} has changed");
    assert_eq!(people.code, programs.code);
    println!("{}", people.output());
    let report = serde_json::from_str(&programs.stdout);
    (people, report.unwrap_or_else(|error| panic!("{error}: {}", programs.output())))
}

fn finding<'a>(report: &'a Value, severity: &str) -> &'a Value {
    let findings = report["findings"].as_array().expect("findings");
    let found = findings.iter().find(|finding| finding["severity"] == severity);
    found.unwrap_or_else(|| panic!("no {severity} finding in {report}"))
}

fn act(report: &Value, severity: &str) -> String {
    finding(report, severity)["act"].as_str().expect("what to do").to_owned()
}

/// Returns the name of a shard's newer or older database.
fn database(report: &Value, shard: usize, newer: bool) -> String {
    let both = report["shards"][shard]["databases"].as_array().expect("two databases");
    let sequence = |at: usize| both[at]["sequence"].as_u64().expect("a good database");
    let at = usize::from((sequence(1) > sequence(0)) == newer);
    both[at]["name"].as_str().expect("a name").to_owned()
}

/// Flips a bit in the middle of a file.
fn flip(path: &Path) {
    let mut bytes = fs::read(path).expect("a file");
    let used = bytes.iter().rposition(|byte| *byte != 0).expect("something was written");
    let at = (used / 2..used).find(|at| bytes[*at] != 0).expect("something stands there");
    bytes[at] ^= 0x10;
    fs::write(path, bytes).expect("written");
}

#[tokio::test]
async fn sound_directory_is_reported_in_full_and_exits_0() {
    let prepared = prepared().await;
    let (_dir, data) = patient(prepared, "n2");
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(0), "{}", people.output());
    assert!(people.stdout.contains("sound: the node starts"), "{}", people.stdout);
    assert_eq!(report["identity"]["cluster_id"], json!(prepared.cluster_id));
    assert_eq!(report["identity"]["node"], 2);
    assert_eq!(report["log"]["verdict"], "whole");
    assert_eq!(report["log"]["frames"], report["log"]["synced"], "closed in good order");
    assert_eq!(report["members"].as_array().map(Vec::len), Some(3));
    assert_eq!(report["worst"], Value::Null, "{report}");
    for shard in report["shards"].as_array().expect("shards") {
        assert!(shard["vote"]["term"].as_u64().is_some_and(|term| term > 0), "{shard}");
        assert!(shard["last"].as_u64() >= shard["purged"].as_u64(), "{shard}");
        for database in shard["databases"].as_array().expect("databases") {
            assert_eq!(database["state"], "good", "{database}");
            assert_eq!(database["digest_holds"], true, "{database}");
            assert!(database["index"].as_u64() >= shard["purged"].as_u64(), "{shard}");
            assert_eq!(database["voters"], json!([1, 2, 3]));
        }
    }
}

#[tokio::test]
async fn damaged_log_is_reported_with_the_command_that_replaces_the_node() {
    let prepared = prepared().await;
    let (_dir, data) = patient(prepared, "n3");
    let log = data.join("log");
    let mut segments: Vec<_> = fs::read_dir(&log)
        .expect("the log")
        .map(|entry| entry.expect("the log").path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "seg"))
        .filter(|path| fs::read(path).is_ok_and(|bytes| bytes.iter().any(|byte| *byte != 0)))
        .collect();
    segments.sort();
    flip(segments.last().expect("a segment in use"));
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(1), "{}", people.output());
    assert_eq!(report["log"]["verdict"], "damaged");
    let command = format!("holdfast --url http://{} node replace 3", prepared.first);
    assert!(act(&report, "broken").contains(&command), "{report}");
}

#[tokio::test]
async fn lost_log_and_lost_identity_are_reported_with_the_command_that_replaces_the_node() {
    let prepared = prepared().await;
    let command = format!("holdfast --url http://{} node replace 2", prepared.first);
    let (_dir, data) = patient(prepared, "n2");
    fs::remove_dir_all(data.join("log")).expect("the log goes");
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(1), "{}", people.output());
    assert_eq!(report["log"]["verdict"], "lost");
    assert!(act(&report, "broken").contains(&command), "{report}");

    let (_dir, data) = patient(prepared, "n2");
    fs::remove_file(data.join("identity")).expect("the identity goes");
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(1), "{}", people.output());
    // The log's UUID identifies the node.
    assert!(act(&report, "broken").contains(&command), "{report}");
}

#[tokio::test]
async fn one_damaged_database_exits_4_and_the_other_is_what_the_node_starts_from() {
    let prepared = prepared().await;
    let (_dir, data) = patient(prepared, "n1");
    let (_, sound) = examine(&data);
    let (newer, older) = (database(&sound, 1, true), database(&sound, 1, false));
    flip(&data.join("shard-1").join(&newer).join("db"));
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(4), "{}", people.output());
    assert_eq!(report["shards"][1]["starts_from"], json!(older), "{report}");
    assert!(act(&report, "warning").starts_with("nothing"), "{report}");
    // `--quick` does not read every byte, so it misses this damage.
    let quick = holdfast(&["doctor", "--quick", &data.display().to_string()]);
    assert_eq!(quick.code, Some(0), "{}", quick.output());
}

/// An interrupted checkpoint is not damage and must not raise an alarm.
#[tokio::test]
async fn unfinished_checkpoint_is_a_note_and_exits_0() {
    let prepared = prepared().await;
    let (_dir, data) = patient(prepared, "n1");
    let (_, sound) = examine(&data);
    let (newer, older) = (database(&sound, 0, true), database(&sound, 0, false));
    fs::remove_file(data.join(format!("shard-0/{newer}.seal"))).expect("it was closed");
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(0), "{}", people.output());
    assert_eq!(report["shards"][0]["starts_from"], json!(older), "{report}");
    assert!(finding(&report, "note")["what"].as_str().is_some_and(|w| w.contains("not finished")));
}

#[tokio::test]
async fn two_damaged_databases_are_fetched_from_a_member_when_there_is_one() {
    let prepared = prepared().await;
    for (which, code, severity) in [("n2", 4, "warning"), ("other", 1, "broken")] {
        let (_dir, data) = patient(prepared, which);
        for database in ["a", "b"] {
            flip(&data.join("shard-0").join(database).join("db"));
        }
        let (people, report) = examine(&data);
        assert_eq!(people.code, Some(code), "{}", people.output());
        assert_eq!(report["shards"][0]["starts_from"], Value::Null);
        let findings = report["findings"].as_array().expect("findings");
        let start = findings
            .iter()
            .find(|one| one["what"].as_str().is_some_and(|what| what.contains("neither")));
        let start = start.unwrap_or_else(|| panic!("{report}"));
        assert_eq!(start["severity"], severity);
        let act = start["act"].as_str().expect("what to do");
        let helps = if which == "n2" { prepared.first.as_str() } else { "holdfast recover" };
        assert!(act.contains(helps), "{act}");
    }
}

#[tokio::test]
async fn data_of_another_cluster_is_told_apart_from_damage() {
    let prepared = prepared().await;
    let (_dir, data) = patient(prepared, "n1");
    fs::remove_dir_all(data.join("shard-0")).expect("its own goes");
    copy_dir(&prepared.dir.path().join("other/shard-0"), &data.join("shard-0"));
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(1), "{}", people.output());
    assert_eq!(report["shards"][0]["databases"][0]["state"], "foreign");
    assert!(act(&report, "broken").contains("put this node's own shard-0 back"), "{report}");

    let (_dir, data) = patient(prepared, "n1");
    fs::remove_dir_all(data.join("log")).expect("its own goes");
    copy_dir(&prepared.dir.path().join("other/log"), &data.join("log"));
    let (people, report) = examine(&data);
    assert_eq!(people.code, Some(1), "{}", people.output());
    assert_eq!(report["log"]["verdict"], "foreign");
}

#[tokio::test]
async fn directory_without_a_nodes_data_exits_2_and_says_what_it_is() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().display().to_string();
    let empty = holdfast(&["doctor", &path]);
    assert_eq!(empty.code, Some(2), "{}", empty.output());
    assert!(empty.stderr.contains("Is its disk mounted?"), "{}", empty.output());
    fs::write(dir.path().join("notes.txt"), "nothing of ours").expect("a file");
    let (people, report) = examine(dir.path());
    assert_eq!(people.code, Some(2));
    assert_eq!(report["kind"], "not-ours");
    let missing = holdfast(&["doctor", &format!("{path}/nowhere")]);
    assert_eq!(missing.code, Some(2), "{}", missing.output());
    assert!(!dir.path().join("nowhere").exists());
}

#[tokio::test]
async fn directory_of_a_running_node_is_refused_with_a_clear_message() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let dir = fleet.data_dir(1).display().to_string();
    let refused = holdfast(&["doctor", &dir]);
    assert_eq!(refused.code, Some(3), "{}", refused.output());
    assert!(refused.stderr.contains("another process (pid "), "{}", refused.output());
    assert!(refused.stderr.contains("holdfast status"), "{}", refused.output());
}
