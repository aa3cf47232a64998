//! Adds, drains and removes nodes.

pub use crate::server::membership::{
    Admission, ClusterView, JoinClaim, MemberStatus, NodeReport, Order, OrderError, OrderOutcome,
    OrderPlan, Reconciler, ReplicaReport, RuleViolation, StartedOperation, StepView, describe_step,
    enter_step, member_spec, member_status, next_step, operation_name, plan, progress, quorum,
    step_status, steps_of, token_of,
};
