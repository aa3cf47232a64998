//! Orders: what operators ask for, judged, written into the roster, and shown.

use std::time::Duration;

use super::report::ClusterView;
use crate::ledger::{NodeId, NodeOperation, OperationKind, ShardId};

/// How often an order is judged anew when another change came first.
pub(super) const ATTEMPTS_MAX: usize = 8;

/// What an operator asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// A token for a new machine.
    Add {
        /// Whether it is to follow only.
        learner: bool,
        /// How long the token lets somebody in.
        valid: Duration,
        /// The one region that it lets a machine of in.
        region: Option<String>,
    },
    /// A learner is to vote.
    Promote {
        /// The node.
        node: NodeId,
    },
    /// A voter is to follow only.
    Demote {
        /// The node.
        node: NodeId,
        /// Also when fewer than three voters are left.
        fewer: bool,
    },
    /// A node is to lead nothing.
    Drain {
        /// The node.
        node: NodeId,
    },
    /// A drained node may lead again.
    Undrain {
        /// The node.
        node: NodeId,
    },
    /// A node is to go for good.
    Remove {
        /// The node.
        node: NodeId,
        /// Also when fewer than three voters are left.
        fewer: bool,
    },
    /// A token for a new machine, which takes the place of a node.
    Replace {
        /// The node that goes.
        node: NodeId,
        /// How long the token lets somebody in.
        valid: Duration,
    },
    /// Gives up an operation whose machine has not come.
    Cancel {
        /// The operation.
        operation: u64,
    },
    /// Moves a shard's leadership.
    Transfer {
        /// The shard.
        shard: ShardId,
        /// Where to; whoever can win when absent.
        to: Option<NodeId>,
    },
    /// Makes a checkpoint of a shard on the node that leads it.
    Checkpoint {
        /// The shard.
        shard: ShardId,
    },
    /// Takes the cluster to the next schema version.
    Upgrade,
}

impl Order {
    /// Returns the kind of operation that it begins; `None` for those that are done at once.
    pub fn kind(&self) -> Option<OperationKind> {
        match self {
            Order::Add { learner: false, .. } => Some(OperationKind::Add),
            Order::Add { learner: true, .. } => Some(OperationKind::AddLearner),
            Order::Promote { .. } => Some(OperationKind::Promote),
            Order::Demote { .. } => Some(OperationKind::Demote),
            Order::Drain { .. } => Some(OperationKind::Drain),
            Order::Undrain { .. } => Some(OperationKind::Undrain),
            Order::Remove { .. } => Some(OperationKind::Remove),
            Order::Replace { .. } => Some(OperationKind::Replace),
            Order::Cancel { .. }
            | Order::Transfer { .. }
            | Order::Checkpoint { .. }
            | Order::Upgrade => None,
        }
    }

    /// Returns the existing node that the order's operation acts on.
    pub(super) fn subject(&self) -> Option<NodeId> {
        match self {
            Order::Promote { node }
            | Order::Demote { node, .. }
            | Order::Drain { node }
            | Order::Undrain { node }
            | Order::Remove { node, .. } => Some(*node),
            Order::Add { .. }
            | Order::Replace { .. }
            | Order::Cancel { .. }
            | Order::Transfer { .. }
            | Order::Checkpoint { .. }
            | Order::Upgrade => None,
        }
    }

    /// Returns whether this order repeats a running operation.
    pub(super) fn repeats(&self, running: &NodeOperation) -> bool {
        self.kind() == Some(running.kind) && self.subject() == Some(running.node)
    }
}

/// What came of an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OrderOutcome {
    /// What it would do.
    Planned(OrderPlan),
    /// It is an operation now.
    Begun(Box<StartedOperation>),
    /// It is done, in words.
    Done(String),
}

/// An operation that was taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartedOperation {
    /// The operation.
    pub id: u64,
    /// What it will do.
    pub plan: OrderPlan,
    /// The token for the machine that is awaited.
    pub token: Option<String>,
    /// What was seen.
    pub sight: ClusterView,
}

/// Why an order was not taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OrderError {
    /// It would break a rule; nothing was changed.
    Rule(RuleViolation),
    /// Nothing was changed: nobody could act.
    Unavailable(String),
    /// It may have been taken.
    Unknown(String),
}

impl std::fmt::Display for OrderError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            OrderError::Rule(rule) => write!(f, "{}: {}", rule.name, rule.words),
            OrderError::Unavailable(words) | OrderError::Unknown(words) => f.write_str(words),
        }
    }
}

impl From<RuleViolation> for OrderError {
    fn from(rule: RuleViolation) -> OrderError {
        OrderError::Rule(rule)
    }
}

/// What an order would do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OrderPlan {
    /// Steps, in words.
    pub steps: Vec<String>,
    /// What the operator should know before.
    pub warnings: Vec<String>,
}

/// A rule that an order would break.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleViolation {
    /// Its name.
    pub name: &'static str,
    /// What would happen, with the figures, and what to do instead.
    pub words: String,
}

impl RuleViolation {
    /// Tells whether it speaks of a moment that may pass by itself, as an election does, or the
    /// start of a node.
    pub(crate) fn is_transient(&self) -> bool {
        const TRANSIENT: [&str; 5] = [
            "every-shard-has-a-leader",
            "node-answers",
            "node-stands",
            "quorum",
            "somebody-may-lead",
        ];
        TRANSIENT.contains(&self.name)
    }
}

pub(crate) fn violation<T>(
    name: &'static str,
    words: impl Into<String>,
) -> Result<T, RuleViolation> {
    Err(RuleViolation { name, words: words.into() })
}

impl OrderError {
    pub(super) fn rule(name: &'static str, words: impl Into<String>) -> OrderError {
        OrderError::Rule(RuleViolation { name, words: words.into() })
    }

    /// The error after [`ATTEMPTS_MAX`] conflicts with concurrent roster changes.
    pub(super) fn contended() -> OrderError {
        OrderError::Unavailable("other membership changes are in progress: try again".to_owned())
    }
}
