//! Requests to a shard and their replies.

use std::sync::Arc;

use holdfast_ledger::{Answer, Command, CommitPoint, Found, NodeId, PauseReason, Query, ShardId};
use serde::{Deserialize, Serialize};

use crate::raft::{PackedCommand, packed};
use crate::runtime::Instant;

/// A statement with its deadline and options.
#[derive(Debug, Clone)]
pub struct Request {
    /// The statement.
    pub statement: Statement,
    /// The caller has a reply by this time, and nothing is proposed after it.
    pub deadline: Instant,
    /// The required freshness of a query's answer.
    pub consistency: Consistency,
    /// The action to take if another node leads the shard.
    pub hop: Hop,
}

/// A command or a query. Its content determines its shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Statement {
    /// May change the ledger.
    Command(PackedCommand),
    /// Changes nothing.
    Query {
        /// The query.
        query: Box<Query>,
        /// The shard to ask, or `None` to route by the query's item or hold.
        shard: Option<ShardId>,
    },
}

impl Statement {
    /// Builds a query for `shard`, or for the query's own shard if that is `None`.
    pub fn query(query: Query, shard: Option<ShardId>) -> Statement {
        Statement::Query { query: Box::new(query), shard }
    }

    /// Returns a function that completes a reply to this statement which has arrived in its old
    /// form. See [`Answer::Undecoded`].
    pub(crate) fn reply_decoder(&self) -> impl FnOnce(&mut Reply) + use<> {
        let decoder = match self {
            Statement::Command(PackedCommand::Other(command)) => command.reply_decoder(),
            Statement::Command(PackedCommand::Place(_)) | Statement::Query { .. } => None,
        };
        move |reply| {
            if let (Some(decoder), Outcome::Answered(answer)) = (decoder, &mut reply.outcome) {
                decoder.decode(answer);
            }
        }
    }
}

impl From<Command> for Statement {
    fn from(command: Command) -> Statement {
        Statement::Command(packed(command))
    }
}

/// The required freshness of a query's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// This node's replica, which may be stale.
    Local,
    /// The leader's memory, after the freshness check.
    Leader,
    /// Uses a read index, so the answer was true at some instant during the request.
    Linearizable,
}

/// The action to take if another node leads a statement's shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hop {
    /// Forward the statement to the leader, once.
    Forward,
    /// Reply with the leader's address ([`Outcome::Elsewhere`]).
    Redirect,
}

/// The answer to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The result.
    pub outcome: Outcome,
    /// The log position of the state that the answer is based on, if any.
    pub commit: Option<Arc<CommitPoint>>,
    /// The shard's leader, if known.
    pub leader: Option<NodeId>,
}

impl Reply {
    /// Builds a reply that is not based on any shard's state.
    pub(crate) fn bare(outcome: Outcome) -> Reply {
        Reply { outcome, commit: None, leader: None }
    }

    /// Builds a reply for a statement whose result was lost.
    pub(crate) fn unknown() -> Reply {
        Reply::bare(Outcome::Unknown)
    }

    /// Builds a reply for a statement that a paused shard did not accept.
    pub(crate) fn paused(reason: PauseReason) -> Reply {
        Reply::bare(Outcome::Paused(reason))
    }

    /// Corrects the reply to a read that precedes a change: if the read is lost, nothing was taken.
    pub(crate) fn unknown_as_late(self) -> Reply {
        if self.outcome == Outcome::Unknown {
            Reply { outcome: Outcome::Late, ..self }
        } else {
            self
        }
    }

    /// Returns the ledger's answer to a command, if the reply carries one.
    pub(crate) fn into_answer(self) -> Option<Answer> {
        if let Outcome::Answered(answer) = self.outcome { Some(answer) } else { None }
    }
}

/// The result of a statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The ledger's (or, for refusals and replays, the gate's) answer.
    Answered(Answer),
    /// The query's answer.
    Found(Found),
    /// The key is in flight: its outcome is not decided yet (receipts only).
    InFlight,
    /// The shard is paused, and the request had no effect. Retry with the same key.
    Paused(PauseReason),
    /// The queue is full, and the request had no effect. Retry with the same key.
    Overloaded,
    /// The deadline passed before anything was proposed. The request had no effect.
    Late,
    /// The command was proposed and not answered. It may still commit.
    Unknown,
    /// Another node leads ([`Hop::Redirect`] only).
    Elsewhere {
        /// The node's id.
        node: NodeId,
        /// The node's HTTP address, `host:port`.
        http: String,
    },
    /// This node has no cluster yet, has stopped, or cannot take the command now. The request had
    /// no effect, and the message gives the remedy.
    NotServing(String),
    /// The request needs the history, and the node has none open.
    Unsupported,
}
