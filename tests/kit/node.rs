//! A node without a process: a real ledger of one shard, no Raft, a manual clock, and outcomes
//! that a test can force.
#![allow(dead_code, missing_docs, unreachable_pub)]

#[path = "ledger/mod.rs"]
pub mod kit;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use holdfast_ledger::{
    Answer, Command, CommitPoint, Define, HoldId, ItemName, LeaderId, Ledger, LinesEnded, LogIndex,
    NodeId, SchemaVersion, Settings, ShardId, UnixMs,
};
use holdfast_server::raft::{PackedCommand, packed};
use holdfast_server::routing::MemberSpec;
use holdfast_server::service::{Adopt, Adopted, ClockStatus, NodeApi, NodeStatus, SchemaStatus};
use holdfast_server::shard::{
    Consistency, Hop, Outcome, Reply, Request, Role, ShardStatus, Statement,
};

/// 2026-05-01T09:30:00Z
pub const START: UnixMs = UnixMs(1_777_627_800_000);

pub struct LedgerBackend {
    state: Arc<Mutex<State>>,
    /// Whether requests are processed. A waiting request is lost if its future is dropped.
    taking: tokio::sync::watch::Sender<bool>,
    arrived: AtomicU64,
}

struct State {
    ledger: Ledger,
    now: UnixMs,
    forced: Option<Outcome>,
    held_back: Option<tokio::sync::oneshot::Receiver<()>>,
    options: Vec<(Consistency, Hop)>,
    status: NodeStatus,
    begun: Vec<MemberSpec>,
    replica_reads: u64,
    writes: SchemaVersion,
    hides_replica: bool,
    most_at_once: usize,
}

pub fn settings() -> Settings {
    Settings { tag_key: *b"0123456789abcdef", slots: 16, ..kit::settings(1) }
}

impl LedgerBackend {
    pub fn new() -> Arc<LedgerBackend> {
        let leader = LeaderId { term: 7, node: NodeId(2) };
        let shard = ShardStatus {
            role: Role::Leader,
            leader: Some(leader),
            term: 7,
            voters: vec![NodeId(1), NodeId(2), NodeId(3)],
            matched: vec![(NodeId(1), LogIndex(3))],
            last_log: LogIndex(5),
            quorum_age_ms: Some(12),
            digest: "00ff".to_owned(),
            ..ShardStatus::default()
        };
        let member = MemberSpec {
            node: NodeId(1),
            http_addr: "10.0.0.1:7101".to_owned(),
            ..MemberSpec::default()
        };
        let status = NodeStatus {
            cluster_id: Some("c0".repeat(16)),
            node: NodeId(2),
            members: vec![member],
            shards: vec![shard],
            schema: SchemaStatus { active: SchemaVersion::NEWEST, ..SchemaStatus::default() },
            clocks: ClockStatus {
                offset_ms: vec![(NodeId(1), 0), (NodeId(3), 0)],
                ..ClockStatus::default()
            },
            ..NodeStatus::default()
        };
        Arc::new(LedgerBackend {
            taking: tokio::sync::watch::Sender::new(true),
            arrived: AtomicU64::new(0),
            state: Arc::new(Mutex::new(State {
                ledger: Ledger::new(ShardId(0), settings()),
                now: START,
                forced: None,
                held_back: None,
                options: Vec::new(),
                status,
                begun: Vec::new(),
                replica_reads: 0,
                writes: SchemaVersion::NEWEST,
                hides_replica: false,
                most_at_once: 0,
            })),
        })
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("no test panics while it asks")
    }

    /// Moves the ledger's clock.
    pub fn pass(&self, ms: u64) {
        let mut state = self.state();
        state.now = UnixMs(state.now.0 + ms);
        state.apply(&packed(Command::Advance));
    }

    /// Creates an item without the checks of the API, as an older release may have.
    pub fn store_item(&self, tenant: &str, item: &str, total: u64) {
        let name = ItemName { tenant: tenant.to_owned(), item: item.to_owned() };
        let define = Define { name, total: Some(total), ..Define::default() };
        self.state().apply(&packed(Command::Define(define)));
    }

    /// Makes an operator's choice to forget old sales.
    pub fn forget_old_sales(&self) {
        self.state().apply(&packed(kit::set_history(0)));
    }

    /// Does a leader's duty for a cart whose lines have ended, so that it can be forgotten.
    pub fn finish_cart(&self, id: &str) {
        let (cart, tenant) = (id.parse().expect("a hold's id"), "default".to_owned());
        let last = LinesEnded { shard: ShardId(0), cart, tenant };
        self.state().apply(&packed(Command::LinesEnded(last)));
    }

    /// Does a leader's duty for a sale that has outlived its hour: forgets it if it is due.
    pub fn archive(&self, id: &str) {
        let HoldId { home, item, bucket, slot, sequence, .. } = id.parse().expect("a hold's id");
        let bucket = serde_json::json!({"home": home, "item": item, "bucket": bucket});
        let archive = serde_json::json!({"shard": 0, "sales": [[bucket, slot, sequence]]});
        let archive = serde_json::from_value(archive).expect("a command");
        self.state().apply(&packed(Command::Archive(archive)));
    }

    /// Answers the next request with this outcome, without applying it.
    pub fn force(&self, outcome: Outcome) {
        self.state().forced = Some(outcome);
    }

    /// Applies the next request at once, but delays its answer until the sender fires or is
    /// dropped.
    pub fn hold_back(&self) -> tokio::sync::oneshot::Sender<()> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        self.state().held_back = Some(receiver);
        sender
    }

    /// Suspends or resumes the processing of requests.
    pub fn take_up(&self, takes: bool) {
        self.taking.send_replace(takes);
    }

    /// Returns the number of single requests received.
    pub fn arrived(&self) -> u64 {
        self.arrived.load(Ordering::SeqCst)
    }

    /// Returns the number of log entries.
    pub fn entries(&self) -> u64 {
        self.state().ledger.applied().0
    }

    /// Returns the consistency and hop of the last request.
    pub fn last_options(&self) -> (Consistency, Hop) {
        *self.state().options.last().expect("something was asked")
    }

    /// Changes the node's reported status.
    /// Returns the most requests that were answered together.
    pub fn most_at_once(&self) -> usize {
        self.state().most_at_once
    }

    pub fn set_status(&self, change: impl FnOnce(&mut NodeStatus)) {
        change(&mut self.state().status);
    }

    /// Lets the ledger store the following changes as a cluster of this version did.
    pub fn write_as(&self, version: SchemaVersion) {
        self.state().writes = version;
    }

    /// Returns how often the replica was locked for a read, without the queries.
    pub fn replica_reads(&self) -> u64 {
        self.state().replica_reads
    }

    /// From now on, behaves like a `NodeApi` without `read_replica`.
    pub fn hide_replica(&self) {
        self.state().hides_replica = true;
    }

    pub fn begun(&self) -> Vec<MemberSpec> {
        self.state().begun.clone()
    }
}

impl State {
    fn apply(&mut self, command: &PackedCommand) -> Answer {
        let commands = std::slice::from_ref(command);
        kit::apply_packed(self.writes, &mut self.ledger, self.now.0, commands).remove(0)
    }

    fn reply(&mut self, request: Request) -> Reply {
        self.options.push((request.consistency, request.hop));
        let leader = LeaderId { term: 7, node: NodeId(2) };
        let outcome = match (self.forced.take(), request.statement) {
            (Some(forced), _) => forced,
            (None, Statement::Command(command)) => Outcome::Answered(self.apply(&command)),
            (None, Statement::Query { query, .. }) => Outcome::Found(self.ledger.run_query(&query)),
        };
        let commit = match outcome {
            Outcome::Answered(_) | Outcome::Found(_) => {
                Some(CommitPoint { shard: ShardId(0), leader, index: self.ledger.applied() })
            }
            Outcome::InFlight
            | Outcome::Paused(_)
            | Outcome::Overloaded
            | Outcome::Late
            | Outcome::Unknown
            | Outcome::Elsewhere { .. }
            | Outcome::NotServing(_)
            | Outcome::Unsupported => None,
        };
        Reply { outcome, commit: commit.map(Arc::new), leader: Some(NodeId(2)) }
    }
}

impl NodeApi for LedgerBackend {
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply> {
        self.arrived.fetch_add(1, Ordering::SeqCst);
        let (state, mut taking) = (self.state.clone(), self.taking.subscribe());
        Box::pin(async move {
            if taking.wait_for(|takes| *takes).await.is_err() {
                std::future::pending::<()>().await;
            }
            let (reply, held_back) = {
                let mut state = state.lock().expect("no test panics while it asks");
                (state.reply(request), state.held_back.take())
            };
            if let Some(held_back) = held_back {
                let _ = held_back.await;
            }
            reply
        })
    }

    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>> {
        let mut state = self.state();
        state.most_at_once = state.most_at_once.max(requests.len());
        let replies = requests.into_iter().map(|request| state.reply(request)).collect();
        Box::pin(std::future::ready(replies))
    }

    fn status(&self) -> NodeStatus {
        self.state().status.clone()
    }

    fn read_replica(&self, _: ShardId, read: &mut dyn FnMut(&Ledger, LogIndex)) {
        let mut state = self.state();
        if state.hides_replica {
            return;
        }
        state.replica_reads += 1;
        read(&state.ledger, state.ledger.applied());
    }

    fn adopt(
        &self,
        offer: Adopt,
        _: holdfast_ledger::HomeRule,
    ) -> BoxFuture<'static, Result<Adopted, String>> {
        let answer = if offer.node == NodeId(9) {
            Err("This node belongs to another cluster.".to_owned())
        } else {
            Ok(Adopted {
                log_uuid: "ab".repeat(16),
                peer_addr: "127.0.0.1:7201".to_owned(),
                http_addr: "127.0.0.1:7101".to_owned(),
                region: offer.cluster_id,
            })
        };
        Box::pin(std::future::ready(answer))
    }

    fn begin(&self, members: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>> {
        self.state().begun = members;
        Box::pin(std::future::ready(Ok(())))
    }
}
