//! Tests the gate and batcher against a real Raft group. Each test drives the batcher step by step,
//! so every interleaving is explicit.

// A test expects one answer and panics on any other.
#![allow(clippy::wildcard_enum_match_arm)]

mod attempts;
mod draw;
mod history;
mod keys;
mod memory;
mod queue;
mod quorum;

use std::sync::Arc;

use holdfast_ledger::{
    Adjust, Answer, Change, Command, Found, HoldId, KeyScope, Place as PlaceCommand, Query,
    Receipt, Refusal, Release, SetMode, UnixMs,
};
use tokio::sync::oneshot;

use super::*;
use crate::kit;
use crate::raft::fixtures::{Alone, SHARD, define, item, open_book, order_of, run, until};
use crate::shard::call::Addressed;
use crate::shard::handle::{ShardHandle, assemble};
use crate::shard::pending_calls::PendingCalls;
use crate::shard::request::{Consistency, Statement};
use crate::storage::LogPosition;

const LONG: Duration = Duration::from_secs(60);

fn limits() -> ShardLimits {
    ShardLimits {
        pause_after: LONG,
        entry_bytes_max: 64 << 10,
        entries_in_flight_max: 2,
        queue_max: 64,
        finish_lane: 16,
        queue_age_max: LONG,
        park_max: 8,
        lease: Duration::from_millis(400),
        heartbeat: Duration::from_millis(50),
    }
}

type Answers = oneshot::Receiver<Vec<Reply>>;

/// A shard whose batcher runs only when the test calls it.
struct Harness {
    alone: Alone,
    handle: ShardHandle,
    batcher: Batcher,
    deliveries: mpsc::Receiver<CallBatch>,
    proposals: FuturesUnordered<Decision>,
    calls: Arc<PendingCalls>,
}

impl Harness {
    /// Opens a shard with one item of `total` units.
    async fn open(limits: ShardLimits, total: u64) -> Harness {
        let alone = Alone::start().await;
        alone.apply(&[define(item(1), total)]).await;
        Harness::on(alone, limits)
    }

    /// As [`Harness::open`], with the tenant's order book.
    async fn with_book(total: u64) -> Harness {
        let harness = Harness::open(limits(), total).await;
        harness.alone.apply(&[open_book("t")]).await;
        harness
    }

    fn on(alone: Alone, limits: ShardLimits) -> Harness {
        let (handle, batcher, deliveries) =
            assemble(alone.group.clone(), limits, Arc::new(|| None), Default::default());
        let calls = PendingCalls::open(vec![handle.sender.clone()], Arc::new(|_| Duration::MAX));
        let proposals = FuturesUnordered::new();
        Harness { alone, handle, batcher, deliveries, proposals, calls }
    }

    fn send(&self, statements: Vec<Statement>, time: Duration) -> Answers {
        let addressed =
            |statement| Addressed { shard: SHARD, statement, consistency: Consistency::Leader };
        let statements = statements.into_iter().map(addressed).collect();
        self.calls.send(statements, runtime::now() + time).expect("a slot").answers
    }

    /// Passes a command through the gate.
    async fn take(&mut self, command: Command) -> Answers {
        self.take_for(command, LONG).await
    }

    async fn take_for(&mut self, command: Command, time: Duration) -> Answers {
        let answers = self.send(vec![Statement::from(command)], time);
        self.deliver().await;
        answers
    }

    async fn deliver(&mut self) {
        let delivery = runtime::timeout(LONG, self.deliveries.recv()).await.expect("in time");
        self.batcher.receive(delivery.expect("the home is there").statements).await;
        self.batcher.gate.flush_replies();
    }

    /// Builds an entry without proposing it.
    fn gather(&mut self) -> PreparedEntry {
        self.batcher.gather().expect("something is queued")
    }

    async fn work(&mut self) {
        self.batcher.work(&mut self.proposals).await;
    }

    /// Proposes all queued commands and processes the results.
    async fn commit(&mut self) {
        self.work().await;
        while !self.proposals.is_empty() {
            let next = runtime::timeout(LONG, self.proposals.next()).await.expect("in time");
            let (ticket, result) = next.expect("one is under way");
            self.batcher.decided(ticket, result);
            self.work().await;
        }
    }

    fn outcome_from_memory(&self, command: Command) -> Option<Outcome> {
        let reply = self.handle.answer_from_memory(&command.into(), Consistency::Leader);
        reply.map(|reply| reply.outcome)
    }

    /// Passes a command through the gate and the log.
    async fn execute(&mut self, command: Command) -> Outcome {
        let answers = self.take(command).await;
        self.commit().await;
        one(answers).await
    }

    /// Builds an entry and reports its outcome as unknown.
    fn lose_result(&mut self) {
        let ticket = self.gather().ticket;
        self.batcher.decided(ticket, Err(ProposeError::Unknown("gone".to_owned())));
    }

    /// Simulates a leadership change by backdating every entry in flight.
    fn pass_leadership(&mut self) {
        for entry in &mut self.batcher.proposed {
            entry.leader.term = 0;
        }
    }

    fn queued(&self) -> u64 {
        self.handle.meter.traffic().queued
    }

    fn is_idle(&self) -> bool {
        let gate = &self.batcher.gate;
        gate.in_flight.len() == 0 && gate.parked.is_empty() && self.queued() == 0
    }
}

async fn one(answers: Answers) -> Outcome {
    let replies = runtime::timeout(Duration::from_secs(10), answers).await.expect("in time");
    let mut replies = replies.expect("the home answers");
    assert_eq!(replies.len(), 1);
    replies.pop().expect("one reply").outcome
}

fn place_of(key: &str, quantity: u64) -> PlaceCommand {
    kit::place(item(1), None, key, quantity)
}

fn place(key: &str, quantity: u64) -> Command {
    Command::Place(place_of(key, quantity))
}

/// Makes a placement into a single hold, or into the line of an order.
type Purchase = fn(PlaceCommand) -> Command;
const PURCHASES: [Purchase; 2] = [Command::Place, |line| order_of(vec![line]).whole()];

fn by_ann(key: &str, quantity: u64) -> PlaceCommand {
    kit::place(item(1), Some("ann"), key, quantity)
}

fn is_refused(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Answered(Answer::Refused(_)))
}

/// Returns a hold's id and whether the answer was a replay.
fn held(outcome: Outcome) -> (HoldId, bool) {
    match outcome {
        Outcome::Answered(Answer::Placed(placed)) => (placed.id, false),
        Outcome::Answered(Answer::Hold { hold, replayed }) => (hold.id, replayed),
        other => panic!("no hold: {other:?}"),
    }
}

fn is_sold_out(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Answered(Answer::Refused(Refusal::SoldOut { .. })))
}

fn release(hold: HoldId, key: &str) -> Command {
    let (tenant, key) = ("t".to_owned(), key.to_owned());
    Command::Release(Release { hold, tenant, key, reason: None })
}

fn lower(key: &str, units: u64) -> Command {
    let change = Change::Lower(units);
    Command::Adjust(Adjust {
        name: item(1),
        key: key.to_owned(),
        change,
        reason: String::new(),
        only_free: false,
        protect: None,
    })
}
