//! Wiped, damaged, foreign and duplicated nodes stay out of the cluster and report the remedy.
//!
//! Covers these faults of other systems:
//! - A voter with an empty disk does not vote (databendlabs/openraft #1535).

use std::fs;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::harness::{self, Fleet, Plan, SOON, command, pass, wait_for};
use serde_json::json;

async fn place(fleet: &Fleet, node: usize, key: &str) -> harness::Answer {
    let body = json!({"quantity": 1, "buyer": key});
    let within = Duration::from_millis(500);
    fleet.caller(node).place_within("ticket", key, &body, within).await.expect("an answer")
}

pub(crate) async fn sell(fleet: &Fleet, node: usize, count: usize) {
    for n in 0..count {
        let key = format!("sold-by-{node}-{n}");
        wait_for("it sells", SOON, async || {
            let answer = place(fleet, node, &key).await;
            if answer.status < 300 { Ok(()) } else { Err(format!("{answer:?}")) }
        })
        .await;
    }
}

/// Checks that nothing is granted for well over an election timeout.
pub(crate) async fn no_quorum_comes_about(fleet: &Fleet, node: usize) {
    for n in 0..20 {
        let answer = place(fleet, node, &format!("never-{n}")).await;
        assert!(answer.status == 503 || answer.status == 504, "{answer:?}");
        pass(Duration::from_millis(100)).await;
    }
    let view = fleet.view(node).await.expect("it answers");
    assert!(view.shards.iter().all(|shard| shard.paused.is_some()), "{view:?}");
}

/// Only the log was deleted. Covers databendlabs/openraft #1535.
#[tokio::test]
async fn node_whose_log_is_gone_does_not_start_and_names_the_page_that_helps() {
    let mut fleet = Fleet::start(Plan::new(3, 2).by_item()).await;
    fleet.put_units("ticket", 1_000).await;
    sell(&fleet, 1, 20).await;
    fleet.kill(3);
    fs::remove_dir_all(fleet.data_dir(3).join("log")).expect("the log goes");
    let (status, output) = fleet.start_refused(3).await;
    assert!(!status.success(), "{output}");
    assert!(output.contains("docs/operating/nodes.md"), "{output}");
    assert!(!output.contains("panicked"), "{output}");
    // The first attempt must leave nothing behind that lets the second succeed.
    let (status, output) = fleet.start_refused(3).await;
    assert!(!status.success() && output.contains("docs/operating/nodes.md"), "{output}");
    sell(&fleet, 2, 20).await;
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 40);
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<_> = fs::read_dir(dir)
        .expect("the log's directory")
        .map(|entry| entry.expect("the log's directory").path())
        .filter(|path| path.metadata().is_ok_and(|m| m.len() >= 1 << 20))
        .collect();
    found.sort();
    assert!(!found.is_empty(), "no segment in {}", dir.display());
    found
}

/// Flips a bit in the middle of a segment's written frames.
fn damage(path: &Path) {
    let mut file = fs::File::options().read(true).write(true).open(path).expect("a segment");
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).expect("it can be read");
    let used = bytes.iter().rposition(|byte| *byte != 0).expect("something was written");
    let at = (used / 2..used).find(|at| bytes[*at] != 0).expect("something stands there");
    file.seek(SeekFrom::Start(at as u64)).expect("within the file");
    file.write_all(&[bytes[at] ^ 0x10]).expect("it can be written");
    file.sync_all().expect("it can be synced");
}

/// A byte of the synced log flipped at rest, and a segment cut short.
#[tokio::test]
async fn node_whose_log_is_damaged_does_not_start_and_the_others_go_on() {
    let mut fleet = Fleet::start(Plan::new(3, 2).by_item()).await;
    fleet.put_units("ticket", 1_000).await;
    sell(&fleet, 1, 50).await;
    fleet.settle().await;
    fleet.kill(3);
    let log = fleet.data_dir(3).join("log");
    let first = segments(&log).remove(0);
    let sound = fs::read(&first).expect("a segment");
    damage(&first);
    let (status, output) = fleet.start_refused(3).await;
    assert!(!status.success(), "{output}");
    assert!(output.contains("docs/operating/nodes.md"), "{output}");
    assert!(!output.contains("panicked"), "{output}");
    fs::write(&first, &sound[..sound.len() / 64]).expect("cut short");
    let (status, output) = fleet.start_refused(3).await;
    assert!(!status.success() && output.contains("docs/operating/nodes.md"), "{output}");
    sell(&fleet, 2, 10).await;
    // With its file restored, the node rejoins.
    fs::write(&first, &sound).expect("put back");
    fleet.start_node(3);
    fleet.wait_ready().await;
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 60);
}

/// A foreign node runs at a member's address, and one member's data at another member's address.
#[tokio::test]
async fn node_of_another_cluster_is_not_let_in() {
    let mut fleet = Fleet::start_empty(Plan::new(4, 1)).await;
    let urls = |ids: &[usize]| ids.iter().map(|id| fleet.url(*id)).collect::<Vec<_>>().join(",");
    for (name, nodes) in [("ours", urls(&[1, 2, 3])), ("theirs", urls(&[4]))] {
        let plan = fleet.dir().join(name).display().to_string();
        let init = ["cluster", "init", "--nodes", &nodes, "--shards", "1", "--plan", &plan];
        let made = harness::finish(command(&init).env("HOLDFAST_URL", &nodes));
        assert_eq!(made.code, Some(0), "{}", made.output());
    }
    fleet.put_units("ticket", 1_000).await;
    sell(&fleet, 1, 10).await;
    fleet.kill_all(&[3, 4]);
    // The foreign node takes node 3's address.
    let place = fleet.peer(3);
    fleet.set_on(4, "peer.listen", place);
    fleet.start_node(4);
    fleet.wait_up(4).await;
    sell(&fleet, 2, 10).await;
    let stranger = fleet.read(4, "/v1/items/ticket?consistency=local").await;
    assert_eq!(stranger.status, 404, "it was told nothing: {stranger:?}");
    fleet.kill(1);
    no_quorum_comes_about(&fleet, 2).await;
    fleet.start_node(1);
    fleet.kill(4);
    fleet.start_node(3);
    fleet.wait_ready().await;
    sell(&fleet, 3, 10).await;
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 30);
}

#[tokio::test]
async fn second_process_on_a_data_directory_is_turned_away() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let data = format!("node.data_dir={}", fleet.data_dir(1).display());
    let set =
        ["--set", &data, "--set", "http.listen=127.0.0.1:0", "--set", "peer.listen=127.0.0.1:0"];
    let mut line = vec!["serve"];
    line.extend(set);
    let second = command(&line).output().expect("the binary runs");
    let output = String::from_utf8_lossy(&second.stderr).into_owned();
    assert!(!second.status.success(), "{output}");
    assert!(output.contains("another process"), "{output}");
    fleet.put_units("ticket", 5).await;
    sell(&fleet, 1, 5).await;
}

/// A copied data directory must not displace its running original. The copy lacks changes that the
/// original acknowledged, so units could be sold twice.
#[tokio::test]
async fn copy_of_a_node_takes_no_part_beside_it_whichever_came_first() {
    let mut fleet = Fleet::start(Plan::new(3, 4).by_item().spares(1)).await;
    fleet.put_units("ticket", 100).await;
    sell(&fleet, 1, 10).await;
    fleet.kill(3);
    let (original, copy) = (fleet.data_dir(3), fleet.data_dir(4));
    harness::copy_dir(&original, &copy);
    let runs = [3, 4].map(|id| format!("node 3 runs already, at {}", fleet.peer(id)));
    fleet.start_node(3);
    fleet.wait_ready().await;
    let (status, output) = fleet.start_refused(4).await;
    assert!(!status.success() && output.contains(&runs[0]), "{output}");
    // While the original is down, the copy counts as the same node at a new address. It is
    // taken again, because it must have every entry that the original has acknowledged since.
    fleet.kill(3);
    fs::remove_dir_all(&copy).expect("the first copy goes");
    harness::copy_dir(&original, &copy);
    fleet.start_node(4);
    fleet.wait_ready().await;
    fleet.kill(2);
    sell(&fleet, 4, 10).await;
    let (status, output) = fleet.start_refused(3).await;
    assert!(!status.success() && output.contains(&runs[1]), "{output}");
    // With no peer to ask, the original starts, and stops as soon as it learns of the copy.
    fleet.kill(1);
    fleet.start_node(3);
    fleet.wait_up(3).await;
    fleet.start_node(1);
    wait_for("the first one ends its part", SOON, async || {
        let answer = fleet.caller(3).get("/readyz").await.map_err(|lost| format!("{lost:?}"))?;
        // The copy has run ahead, so a witness may be quicker than the search for it.
        if answer.text.contains(&runs[1]) || answer.text.contains("has lost writes") {
            Ok(())
        } else {
            Err(answer.text)
        }
    })
    .await;
    fleet.kill(3);
    fleet.start_node(2);
    fleet.wait_ready().await;
    sell(&fleet, 2, 10).await;
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 30);
}

/// The same command again changes nothing. Covers databendlabs/openraft #1535.
#[tokio::test]
async fn cluster_init_on_a_living_cluster_changes_nothing() {
    let fleet = Fleet::start(Plan::new(3, 2).by_item().calm()).await;
    fleet.put_units("ticket", 100).await;
    sell(&fleet, 1, 10).await;
    let before = fleet.view(1).await.expect("it answers").cluster_id;
    let again = fleet.init("another-plan.json");
    assert_eq!(again.code, Some(0), "{}", again.output());
    assert!(again.output().contains(before.as_deref().expect("a cluster")), "{}", again.output());
    // Two of the three, and another number of shards: still no second cluster.
    let plan = fleet.dir().join("third").display().to_string();
    let some = [fleet.url(1), fleet.url(2)].join(",");
    let init = ["cluster", "init", "--nodes", &some, "--shards", "1", "--plan", &plan];
    harness::finish(command(&init).env("HOLDFAST_URL", fleet.url(1)));
    for id in fleet.running() {
        let view = fleet.view(id).await.expect("it answers");
        assert_eq!((view.cluster_id.clone(), view.shards.len()), (before.clone(), 2), "{view:?}");
    }
    sell(&fleet, 3, 10).await;
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 20);
}

/// An interrupted `cluster init` leaves its plan file. Rerunning it after two disks were lost must
/// not found a second cluster with the same id, which could sell the last unit twice.
#[tokio::test]
async fn old_plan_does_not_found_a_second_cluster_beside_the_survivor() {
    let mut fleet = Fleet::start_empty(Plan::new(3, 1)).await;
    let settings = json!({"shards": 1, "tag_key": "0f".repeat(16), "slots": 256, "sweep_max": 512,
        "receipt_retention_ms": 86_400_000, "sold_retention_ms": 7_776_000_000_u64});
    let nodes: Vec<_> = (1..=3).map(|id| fleet.url(id)).collect();
    let plan = json!({"cluster_id": "ab".repeat(16), "nodes": nodes, "settings": settings,
        "homes": "tenant"});
    let file = fleet.dir().join("plan");
    let leave_plan = || fs::write(&file, plan.to_string()).expect("written");
    leave_plan();
    let made = fleet.init("plan");
    assert_eq!(made.code, Some(0), "{}", made.output());
    fleet.put_units("ticket", 5).await;
    sell(&fleet, 1, 5).await;
    fleet.kill_all(&[1, 2]);
    for id in [1, 2] {
        fs::remove_dir_all(fleet.data_dir(id)).expect("the disk is lost");
        fleet.start_node(id);
        fleet.wait_up(id).await;
    }
    leave_plan();
    let again = fleet.init("plan");
    assert_eq!(again.code, Some(2), "{}", again.output());
    assert!(again.output().contains("Nothing was founded"), "{}", again.output());
    for id in [1, 2] {
        let answer = place(&fleet, id, "the last unit").await;
        assert_eq!(answer.status, 503, "{answer:?}");
    }
}

/// If `cluster init` times out, the node's start must continue without its caller.
#[tokio::test]
async fn node_begins_though_its_caller_goes_away() {
    let mut fleet = Fleet::start_empty(Plan::new(1, 4).by_item()).await;
    let settings = json!({"shards": 4, "tag_key": "0f".repeat(16), "slots": 256, "sweep_max": 512,
        "receipt_retention_ms": 86_400_000, "sold_retention_ms": 7_776_000_000_u64});
    let offer = json!({"cluster_id": "ab".repeat(16), "node": 1, "settings": settings});
    let adopted = fleet.caller(1).post("/admin/v1/adopt", "k", &offer).await.expect("an answer");
    assert_eq!(adopted.status, 200, "{adopted:?}");
    let own = json!({"node": 1, "log_uuid": adopted.body["log_uuid"], "region": "default",
        "peer_addr": fleet.peer(1).to_string(), "http_addr": fleet.http(1).to_string()});
    let members = json!({"members": [own]});
    let mut caller = fleet.caller(1);
    caller.write("POST", "/admin/v1/begin", &[], Some(&members)).await.expect("sent");
    // The node has read the request by the time it answers another.
    assert_eq!(fleet.caller(1).get("/livez").await.expect("an answer").status, 200);
    drop(caller);
    fleet.upgrade().await;
    fleet.put_units("ticket", 5).await;
    sell(&fleet, 1, 5).await;
}

/// Members start one by one. A candidate whose peers were not listening yet retries as soon as they
/// are.
#[tokio::test]
async fn new_cluster_is_led_without_waiting_for_an_election_timeout() {
    let timeout = Duration::from_secs(45);
    let plan = Plan::new(3, 4)
        .by_item()
        .set("raft.election_min_ms", timeout.as_millis())
        .set("raft.election_max_ms", 50_000)
        .set("raft.pause_after_ms", 40_000);
    // `prepare` may wait for other tests.
    let mut fleet = Fleet::prepare(plan);
    let from = std::time::Instant::now();
    fleet.unite().await;
    assert!(from.elapsed() < timeout, "{:?}", from.elapsed());
    fleet.put_item("ticket", &json!({"total": 9})).await;
    sell(&fleet, 1, 1).await;
}

/// A cloned machine has the original's configuration, so it advertises the original's address.
#[tokio::test]
async fn copy_that_advertises_the_address_of_its_original_does_not_start() {
    let mut fleet = Fleet::start(Plan::new(1, 1).spares(1)).await;
    fleet.kill(1);
    harness::copy_dir(&fleet.data_dir(1), &fleet.data_dir(2));
    fleet.start_node(1);
    fleet.wait_ready().await;
    let original = fleet.peer(1);
    fleet.set_on(2, "peer.advertise", original);
    let (status, output) = fleet.start_refused(2).await;
    assert!(!status.success() && output.contains("node 1 runs already"), "{output}");
}
