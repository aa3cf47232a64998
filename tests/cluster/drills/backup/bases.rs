//! Bases that take long, are interrupted, or come from a node that cannot lead.

use std::fs;
use std::time::Duration;

use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::time::Instant;

use super::bottleneck::Bottleneck;
use crate::backup::{
    Job, checkpoint, exits, has_age, is_refused, names_in, report_of, verified_sales,
};
use crate::drills::disk::SmallDisk;
use crate::harness::{Fleet, Plan, SOON, pass, wait_for};
use crate::sales::sell;
use crate::skip::skip;

/// The batches of a base that exceeds the node's send buffer and what passes a bottleneck, 7 MB.
const BATCHES: usize = 60;

/// Starts a node with a base of over 10 MB.
async fn large_node(plan: Plan) -> Fleet {
    let fleet = Fleet::start(plan.calm()).await;
    fleet.put_item("gig", &json!({"total": 1_000_000, "buckets": 2})).await;
    for batch in 0..BATCHES {
        let place = |n| {
            let text = format!("{batch:064}{n:064}");
            json!({"op": "place", "item": "gig", "quantity": 1, "ttl_ms": 600_000,
                   "key": text, "buyer": text, "reference": text})
        };
        fleet.place_batch(1, &(0..500).map(place).collect::<Vec<_>>()).await;
    }
    checkpoint(&fleet, 2).await;
    fleet
}

/// A job that writes a base into a pipe. The node cannot send the base's end before `finish`.
struct SlowBase {
    job: Job,
    pipe: pipe::Receiver,
    bytes: Vec<u8>,
    bottleneck: Bottleneck,
}

impl SlowBase {
    /// Starts the job, and waits for its first byte.
    async fn begin(fleet: &Fleet) -> SlowBase {
        let bottleneck = Bottleneck::before(fleet.http(1)).await;
        let line = format!("backup --to - --url http://{}", bottleneck.address);
        let mut job = Job::piped(fleet, &line);
        let stdout = job.child.stdout.take().expect("a pipe");
        let pipe = pipe::Receiver::from_owned_fd(stdout.into()).expect("a pipe");
        let mut base = SlowBase { job, pipe, bytes: Vec::new(), bottleneck };
        base.read(1).await;
        base
    }

    async fn read(&mut self, count: usize) {
        let mut bytes = vec![0; count];
        self.pipe.read_exact(&mut bytes).await.expect("the base goes on");
        self.bytes.extend(bytes);
    }

    /// Reads the rest, and writes all of it into a file of the fleet.
    async fn finish(mut self, fleet: &Fleet, name: &str) -> Job {
        self.bottleneck.open();
        self.pipe.read_to_end(&mut self.bytes).await.expect("the pipe ends");
        fs::write(fleet.dir().join(name), self.bytes).expect("written");
        self.job
    }
}

#[tokio::test]
async fn base_that_outlasts_many_checkpoints_succeeds_and_excludes_a_second() {
    let fleet = large_node(Plan::new(1, 2).by_item().set("checkpoint.interval_ms", 500)).await;
    let mut base = SlowBase::begin(&fleet).await;
    let second = Job::start(&fleet, "backup --to second --timeout-ms 1000");
    let (began, mut sold) = (Instant::now(), 0);
    while began.elapsed() < Duration::from_secs(10) {
        sell(&fleet, "gig", json!({"quantity": 1})).await;
        sold += 1;
        base.read(1_000).await;
        pass(Duration::from_millis(10)).await;
    }
    let refusal = second.exits(3).await;
    assert!(refusal.contains("already sending a base"), "{refusal}");
    assert_eq!(names_in(&fleet, "second", ".base"), [""; 0]);
    let before = fleet.metrics(1).await.sum("holdfast_shard_purged_index", &[]);
    base.finish(&fleet, "slow.base").await.exits(0).await;
    assert_eq!(verified_sales(&fleet, "slow.base"), sold);
    wait_for("the retained log is purged", SOON, async || {
        sell(&fleet, "gig", json!({"quantity": 1})).await;
        let purged = fleet.metrics(1).await.sum("holdfast_shard_purged_index", &[]);
        if purged > before { Ok(()) } else { Err(format!("up to {purged}")) }
    })
    .await;
}

/// Returns whether a directory has a file with content that is not a finished one.
fn has_unfinished(fleet: &Fleet, dir: &str) -> bool {
    let has_content = |name: &String| {
        fs::metadata(fleet.dir().join(dir).join(name)).is_ok_and(|file| file.len() > 0)
    };
    names_in(fleet, dir, "").iter().filter(|name| !name.ends_with(".base")).any(has_content)
}

#[tokio::test]
async fn kill_or_full_disk_during_a_base_leaves_the_earlier_files_whole() {
    let mut fleet = large_node(Plan::new(1, 2).by_item()).await;
    sell(&fleet, "gig", json!({"quantity": 7})).await;
    exits(&fleet, "backup --to backup", 0);
    // A base that finishes before the kill is one more earlier file.
    wait_for("a kill in the middle of a file", SOON, async || {
        let mut job = Job::start(&fleet, "backup --to backup");
        while !has_unfinished(&fleet, "backup") && job.child.try_wait().unwrap().is_none() {
            pass(Duration::from_millis(1)).await;
        }
        drop(job);
        if has_unfinished(&fleet, "backup") { Ok(()) } else { Err("too late".to_owned()) }
    })
    .await;
    assert_eq!(verified_sales(&fleet, "backup"), 7);
    exits(&fleet, "backup --to backup", 0);
    assert!(!has_unfinished(&fleet, "backup"), "the next job frees the space");

    if let Some(disk) = SmallDisk::mount(&fleet.dir().join("small"), 48) {
        exits(&fleet, "backup --to small/backup", 0);
        sell(&fleet, "gig", json!({"quantity": 1})).await;
        disk.fill(1 << 20);
        for flags in ["", "--keep 1s"] {
            is_refused(&fleet, &format!("backup --to small/backup {flags}"), 2, &["disk is full"]);
        }
        assert!(!has_unfinished(&fleet, "small/backup"));
        assert_eq!(verified_sales(&fleet, "small/backup"), 7);
        disk.free();
        exits(&fleet, "backup --to small/backup", 0);
        assert_eq!(verified_sales(&fleet, "small/backup"), 8);
    } else {
        skip("the right to mount a tmpfs");
    }

    let base = SlowBase::begin(&fleet).await;
    fleet.kill(1);
    assert!(base.finish(&fleet, "cut.base").await.exits(3).await.contains("incomplete"));
    is_refused(&fleet, "backup verify cut.base", 1, &["cut.base", "cut off"]);
}

/// With a volume full of expired bases, `--keep` failed with the advice to pass `--keep`.
#[tokio::test]
async fn keep_makes_room_on_a_full_disk_and_never_deletes_the_last_whole_base() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(disk) = SmallDisk::mount(&fleet.dir().join("small"), 4) else {
        skip("the right to mount a tmpfs");
        return;
    };
    fleet.put_units("gig", 100).await;
    let bases = || names_in(&fleet, "small/backup", ".base");
    let path = |name: &String| fleet.dir().join("small/backup").join(name);
    let fill_with_expired_bases = async || {
        while bases().len() < 4 {
            sell(&fleet, "gig", json!({"quantity": 1})).await;
            exits(&fleet, "backup --to small/backup", 0);
        }
        disk.fill(0);
        bases()
    };
    let old = fill_with_expired_bases().await;
    is_refused(&fleet, "backup --to small/backup", 2, &["disk is full", "pass --keep"]);
    is_refused(&fleet, "backup --to small/backup --keep 1h", 2, &["full", "shorten --keep"]);
    assert_eq!(bases(), old);
    let stderr = exits(&fleet, "backup --to small/backup --keep 1ms", 0).stderr;
    assert!(stderr.contains("making room"), "{stderr}");
    assert_eq!(verified_sales(&fleet, "small/backup"), 4);

    // The newest base is damaged inside, so the one before it is the last whole one.
    disk.free();
    let old = fill_with_expired_bases().await;
    let mut bytes = fs::read(path(&old[3])).expect("a base");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path(&old[3]), bytes).expect("written");
    let mut job =
        Job::start(&fleet, "backup --to small/backup --follow --every 1s --keep 1ms --json");
    job.catch_up().await;
    drop(job);
    assert_eq!(bases(), old[2..]);

    for log in names_in(&fleet, "small/backup", ".log") {
        fs::remove_file(path(&log)).expect("deleted");
    }
    disk.free();
    disk.fill(0);
    let stderr = exits(&fleet, "backup --to small/backup --keep 1ms", 2).stderr;
    assert!(
        stderr.contains(&format!("{} away", old[3])) && !stderr.contains("shorten"),
        "{stderr}"
    );
    fs::remove_file(path(&old[3])).expect("deleted");
    disk.free();
    disk.fill(0);
    is_refused(&fleet, "backup --to small/backup --keep 1ms", 2, &["last whole base"]);
    assert_eq!(bases(), old[2..3]);
    exits(&fleet, "backup verify small/backup", 0);
}

#[tokio::test]
async fn following_job_never_replaces_an_unmounted_volume_by_a_local_folder() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    for dir in ["small", "small/backup"] {
        let Some(disk) = SmallDisk::mount(&fleet.dir().join("small"), 4) else {
            skip("the right to mount a tmpfs");
            return;
        };
        let mut job = Job::start(&fleet, &format!("backup --to {dir} --follow --every 1s --json"));
        job.catch_up().await;
        drop(disk);
        assert!(job.exits(2).await.contains("Mount the volume"));
        assert!(names_in(&fleet, "small", "").is_empty(), "{dir}");
    }
}

#[tokio::test]
async fn node_without_room_for_the_copy_of_a_checkpoint_refuses_a_base() {
    let mut fleet = Fleet::prepare(Plan::new(1, 1).set("log.ballast_bytes", 0));
    let Some(disk) = SmallDisk::mount(&fleet.data_dir(1), 512) else {
        skip("the right to mount a tmpfs");
        return;
    };
    fleet.unite().await;
    fleet.put_item("gig", &json!({"total": 9})).await;
    sell(&fleet, "gig", json!({"quantity": 2})).await;
    checkpoint(&fleet, 1).await;
    disk.fill(1 << 20);
    is_refused(&fleet, "backup --to backup --timeout-ms 1000", 3, &["more free bytes"]);
    disk.free();
    exits(&fleet, "backup --to backup", 0);
    assert_eq!(verified_sales(&fleet, "backup"), 2);
}

#[tokio::test]
async fn learner_gives_a_current_base_and_a_node_without_quorum_one_that_says_so() {
    let mut fleet = Fleet::start(Plan::new(2, 2).by_item().spares(1)).await;
    fleet.put_item("gig", &json!({"total": 100, "buckets": 2})).await;
    let invited = report_of(&fleet, "node add --learner --no-wait", 0);
    fleet.join(3, 1, invited["token"].as_str().expect("a token")).await;
    fleet.done(invited["operation"]["id"].as_u64().expect("an id")).await;
    assert_eq!(fleet.state_of(3).await, "learner");
    sell(&fleet, "gig", json!({"quantity": 5})).await;
    exits(&fleet, &format!("backup --to learner --url {}", fleet.url(3)), 0);
    assert_eq!(verified_sales(&fleet, "learner"), 5);

    fleet.settle().await;
    fleet.kill_all(&[2, 3]);
    wait_for("node 1 has lost its quorum", SOON, async || {
        let view = fleet.view(1).await?;
        let leads = view.shards.iter().any(|it| it.role == "leader" && it.paused.is_none());
        if leads { Err(format!("{view:?}")) } else { Ok(()) }
    })
    .await;
    let report = report_of(
        &fleet,
        &format!("backup --to alone --timeout-ms 1000 --url {}", fleet.url(1)),
        4,
    );
    assert_eq!([&report["from"], &report["unconfirmed_shards"]], [&json!(null), &json!([0, 1])]);
    assert_eq!(verified_sales(&fleet, "alone"), 5);
    is_refused(&fleet, "backup verify alone --max-age 1h", 1, &["age is unknown"]);
    assert!(!has_age(&fleet, 1).await, "this backup must not silence the alert");
}
