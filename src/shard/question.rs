//! The desk: what the HTTP room (and the peers that forward) may ask of this node.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ledger::{Answer, Command, CommitPoint, Found, NodeId, PauseReason, Query, ShardId};
use crate::raft::{PackedCommand, packed};
use crate::runtime::Instant;

/// One question with the time that its caller still has.
#[derive(Debug, Clone)]
pub struct Request {
    /// The question.
    pub question: Question,
    /// Past this moment nothing is proposed, and the caller gets an answer by it.
    pub deadline: Instant,
    /// How fresh the answer to a query must be.
    pub consistency: Consistency,
    /// What to do when another node leads the shard.
    pub hop: Hop,
}

/// A command or a query; it names its own shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// May change the ledger.
    Command(PackedCommand),
    /// Changes nothing.
    Query {
        /// The query.
        query: Box<Query>,
        /// The shard asked; `None` where the query names an item or a hold that routes itself.
        shard: Option<ShardId>,
    },
}

impl Question {
    /// Asks this of a shard; of the one that the query names when that is `None`.
    pub fn query(query: Query, shard: Option<ShardId>) -> Question {
        Question::Query { query: Box::new(query), shard }
    }
}

impl From<Command> for Question {
    fn from(command: Command) -> Question {
        Question::Command(packed(command))
    }
}

/// How fresh the answer to a query must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// This node's replica, as it is.
    Local,
    /// The leader's memory, after the freshness check.
    Leader,
    /// A read index: true at some moment between question and answer.
    Linearizable,
}

/// What to do with a question whose shard is led elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hop {
    /// Forward it, once.
    Forward,
    /// Say who leads ([`Outcome::Elsewhere`]).
    Redirect,
}

/// The answer to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// What came of it.
    pub outcome: Outcome,
    /// The log position that the answer rests on, where a shard's state was asked.
    pub commit: Option<Arc<CommitPoint>>,
    /// Who leads the shard, as far as this node knows.
    pub leader: Option<NodeId>,
}

impl Reply {
    /// Builds a reply that is not based on any shard's state.
    pub(crate) fn bare(outcome: Outcome) -> Reply {
        Reply { outcome, commit: None, leader: None }
    }

    /// Builds a reply for a question whose result was lost.
    pub(crate) fn unknown() -> Reply {
        Reply::bare(Outcome::Unknown)
    }

    /// Builds a reply for a question that a paused shard did not accept.
    pub(crate) fn paused(reason: PauseReason) -> Reply {
        Reply::bare(Outcome::Paused(reason))
    }

    /// Returns the ledger's answer to a command, if the reply carries one.
    pub(crate) fn into_answer(self) -> Option<Answer> {
        if let Outcome::Answered(answer) = self.outcome { Some(answer) } else { None }
    }
}

/// What came of a question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The ledger's (or, for refusals and replays, the gate's) answer.
    Answered(Answer),
    /// The query's answer.
    Found(Found),
    /// The key is in flight: its outcome is not decided yet (receipts only).
    InFlight,
    /// Nothing was taken: the shard grants nothing now. Retry with the same key.
    Paused(PauseReason),
    /// Nothing was taken: too much is queued. Retry with the same key.
    Overloaded,
    /// Nothing was taken: the deadline came before anything was proposed.
    Late,
    /// It was proposed and not answered: it may still commit.
    Unknown,
    /// Another node leads ([`Hop::Redirect`] only).
    Elsewhere {
        /// Its id.
        node: NodeId,
        /// Its HTTP address, `host:port`.
        http: String,
    },
    /// This node belongs to no cluster yet, or was stopped; the words say what to do.
    NotServing(String),
}
