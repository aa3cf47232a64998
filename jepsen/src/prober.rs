//! The prober: an item on each shard, and a client that measures how long after healing each shard
//! commits again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::history::{Action, Kind, Process, Value};
use crate::recorder::Recorder;
use crate::worker::Worker;
use crate::workload::{LONG_MS, read_request};

/// How long the prober waits for a shard.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(25);
/// The pause after a failed placement.
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// How many names are tried to get an item on every shard.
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
    all: Vec<Value>,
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
        shards: u64,
    ) -> Result<Prober, String> {
        let mut prober =
            Prober { worker, recorder, items: BTreeMap::new(), all: Vec::new(), shards, names: 0 };
        while (prober.items.len() as u64) < shards {
            if prober.names >= NAMES_MAX {
                return Err(format!("{NAMES_MAX} items lie on {} shards only", prober.items.len()));
            }
            prober.make().await?;
        }
        Ok(prober)
    }

    /// Creates another item, on whichever shard its name maps to.
    async fn make(&mut self) -> Result<(), String> {
        self.names += 1;
        let input = Value {
            item: Some(format!("probe-{}", self.names)),
            workload: Some("probe".to_owned()),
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
        let shard = created.value.home_shard.filter(|_| created.kind == Kind::Ok);
        let shard = shard.ok_or(format!("cannot create a probe item: {:?}", created.error))?;
        self.all.push(created.value.clone());
        self.items.insert(shard, (created.value, 0));
        Ok(())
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

    async fn commits(&mut self, shard: u64, node: u64) -> bool {
        let key = self.worker.fresh_key();
        let Some((item, used)) = self.items.get_mut(&shard) else { return false };
        *used += 1;
        let input = Value {
            item: item.item.clone(),
            workload: item.workload.clone(),
            buyer: Some(format!("b-{key}")),
            key: Some(key),
            quantity: Some(1),
            ..Value::default()
        };
        let completion = self.worker.call_at(node, Action::Place, input.clone()).await;
        if completion.kind == Kind::Info {
            self.worker.leave_unsettled(&input);
        }
        completion.kind == Kind::Ok
    }

    /// Replaces heavily used items, so that their histories stay small.
    async fn renew(&mut self) {
        let spent = |items: &BTreeMap<u64, (Value, u64)>| {
            items.values().any(|(_, used)| *used > GENERATION)
        };
        for _ in 0..8 {
            if !spent(&self.items) || self.make().await.is_err() {
                return;
            }
        }
    }
}
