//! The prober: an item on each shard, and a client that measures how long after healing each shard
//! commits again. In a shop, each of these items belongs to the tenant of its shard.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::history::{Action, Kind, Process, Value};
use crate::recorder::Recorder;
use crate::tenants::ShardTenants;
use crate::wire::Completion;
use crate::worker::Worker;
use crate::workload::{LONG_MS, on_item, read_request};

/// How long the prober waits for a shard.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a shard with a majority may take to grant, while another shard has none.
pub(crate) const GRANT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failed placement.
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// How many names are tried to get an item, or a buyer, on every shard.
const NAMES_MAX: u64 = 200;
/// The total of a probe item, which must never sell out.
const UNITS: u64 = 1_000_000;
/// Placements on one item before the next is taken.
const GENERATION: u64 = 150;

/// The prober.
#[derive(Debug)]
pub(crate) struct Prober {
    worker: Worker,
    recorder: std::sync::Arc<Recorder>,
    items: BTreeMap<u64, (Value, u64)>,
    /// For each shard, a spread item and a buyer whom its bucket there serves.
    buckets: BTreeMap<u64, Value>,
    all: Vec<Value>,
    tenants: ShardTenants,
    shards: u64,
    names: u64,
}

impl Prober {
    /// Creates an item on each shard.
    ///
    /// # Errors
    ///
    /// Fails if items cannot be created, or if some shard gets none.
    pub(crate) async fn new(
        worker: Worker,
        recorder: std::sync::Arc<Recorder>,
        cluster: &Cluster,
    ) -> Result<Prober, String> {
        let (shards, tenants) = (cluster.plan.shards, cluster.roster.tenants.clone());
        let (items, buckets, all) = Default::default();
        let mut prober =
            Prober { worker, recorder, items, buckets, all, tenants, shards, names: 0 };
        while let Some(shard) = prober.shard_in_need() {
            if prober.names >= NAMES_MAX {
                return Err(format!("{NAMES_MAX} items lie on {} shards only", prober.items.len()));
            }
            prober.make(shard).await?;
        }
        Ok(prober)
    }

    /// Returns a shard whose item is missing or heavily used.
    fn shard_in_need(&self) -> Option<u64> {
        (0..self.shards).find(|it| self.items.get(it).is_none_or(|(_, used)| *used > GENERATION))
    }

    /// Creates another item. With homes by item, its name may map to another shard than `wanted`.
    async fn make(&mut self, wanted: u64) -> Result<(), String> {
        let tenant = self.tenants.of_shard(wanted);
        let item = Box::pin(self.create(tenant, None)).await?;
        self.items.insert(item.home_shard.ok_or("a probe item has no home")?, (item, 0));
        Ok(())
    }

    async fn create(
        &mut self,
        tenant: Option<String>,
        buckets: Option<u64>,
    ) -> Result<Value, String> {
        self.names += 1;
        let input = Value {
            item: Some(format!("probe-{}", self.names)),
            workload: Some("probe".to_owned()),
            tenant,
            buckets,
            total: Some(UNITS),
            ttl_ms: Some(LONG_MS),
            ..Value::default()
        };
        let mut created = self.worker.call(Action::Create, input.clone()).await;
        for _ in 0..50 {
            if created.kind == Kind::Ok {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            created = self.worker.call(Action::Create, input.clone()).await;
        }
        if created.kind != Kind::Ok {
            return Err(format!("cannot create a probe item: {:?}", created.error));
        }
        self.all.push(created.value.clone());
        Ok(created.value)
    }

    /// Returns all probe items.
    pub(crate) fn created(&self) -> Vec<Value> {
        self.all.clone()
    }

    /// Waits until every shard commits a placement, and records each wait. Returns false on a
    /// timeout.
    pub(crate) async fn wait_for_commits(&mut self) -> bool {
        let began = Instant::now();
        let mut waiting: Vec<u64> = (0..self.shards).collect();
        while !waiting.is_empty() && began.elapsed() < COMMIT_TIMEOUT {
            for shard in waiting.clone() {
                let node = self.worker.any_node();
                if self.commits(shard, node).await {
                    waiting.retain(|other| *other != shard);
                    let ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
                    self.record_info(shard, Some(ms));
                } else {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
        for shard in &waiting {
            self.record_info(*shard, None);
        }
        self.renew().await;
        waiting.is_empty()
    }

    fn record_info(&self, shard: u64, recovery_ms: Option<u64>) {
        let note = recovery_ms.is_none().then(|| format!("not within {COMMIT_TIMEOUT:?}"));
        let value = Value { shard: Some(shard), recovery_ms, note, ..Value::default() };
        self.recorder.record_info(Process::nemesis(), Action::Recovered, value);
    }

    /// Places a hold at node `writer`, then reads the stock linearizably at node `reader`.
    pub(crate) async fn write_then_read(&mut self, shard: u64, writer: u64, reader: u64) {
        if self.commits(shard, writer).await {
            let read = read_request(&self.items[&shard].0, "linearizable");
            self.worker.call_at(reader, Action::Stock, read).await;
        }
    }

    /// Creates an item with a bucket on every shard, and looks for a buyer of each bucket.
    pub(crate) async fn find_buckets(&mut self) {
        self.buckets.clear();
        let Ok(item) = Box::pin(self.create(None, Some(self.shards))).await else { return };
        let began = Instant::now();
        for number in 0..NAMES_MAX {
            if self.buckets.len() as u64 == self.shards || began.elapsed() > GRANT_TIMEOUT {
                return;
            }
            let probe = Value { buyer: Some(format!("b-probe-{number}")), ..on_item(&item) };
            let node = self.worker.any_node();
            if let Completion { kind: Kind::Ok, commit: Some(commit), .. } =
                Box::pin(place(&mut self.worker, node, &probe)).await
            {
                self.buckets.insert(commit.shard, Value { shard: Some(commit.shard), ..probe });
            }
        }
    }

    /// Asks `node` for a hold of every tenant and bucket, while shard `paused` has no majority.
    /// That shard is asked once, and the others until they grant.
    pub(crate) async fn probe_beside(&mut self, paused: u64, node: u64) {
        let mut open = Vec::from_iter(self.buckets.values().cloned());
        open.extend((0..self.shards).filter_map(|shard| self.next_probe(shard)));
        let began = Instant::now();
        while !open.is_empty() && began.elapsed() < GRANT_TIMEOUT {
            for probe in std::mem::take(&mut open) {
                let is_granted =
                    Box::pin(place(&mut self.worker, node, &probe)).await.kind == Kind::Ok;
                if !is_granted && probe.shard != Some(paused) {
                    open.push(probe);
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    /// Returns a request for each shard's item. [`Prober::count_uses`] must follow.
    pub(crate) fn probes(&mut self) -> Vec<Value> {
        (0..self.shards).filter_map(|shard| self.next_probe(shard)).collect()
    }

    /// Counts placements that another client made on each shard's item.
    pub(crate) fn count_uses(&mut self, placements: u64) {
        self.items.values_mut().for_each(|(_, used)| *used += placements);
    }

    /// Counts a use of a shard's item, and returns a request that names both.
    fn next_probe(&mut self, shard: u64) -> Option<Value> {
        let (item, used) = self.items.get_mut(&shard)?;
        *used += 1;
        Some(Value { shard: Some(shard), ..on_item(item) })
    }

    async fn commits(&mut self, shard: u64, node: u64) -> bool {
        let Some(probe) = self.next_probe(shard) else { return false };
        Box::pin(place(&mut self.worker, node, &probe)).await.kind == Kind::Ok
    }

    /// Replaces heavily used items, so that their histories stay small.
    async fn renew(&mut self) {
        for _ in 0..8 {
            let Some(shard) = self.shard_in_need() else { return };
            if self.make(shard).await.is_err() {
                return;
            }
        }
    }
}

/// Asks a node once for a hold under a new key. The final phase settles an unknown outcome.
pub(crate) async fn place(worker: &mut Worker, node: u64, probe: &Value) -> Completion {
    let key = worker.fresh_key();
    let buyer = probe.buyer.clone().or_else(|| Some(format!("b-{key}")));
    let input = Value { buyer, key: Some(key), quantity: Some(1), ..probe.clone() };
    let completion = worker.call_at(node, Action::Place, input.clone()).await;
    if completion.kind == Kind::Info {
        worker.leave_unsettled(&input);
    }
    completion
}
