//! Operators' changes, their outcomes and their errors.

use std::time::Duration;

use holdfast_ledger::{NodeId, NodeOperation, OperationKind, ShardId};

use super::report::ClusterView;

/// The maximum number of attempts when concurrent roster changes conflict.
pub(super) const ATTEMPTS_MAX: usize = 8;

/// An operator's request to change the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterChange {
    /// Issues a join token for a new machine.
    Add {
        /// Whether the node remains a learner.
        learner: bool,
        /// The lifetime of the token.
        valid: Duration,
        /// Restricts the token to machines in this region.
        region: Option<String>,
    },
    /// Makes a learner a voter.
    Promote {
        /// The node.
        node: NodeId,
    },
    /// Makes a voter a learner.
    Demote {
        /// The node.
        node: NodeId,
        /// Allows fewer than three voters to remain.
        fewer: bool,
    },
    /// Moves all leaderships away from a node.
    Drain {
        /// The node.
        node: NodeId,
    },
    /// Lets a drained node lead again.
    Undrain {
        /// The node.
        node: NodeId,
    },
    /// Removes a node permanently.
    Remove {
        /// The node.
        node: NodeId,
        /// Allows fewer than three voters to remain.
        fewer: bool,
    },
    /// Issues a join token for a machine that replaces a node.
    Replace {
        /// The node to replace.
        node: NodeId,
        /// The lifetime of the token.
        valid: Duration,
    },
    /// Cancels an operation whose machine has not joined yet.
    Cancel {
        /// The operation.
        operation: u64,
    },
    /// Moves a shard's leadership.
    Transfer {
        /// The shard.
        shard: ShardId,
        /// The new leader, or `None` for any eligible voter.
        to: Option<NodeId>,
    },
    /// Makes a checkpoint of a shard on the node that leads it.
    Checkpoint {
        /// The shard.
        shard: ShardId,
    },
    /// Upgrades the cluster to the newest schema version that all members read.
    Upgrade,
}

impl ClusterChange {
    /// Returns the kind of operation that the change starts, or `None` if it completes at once.
    pub fn kind(&self) -> Option<OperationKind> {
        match self {
            ClusterChange::Add { learner: false, .. } => Some(OperationKind::Add),
            ClusterChange::Add { learner: true, .. } => Some(OperationKind::AddLearner),
            ClusterChange::Promote { .. } => Some(OperationKind::Promote),
            ClusterChange::Demote { .. } => Some(OperationKind::Demote),
            ClusterChange::Drain { .. } => Some(OperationKind::Drain),
            ClusterChange::Undrain { .. } => Some(OperationKind::Undrain),
            ClusterChange::Remove { .. } => Some(OperationKind::Remove),
            ClusterChange::Replace { .. } => Some(OperationKind::Replace),
            ClusterChange::Cancel { .. }
            | ClusterChange::Transfer { .. }
            | ClusterChange::Checkpoint { .. }
            | ClusterChange::Upgrade => None,
        }
    }

    /// Returns the existing node that the change's operation acts on.
    pub(super) fn subject(&self) -> Option<NodeId> {
        match self {
            ClusterChange::Promote { node }
            | ClusterChange::Demote { node, .. }
            | ClusterChange::Drain { node }
            | ClusterChange::Undrain { node }
            | ClusterChange::Remove { node, .. }
            | ClusterChange::Replace { node, .. } => Some(*node),
            ClusterChange::Add { .. }
            | ClusterChange::Cancel { .. }
            | ClusterChange::Transfer { .. }
            | ClusterChange::Checkpoint { .. }
            | ClusterChange::Upgrade => None,
        }
    }

    pub(super) fn repeats(&self, running: &NodeOperation) -> bool {
        // Every replacement issues its own token, so none is a repeat.
        running.kind != OperationKind::Replace
            && self.kind() == Some(running.kind)
            && self.subject() == Some(running.node)
    }
}

/// The result of an accepted change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterChangeOutcome {
    /// The plan of a dry run.
    Planned(ClusterChangePlan),
    /// The change started an operation.
    Begun(Box<StartedOperation>),
    /// The change is complete. The message describes the result.
    Done(String),
}

/// An operation that is recorded in the roster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartedOperation {
    /// The operation.
    pub id: u64,
    /// The steps and warnings.
    pub plan: ClusterChangePlan,
    /// The join token, if the operation waits for a new machine.
    pub token: Option<String>,
    /// The state of the cluster when the change was accepted.
    pub sight: ClusterView,
}

/// The failure of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterChangeError {
    /// The change would break a rule. Nothing was changed.
    Rule(RuleViolation),
    /// The cluster could not act. Nothing was changed.
    Unavailable(String),
    /// The change may or may not have taken effect.
    Unknown(String),
}

impl std::fmt::Display for ClusterChangeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ClusterChangeError::Rule(rule) => write!(f, "{}: {}", rule.name, rule.words),
            ClusterChangeError::Unavailable(message) | ClusterChangeError::Unknown(message) => {
                f.write_str(message)
            }
        }
    }
}

impl From<RuleViolation> for ClusterChangeError {
    fn from(rule: RuleViolation) -> ClusterChangeError {
        ClusterChangeError::Rule(rule)
    }
}

/// The expected effects of a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterChangePlan {
    /// A description of each step.
    pub steps: Vec<String>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

/// A rule that a change would break.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleViolation {
    /// The rule's name.
    pub name: &'static str,
    /// The consequence, with figures, and the remedy.
    pub words: String,
}

impl RuleViolation {
    /// Returns whether the cause may clear by itself, such as an election or a starting node.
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
    message: impl Into<String>,
) -> Result<T, RuleViolation> {
    Err(RuleViolation { name, words: message.into() })
}

/// Fails with the named rule unless it `holds`.
pub(super) fn require(
    holds: bool,
    name: &'static str,
    message: String,
) -> Result<(), RuleViolation> {
    if holds { Ok(()) } else { violation(name, message) }
}

impl ClusterChangeError {
    pub(super) fn rule(name: &'static str, message: impl Into<String>) -> ClusterChangeError {
        ClusterChangeError::Rule(RuleViolation { name, words: message.into() })
    }

    /// The error after [`ATTEMPTS_MAX`] conflicts with concurrent roster changes.
    pub(super) fn contended() -> ClusterChangeError {
        ClusterChangeError::Unavailable(
            "other membership changes are in progress: try again".to_owned(),
        )
    }
}
