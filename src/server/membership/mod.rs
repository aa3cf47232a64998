//! Changes which nodes belong to the cluster.
//!
//! A `cluster_change` passes the `preflight` checks and becomes an `operation` in the roster,
//! which shard 0 stores. The `reconciler` of each shard then makes its Raft group match the roster.

mod admission;
mod alias;
mod cluster_change;
mod coordinator;
mod execution;
#[cfg(all(test, not(feature = "sim")))]
mod fixtures;
mod history;
mod member_change;
mod member_rpc;
mod move_check;
mod operation;
mod preemption;
mod preflight;
mod progress;
mod reconciler;
mod relocation;
mod removal;
mod report;
mod roster_news;
#[cfg(all(test, not(feature = "sim")))]
mod tests;
mod token;
mod upgrade;
mod view;

pub use admission::{Admission, JoinClaim};
pub use cluster_change::{
    ClusterChange, ClusterChangeError, ClusterChangeOutcome, ClusterChangePlan, RuleViolation,
    StartedOperation,
};
pub(crate) use coordinator::{Coordinator, RunningProcess};
pub use member_rpc::member_spec;
pub(crate) use member_rpc::{MEMBER_RPC_FRAME, MemberRequest, MemberResponse};
pub(crate) use operation::voter_seat;
pub use preflight::{operation_name, plan};
pub(crate) use progress::votes;
pub use progress::{
    StepView, describe_step, enter_step, next_step, progress, step_status, steps_of,
};
pub use reconciler::Reconciler;
pub use relocation::{ConfirmedMove, UnrecordedMove};
pub use removal::{MemberStatus, member_status, removal_message};
pub use report::{ClusterView, NodeReport, ReplicaReport, quorum};
pub(crate) use roster_news::lists;
pub use token::token_of;
