//! Real ledgers behind the real routes. A request lets others run before each read or entry.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;

use futures_util::future::{BoxFuture, poll_fn};
use holdfast_ledger::shop::order::ArchiveCursor;
use holdfast_ledger::{
    Answer, Command, CommitPoint, DutyCursor, Homes, KeyScope, LeaderId, Ledger, LimitChange,
    LogIndex, NodeId, Precheck, Refusal, RestoredShard, Rule, SchemaVersion, SendStock, SetLimits,
    ShardId, UnixMs,
};

use super::super::settings;
use crate::clock::WallClock;
use crate::kit::{self, carry_duty};
use crate::offline::recover::reconciliation::reconcile_shards;
use crate::offline::recover::{PaidSale, RecoveryOptions, SalesReport};
use crate::raft::{PackedCommand, packed};
use crate::routing::{Directory, MemberSpec, shard_of};
use crate::service::{Adopt, Adopted, NodeApi, NodeStatus, SchemaStatus};
use crate::shard::{Outcome, Reply, Request, Role, ShardStatus, Statement};

/// Ledger time at the start: 2026-05-01T09:30:00Z.
const START: u64 = 1_777_627_800_000;
const LEADER: LeaderId = LeaderId { term: 1, node: NodeId(1) };

#[derive(Clone)]
pub(super) struct ModelCluster {
    ledgers: Arc<Mutex<Vec<Ledger>>>,
    pub(super) homes: Homes,
    has_yielded: Arc<AtomicBool>,
    directory: Arc<Directory>,
}

impl ModelCluster {
    pub(super) fn new(homes @ Homes { shards, rule }: Homes) -> ModelCluster {
        let ledgers =
            (0..shards).map(|it| Ledger::founded(ShardId(it), settings(shards), rule)).collect();
        let (ledgers, has_yielded) = (Arc::new(Mutex::new(ledgers)), Arc::default());
        let cluster = ModelCluster { ledgers, homes, has_yielded, directory: Arc::default() };
        cluster.advance_to(0);
        cluster
    }

    pub(super) fn ledgers(&self) -> MutexGuard<'_, Vec<Ledger>> {
        self.ledgers.lock().expect("no panic so far")
    }

    /// Ends the step of the running task.
    pub(super) async fn yield_turn(&self) {
        self.has_yielded.store(true, Ordering::Relaxed);
        crate::runtime::yield_now().await;
    }

    /// Runs a task until it yields, so that no timer affects the order of steps. Returns whether
    /// the task has ended.
    pub(super) async fn step(&self, task: &mut BoxFuture<'static, ()>) -> bool {
        self.has_yielded.store(false, Ordering::Relaxed);
        poll_fn(|context| match task.as_mut().poll(context) {
            Poll::Pending if self.has_yielded.load(Ordering::Relaxed) => Poll::Ready(false),
            polled @ (Poll::Pending | Poll::Ready(())) => polled.map(|()| true),
        })
        .await
    }

    /// Moves every shard to this many ms after the start.
    pub(super) fn advance_to(&self, ms: u64) {
        for ledger in &mut *self.ledgers() {
            self.apply(ledger, UnixMs(START + ms), &packed(Command::Advance));
        }
    }

    pub(super) fn set_history(&self, ms: u64) {
        let change = LimitChange { history_ms: Some(ms), ..LimitChange::default() };
        for shard in (0..self.homes.shards).map(ShardId) {
            let set = packed(Command::SetLimits(SetLimits { shard, change }));
            assert_eq!(self.apply_on(shard, &set), Answer::Noted);
        }
    }

    /// Returns the leaders' work for the orders that have ended so far. It may arrive late.
    pub(super) fn end_lines(&self) -> BoxFuture<'static, ()> {
        let mut commands = Vec::new();
        for (_, order) in self.ledgers().iter().flat_map(|it| it.owing_carts(None)) {
            let Some(is_sold) = order.owed_end() else { continue };
            commands.extend(order.lines().into_iter().map(|line| line.end(is_sold)));
            commands.push(order.lines_ended(order.id.home));
        }
        self.send_in_turn(commands.into_iter().map(|it| (None, it)).collect())
    }

    /// Returns the leaders' work for the orders that are due to be forgotten. It may arrive late.
    pub(super) fn archive(&self) -> BoxFuture<'static, ()> {
        let mut commands = Vec::new();
        for (shard, ledger) in (0..).map(ShardId).zip(&*self.ledgers()) {
            let mut cursor =
                ledger.follows(Rule::OrdersLeaveWithTheirLines).then(ArchiveCursor::default);
            while let Some(from) = cursor {
                let (due, next) = ledger.due_sales(from);
                commands.extend(due.map(|it| (Some(shard), Command::Archive(it))));
                cursor = next;
            }
        }
        self.send_in_turn(commands)
    }

    /// Moves a spread item's units to the bucket of a buyer, unless that one is at home. Returns
    /// whether they have moved.
    pub(super) fn move_away(&self, buyer: &KeyScope, quantity: u64) -> bool {
        let layout = self.directory.named(buyer.name.borrowed()).expect("a spread item");
        let (home, owner) =
            (layout.buckets()[0], layout.owner(buyer.borrowed()).expect("a bucket"));
        let (from, to, bound) = (layout.bucket(home.bucket), owner.bucket, quantity);
        let send = SendStock { from, to, quantity, acked: 0, if_sent: 0, same_region: true, bound };
        if owner.shard != home.shard {
            let answer = self.apply_on(home.shard, &packed(Command::SendStock(send)));
            assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
            self.serve_buckets(home.shard);
        }
        owner.shard != home.shard
    }

    /// Does at once what a leader owes to the copies and buckets on other shards.
    fn serve_buckets(&self, own: ShardId) {
        let send = |shard, command| self.apply_on(shard, &packed(command));
        let duties = self.ledgers()[usize::from(own.0)].next_duties(DutyCursor::default(), 99).0;
        for answer in duties.into_iter().filter_map(|duty| carry_duty(own, duty, send)) {
            send(own, answer);
        }
    }

    /// Returns the ledgers that a restart would load.
    pub(super) fn checkpoint(&self) -> Vec<Ledger> {
        let settings = settings(self.homes.shards);
        let copy = |(shard, ledger)| kit::reload(ShardId(shard), &settings, ledger);
        (0..).zip(&mut *self.ledgers()).map(copy).collect()
    }

    /// Replaces the ledgers by a backup and a file of paid sales.
    pub(super) fn restore(
        &self,
        mut backup: Vec<Ledger>,
        file: Vec<PaidSale>,
        now: UnixMs,
    ) -> SalesReport {
        let wall = WallClock::system().now();
        let offset = AtomicI64::new(now.0.cast_signed() - wall.0.cast_signed());
        let sales = Some((file, WallClock::with_offset(offset.into())));
        let options = RecoveryOptions { sales, ..RecoveryOptions::default() };
        let found = reconcile_shards(&mut backup, &options, &Default::default())
            .expect("every item is paused");
        *self.ledgers() = backup;
        self.restart();
        found.sales
    }

    pub(super) fn restart(&self) {
        let loaded = self.checkpoint();
        *self.ledgers() = loaded;
    }

    fn send_in_turn(&self, commands: Vec<(Option<ShardId>, Command)>) -> BoxFuture<'static, ()> {
        let cluster = self.clone();
        Box::pin(async move {
            for (shard, command) in commands {
                cluster.answer(shard, command.into()).await;
            }
        })
    }

    /// Answers a statement. Other entries can pass an admitted command.
    async fn answer(&self, shard: Option<ShardId>, statement: Statement) -> Reply {
        let routed = || shard_of(&statement, self.homes, &self.directory);
        let shard = shard.or_else(routed).expect("a destination");
        let at = usize::from(shard.0);
        self.yield_turn().await;
        let outcome = match statement {
            Statement::Query { query, .. } => Outcome::Found(self.ledgers()[at].run_query(&query)),
            Statement::Command(command) => {
                Outcome::Answered(if let Some(answer) = self.answer_at_gate(at, &command) {
                    answer
                } else {
                    self.yield_turn().await;
                    let answer = self.apply_on(shard, &command);
                    self.serve_buckets(shard);
                    answer
                })
            }
        };
        // The service repeats such a request until the leader has done its duty.
        if matches!(outcome, Outcome::Answered(Answer::Refused(Refusal::LinesEnding))) {
            self.end_lines().await;
        }
        let commit = CommitPoint { shard, leader: LEADER, index: self.ledgers()[at].applied() };
        Reply { outcome, commit: Some(commit.into()), leader: Some(LEADER.node) }
    }

    fn answer_at_gate(&self, at: usize, command: &PackedCommand) -> Option<Answer> {
        let ledgers = self.ledgers();
        let others =
            |it: ShardId, test: &dyn Fn(&Ledger) -> bool| test(&ledgers[usize::from(it.0)]);
        let restored = RestoredShard::of(&ledgers[at], ledgers[at].now(), &others);
        let withheld = restored.and_then(|restored| match command {
            PackedCommand::Place(place) => restored.withhold_placement(place.borrowed()),
            PackedCommand::Other(other) => restored.withhold(other),
        });
        withheld.or_else(|| match command.precheck(&ledgers[at]) {
            Precheck::Answer(answer) => Some(answer),
            Precheck::Admit(_) => None,
        })
    }

    fn apply_on(&self, shard: ShardId, command: &PackedCommand) -> Answer {
        let ledger = &mut self.ledgers()[usize::from(shard.0)];
        let answer = self.apply(ledger, ledger.now(), command);
        if let Answer::Item { item, .. } = &answer {
            self.directory.learn(item);
        }
        answer
    }

    fn apply(&self, ledger: &mut Ledger, stamp: UnixMs, command: &PackedCommand) -> Answer {
        let commands = std::slice::from_ref(command);
        let answer = kit::apply_packed(SchemaVersion::NEWEST, ledger, stamp.0, commands).remove(0);
        assert_eq!(ledger.figures().invariant_broken, 0, "{command:?}");
        answer
    }
}

impl NodeApi for ModelCluster {
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply> {
        let cluster = self.clone();
        Box::pin(async move { cluster.answer(None, request.statement).await })
    }

    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>> {
        let cluster = self.clone();
        Box::pin(async move {
            let mut replies = Vec::new();
            for request in requests {
                replies.push(cluster.ask(request).await);
            }
            replies
        })
    }

    fn status(&self) -> NodeStatus {
        let (role, leader) = (Role::Leader, Some(LEADER));
        let led = |it| ShardStatus { shard: ShardId(it), role, leader, ..ShardStatus::default() };
        NodeStatus {
            cluster_id: Some("c0".repeat(16)),
            node: LEADER.node,
            shards: (0..self.homes.shards).map(led).collect(),
            schema: SchemaStatus { active: SchemaVersion::NEWEST, ..SchemaStatus::default() },
            ..NodeStatus::default()
        }
    }

    fn read_replica(&self, shard: ShardId, read: &mut dyn FnMut(&Ledger, LogIndex)) {
        if let Some(ledger) = self.ledgers().get(usize::from(shard.0)) {
            read(ledger, ledger.applied());
        }
    }

    fn adopt(
        &self,
        _: Adopt,
        _: holdfast_ledger::HomeRule,
    ) -> BoxFuture<'static, Result<Adopted, String>> {
        unreachable!("the cluster is founded")
    }

    fn begin(&self, _: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>> {
        unreachable!("the cluster is founded")
    }
}
