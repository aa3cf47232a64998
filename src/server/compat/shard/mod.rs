//! One shard's leader, its requests and its replies.

mod request;

pub use self::request::{Outcome, Question, Reply, Request};
pub use crate::shard::{
    Abstaining, AgreedClock, Consistency, DigestStatus, FenceCause, Histogram, Hop, Role,
    ShardHandle, ShardLimits, ShardStatus, Traffic, open_shard,
};

// Earlier names and paths.
pub use super::service::NodeApi as Desk;
pub use crate::membership::{
    Admission, ClusterChange as Order, ClusterChangeError as Rejected,
    ClusterChangeOutcome as Ordered, ClusterChangePlan as Plan, ClusterView as Sight,
    JoinClaim as Claim, MemberStatus as Standing, NodeReport, ReplicaReport, RuleViolation as Rule,
    StartedOperation as Ruling, StepView, describe_step as step_words, enter_step as enter,
    member_spec as spec, member_status as standing, next_step, operation_name as kind_word, plan,
    progress, quorum, step_status as standing_of, steps_of, token_of,
};
pub use crate::routing::{
    FORWARD_FRAME, LeaderPreference as Turns, MemberSpec, Rank, TransferRequest as Asked,
    uuid_bytes, uuid_hex,
};
pub use crate::service::{
    Adopt, Adopted, ClockStatus, ForwardConversation, JoinGrant as Admitted, Lobby, LogStatus,
    NodeStatus, SchemaStatus, Service as Router, Timers,
};
pub use crate::shard::{FenceCause as Bar, ShardHandle as ShardService};
pub use crate::transfer::{
    Donor, StockPolicy, StockTraffic, Supply, TransferLimits as ThirstLimits,
};
