//! The observer polls every node and records leaders, digests and nodes that have lost writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value as Json;

use crate::client::{HttpClient, Request, Timeouts};
use crate::history::{Action, Kind, Process, Value};
use crate::recorder::{EventDetails, Recorder};
use crate::roster::Roster;

/// The interval between polls of the leaders.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between polls of the digests.
const DIGEST_POLL_INTERVAL: Duration = Duration::from_millis(800);

/// The path at which a node gives its reasons, and its words for an old copy of its directory.
pub(crate) const VERBOSE_READINESS: &str = "/readyz?verbose";
pub(crate) const LOST_WRITES: &str = "has lost writes that it acknowledged";

/// The observer.
#[derive(Debug)]
pub(crate) struct Observer {
    http: HttpClient,
    recorder: Arc<Recorder>,
    /// The last recorded term and leader of each shard.
    leaders: BTreeMap<u64, (u64, u64)>,
    /// The nodes that have reported lost writes.
    barred: BTreeSet<u64>,
}

impl Observer {
    pub(crate) fn new(roster: &Roster, recorder: Arc<Recorder>) -> Observer {
        Observer {
            http: HttpClient::new(roster),
            recorder,
            leaders: BTreeMap::new(),
            barred: BTreeSet::new(),
        }
    }

    /// Polls until the future is dropped.
    pub(crate) async fn watch(mut self) {
        let mut digests = Instant::now();
        loop {
            for node in self.http.roster().members() {
                self.poll_leaders(node).await;
            }
            if digests.elapsed() > DIGEST_POLL_INTERVAL {
                digests = Instant::now();
                self.digests().await;
                self.poll_bars().await;
            }
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
    }

    async fn ask(&mut self, node: u64, path: &str) -> Option<Json> {
        let answer = self.http.send(node, &Request::get(path), Timeouts::of_ms(150)).await.ok()?;
        (answer.status == 200).then_some(answer.body)
    }

    async fn poll_leaders(&mut self, node: u64) {
        let Some(view) = self.ask(node, "/admin/v1/cluster").await else { return };
        for shard in view["shards"].as_array().into_iter().flatten() {
            let (Some(number), Some(term)) = (shard["shard"].as_u64(), shard["term"].as_u64())
            else {
                continue;
            };
            let leads = shard["role"] == "leader" && shard["paused"].is_null();
            if !leads || self.leaders.get(&number).is_some_and(|known| *known >= (term, node)) {
                continue;
            }
            self.leaders.insert(number, (term, node));
            let value = Value {
                shard: Some(number),
                term: Some(term),
                leader: Some(node),
                ..Value::default()
            };
            self.note(Action::Leader, node, value);
        }
    }

    async fn poll_bars(&mut self) {
        let request = Request::get(VERBOSE_READINESS);
        for node in self.http.roster().members() {
            if let Ok(answer) = self.http.send(node, &request, Timeouts::of_ms(150)).await
                && answer.text.contains("takes no part")
                && answer.text.contains(LOST_WRITES)
                && self.barred.insert(node)
            {
                let value = Value { proof: Some(answer.text), ..Value::default() };
                self.note(Action::Barred, node, value);
            }
        }
    }

    fn note(&self, action: Action, node: u64, value: Value) {
        let details = EventDetails { node: Some(node), ..EventDetails::default() };
        self.recorder.note(Kind::Info, Process::observer(), action, value, details);
    }

    /// Records every replica's digests and returns them by shard.
    pub(crate) async fn digests(&mut self) -> BTreeMap<u64, Vec<(u64, String)>> {
        let mut found: BTreeMap<u64, Vec<(u64, String)>> = BTreeMap::new();
        for node in self.http.roster().members() {
            let Some(output) = self.ask(node, "/admin/v1/digest").await else { continue };
            for shard in output["shards"].as_array().into_iter().flatten() {
                let (Some(number), Some(applied), Some(digest)) =
                    (shard["shard"].as_u64(), shard["applied"].as_u64(), shard["digest"].as_str())
                else {
                    continue;
                };
                found.entry(number).or_default().push((applied, digest.to_owned()));
                let value = Value {
                    shard: Some(number),
                    applied: Some(applied),
                    digest: Some(digest.to_owned()),
                    ..Value::default()
                };
                self.note(Action::Digest, node, value);
            }
        }
        found
    }

    /// Waits until each shard's replicas reach the same index. Returns false on a timeout.
    pub(crate) async fn wait_until_converged(&mut self, within: Duration) -> bool {
        let began = Instant::now();
        let nodes = self.http.roster().members().len();
        while began.elapsed() < within {
            let found = self.digests().await;
            let converged = |seen: &Vec<(u64, String)>| {
                seen.len() == nodes && seen.windows(2).all(|pair| pair[0].0 == pair[1].0)
            };
            if !found.is_empty() && found.values().all(converged) {
                return true;
            }
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
        false
    }
}
