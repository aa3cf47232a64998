//! A node's response to wrong clocks, failing disks and a corrupted ledger, with whole nodes in one
//! process.
//!
//! Covers these faults of other systems:
//! - A leader with a hung disk hands over (hashicorp/raft #503).
//! - A clock set back freezes nothing (etcd-io/etcd #12291).

#![cfg(not(feature = "sim"))]
// These tests expect one variant and treat all others alike, including future ones.
#![allow(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use crate::node_parts::{adopt, eventually, free_address, parts, spawner, upgrade};
use holdfast_ledger::{
    Answer, Command, Define, Definition, Found, HoldId, HoldRules, HoldState, HoldView, ItemName,
    Place, Query,
};
use holdfast_server::config::NodeConfig;
use holdfast_server::node::{NodeController, NodeHandle};
use holdfast_server::runtime::timeout;
use holdfast_server::service::{NodeApi, NodeStatus};
use holdfast_server::shard::{Consistency, Hop, Outcome, Request, Role, Statement};
use holdfast_server::storage::{Disk, DiskFault, RealDisk, SimDisk};
use tempfile::TempDir;

const EXITS_WITHIN: Duration = Duration::from_secs(60);

struct TestNode {
    handle: NodeHandle,
    /// Its wall clock minus the machine's, in ms.
    clock: Arc<AtomicI64>,
    disk: SimDisk,
}

struct Cluster {
    nodes: Vec<TestNode>,
    _dirs: Vec<TempDir>,
}

#[derive(Clone, Copy)]
struct Plan {
    nodes: u64,
    /// The logs are on simulated disks.
    simulated_disks: bool,
    tune: fn(&mut NodeConfig),
}

impl Plan {
    async fn start(self) -> Cluster {
        let (mut nodes, mut dirs, mut members) = (Vec::new(), Vec::new(), Vec::new());
        for node in 1..=self.nodes {
            let dir = TempDir::new().expect("a directory");
            let (clock, disk) = (Arc::new(AtomicI64::new(0)), SimDisk::new());
            let real: Arc<dyn Disk> = Arc::new(RealDisk);
            let parts = parts(if self.simulated_disks { disk.mount() } else { real }, &clock);
            let mut config = NodeConfig::for_test(PathBuf::from(dir.path()));
            config.cluster.shards = 1;
            config.peer.listen = free_address();
            // Every node of this test runs on one thread, and other tests run beside it.
            config.raft.heartbeat_ms = 50;
            config.raft.election_min_ms = 600;
            config.raft.election_max_ms = 1_200;
            config.raft.pause_after_ms = 1_000;
            (config.log.hung_ms, config.log.dead_ms) = (60_000, 120_000);
            (self.tune)(&mut config);
            config.validate().expect("a valid configuration");
            let controller =
                NodeController::open(config, parts, spawner()).await.expect("it opens");
            let handle = NodeHandle(controller);
            members.push(adopt(&handle, "c0", node).await);
            nodes.push(TestNode { handle, clock, disk });
            dirs.push(dir);
        }
        let begun = nodes.iter().map(|node| node.handle.begin(members.clone()));
        for begun in futures_util::future::join_all(begun).await {
            begun.expect("it begins");
        }
        let cluster = Cluster { nodes, _dirs: dirs };
        upgrade(&cluster.nodes[cluster.leader().await].handle).await;
        cluster
    }
}

fn show() -> ItemName {
    ItemName { tenant: "default".to_owned(), item: "show".to_owned() }
}

impl Cluster {
    fn status(&self, node: usize) -> NodeStatus {
        self.nodes[node].handle.status()
    }

    /// Returns which node leads and may answer.
    fn leader_now(&self) -> Option<usize> {
        (0..self.nodes.len()).find(|node| {
            let status = self.status(*node);
            let shard = status.shards.first();
            shard.is_some_and(|shard| shard.role == Role::Leader && shard.paused.is_none())
        })
    }

    async fn leader(&self) -> usize {
        eventually("a leader", async || self.leader_now()).await
    }

    async fn ask(&self, node: usize, statement: Statement) -> Outcome {
        let deadline = holdfast_server::runtime::now() + Duration::from_secs(5);
        let (consistency, hop) = (Consistency::Leader, Hop::Forward);
        self.nodes[node].handle.ask(Request { statement, deadline, consistency, hop }).await.outcome
    }

    /// Submits a command, retrying pauses with the same key.
    async fn answer(&self, node: usize, command: Command) -> Answer {
        eventually("an answer", async || {
            match self.ask(node, Statement::from(command.clone())).await {
                Outcome::Answered(answer) => Some(answer),
                other => {
                    let status = self.status(node);
                    println!("{other:?}, stopped: {:?}, {:?}", status.stopped, status.log);
                    None
                }
            }
        })
        .await
    }

    async fn open_item(&self) {
        let definition = Definition {
            rules: HoldRules { ttl_ms: 600_000, ..HoldRules::default() },
            ..Definition::default()
        };
        let define = Command::Define(Define {
            name: show(),
            total: Some(100_000),
            regions: BTreeMap::new(),
            definition,
            if_revision: None,
            ..Define::default()
        });
        let answer = self.answer(0, define).await;
        assert!(matches!(answer, Answer::Item { .. }), "{answer:?}");
    }

    async fn place(&self, node: usize, key: &str, ttl_ms: u64) -> HoldView {
        let command = placing(key, ttl_ms);
        match self.answer(node, command.clone()).await.expanded_for(&command) {
            Answer::Hold { hold, .. } => *hold,
            other => panic!("{key}: {other:?}"),
        }
    }

    async fn hold(&self, node: usize, id: HoldId) -> HoldView {
        eventually("a read of the hold", async || {
            let query = Query::Hold { id, tenant: "default".to_owned() };
            match self.ask(node, Statement::query(query, None)).await {
                Outcome::Found(Found::Hold(hold)) => Some(*hold),
                _ => None,
            }
        })
        .await
    }
}

fn placing(key: &str, ttl_ms: u64) -> Command {
    Command::Place(Place {
        name: show(),
        key: key.to_owned(),
        quantity: 1,
        ttl_ms: Some(ttl_ms),
        ..Place::default()
    })
}

/// Covers etcd-io/etcd #12291.
#[tokio::test]
async fn a_wild_clock_on_the_leader_neither_expires_nor_freezes_holds() {
    let cluster = Plan { nodes: 3, simulated_disks: false, tune: |_| {} }.start().await;
    cluster.open_item().await;
    let hour = 3_600_000;
    for wild in [hour, -hour] {
        let leader = cluster.leader().await;
        let long = cluster.place(leader, &format!("long {wild}"), 600_000).await;
        let short = cluster.place(leader, &format!("short {wild}"), 2_000).await;
        cluster.nodes[leader].clock.store(wild, Ordering::Relaxed);
        let heir = eventually("another leader", async || {
            cluster.leader_now().filter(|other| *other != leader)
        })
        .await;
        let status = cluster.status(leader);
        assert!(status.clocks.wild, "{:?}", status.clocks);
        assert!(status.abstains.is_some());
        assert_eq!(cluster.hold(heir, long.id).await.state, HoldState::Held);
        eventually("the short hold's end", async || {
            let hold = cluster.hold(heir, short.id).await;
            (hold.state == HoldState::Expired).then_some(())
        })
        .await;
        let long = cluster.hold(heir, long.id).await;
        assert_eq!(long.state, HoldState::Held);
        let passed = long.now.0 - long.placed_at.0;
        assert!(passed < 120_000, "{passed} ms of ledger time");
        cluster.nodes[leader].clock.store(0, Ordering::Relaxed);
        eventually("it stands again", async || {
            let status = cluster.status(leader);
            (!status.clocks.wild && status.abstains.is_none()).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_tampered_follower_is_found_and_built_anew() {
    tampered(false).await;
}

#[tokio::test]
async fn a_tampered_leader_hands_over_and_is_built_anew() {
    tampered(true).await;
}

async fn tampered(leads: bool) {
    // Frequent checkpoints purge the log, so the repair needs a peer's checkpoint.
    let tune = |config: &mut NodeConfig| config.checkpoint.interval_ms = 200;
    let cluster = Plan { nodes: 3, simulated_disks: false, tune }.start().await;
    cluster.open_item().await;
    let leader = cluster.leader().await;
    for key in 0..5 {
        cluster.place(leader, &format!("before {key}"), 600_000).await;
    }
    let mut key = 0;
    eventually("a purged log on every node", async || {
        key += 1;
        cluster.place(leader, &format!("more {key}"), 600_000).await;
        (0..3).all(|node| cluster.status(node).shards[0].purged.0 > 0).then_some(())
    })
    .await;
    let victim = if leads { cluster.leader().await } else { (cluster.leader().await + 1) % 3 };
    cluster.nodes[victim]
        .handle
        .0
        .corrupt_for_test(0, |ledger| ledger.corrupt_for_test(&show(), 9));
    let mut key = 0;
    eventually("it is built anew", async || {
        key += 1;
        // A corrupted leader's answer is unpredictable: its ledger may have detected the damage.
        let statement = Statement::from(placing(&format!("after {key}"), 600_000));
        drop(cluster.ask((victim + 1) % 3, statement).await);
        let digests = &cluster.status(victim).shards[0].digests;
        (digests.rebuilt == 1 && digests.trouble.is_none()).then_some(())
    })
    .await;
    let alike = eventually("all replicas alike at one index", async || {
        let shards: Vec<_> = (0..3).map(|node| cluster.status(node).shards[0].clone()).collect();
        let same = shards
            .iter()
            .all(|shard| shard.applied == shards[0].applied && shard.digest == shards[0].digest);
        same.then_some(shards)
    })
    .await;
    assert!(
        alike.iter().all(|shard| shard.figures.units_available == alike[0].figures.units_available)
    );
    assert!(alike.iter().map(|shard| shard.digests.mismatches).sum::<u64>() > 0);
    cluster.place(cluster.leader().await, "after the rebuild", 600_000).await;
    eventually("the rebuilt node serves the events of a sound one", async || {
        let own = get(&cluster.nodes[victim].handle, "/v1/events?limit=2000").await;
        let sound = get(&cluster.nodes[(victim + 1) % 3].handle, "/v1/events?limit=2000").await;
        (own == sound && own.contains("hold.placed")).then_some(())
    })
    .await;
    let metrics = get(&cluster.nodes[victim].handle, "/metrics").await;
    assert!(metrics.contains("events_discards_total{shard=\"0\"} 1"), "{metrics}");
}

/// Returns the body of a node's response.
async fn get(node: &NodeHandle, path: &str) -> String {
    use holdfast_server::http::{HttpState, Limits, router};
    let router = router(&HttpState::of_node(Arc::new(node.clone()), Limits::default()));
    let request = http::Request::get(path).header("holdfast-tenant", show().tenant);
    let request = request.body(axum::body::Body::empty()).expect("a request");
    let Ok(response) = tower::ServiceExt::oneshot(router, request).await;
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    String::from_utf8_lossy(&body).into_owned()
}

#[tokio::test]
async fn replicas_of_which_no_majority_is_alike_pause_their_shard() {
    let cluster = Plan { nodes: 3, simulated_disks: false, tune: |_| {} }.start().await;
    cluster.open_item().await;
    cluster.place(0, "one that will be due", 600_000).await;
    eventually("the pause", async || {
        // Repeat the corruption, because a comparison between the two writes would repair each
        // replica separately.
        for (node, units) in [(0, 1), (1, 1 << 20)] {
            let handle = &cluster.nodes[node].handle;
            handle.0.corrupt_for_test(0, |ledger| ledger.corrupt_for_test(&show(), units));
        }
        (0..3).find(|node| {
            let shard = &cluster.status(*node).shards[0];
            let paused = shard.paused.map(|reason| reason.word());
            shard.digests.trouble.is_some() && paused == Some("invariant")
        })
    })
    .await;
}

/// Covers hashicorp/raft #503.
#[tokio::test]
async fn a_leader_with_a_hung_disk_hands_over_and_in_the_end_stops() {
    let tune = |config: &mut NodeConfig| {
        config.log.hung_ms = 200;
        config.log.dead_ms = 8_000;
    };
    let cluster = Plan { nodes: 3, simulated_disks: true, tune }.start().await;
    cluster.open_item().await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].disk.set_hung(true);
    let other = (leader + 1) % 3;
    let mut key = 0;
    let heir = eventually("another leader", async || {
        key += 1;
        let answer = cluster.ask(other, Statement::from(placing(&format!("{key}"), 600_000)));
        drop(answer.await);
        cluster.leader_now().filter(|heir| *heir != leader)
    })
    .await;
    cluster.place(heir, "after", 600_000).await;
    let ended = cluster.nodes[leader].handle.0.ended();
    let end = eventually("its end", async || ended.borrow().clone()).await;
    assert!(end.is_fatal, "{end:?}");
    assert!(cluster.status(leader).stopped.is_some());
    cluster.place(heir, "after its end", 600_000).await;
    // The disk's thread must end before the process can.
    cluster.nodes[leader].disk.set_hung(false);
}

#[tokio::test]
async fn a_failed_sync_ends_the_nodes_part_and_loses_nothing_that_was_acknowledged() {
    let cluster = Plan { nodes: 3, simulated_disks: true, tune: |_| {} }.start().await;
    cluster.open_item().await;
    let leader = cluster.leader().await;
    let mut granted = Vec::new();
    for key in 0..20 {
        granted.push(cluster.place(leader, &format!("before {key}"), 600_000).await.id);
    }
    cluster.nodes[leader].disk.fail_sync(1, DiskFault::Io);
    let other = (leader + 1) % 3;
    let mut key = 0;
    let why = eventually("the end of its part", async || {
        key += 1;
        let statement = Statement::from(placing(&format!("during {key}"), 600_000));
        if let Outcome::Answered(Answer::Placed(placed)) = cluster.ask(other, statement).await {
            granted.push(placed.id);
        }
        cluster.status(leader).stopped
    })
    .await;
    assert!(why.contains("log"), "{why}");
    let status = cluster.status(leader);
    assert!(status.log.failed.is_some());
    let ended = cluster.nodes[leader].handle.0.ended();
    let end = eventually("its end is reported", async || ended.borrow().clone()).await;
    assert!(!end.is_fatal, "the process goes on to say why");
    for hold in granted {
        assert_eq!(cluster.hold(other, hold).await.state, HoldState::Held);
    }
    cluster.place(other, "after", 600_000).await;
    let failed = timeout(EXITS_WITHIN, cluster.nodes[leader].handle.0.failed()).await;
    assert_eq!(failed.expect("the process is asked to exit").why, why);
}

#[tokio::test]
async fn node_that_cannot_open_its_shards_at_init_asks_the_process_to_exit() {
    let dir = TempDir::new().expect("a directory");
    let mut parts = parts(Arc::new(RealDisk), &Arc::default());
    parts.pages = Arc::new(|_, _| Err(std::io::Error::other("no pages")));
    let controller = NodeController::open(NodeConfig::for_test(dir.path()), parts, spawner()).await;
    let handle = NodeHandle(controller.expect("an empty node opens"));
    let members = vec![adopt(&handle, "c0", 1).await];
    handle.begin(members).await.expect_err("its shard does not open");
    let end = timeout(EXITS_WITHIN, handle.0.failed()).await.expect("the process is asked to exit");
    assert!(end.is_fatal && end.why.contains("no pages"), "{end:?}");
}

#[tokio::test]
async fn a_full_disk_sheds_placements_until_there_is_room_again() {
    let tune = |config: &mut NodeConfig| config.log.ballast_bytes = 2 << 20;
    let cluster = Plan { nodes: 1, simulated_disks: true, tune }.start().await;
    cluster.open_item().await;
    let hold = cluster.place(0, "before", 600_000).await;
    let disk = &cluster.nodes[0].disk;
    eventually("the ballast", async || {
        disk.files().iter().any(|file| file.ends_with("ballast")).then_some(())
    })
    .await;
    disk.set_capacity(Some(disk.used_bytes() + (3 << 20)));
    eventually("it is full", async || cluster.status(0).log.disk_full.then_some(())).await;
    let shed = cluster.ask(0, Statement::from(placing("during", 600_000))).await;
    assert_eq!(shed, Outcome::Overloaded);
    let confirm = Command::Confirm(holdfast_ledger::Confirm {
        units: None,
        hold: hold.id,
        tenant: "default".to_owned(),
        key: "paid".to_owned(),
        quantity: None,
        reacquire: false,
        reference: None,
    });
    let sold = cluster.answer(0, confirm).await;
    assert!(matches!(sold, Answer::Hold { .. }), "what is held can be paid for: {sold:?}");
    eventually("the ballast is given up", async || {
        cluster.status(0).log.ballast_released.then_some(())
    })
    .await;
    disk.set_capacity(None);
    cluster.place(0, "after", 600_000).await;
    eventually("the ballast is back", async || {
        (!cluster.status(0).log.ballast_released).then_some(())
    })
    .await;
    assert!(!cluster.status(0).log.disk_full);
}

#[tokio::test]
async fn wait_for_a_replica_ends_with_its_entry_its_deadline_or_its_node() {
    use holdfast_ledger::{CommitPoint, LeaderId, LogIndex, ShardId};
    use holdfast_server::service as engine;
    const LONG: Duration = Duration::from_secs(3_600);

    let cluster = Plan { nodes: 3, simulated_disks: true, tune: |_| {} }.start().await;
    cluster.open_item().await;
    let leader = cluster.leader().await;
    let (follower, shard) = (&cluster.nodes[(leader + 1) % 3].handle, ShardId(0));
    let wait = |shard, index, limit| {
        let commit = CommitPoint { shard, leader: LeaderId::default(), index: LogIndex(index) };
        let deadline = holdfast_server::runtime::now() + limit;
        timeout(EXITS_WITHIN, engine::NodeApi::wait_for_replica(follower, commit, deadline))
    };
    let mut next = 0;
    cluster.nodes[leader].handle.read_replica(shard, &mut |_, applied| next = applied.0 + 1);

    let (reached, _) = tokio::join!(wait(shard, next, LONG), cluster.place(leader, "k", 600_000));
    assert_eq!(reached.ok(), Some(true));
    follower.read_replica(shard, &mut |_, applied| assert!(applied.0 >= next));
    assert_eq!(wait(shard, next, Duration::ZERO).await.ok(), Some(true), "it is applied already");
    assert_eq!(wait(shard, u64::MAX, Duration::from_millis(30)).await.ok(), Some(false));
    assert_eq!(wait(ShardId(9), 1, LONG).await.ok(), Some(false), "there is no such replica");
    let (reached, ()) = tokio::join!(wait(shard, u64::MAX, LONG), follower.0.stop());
    assert_eq!(reached.ok(), Some(false), "the node has stopped");
}
