//! Changes which nodes belong to the cluster.
//!
//! An operator's `order` passes the `preflight` checks and becomes an `operation` in the roster,
//! which shard 0 stores. The `reconciler` of each shard then makes its Raft group match the roster.

pub(crate) mod admission;
pub(crate) mod member_rpc;
pub(crate) mod operation;
pub(crate) mod order;
pub(crate) mod preemption;
pub(crate) mod preflight;
pub(crate) mod progress;
pub(crate) mod reconciler;
pub(crate) mod report;
pub(crate) mod token;
pub(crate) mod upgrade;

pub use crate::membership::admission::{Admission, Claim};
pub(crate) use crate::membership::admission::{expire, forget_the_gone};
pub(crate) use crate::membership::member_rpc::{ERRAND_FRAME, Errand, removed_words};
pub use crate::membership::member_rpc::{Lobby, Standing, spec, standing};
pub use crate::membership::order::{Order, Ordered, Rejected, Ruling};
pub(crate) use crate::membership::preflight::may_take_its_turn;
pub use crate::membership::preflight::{Plan, Rule, kind_word, plan};
pub use crate::membership::progress::{
    StepView, enter, next_step, progress, standing_of, step_words, steps_of,
};
pub use crate::membership::report::{NodeReport, ReplicaReport, Sight, quorum};
pub use crate::membership::token::token_of;
