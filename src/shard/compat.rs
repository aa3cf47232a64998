//! Deprecated paths and methods, kept for existing callers.

#[deprecated(note = "use the current name in `holdfast::membership`")]
pub use crate::membership::{
    Admission, ClusterView as Sight, JoinClaim as Claim, MemberStatus as Standing, NodeReport,
    Order, OrderError as Rejected, OrderOutcome as Ordered, OrderPlan as Plan, ReplicaReport,
    RuleViolation as Rule, StartedOperation as Ruling, StepView, describe_step as step_words,
    enter_step as enter, member_spec as spec, member_status as standing, next_step,
    operation_name as kind_word, plan, progress, quorum, step_status as standing_of, steps_of,
    token_of,
};
#[deprecated(note = "use the current name in `holdfast::routing`")]
pub use crate::routing::{
    FORWARD_FRAME, LeaderPreference as Turns, MemberSpec, Rank, TransferRequest as Asked,
    uuid_bytes, uuid_hex,
};
#[deprecated(note = "use the current name in `holdfast::service`")]
pub use crate::service::{
    Adopt, Adopted, ClockStatus, ForwardConversation, JoinGrant as Admitted, Lobby, LogStatus,
    NodeApi as Desk, NodeStatus, SchemaStatus, Service as Router, Timers,
};
#[deprecated(note = "use the current name in `holdfast::shard`")]
pub use crate::shard::{FenceCause as Bar, ShardHandle as ShardService};
#[deprecated(note = "use the current name in `holdfast::transfer`")]
pub use crate::transfer::{
    Donor, StockPolicy, StockTraffic, Supply, TransferLimits as ThirstLimits,
};
