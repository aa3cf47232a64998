//! Adds, drains and removes nodes.

pub use crate::membership::{
    Admission, ClusterChange as Order, ClusterChangeError as OrderError,
    ClusterChangeOutcome as OrderOutcome, ClusterChangePlan as OrderPlan, ClusterView, JoinClaim,
    MemberStatus, NodeReport, Reconciler, ReplicaReport, RuleViolation, StartedOperation, StepView,
    describe_step, enter_step, member_spec, member_status, next_step, operation_name, plan,
    progress, quorum, step_status, steps_of, token_of,
};
