//! Filed orders on real nodes. Damage, full disks and power cuts are in `drills/history.rs`.

mod backup;
mod costs;
mod deliveries;
mod features;
mod lasting;
mod operator;
mod orders;
mod paid;
mod regroup;
#[cfg(feature = "drills")]
mod upgrade;

use std::path::PathBuf;

use serde_json::{Value, json};

use crate::backup::command_in;
use crate::changes::clerk::Clerk;
use crate::harness::{Clock, Finished, Fleet, Plan, SOON, finish, wait_for};
use crate::orders::each;
use crate::shipments::hand_over;

pub(crate) const NINE_YEARS: i64 = 9 * 365;
/// The days after which a sale is filed under the default retention, with a margin.
pub(crate) const PAST_RETENTION: i64 = 93;

/// Returns a `--shop` cluster of one shard, which elects a leader soon after a restart.
pub(crate) fn plan(nodes: usize) -> Plan {
    let mut plan = if nodes == 1 { Plan::new(1, 1) } else { Plan::new(3, 3).by_item().brisk() };
    (plan.nodes, plan.shards) = (nodes, 1);
    plan.shop().set("raft.prefer_every_ms", 86_400_000)
}

/// A cluster whose nodes, also the spare ones, share a clock. It sells `mug` and `cap`.
pub(crate) struct OldShop {
    pub(crate) fleet: Fleet,
    pub(crate) clock: Clock,
    /// The shipped orders of Ann, each of a mug and a cap. The first has the number and key `o0`.
    pub(crate) orders: Vec<Value>,
    /// The offset of the clock.
    days: i64,
}

impl OldShop {
    /// Starts a cluster that has sold nothing. Returns `None` without libfaketime.
    pub(crate) async fn start(plan: Plan) -> Option<OldShop> {
        OldShop::on(Fleet::prepare(plan)).await
    }

    /// As [`OldShop::start`], on nodes that were prepared.
    pub(crate) async fn on(mut fleet: Fleet) -> Option<OldShop> {
        let clock = Clock::new(fleet.dir().join("clock"))?;
        fleet.ids().for_each(|id| clock.drive(&mut fleet, id));
        Box::pin(fleet.unite()).await;
        let shop = OldShop { fleet, clock, orders: Vec::new(), days: 0 };
        for item in ["mug", "cap"] {
            Box::pin(shop.clerk(1).define(item, json!({"total": 1_000}))).await;
        }
        Some(shop)
    }

    /// Starts a cluster with one volume, which has `orders` orders of nine years ago.
    pub(crate) async fn filed(plan: Plan, orders: usize) -> Option<OldShop> {
        let mut shop = OldShop::start(plan).await?;
        shop.sell(orders).await;
        shop.file_after(NINE_YEARS).await;
        Some(shop)
    }

    /// Returns the calls of the default tenant to a node.
    pub(crate) fn clerk(&self, node: usize) -> Clerk<'_> {
        Clerk { node, ..Clerk::of(&self.fleet, "default") }
    }

    /// Adds to [`OldShop::orders`].
    pub(crate) async fn sell(&mut self, orders: usize) {
        for _ in 0..orders {
            let clerk = self.clerk(self.fleet.running()[0]);
            let sold = Box::pin(clerk.sell(&format!("o{}", self.orders.len()), "mug cap")).await;
            let shipped = Box::pin(clerk.does(&sold, "ship", json!({}))).await;
            self.orders.push(shipped);
        }
    }

    /// Restarts the running nodes so many days later.
    pub(crate) async fn pass_days(&mut self, days: i64) {
        self.days += days;
        Box::pin(self.clock.restart_at(&mut self.fleet, self.days * 86_400)).await;
    }

    /// Passes days, and waits until every sale is filed.
    pub(crate) async fn file_after(&mut self, days: i64) {
        self.pass_days(days).await;
        self.wait_filed(0).await;
    }

    /// Waits until each running node has only `kept` records in memory, and a whole history.
    pub(crate) async fn wait_filed(&self, kept: u64) {
        for node in self.fleet.running() {
            self.wait_records(node, kept).await;
            self.wait_whole(node).await;
        }
    }

    /// Waits until a node has only `kept` records in memory.
    pub(crate) async fn wait_records(&self, node: usize, kept: u64) {
        Box::pin(wait_for(&format!("node {node} keeps {kept} records"), SOON, async || {
            let records = self.records(node).await;
            if records == kept { Ok(()) } else { Err(records.to_string()) }
        }))
        .await;
    }

    /// Waits until a node has the file of each listed volume, and has indexed them all.
    pub(crate) async fn wait_whole(&self, node: usize) {
        Box::pin(wait_for(&format!("node {node} has its history"), SOON, async || {
            let history = self.fleet.read(node, "/admin/v1/history").await;
            let shards = history.body["shards"].as_array().ok_or(&history.text)?;
            let sum = |name| shards.iter().map(|it| it[name].as_u64().expect("a count")).sum();
            let counts: [u64; 3] = ["volumes", "missing", "unindexed"].map(sum);
            let files = self.volumes(node).len() as u64;
            if counts == [files, 0, 0] { Ok(()) } else { Err(format!("{files}: {}", history.text)) }
        }))
        .await;
    }

    /// Makes a checkpoint of shard 0 on a node. Only a leader does that on request.
    pub(crate) async fn checkpoint_on(&self, node: usize) {
        Box::pin(wait_for(&format!("a checkpoint on node {node}"), SOON, async || {
            hand_over(&self.fleet, 0, node).await;
            let made = self.fleet.order("POST", "/admin/v1/shards/0/checkpoint", &json!({})).await;
            let still_leads = self.fleet.leader_of_shard(0).await.0 == node;
            if made.status == 200 && still_leads { Ok(()) } else { Err(made.text) }
        }))
        .await;
    }

    /// Counts the orders, lines and holds that a node has in memory.
    pub(crate) async fn records(&self, node: usize) -> u64 {
        self.fleet.metrics(node).await.sum("holdfast_holds", &[]) as u64
    }

    /// Returns the files of a node's volumes, by shard and number.
    pub(crate) fn volumes(&self, node: usize) -> Vec<PathBuf> {
        let shards = paths_in(self.fleet.served_dir(node).join("history"));
        let files = shards.into_iter().flat_map(paths_in);
        files.filter(|path| path.extension().is_some_and(|it| it == "volume")).collect()
    }

    /// Checks that a node finds each of [`OldShop::orders`] by its id, its number and its buyer.
    pub(crate) async fn finds_all(&self, node: usize) {
        let clerk = self.clerk(node);
        let of_ann = Box::pin(clerk.holds_of("ann", 100)).await;
        for order in &self.orders {
            let number = order["reference"].as_str().expect("a number");
            assert_eq!(Box::pin(clerk.reread(order)).await["reference"], number);
            let found = Box::pin(clerk.read(&format!("/v1/orders?reference={number}"))).await;
            assert_eq!(each(&found["orders"], "id"), json!([order["id"]]), "node {node}");
            let listed = of_ann.iter().filter(|it| it["id"] == order["id"]).count();
            assert_eq!(listed, 1, "node {node}: {number} in {of_ann:?}");
        }
    }

    /// Runs a command in the fleet's directory under the nodes' clock, and checks its exit code.
    pub(crate) fn exits(&self, line: &str, code: i32) -> Finished {
        let finished = finish(command_in(&self.fleet, line).envs(self.clock.environment()));
        assert_eq!(finished.code, Some(code), "{line}: {}", finished.output());
        finished
    }
}

/// As [`OldShop::exits`], with `--json`.
fn report(shop: &OldShop, line: &str, code: i32) -> Value {
    serde_json::from_str(&shop.exits(&format!("{line} --json"), code).stdout).expect("JSON")
}

/// Lists a directory, which may be absent, in order.
pub(crate) fn paths_in(dir: PathBuf) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    paths
}
