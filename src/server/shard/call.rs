//! A call's statements and replies as they cross between the caller's thread and the shard's.
//!
//! A statement is *queued* until the batcher proposes it. After that, a failure leaves its outcome
//! unknown. Both threads change the stage by compare-and-swap, so a caller that abandons a queued
//! statement knows that it will never be proposed.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use holdfast_ledger::{PlaceRef, Query, ShardId};
use tokio::sync::mpsc;

use super::request::{Consistency, Reply, Statement};
use crate::raft::PackedCommand;
use crate::runtime::{self, Instant};
use crate::trace::{Recorder, SpanStage};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum StatementStage {
    /// Nothing was proposed.
    Queued = 0,
    /// The statement waits for another in-flight statement with the same key.
    Joined = 1,
    /// The statement is in an entry that was handed to Raft.
    Proposed = 2,
    /// The caller's thread has stopped waiting and has replied.
    Abandoned = 3,
}

#[derive(Debug)]
pub(crate) struct StatementStages(Box<[AtomicU8]>);

impl StatementStages {
    pub(crate) fn new(count: usize) -> StatementStages {
        StatementStages((0..count).map(|_| AtomicU8::new(StatementStage::Queued as u8)).collect())
    }

    pub(crate) fn at(&self, position: usize) -> StatementStage {
        match self.0[position].load(Ordering::Acquire) {
            0 => StatementStage::Queued,
            1 => StatementStage::Joined,
            2 => StatementStage::Proposed,
            _ => StatementStage::Abandoned,
        }
    }

    /// Changes a stage. Returns `false` if the other thread changed it first.
    pub(crate) fn advance(
        &self,
        position: usize,
        from: StatementStage,
        to: StatementStage,
    ) -> bool {
        let cell = &self.0[position];
        cell.compare_exchange(from as u8, to as u8, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplyAddress {
    /// The call's slot on the caller's thread.
    pub(crate) slot: u32,
    /// The slot's generation. A late reply to a reused slot is dropped.
    pub(crate) generation: u32,
    /// The statement's index in the call.
    pub(crate) position: u32,
}

/// A statement and the shard it goes to.
#[derive(Debug, Clone)]
pub(crate) struct Addressed {
    pub(crate) shard: ShardId,
    pub(crate) statement: Statement,
    pub(crate) consistency: Consistency,
}

impl Addressed {
    /// Returns whether the statement can go straight to the shard's thread and must be answered
    /// there.
    pub(crate) fn needs_shard_thread(&self) -> bool {
        let by_state = matches!(self.statement, Statement::Query { ref query, .. }
            if !matches!(**query, Query::Receipt(_)));
        self.consistency != Consistency::Linearizable && !by_state
    }
}

/// The statements that one caller sent together. They stay here, so that the caller can retry
/// rejected ones elsewhere.
#[derive(Debug)]
pub(crate) struct ShardCall {
    pub(crate) statements: Vec<Addressed>,
    pub(crate) stages: StatementStages,
    pub(crate) inbox: Inbox,
    /// The call's slot and its generation.
    pub(crate) slot: (u32, u32),
    pub(crate) sent_at: Instant,
    pub(super) trace: Option<Box<CallTrace>>,
}

/// The state of a traced call.
#[derive(Debug)]
pub(super) struct CallTrace {
    recorder: Arc<Recorder>,
    /// The position of the first proposed statement, and the time of its proposal.
    proposed: OnceLock<(usize, Instant)>,
}

impl CallTrace {
    /// Returns `None` unless the running request is traced.
    pub(super) fn begin() -> Option<Box<CallTrace>> {
        Some(Box::new(CallTrace { recorder: Recorder::current()?, proposed: OnceLock::new() }))
    }
}

impl ShardCall {
    /// Records the spans of a call that has just been answered, if it is traced.
    pub(crate) fn record_spans(&self, replies: &[Reply]) {
        let Some(CallTrace { recorder, proposed }) = self.trace.as_deref() else { return };
        let proposed = proposed.get().copied();
        let now = runtime::now();
        let (position, waited_until) = proposed.unwrap_or((0, now));
        let shard = self.statements[position].shard;
        recorder.span(SpanStage::Waiting, shard, self.sent_at, waited_until);
        if proposed.is_some() {
            let entry = replies.get(position).and_then(|reply| reply.commit.as_deref().copied());
            recorder.span(SpanStage::Commit(entry), shard, waited_until, now);
        }
    }
}

/// A reference to one statement of a call, from its submission to its reply.
#[derive(Debug)]
pub(crate) struct QueuedStatement {
    pub(crate) call: Arc<ShardCall>,
    /// The statement's index in the call.
    pub(crate) position: u32,
}

impl QueuedStatement {
    fn at(&self) -> usize {
        self.position as usize
    }

    pub(crate) fn statement(&self) -> &Statement {
        &self.call.statements[self.at()].statement
    }

    pub(crate) fn placing(&self) -> Option<PlaceRef<'_>> {
        match self.statement() {
            Statement::Command(command) => command.placing(),
            Statement::Query { .. } => None,
        }
    }

    pub(crate) fn consistency(&self) -> Consistency {
        self.call.statements[self.at()].consistency
    }

    /// Returns the admitted command.
    ///
    /// # Panics
    ///
    /// Panics on a query. Queries are never admitted.
    pub(crate) fn command(&self) -> &PackedCommand {
        match self.statement() {
            Statement::Command(command) => command,
            Statement::Query { .. } => unreachable!("only commands are admitted"),
        }
    }

    pub(crate) fn lane(&self) -> GateLane {
        GateLane::of(self.statement())
    }

    pub(crate) fn sent_at(&self) -> Instant {
        self.call.sent_at
    }

    pub(crate) fn reply_address(&self) -> ReplyAddress {
        let (slot, generation) = self.call.slot;
        ReplyAddress { slot, generation, position: self.position }
    }

    /// Returns whether the caller's thread still waits for the reply.
    pub(crate) fn is_wanted(&self) -> bool {
        self.call.stages.at(self.at()) != StatementStage::Abandoned
    }

    fn advance(&self, from: StatementStage, to: StatementStage) -> bool {
        self.call.stages.advance(self.at(), from, to)
    }

    /// Marks the statement as proposed. Returns `false` if it was abandoned and must not be
    /// proposed.
    pub(crate) fn propose(&self) -> bool {
        let is_proposed = self.advance(StatementStage::Queued, StatementStage::Proposed);
        if let Some(trace) = &self.call.trace
            && is_proposed
        {
            trace.proposed.get_or_init(|| (self.at(), runtime::now()));
        }
        is_proposed
    }

    /// Marks the statement as joined. Returns `false` if it was abandoned.
    pub(crate) fn join(&self) -> bool {
        self.advance(StatementStage::Queued, StatementStage::Joined)
    }

    /// Marks the statement as queued again. Returns `false` if it was abandoned.
    pub(crate) fn requeue(&self) -> bool {
        self.call.stages.at(self.at()) == StatementStage::Queued
            || self.advance(StatementStage::Joined, StatementStage::Queued)
            || self.advance(StatementStage::Proposed, StatementStage::Queued)
    }
}

/// The statements that one turn of a thread's event loop produced for one shard.
#[derive(Debug)]
pub(crate) struct CallBatch {
    pub(crate) statements: Vec<QueuedStatement>,
}

/// Collects replies so that each calling thread receives them in one message.
#[derive(Debug, Default)]
pub(crate) struct ReplyBuffer {
    answers: Vec<(Inbox, Vec<(ReplyAddress, Reply)>)>,
    /// A capacity hint for one thread's replies.
    expected: usize,
}

impl ReplyBuffer {
    /// Sets the capacity hint for the next replies.
    pub(crate) fn expect(&mut self, answers: usize) {
        self.expected = answers;
    }

    pub(crate) fn push(&mut self, queued: &QueuedStatement, reply: Reply) {
        let reply_address = queued.reply_address();
        let inbox = &queued.call.inbox;
        match self.answers.iter_mut().find(|(known, _)| known.is_same(inbox)) {
            Some((_, answers)) => answers.push((reply_address, reply)),
            None => {
                let mut answers = Vec::with_capacity(self.expected.max(1));
                answers.push((reply_address, reply));
                self.answers.push((inbox.clone(), answers));
            }
        }
    }

    pub(crate) fn flush(&mut self) {
        self.expected = 0;
        for (known, answers) in self.answers.drain(..) {
            known.send(answers);
        }
    }
}

/// A queue of the gate. All other statements use the finish lane, which placements cannot fill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GateLane {
    Place,
    Finish,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Lanes<T> {
    places: T,
    finishes: T,
}

impl<T> Lanes<T> {
    pub(crate) fn of_mut(&mut self, lane: GateLane) -> &mut T {
        match lane {
            GateLane::Place => &mut self.places,
            GateLane::Finish => &mut self.finishes,
        }
    }
}

impl GateLane {
    pub(crate) fn of(statement: &Statement) -> GateLane {
        match statement {
            Statement::Command(command) if command.is_place() => GateLane::Place,
            Statement::Command(_) | Statement::Query { .. } => GateLane::Finish,
        }
    }
}

/// The channel that carries replies to one calling thread.
#[derive(Debug, Clone)]
pub(crate) struct Inbox {
    pub(super) sender: mpsc::Sender<Vec<(ReplyAddress, Reply)>>,
}

impl Inbox {
    pub(crate) fn is_same(&self, other: &Inbox) -> bool {
        self.sender.same_channel(&other.sender)
    }

    pub(crate) fn send(&self, answers: Vec<(ReplyAddress, Reply)>) {
        // The channel has room for one message per slot, so sending fails only if the thread has
        // ended.
        if self.sender.try_send(answers).is_err() {
            crate::debug!("dropping replies for a thread that has ended");
        }
    }
}
