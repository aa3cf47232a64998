//! One question on its way through a shard, and the stage it has reached.
//!
//! A question is *queued* until its shard proposes it, and from then on *proposed*: its failure is
//! unknown. Two sides move the stage, the shard's single writer and the home that waits for the
//! answer, so each move is one compare-and-swap: a home that gives up on a queued question knows
//! for certain that it will never be proposed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tokio::sync::mpsc;

use super::question::{Consistency, Question, Reply};
use crate::ledger::{PlaceRef, Query, ShardId};
use crate::raft::PackedCommand;
use crate::runtime::Instant;

/// How far a question has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum QuestionStage {
    /// Nothing was proposed.
    Queued = 0,
    /// It waits for the outcome of another question with its key, which was proposed.
    Joined = 1,
    /// It is part of an entry that was handed to Raft.
    Proposed = 2,
    /// Its home gave up on it and has answered.
    Abandoned = 3,
}

/// The stages of the questions of one enquiry.
#[derive(Debug)]
pub(crate) struct QuestionStages(Box<[AtomicU8]>);

impl QuestionStages {
    pub(crate) fn new(count: usize) -> QuestionStages {
        QuestionStages((0..count).map(|_| AtomicU8::new(QuestionStage::Queued as u8)).collect())
    }

    pub(crate) fn at(&self, position: usize) -> QuestionStage {
        match self.0[position].load(Ordering::Acquire) {
            0 => QuestionStage::Queued,
            1 => QuestionStage::Joined,
            2 => QuestionStage::Proposed,
            _ => QuestionStage::Abandoned,
        }
    }

    /// Moves from one stage to another, or says `false` when the other side was first.
    pub(crate) fn advance(&self, position: usize, from: QuestionStage, to: QuestionStage) -> bool {
        let cell = &self.0[position];
        cell.compare_exchange(from as u8, to as u8, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

/// Where an answer goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplyAddress {
    /// The slot in its home.
    pub(crate) slot: u32,
    /// The slot's generation: an answer that comes after the slot was given to another is dropped.
    pub(crate) generation: u32,
    /// The question's place within the slot.
    pub(crate) position: u32,
}

/// A question and the shard it goes to.
#[derive(Debug, Clone)]
pub(crate) struct Addressed {
    pub(crate) shard: ShardId,
    pub(crate) question: Question,
    pub(crate) consistency: Consistency,
}

impl Addressed {
    /// Tells whether only the shard's thread can answer it.
    pub(crate) fn needs_shard_thread(&self) -> bool {
        let by_state = matches!(self.question, Question::Query { ref query, .. }
            if !matches!(**query, Query::Receipt(_)));
        self.consistency != Consistency::Linearizable && !by_state
    }
}

/// What one caller asked at once. Its questions stay here, wherever their asks go, so that a caller
/// who was told that nothing was taken can ask elsewhere.
#[derive(Debug)]
pub(crate) struct ShardCall {
    pub(crate) questions: Vec<Addressed>,
    pub(crate) stages: QuestionStages,
    pub(crate) inbox: Inbox,
    /// The slot in its home, and the slot's generation.
    pub(crate) slot: (u32, u32),
    /// When its home sent it.
    pub(crate) sent_at: Instant,
}

/// One question on its way.
#[derive(Debug)]
pub(crate) struct QueuedQuestion {
    pub(crate) call: Arc<ShardCall>,
    /// The question's place within the enquiry.
    pub(crate) position: u32,
}

impl QueuedQuestion {
    fn at(&self) -> usize {
        self.position as usize
    }

    pub(crate) fn question(&self) -> &Question {
        &self.call.questions[self.at()].question
    }

    /// What it asks when it is a placement.
    pub(crate) fn placing(&self) -> Option<PlaceRef<'_>> {
        match self.question() {
            Question::Command(command) => command.placing(),
            Question::Query { .. } => None,
        }
    }

    pub(crate) fn consistency(&self) -> Consistency {
        self.call.questions[self.at()].consistency
    }

    /// Returns the command that was admitted.
    ///
    /// # Panics
    ///
    /// When the question is a query: those are answered and never admitted.
    pub(crate) fn command(&self) -> &PackedCommand {
        match self.question() {
            Question::Command(command) => command,
            Question::Query { .. } => unreachable!("only commands are admitted"),
        }
    }

    pub(crate) fn lane(&self) -> GateLane {
        GateLane::of(self.question())
    }

    pub(crate) fn sent_at(&self) -> Instant {
        self.call.sent_at
    }

    pub(crate) fn reply_address(&self) -> ReplyAddress {
        let (slot, generation) = self.call.slot;
        ReplyAddress { slot, generation, position: self.position }
    }

    /// Tells whether its home still waits.
    pub(crate) fn is_wanted(&self) -> bool {
        self.call.stages.at(self.at()) != QuestionStage::Abandoned
    }

    fn advance(&self, from: QuestionStage, to: QuestionStage) -> bool {
        self.call.stages.advance(self.at(), from, to)
    }

    /// Marks it as proposed; `false`: its home has given up, it must not be.
    pub(crate) fn propose(&self) -> bool {
        self.advance(QuestionStage::Queued, QuestionStage::Proposed)
    }

    /// Marks it as waiting for another's outcome; `false`: its home has given up.
    pub(crate) fn join(&self) -> bool {
        self.advance(QuestionStage::Queued, QuestionStage::Joined)
    }

    /// Marks it as queued again, since what it waited for is decided; `false`: its home has given
    /// up.
    pub(crate) fn requeue(&self) -> bool {
        self.call.stages.at(self.at()) == QuestionStage::Queued
            || self.advance(QuestionStage::Joined, QuestionStage::Queued)
            || self.advance(QuestionStage::Proposed, QuestionStage::Queued)
    }
}

/// What one turn of a home brought for one shard.
#[derive(Debug)]
pub(crate) struct CallBatch {
    pub(crate) asks: Vec<QueuedQuestion>,
}

/// Answers on their way home, grouped so that each home gets one message for all of them.
#[derive(Debug, Default)]
pub(crate) struct ReplyBuffer {
    answers: Vec<(Inbox, Vec<(ReplyAddress, Reply)>)>,
    /// How many the answers of one home may be, as far as is known.
    expected: usize,
}

impl ReplyBuffer {
    /// Tells that so many answers come next, most likely for one home.
    pub(crate) fn expect(&mut self, answers: usize) {
        self.expected = answers;
    }

    pub(crate) fn push(&mut self, ask: &QueuedQuestion, reply: Reply) {
        let (reply_address, inbox) = (ask.reply_address(), &ask.call.inbox);
        match self.answers.iter_mut().find(|(known, _)| known.is_same(inbox)) {
            Some((_, answers)) => answers.push((reply_address, reply)),
            None => {
                let mut answers = Vec::with_capacity(self.expected.max(1));
                answers.push((reply_address, reply));
                self.answers.push((inbox.clone(), answers));
            }
        }
    }

    /// Sends everything.
    pub(crate) fn flush(&mut self) {
        self.expected = 0;
        for (known, answers) in self.answers.drain(..) {
            known.send(answers);
        }
    }
}

/// Which lane of the gate a question belongs to: those that end or keep a hold have one that places
/// can never fill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GateLane {
    Place,
    Finish,
}

/// A value for each lane.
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
    pub(crate) fn of(question: &Question) -> GateLane {
        match question {
            Question::Command(command) if command.is_place() => GateLane::Place,
            Question::Command(_) | Question::Query { .. } => GateLane::Finish,
        }
    }
}

/// Where a shard sends the answers for one home.
#[derive(Debug, Clone)]
pub(crate) struct Inbox {
    pub(super) sender: mpsc::Sender<Vec<(ReplyAddress, Reply)>>,
}

impl Inbox {
    pub(crate) fn is_same(&self, other: &Inbox) -> bool {
        self.sender.same_channel(&other.sender)
    }

    pub(crate) fn send(&self, answers: Vec<(ReplyAddress, Reply)>) {
        // Each message answers a slot that is outstanding, and the channel holds as many messages
        // as there can be slots: it can only fail when the home's thread has gone.
        if self.sender.try_send(answers).is_err() {
            tracing::debug!("answers for a home that has gone are dropped");
        }
    }
}
