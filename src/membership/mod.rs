//! Changes which nodes belong to the cluster.
//!
//! An operator's `order` passes the `preflight` checks and becomes an `operation` in the roster,
//! which shard 0 stores. The `reconciler` of each shard then makes its Raft group match the roster.

mod admission;
mod member_rpc;
mod operation;
mod order;
mod preemption;
mod preflight;
mod progress;
mod reconciler;
mod report;
mod token;
mod upgrade;

pub use admission::{Admission, JoinClaim};
pub use member_rpc::{Lobby, MemberStatus, member_spec, member_status};
pub(crate) use member_rpc::{MEMBER_RPC_FRAME, MemberRequest, removal_message};
pub use order::{Order, OrderError, OrderOutcome, StartedOperation};
pub use preflight::{OrderPlan, RuleViolation, operation_name, plan};
pub use progress::{
    StepView, describe_step, enter_step, next_step, progress, step_status, steps_of,
};
pub use reconciler::Reconciler;
pub use report::{ClusterView, NodeReport, ReplicaReport, quorum};
pub use token::token_of;
