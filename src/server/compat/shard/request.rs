//! Requests to a shard and their replies.

use std::sync::Arc;

use holdfast_ledger::format::frozen::Freeze;
use serde::{Deserialize, Serialize};

use super::{Consistency, Hop};
use crate::compat::ledger::{
    Answer, Command, CommitPoint, Found, NodeId, PauseReason, Query, ShardId,
};
use crate::compat::raft::{PackedCommand, packed};
use crate::compat::runtime::Instant;
use crate::shard::{self as engine, Statement};

/// A question with its deadline and options.
#[derive(Debug, Clone)]
pub struct Request {
    /// The question.
    pub question: Question,
    /// The caller has a reply by this time, and nothing is proposed after it.
    pub deadline: Instant,
    /// The required freshness of a query's answer.
    pub consistency: Consistency,
    /// The action to take if another node leads the shard.
    pub hop: Hop,
}

/// A command or a query. Its content determines its shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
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

impl Question {
    /// Builds a query for `shard`, or for the query's own shard if that is `None`.
    pub fn query(query: Query, shard: Option<ShardId>) -> Question {
        Question::Query { query: Box::new(query), shard }
    }
}

impl From<Command> for Question {
    fn from(command: Command) -> Question {
        Question::Command(packed(command))
    }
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

/// The result of a question.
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
    /// This node has no cluster yet, or has stopped. The message gives the remedy.
    NotServing(String),
}

impl From<Request> for engine::Request {
    fn from(Request { question, deadline, consistency, hop }: Request) -> Self {
        let statement = match question {
            Question::Command(command) => Statement::Command(command.into()),
            Question::Query { query, shard } => Statement::query((*query).into(), shard),
        };
        Self { statement, deadline, consistency, hop }
    }
}

impl Request {
    /// Returns the old form of a request, if it has one.
    pub(crate) fn of(request: engine::Request) -> Option<Request> {
        let engine::Request { statement, deadline, consistency, hop, .. } = request;
        let question = match statement {
            Statement::Command(command) => Question::Command(PackedCommand::of(command)?),
            Statement::Query { query, shard } => Question::Query { query: query.exactly()?, shard },
        };
        Some(Request { question, deadline, consistency, hop })
    }
}

impl From<Reply> for engine::Reply {
    fn from(Reply { outcome, commit, leader }: Reply) -> Self {
        use engine::Outcome as New;
        let outcome = match outcome {
            Outcome::Answered(answer) => New::Answered(answer.into()),
            Outcome::Found(found) => New::Found(found.into()),
            Outcome::InFlight => New::InFlight,
            Outcome::Paused(reason) => New::Paused(reason),
            Outcome::Overloaded => New::Overloaded,
            Outcome::Late => New::Late,
            Outcome::Unknown => New::Unknown,
            Outcome::Elsewhere { node, http } => New::Elsewhere { node, http },
            Outcome::NotServing(why) => New::NotServing(why),
        };
        Self { commit, leader, ..Self::bare(outcome) }
    }
}

impl From<engine::Reply> for Reply {
    #[expect(clippy::wildcard_enum_match_arm, reason = "any later outcome may have had an effect")]
    fn from(reply: engine::Reply) -> Reply {
        use engine::Outcome as New;
        let outcome = match reply.outcome {
            New::Answered(answer) => Outcome::Answered(answer.roughly()),
            New::Found(found) => Outcome::Found(found.roughly()),
            New::InFlight => Outcome::InFlight,
            New::Paused(reason) => Outcome::Paused(reason),
            New::Overloaded => Outcome::Overloaded,
            New::Late => Outcome::Late,
            New::Elsewhere { node, http } => Outcome::Elsewhere { node, http },
            New::NotServing(why) => Outcome::NotServing(why),
            _ => Outcome::Unknown,
        };
        Reply { outcome, commit: reply.commit, leader: reply.leader }
    }
}
