//! Nodes with full or hung disks. The tests need permission to mount a small file system, and
//! report that they were skipped without it.
//!
//! Covers these faults of other systems:
//! - A leader with a hung disk hands over (hashicorp/raft #503).
//! - A full disk loses nothing; its node returns by itself (ArcadeData/arcadedb #5345).

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::{Buying, Fleet, Plan, SOON, holdfast, seed, wait_for};
use crate::skip::skip;
use serde_json::json;

/// A small file system in memory, unmounted when it is dropped.
pub(super) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(super) fn mount(at: &Path, megabytes: u64) -> Option<SmallDisk> {
        fs::create_dir_all(at).expect("a directory");
        let size = format!("size={megabytes}m");
        let mut mount = Command::new("mount");
        let mounted = mount.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at).output();
        let done = mounted.is_ok_and(|output| output.status.success());
        done.then(|| SmallDisk(at.to_owned()))
    }

    /// Fills the disk, leaving about `left` bytes.
    pub(super) fn fill(&self, left: usize) {
        let mut file = fs::File::create(self.0.join("fill")).expect("a file");
        let zeros = vec![0; 64 << 10];
        while file.write_all(&zeros).is_ok() {}
        let size = file.metadata().expect("a file").len();
        file.set_len(size.saturating_sub(left as u64)).expect("shorter");
    }

    /// Gives back `bytes` of those that [`SmallDisk::fill`] took.
    pub(super) fn free_more(&self, bytes: u64) {
        let file = fs::File::options().write(true).open(self.0.join("fill")).expect("a file");
        let size = file.metadata().expect("a file").len();
        file.set_len(size - bytes).expect("shorter");
    }

    pub(super) fn free(&self) {
        fs::remove_file(self.0.join("fill")).expect("it is there");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily: a killed process may still have files open.
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

/// Writes a batch of holds with long records. Returns the status of the answer.
async fn post_batch(fleet: &Fleet, node: usize, round: usize) -> Option<u16> {
    let operations: Vec<_> = (0..500)
        .map(|n| {
            json!({"op": "place", "key": format!("k-{round}-{n}"), "item": "filler",
                   "quantity": 1, "reference": "r".repeat(128)})
        })
        .collect();
    let body = json!({"operations": operations});
    let answer = fleet.caller(node).post("/v1/holds:batch", "batch", &body).await;
    answer.ok().map(|answer| answer.status)
}

/// Writes a batch at one of the first two nodes.
async fn write_much(fleet: &Fleet, round: usize) {
    // The response is irrelevant: the buyers' records have the holds that the test checks.
    let _ = post_batch(fleet, 1 + round % 2, round).await;
}

/// A node that restarts on a full disk must not report damaged checkpoints and ask to be replaced.
#[tokio::test]
async fn node_killed_on_a_full_disk_starts_by_its_ballast_or_asks_for_space() {
    let plan = |ballast: u64| {
        Plan::new(1, 1)
            .set("log.ballast_bytes", ballast)
            .set("log.segment_bytes", 1 << 20)
            .set("peer.append_bytes_max", 1 << 18)
            .set("checkpoint.interval_ms", 200)
    };
    for ballast in [32 << 20, 0] {
        let mut fleet = Fleet::prepare(plan(ballast));
        let Some(disk) = SmallDisk::mount(&fleet.data_dir(1), 128) else {
            skip("the right to mount a tmpfs");
            return;
        };
        fleet.unite().await;
        fleet.put_units("filler", 1_000_000).await;
        let mut round = 0;
        wait_for("a purged log", SOON + SOON, async || {
            round += 1;
            let answer = post_batch(&fleet, 1, round).await;
            assert!(answer.is_some_and(|status| status < 500), "the disk has room yet");
            let purged = fleet.metrics(1).await.sum("holdfast_shard_purged_index", &[]);
            if purged > 0.0 { Ok(()) } else { Err(format!("purged up to {purged}")) }
        })
        .await;
        let held = fleet.audit("filler").await.number_of("held");
        fleet.kill(1);
        disk.fill(0);
        if ballast > 0 {
            fleet.start_node(1);
            fleet.wait_up(1).await;
            assert!(!fleet.data_dir(1).join("ballast").exists(), "it was given up");
            wait_for("it serves and sheds", SOON, async || {
                let ready = fleet.caller(1).get("/readyz").await.expect("an answer");
                let sheds = ready.text.contains("the disk is full");
                let leads = !ready.text.contains("shard 0");
                if sheds && leads { Ok(()) } else { Err(ready.text) }
            })
            .await;
            disk.free();
        } else {
            let (status, output) = fleet.start_refused(1).await;
            assert!(!status.success(), "{output}");
            let output = output.to_lowercase();
            assert!(output.contains("the disk is full: free space and start again"), "{output}");
            assert!(!output.contains("replace"), "{output}");
            disk.free();
            fleet.start_node(1);
        }
        fleet.wait_ready().await;
        assert_eq!(fleet.audit("filler").await.number_of("held"), held);
        drop(fleet);
        drop(disk);
    }
}

/// Prepares three nodes, some with their own small disk. Returns `None` if mounting is not allowed.
async fn with_small_disks(small: &[usize]) -> Option<(Fleet, Vec<SmallDisk>)> {
    let plan = Plan::new(3, 2)
        .by_item()
        .set("peer.append_bytes_max", 1 << 18)
        .set("log.segment_bytes", 1 << 20);
    let mut fleet = Fleet::prepare(plan);
    let mut disks = Vec::new();
    for id in small {
        let Some(disk) = SmallDisk::mount(&fleet.data_dir(*id), 48) else {
            skip("the right to mount a tmpfs");
            return None;
        };
        disks.push(disk);
    }
    fleet.unite().await;
    fleet.put_units("ticket", 1_000_000).await;
    fleet.put_units("filler", 1_000_000).await;
    Some((fleet, disks))
}

/// Writes batches until the node's log is waiting for space.
async fn until_no_room(fleet: &Fleet, node: usize) {
    let mut round = 0;
    let answer = wait_for("the full disk is reported", SOON + SOON, async || {
        round += 1;
        write_much(fleet, round).await;
        match fleet.caller(node).get("/readyz?verbose").await {
            Ok(ready) if ready.text.contains("the log waits for room") => Ok(ready),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(answer.status, 503);
    println!("{}", answer.text);
    let metrics = fleet.metrics(node).await;
    assert!(metrics.sum("holdfast_log_waits_for_room_seconds", &[]) > 0.0);
    assert_eq!(metrics.sum("holdfast_log_failed", &[]), 0.0);
}

async fn until_led_by_another(fleet: &Fleet, node: usize) {
    for shard in 0..2 {
        wait_for("somebody else leads", SOON, async || {
            let leader = fleet.leader_of_shard(shard).await.0;
            if leader == node { Err(format!("node {leader} leads")) } else { Ok(()) }
        })
        .await;
    }
}

/// Covers ArcadeData/arcadedb #5345.
#[tokio::test]
async fn node_with_a_full_disk_hands_over_and_returns_with_room() {
    let seed = seed();
    let Some((mut fleet, disks)) = with_small_disks(&[3]).await else { return };
    let buying = Buying::start("ticket", fleet.all_http(), 12, seed);
    buying.wait_grants(50).await;
    // The node whose disk fills up must be the leader.
    for shard in 0..2 {
        wait_for("node 3 leads", SOON, async || {
            let shard_arg = shard.to_string();
            let url = fleet.url(1);
            let moved = holdfast(&["shard", "transfer", &shard_arg, "--to", "3", "--url", &url]);
            let leader = fleet.leader_of_shard(shard).await.0;
            if leader == 3 { Ok(()) } else { Err(moved.output()) }
        })
        .await;
    }
    let pid = fleet.stderr_of(3).len();
    disks[0].fill(64 << 10);
    let began = tokio::time::Instant::now();
    until_led_by_another(&fleet, 3).await;
    println!("others lead {:?} after the disk was full", began.elapsed());
    buying.wait_grants(50).await;
    until_no_room(&fleet, 3).await;
    // The other nodes keep selling, and the full node still responds.
    until_led_by_another(&fleet, 3).await;
    buying.wait_grants(50).await;
    let started = tokio::time::Instant::now();
    let answer = fleet.caller(3).get("/v1/items/ticket/availability").await;
    println!("the full node answered {answer:?} after {:?}", started.elapsed());
    // Once space is freed, the node rejoins without a restart.
    disks[0].free();
    fleet.wait_ready().await;
    let output = wait_for("the log reports its recovery", SOON, async || {
        let output = fleet.stderr_of(3)[pid..].to_owned();
        if output.contains("the write-ahead log goes on") { Ok(output) } else { Err(output) }
    })
    .await;
    assert!(!output.contains("holdfast::cli::serve"), "it was started anew: {output}");
    buying.wait_grants(50).await;
    let records = buying.finish().await;
    println!("{} holds; {:?}", records.kept.len(), records.problems);
    records.verify(&fleet, "ticket").await;
    drop(fleet);
    drop(disks);
}

/// Two full disks leave no quorum. Placements are refused, reads continue, and the sale resumes
/// when space is freed. Covers ArcadeData/arcadedb #5345.
#[tokio::test]
async fn two_full_disks_of_three_pause_the_sale_and_it_goes_on_when_there_is_room() {
    let seed = seed();
    let Some((mut fleet, disks)) = with_small_disks(&[2, 3]).await else { return };
    let buying = Buying::start("ticket", fleet.all_http(), 6, seed);
    buying.wait_grants(50).await;
    for disk in &disks {
        disk.fill(64 << 10);
    }
    let mut round = 0;
    wait_for("no quorum is left", SOON + SOON, async || {
        round += 1;
        write_much(&fleet, round).await;
        let mut waiting = 0;
        for id in [2, 3] {
            let metrics = fleet.metrics(id).await;
            let waits = metrics.sum("holdfast_log_waits_for_room_seconds", &[]);
            waiting += usize::from(waits > 0.0);
        }
        if waiting == 2 { Ok(()) } else { Err(format!("{waiting} wait")) }
    })
    .await;
    let body = json!({"quantity": 1, "buyer": "b"});
    wait_for("clean refusals", SOON, async || {
        let within = std::time::Duration::from_millis(1_000);
        let sent = fleet.caller(1).place_within("ticket", "during", &body, within).await;
        match sent {
            Ok(answer) if answer.slug() == "item-paused" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    for id in fleet.ids() {
        let read = fleet.caller(id).get("/v1/items/ticket/audit?consistency=local").await;
        assert_eq!(read.expect("an answer").status, 200, "reads go on at node {id}");
    }
    for disk in &disks {
        disk.free();
    }
    fleet.wait_ready().await;
    buying.wait_grants(50).await;
    let records = buying.finish().await;
    println!("{} holds; {:?}", records.kept.len(), records.problems);
    records.verify(&fleet, "ticket").await;
    drop(fleet);
    drop(disks);
}

/// A small ext4 on a loop device, which can be made to hang; thawed and unmounted when it is
/// dropped.
struct LoopDisk(PathBuf);

fn tool(program: &str, arguments: &[&str]) -> bool {
    let output = Command::new(program).args(arguments).output();
    output.is_ok_and(|output| output.status.success())
}

impl LoopDisk {
    fn mount(at: &Path, image: &Path) -> Option<LoopDisk> {
        fs::create_dir_all(at).expect("a directory");
        let (at_text, image) = (at.display().to_string(), image.display().to_string());
        let made = tool("truncate", &["-s", "128M", &image])
            && tool("mkfs.ext4", &["-q", "-F", "-m", "0", &image])
            && tool("mount", &["-o", "loop", &image, &at_text]);
        made.then(|| LoopDisk(at.to_owned()))
    }

    /// Freezes the file system: every write and sync blocks instead of failing.
    fn hang(&self) -> bool {
        tool("fsfreeze", &["-f", &self.0.display().to_string()])
    }

    fn go_on(&self) -> bool {
        tool("fsfreeze", &["-u", &self.0.display().to_string()])
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        self.go_on();
        tool("umount", &["-l", &self.0.display().to_string()]);
    }
}

/// Starts three nodes on loop devices. Returns `None` if mounting is not allowed.
///
/// The images lie in memory. On the machine's own disk, another program's writes could delay every
/// sync beyond `log.hung_ms`, and no node would be ready.
async fn with_loop_disks(dead_ms: u64) -> Option<(Fleet, Vec<LoopDisk>, SmallDisk)> {
    let plan = Plan::new(3, 1).set("log.hung_ms", 300);
    let mut fleet = Fleet::prepare(plan.set("log.dead_ms", dead_ms));
    let Some(images) = SmallDisk::mount(&fleet.dir().join("images"), 3 * 128) else {
        skip("the right to mount a tmpfs");
        return None;
    };
    let mut disks = Vec::new();
    for id in fleet.ids() {
        let at = fleet.dir().join(format!("disk-{id}"));
        let Some(disk) = LoopDisk::mount(&at, &images.0.join(format!("{id}.img"))) else {
            skip("the right to mount a loop device, and mkfs.ext4");
            return None;
        };
        fleet.set_on(id, "node.data_dir", at.join("data").display());
        disks.push(disk);
    }
    fleet.unite().await;
    Some((fleet, disks, images))
}

/// The leader's disk hangs. Covers hashicorp/raft #503.
#[tokio::test]
async fn leader_with_a_hung_disk_hands_over_and_still_answers() {
    let seed = seed();
    let Some((mut fleet, disks, _images)) = with_loop_disks(120_000).await else { return };
    fleet.put_units("ticket", 1_000_000).await;
    fleet.put_units("asked", 10).await;
    let buying = Buying::start("ticket", fleet.all_http(), 8, seed);
    buying.wait_grants(50).await;
    let leader = fleet.leader_of("ticket").await;
    let disk = &disks[leader - 1];
    if !disk.hang() {
        skip("the right to freeze a file system");
        return;
    }
    let hung = tokio::time::Instant::now();
    wait_for("somebody else leads", SOON, async || {
        let now = fleet.leader_of_shard(0).await.0;
        if now == leader { Err(format!("node {now} leads")) } else { Ok(()) }
    })
    .await;
    println!("another leader {:?} after the disk began to hang", hung.elapsed());
    buying.wait_grants(50).await;
    println!("grants again {:?} after it", hung.elapsed());
    let answer = wait_for("it says so", SOON, async || {
        match fleet.caller(leader).get("/readyz?verbose").await {
            Ok(ready) if ready.text.contains("the disk hangs") => Ok(ready),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(answer.status, 503);
    assert!(answer.text.contains("iostat"), "{}", answer.text);
    // The node responds promptly, with "nothing was taken" or with the new leader's answer.
    let body = json!({"quantity": 1, "buyer": "b"});
    let within = std::time::Duration::from_millis(1_000);
    let outcome = fleet.caller(leader).place_within("asked", "asked", &body, within).await;
    let outcome = outcome.expect("an answer, no hang");
    assert!(outcome.status == 503 || outcome.status / 100 == 2, "{outcome:?}");
    // The same key elsewhere is granted once.
    let other = fleet.others(leader)[0];
    let granted = fleet.place(other, "asked", "asked", &body).await;
    assert_eq!(granted.status / 100, 2, "{granted:?}");
    assert!(disk.go_on(), "it can be thawed");
    fleet.wait_ready().await;
    buying.wait_grants(50).await;
    let records = buying.finish().await;
    println!("{} holds; {:?}", records.kept.len(), records.problems);
    records.verify(&fleet, "ticket").await;
    drop(fleet);
    drop(disks);
}

/// An operator drains a node whose disk hangs, so the node must store a new roster. That write once
/// blocked the thread of the health watch, and the node neither handed over nor ended.
#[tokio::test]
async fn node_ends_although_its_hung_disk_blocks_the_write_of_a_new_roster() {
    let Some((fleet, disks, _images)) = with_loop_disks(5_000).await else { return };
    fleet.put_units("ticket", 10).await;
    let leader = fleet.leader_of("ticket").await;
    if !disks[leader - 1].hang() {
        skip("the right to freeze a file system");
        return;
    }
    let (node, url) = (leader.to_string(), fleet.url(fleet.others(leader)[0]));
    wait_for("the node is drained", SOON, async || {
        let drained = holdfast(&["node", "drain", &node, "--no-wait", "--url", &url]);
        if drained.code == Some(0) { Ok(()) } else { Err(drained.output()) }
    })
    .await;
    // The process cannot exit before its blocked threads return.
    wait_for("the node ends", SOON, async || {
        let log = fleet.stderr_of(leader);
        if log.contains("stopping: the node has failed") { Ok(()) } else { Err(log) }
    })
    .await;
}
