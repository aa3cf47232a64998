//! The last released build beside today's: a cluster is upgraded, downgraded and upgraded again,
//! one node at a time, and sells throughout.
//!
//! `make test-released` builds the released binary and names it in `HOLDFAST_RELEASED_BINARY`.

mod checkout;
mod homes;
pub(crate) mod migration;
mod orders;
mod rolling;
mod securing;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{Clock, Fleet, SOON, binary, wait_for};
use crate::workload::{self, SHARDS, Workload};

/// The features that each leading build must grant in each phase.
const SALES: &[&str] = &[
    "hold with best seats",
    "cart with seats",
    "cart across shards",
    "confirm of a cart",
    "wait in the list",
    "offer",
    "hold with a draw",
    "hold with a bundle",
    "successor",
    "ship",
];
const VERBS_PER_ROUND: usize = 2;
/// The most attempts to sell without an election.
const ATTEMPTS_MAX: usize = 10;
const INSTALLED: &str = "a checkpoint of a peer was installed";
/// The cluster mends such a replica by itself, after which its digest is equal again.
const DIFFERS: &str = "a replica differs from a majority";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Build {
    Released,
    Today,
}

impl Build {
    fn binary(self) -> PathBuf {
        match self {
            Build::Today => binary(),
            Build::Released => std::env::var_os("HOLDFAST_RELEASED_BINARY")
                .expect("HOLDFAST_RELEASED_BINARY is not set: run `make test-released`")
                .into(),
        }
    }

    /// Returns the build's version and commit.
    fn version(self) -> String {
        let output = Command::new(self.binary()).arg("--version").output();
        String::from_utf8(output.expect("the binary runs").stdout).expect("text")
    }
}

/// A cluster of both builds, and its workload.
struct MixedCluster {
    fleet: Fleet,
    workload: Workload,
    /// The build of each node.
    builds: [Build; 3],
    /// For each node, the end of each shard's log when it got its build.
    first_indexes: [Vec<u64>; 3],
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn released_and_todays_nodes_sell_together_through_upgrades_and_downgrades() {
    let builds = [Build::Released, Build::Today];
    let [released, today] = builds.map(|build| fs::read(build.binary()).expect("a binary"));
    assert!(released != today, "both builds are the same file");
    let [released, today] = builds.map(Build::version);
    println!("released: {released}today: {today}");
    assert_ne!(released, today, "both builds are of the same commit");

    let fleet = Fleet::prepare(workload::plan().set("checkpoint.interval_ms", 2_000));
    let mut cluster = Box::pin(MixedCluster::found(fleet, [Build::Released; 3])).await;
    let founded = cluster.schema().await["active"].clone();
    Box::pin(cluster.sell()).await;
    for build in [Build::Today, Build::Released] {
        Box::pin(cluster.replace_behind_the_purge(1, build)).await;
        Box::pin(cluster.sell()).await;
        for node in [2, 3] {
            cluster.replace(node, build).await;
            Box::pin(cluster.sell()).await;
        }
    }
    for node in 1..=3 {
        cluster.replace(node, Build::Today).await;
    }
    assert_eq!(cluster.schema().await["active"], founded, "the schema has risen by itself");
    cluster.raise_schema().await;
    Box::pin(cluster.sell()).await;
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn both_builds_lead_hand_over_and_send_checkpoints_in_an_upgrade_under_load() {
    Box::pin(rolling::upgrade_under_load()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn open_cluster_of_the_release_is_upgraded_and_secured_while_it_sells() {
    Box::pin(securing::secure_while_selling()).await;
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn leader_with_longer_timers_follows_the_lease_of_released_voters() {
    Box::pin(crate::timers::raise_on_the_leader(Build::Released.binary())).await;
}

/// Forgetting is part of the digest, so a new rule for it must wait for the upgrade.
#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn released_and_todays_nodes_compact_and_forget_the_same_records() {
    let mut fleet = Fleet::prepare(workload::plan());
    let Some(clock) = Clock::new(fleet.dir().join("clock")) else { return };
    fleet.ids().for_each(|node| clock.drive(&mut fleet, node));
    let builds = [Build::Released, Build::Released, Build::Today];
    let mut cluster = Box::pin(MixedCluster::found(fleet, builds)).await;
    let changes = [
        "order across shards",
        "return",
        "return of a line",
        "successor of a sale",
        "ship",
        "count",
    ];
    cluster.workload.reach(VERBS_PER_ROUND, &changes).await;
    for days in [3, 93] {
        clock.restart_at(&mut cluster.fleet, days * 86_400).await;
        compare(&cluster.fleet).await;
    }
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn released_and_todays_nodes_agree_on_a_hundred_days_of_orders() {
    Box::pin(orders::trade_for_a_hundred_days()).await;
}

#[tokio::test]
#[ignore = "needs the last released client: run `make test-released`"]
async fn released_checkout_says_sold_after_an_exchange_and_after_a_restore() {
    Box::pin(checkout::repeat_paid_orders()).await;
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn released_build_joins_a_shop_and_restores_its_backup() {
    Box::pin(homes::share_a_shop()).await;
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn released_cluster_is_regrouped_and_exchanges_old_sales_during_a_rush() {
    Box::pin(homes::regroup_and_race()).await;
}

impl MixedCluster {
    async fn found(mut fleet: Fleet, builds: [Build; 3]) -> MixedCluster {
        for (node, build) in fleet.ids().zip(builds) {
            fleet.binary_on(node, build.binary());
        }
        fleet.unite().await;
        let mut workload = Box::pin(Workload::start(fleet.all_http())).await;
        workload.keep_stock().await;
        workload.use_order_book();
        let first_indexes = std::array::from_fn(|_| vec![0; SHARDS.into()]);
        MixedCluster { fleet, workload, builds, first_indexes }
    }

    /// Sells under a leader of each running build. In a mixed cluster, each is then killed.
    async fn sell(&mut self) {
        let first_of = |build| self.builds.iter().position(|it| *it == build).map(|at| at + 1);
        let leaders: Vec<_> =
            [Build::Released, Build::Today].map(first_of).into_iter().flatten().collect();
        for &leader in &leaders {
            println!("{:?}: node {leader} leads", self.builds);
            self.sell_under(leader).await;
            compare(&self.fleet).await;
            if leaders.len() > 1 {
                lead_all(&self.fleet, leader).await;
                let MixedCluster { fleet, workload, .. } = self;
                workload.round_with(1, async { fleet.kill(leader) }).await;
                self.restart(leader).await;
            }
        }
    }

    /// Reaches all of [`SALES`] within one leadership of `node` on every shard.
    async fn sell_under(&mut self, node: usize) {
        for _ in 0..ATTEMPTS_MAX {
            let terms = lead_all(&self.fleet, node).await;
            self.workload.reach(VERBS_PER_ROUND, SALES).await;
            if terms_led_by(&self.fleet, node).await == Ok(terms) {
                return;
            }
        }
        panic!("node {node} loses a leadership in every attempt");
    }

    /// Restarts a node as another build, which loads the old build's checkpoints and log.
    async fn replace(&mut self, node: usize, build: Build) {
        wait_purged(&self.fleet, node, &self.first_indexes[node - 1]).await;
        let MixedCluster { fleet, workload, .. } = self;
        workload.round_with(0, async { fleet.terminate(node) }).await;
        assert!(fleet.wait_exit(node, SOON).await.success(), "{}", fleet.stderr_of(node));
        self.start_as(node, build).await;
    }

    /// Restarts a node as another build after the others have purged the entries that it lacks. It
    /// gets a checkpoint of each shard from the old build.
    async fn replace_behind_the_purge(&mut self, node: usize, build: Build) {
        self.fleet.terminate(node);
        assert!(self.fleet.wait_exit(node, SOON).await.success(), "{}", self.fleet.stderr_of(node));
        let had = self.last_indexes().await;
        self.workload.place_plain_carts().await;
        self.workload.round(VERBS_PER_ROUND).await;
        for other in self.fleet.running() {
            wait_purged(&self.fleet, other, &had).await;
        }
        let installed = |fleet: &Fleet| fleet.stderr_of(node).matches(INSTALLED).count();
        let wanted = installed(&self.fleet) + usize::from(SHARDS);
        self.start_as(node, build).await;
        assert!(installed(&self.fleet) >= wanted, "{}", self.fleet.stderr_of(node));
    }

    async fn last_indexes(&self) -> Vec<u64> {
        let mut indexes = Vec::new();
        for shard in 0..SHARDS {
            indexes.push(self.fleet.leader_of_shard(shard).await.1.last_log);
        }
        indexes
    }

    async fn start_as(&mut self, node: usize, build: Build) {
        self.builds[node - 1] = build;
        self.fleet.binary_on(node, build.binary());
        self.restart(node).await;
        self.first_indexes[node - 1] = self.last_indexes().await;
    }

    async fn restart(&mut self, node: usize) {
        self.fleet.start_node(node);
        self.fleet.wait_ready().await;
        compare(&self.fleet).await;
    }

    async fn schema(&self) -> Value {
        self.fleet.read(1, "/admin/v1/cluster").await.body["schema"].clone()
    }

    /// Raises the schema version to the newest that today's build reads.
    async fn raise_schema(&self) {
        wait_for("the newest schema version is active", SOON, async || {
            let answer = self.fleet.order("POST", "/admin/v1/cluster/upgrade", &json!({})).await;
            let schema = self.schema().await;
            let is_newest =
                schema["active"].is_u64() && schema["active"] == schema["reads"]["newest"];
            if answer.status == 200 && is_newest { Ok(()) } else { Err(answer.text) }
        })
        .await;
    }
}

/// Waits until a node has only checkpoints beyond these indexes, and no log before them.
async fn wait_purged(fleet: &Fleet, node: usize, indexes: &[u64]) {
    wait_for(&format!("node {node} has purged beyond {indexes:?}"), SOON, async || {
        let metrics = fleet.metrics(node).await;
        indexes.iter().enumerate().try_for_each(|(shard, index)| {
            let label = format!("shard=\"{shard}\"");
            let purged = metrics.sum("holdfast_shard_purged_index", &[&label]);
            if purged > *index as f64 { Ok(()) } else { Err(format!("{label}: {purged}")) }
        })
    })
    .await;
}

/// Hands every shard to `node`. Returns the terms.
async fn lead_all(fleet: &Fleet, node: usize) -> Vec<u64> {
    wait_for(&format!("node {node} leads every shard"), SOON, async || {
        for shard in 0..fleet.view(node).await?.shards.len() {
            let path = format!("/admin/v1/shards/{shard}/leader");
            fleet.order("POST", &path, &json!({"node": node})).await;
        }
        terms_led_by(fleet, node).await
    })
    .await
}

async fn terms_led_by(fleet: &Fleet, node: usize) -> Result<Vec<u64>, String> {
    let shards = fleet.view(node).await?.shards;
    if shards.iter().any(|shard| shard.role != "leader") {
        return Err(format!("{shards:?}"));
    }
    Ok(shards.iter().map(|shard| shard.term).collect())
}

/// Checks that all replicas have equal digests, and that none had to be mended.
async fn compare(fleet: &Fleet) {
    assert_none_differed(fleet);
    fleet.settle().await;
    assert_none_differed(fleet);
}

fn assert_none_differed(fleet: &Fleet) {
    for node in fleet.ids() {
        let output = fleet.stderr_of(node);
        assert_eq!(output.lines().find(|line| line.contains(DIFFERS)), None, "node {node}");
    }
}
