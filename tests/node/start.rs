//! A node whose directory was altered refuses to start, reports the remedy and changes nothing. It
//! opens no peer port, so it cannot vote.

#![cfg(not(feature = "sim"))]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use crate::node_parts::{adopt, eventually, free_address, offer, parts, spawner, upgrade};
use holdfast_ledger::{
    Command, Define, Definition, HoldRules, HomeRule, ItemName, NodeId, ShardId,
};
use holdfast_server::config::NodeConfig;
use holdfast_server::node::{NodeController, NodeHandle};
use holdfast_server::peer::{Address, Lane, LocalIdentity, Network, PeerId, PeerLimits};
use holdfast_server::routing::MemberSpec;
use holdfast_server::service::NodeApi;
use holdfast_server::shard::{Consistency, Hop, Outcome, Request, Statement};
use holdfast_server::storage::RealDisk;
use tempfile::TempDir;

/// A node's directory and configuration, which outlive its runs.
struct Place {
    dir: TempDir,
    config: NodeConfig,
}

impl Place {
    fn new() -> Place {
        let dir = TempDir::new().expect("a directory");
        let mut config = NodeConfig::for_test(PathBuf::from(dir.path()));
        config.cluster.shards = 1;
        config.log.ballast_bytes = 0;
        config.checkpoint.interval_ms = 100;
        config.peer.listen = free_address();
        config.validate().expect("a valid configuration");
        Place { dir, config }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn try_open(&self) -> Result<NodeHandle, String> {
        let parts = parts(Arc::new(RealDisk), &Arc::new(AtomicI64::new(0)));
        let opened = NodeController::open(self.config.clone(), parts, spawner()).await;
        opened.map(NodeHandle).map_err(|error| error.to_string())
    }

    async fn open(&self) -> NodeHandle {
        self.try_open().await.expect("it opens")
    }

    /// Creates a single-node cluster that has written, checkpointed and purged entries.
    async fn lived(cluster: &str) -> Place {
        let place = Place::new();
        let handle = place.open().await;
        let members = vec![adopt(&handle, cluster, 1).await];
        handle.begin(members).await.expect("it begins");
        upgrade(&handle).await;
        let mut number = 0;
        eventually("a purged log", async || {
            number += 1;
            define(&handle, &format!("item-{number}")).await;
            (handle.status().shards[0].purged.0 > 0).then_some(())
        })
        .await;
        handle.0.stop().await;
        place
    }

    /// Asserts that the node refuses to start, twice, with these phrases and without changing a
    /// file.
    async fn refuses(&self, expected: &[&str]) {
        let before = contents(self.dir.path());
        for _ in 0..2 {
            let error = self.try_open().await.map(drop).expect_err("it refuses to start");
            println!("{error}");
            for phrase in expected {
                assert!(error.contains(phrase), "{phrase:?} is not in {error:?}");
            }
            let peers = std::net::TcpStream::connect(self.config.peer.listen);
            assert!(peers.is_err(), "nobody can ask it for a vote");
        }
        let after = contents(self.dir.path());
        let changed: BTreeSet<_> =
            before.iter().filter(|(path, bytes)| after.get(*path) != Some(bytes)).collect();
        assert!(
            changed.is_empty(),
            "changed: {:?}",
            changed.iter().map(|c| c.0).collect::<Vec<_>>()
        );
        assert_eq!(before.len(), after.len(), "files came or went");
    }

    /// Asserts that the node starts, leads its shard and still has its data.
    async fn starts(&self) {
        let handle = self.open().await;
        // A new leader may not have applied its log yet.
        eventually("it serves what it had", async || {
            let shards = handle.status().shards;
            let all = shards.iter().all(|one| one.paused.is_none() && one.figures.items > 0);
            all.then_some(())
        })
        .await;
        handle.0.stop().await;
    }
}

/// Defines an item, retrying until it is answered.
async fn define(handle: &NodeHandle, item: &str) {
    let definition = Definition {
        rules: HoldRules { ttl_ms: 600_000, ..HoldRules::default() },
        ..Definition::default()
    };
    let define = Command::Define(Define {
        name: ItemName { tenant: "default".to_owned(), item: item.to_owned() },
        total: Some(100),
        regions: BTreeMap::new(),
        definition,
        if_revision: None,
        ..Define::default()
    });
    eventually("an answer", async || {
        let deadline = holdfast_server::runtime::now() + Duration::from_secs(5);
        let statement = Statement::from(define.clone());
        let (consistency, hop) = (Consistency::Leader, Hop::Forward);
        let answer = handle.ask(Request { statement, deadline, consistency, hop }).await.outcome;
        matches!(answer, Outcome::Answered(_)).then_some(())
    })
    .await;
}

/// Every file below a directory.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            let bytes = fs::read(&path).expect("a file");
            found.insert(path, bytes);
        }
    }
    found
}

fn copy_all(from: &Path, to: &Path) {
    for (path, bytes) in contents(from) {
        let to = to.join(path.strip_prefix(from).expect("it is in there"));
        fs::create_dir_all(to.parent().expect("a directory")).expect("it is made");
        fs::write(to, bytes).expect("it is written");
    }
}

/// A node reports its real disk size before it joins a cluster and after it leaves.
#[tokio::test]
async fn the_figures_of_the_disk_are_real_before_during_and_after_a_nodes_part() {
    let place = Place::new();
    let handle = place.open().await;
    let is_real = |when: &str| {
        let log = handle.status().log;
        let figures = (log.disk_total_bytes, log.disk_free_bytes, log.disk_floor_bytes);
        assert!(figures.0 > 0 && figures.1 > 0 && figures.2 > 0, "{when}: {figures:?}");
    };
    is_real("empty");
    let members = vec![adopt(&handle, "c1", 1).await];
    is_real("adopted");
    handle.begin(members).await.expect("it begins");
    is_real("running");
    handle.0.stop().await;
    is_real("stopped");
}

/// A joining machine must refuse a delayed adoption request. Otherwise it joins under one id and
/// runs under another.
#[tokio::test]
async fn machine_that_asks_to_join_accepts_no_other_identity() {
    let place = Place::new();
    let handle = place.open().await;
    assert!(handle.0.claim("hfj-1-00").expect("an empty machine may ask").is_some());
    let refused = handle
        .adopt(offer("c1", 4), HomeRule::Item)
        .await
        .expect_err("the cluster says which node it is");
    assert!(
        refused.contains("--join") && refused.contains("empty its data directory"),
        "{refused}"
    );
    assert!(!place.path("identity").exists());
    handle.0.stop().await;
}

#[tokio::test]
async fn peers_accept_votes_and_appends_from_no_other_pair_of_node_and_log() {
    let place = Place::new();
    let handle = place.open().await;
    let own = adopt(&handle, "c1", 1).await;
    let log_uuid = u128::from_str_radix(&own.log_uuid, 16).expect("hexadecimal").to_be_bytes();
    let second = MemberSpec {
        node: NodeId(2),
        log_uuid: "02".repeat(16),
        peer_addr: free_address().to_string(),
        ..own.clone()
    };
    handle.begin(vec![own.clone(), second]).await.expect("it begins");
    let lanes = [Lane::Vote, Lane::Append, Lane::Snapshot, Lane::Forward];
    let ask = async |cluster: u8, node: u64, log: u8, lane: Lane| {
        let id = PeerId { node: NodeId(node), log_uuid: [log; 16] };
        let caller =
            Network::tcp(LocalIdentity { cluster_id: [cluster; 16], id }, PeerLimits::default());
        let to = Address { node: NodeId(1), log_uuid, addr: own.peer_addr.clone() };
        let shard = (lane != Lane::Forward).then_some(ShardId(0));
        let link = caller.link(to, shard, lane);
        let deadline = holdfast_server::runtime::now() + Duration::from_secs(20);
        // No lane knows this kind of call, so an admitted peer gets an error or is disconnected.
        let answer = link.send(u16::MAX, Vec::new().into(), deadline).await;
        println!("cluster {cluster:x}, node {node}, log {log:x}, {lane:?}: {answer:?}");
        (caller.counters().dial_refusals, answer.err().map(|error| error.to_string()))
    };
    for lane in lanes {
        assert_eq!(ask(0xc1, 2, 2, lane).await.0, 0, "the member itself is let in: {lane:?}");
        for (cluster, node, log) in [(0xc1, 2, 3), (0xc1, 3, 2), (0xc1, 2, 0), (0xc2, 2, 2)] {
            let (refusals, message) = ask(cluster, node, log, lane).await;
            let message = message.expect("nobody answers a stranger");
            // A non-member may connect, but only to ask for its own status.
            let is_heard = cluster == 0xc1 && lane == Lane::Forward;
            let at_the_door = u64::from(!is_heard);
            assert_eq!(refusals, at_the_door, "node {node} with log {log} on {lane:?}: {message}");
            assert!(
                message.contains("no member") || message.contains("foreign cluster"),
                "{message}"
            );
        }
    }
    handle.0.stop().await;
}

/// A node that waited for the end of a lease would time this test out.
#[tokio::test]
async fn peer_port_is_open_once_a_new_or_restarted_node_has_started() {
    for (mut place, is_new) in [(Place::new(), true), (Place::lived("c1").await, false)] {
        place.config.raft.election_max_ms = 60_000;
        let started = tokio::time::timeout(Duration::from_secs(50), async {
            let handle = place.open().await;
            if is_new {
                handle.begin(vec![adopt(&handle, "c1", 1).await]).await.expect("it begins");
            }
            handle
        });
        let handle = started.await.expect("it has nothing to wait for");
        tokio::net::TcpStream::connect(place.config.peer.listen).await.expect("it listens");
        handle.0.stop().await;
    }
}

const NEVER_VOTES: [&str; 2] = ["it must not vote under this id", "docs/operating/nodes.md"];

#[tokio::test]
async fn a_byte_flipped_in_the_synced_log_keeps_the_node_from_starting() {
    let place = Place::lived("c1").await;
    let log = contents(&place.path("log"));
    // Damage the middle of the synced, acknowledged data.
    let used = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
    let mut segments = log.iter().filter(|(path, _)| path.extension().is_some_and(|e| e == "seg"));
    let (path, sound) = segments.find(|(_, bytes)| used(bytes) > 0).expect("a segment");
    let mut bytes = sound.clone();
    let middle = used(sound) / 2;
    let at = (middle..bytes.len()).find(|at| bytes[*at] != 0).expect("something stands there");
    bytes[at] ^= 0x10;
    fs::write(path, &bytes).expect("it is written");
    place.refuses(&NEVER_VOTES).await;
    fs::write(path, sound).expect("it is written");
    place.starts().await;
}

#[tokio::test]
async fn a_lost_log_keeps_the_node_from_starting() {
    let place = Place::lived("c1").await;
    fs::rename(place.path("log"), place.path("elsewhere")).expect("it is moved");
    place.refuses(&NEVER_VOTES).await;
    fs::create_dir(place.path("log")).expect("it is made");
    place.refuses(&NEVER_VOTES).await;
    fs::remove_dir(place.path("log")).expect("it is empty still");
    fs::rename(place.path("elsewhere"), place.path("log")).expect("it is moved back");
    place.starts().await;
}

#[tokio::test]
async fn a_log_of_another_node_keeps_the_node_from_starting() {
    let (place, other) = (Place::lived("c1").await, Place::lived("c1").await);
    fs::rename(place.path("log"), place.path("elsewhere")).expect("it is moved");
    copy_all(&other.path("log"), &place.path("log"));
    place.refuses(&NEVER_VOTES).await;
}

#[tokio::test]
async fn page_databases_of_another_cluster_keep_the_node_from_starting() {
    let (place, other) = (Place::lived("c1").await, Place::lived("c2").await);
    fs::rename(place.path("shard-0"), place.path("elsewhere")).expect("it is moved");
    copy_all(&other.path("shard-0"), &place.path("shard-0"));
    place.refuses(&["belongs elsewhere", "mixed up data directories"]).await;
    fs::remove_dir_all(place.path("shard-0")).expect("it goes");
    fs::rename(place.path("elsewhere"), place.path("shard-0")).expect("it is moved back");
    place.starts().await;
}

/// A node that took itself for empty could be founded again as a separate cluster.
#[tokio::test]
async fn a_node_that_lost_its_members_is_not_taken_for_a_new_one() {
    let place = Place::lived("c1").await;
    fs::rename(place.path("members"), place.path("elsewhere")).expect("it is moved");
    place.refuses(&["`members` is missing", "copy `members` from", "any other node"]).await;
    // The log alone also shows that the node is not new.
    fs::rename(place.path("shard-0"), place.path("pages")).expect("it is moved");
    place.refuses(&["`members` is missing"]).await;
    fs::rename(place.path("pages"), place.path("shard-0")).expect("it is moved back");
    fs::rename(place.path("elsewhere"), place.path("members")).expect("it is moved back");
    place.starts().await;
}

#[tokio::test]
async fn a_node_that_was_adopted_and_never_began_starts_and_may_begin() {
    let place = Place::new();
    let handle = place.open().await;
    let members = vec![adopt(&handle, "c1", 1).await];
    handle.0.stop().await;
    let handle = place.open().await;
    handle.begin(members).await.expect("it begins");
    upgrade(&handle).await;
    define(&handle, "shirt").await;
    handle.0.stop().await;
    place.starts().await;
}

/// The advice in the refusal depends on this.
#[tokio::test]
async fn the_members_file_is_the_same_on_every_node() {
    let places = [Place::new(), Place::new(), Place::new()];
    let (mut handles, mut members) = (Vec::new(), Vec::new());
    for (place, node) in places.iter().zip(1..) {
        let handle = place.open().await;
        members.push(adopt(&handle, "c1", node).await);
        handles.push(handle);
    }
    for (handle, turns) in handles.iter().zip(0..) {
        let mut members = members.clone();
        members.rotate_left(turns);
        handle.begin(members).await.expect("it begins");
    }
    let files: BTreeSet<_> =
        places.iter().map(|place| fs::read(place.path("members")).expect("a file")).collect();
    assert_eq!(files.len(), 1);
    for handle in handles {
        handle.0.stop().await;
    }
}
