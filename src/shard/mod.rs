//! One Raft group as its leader sees it.
//!
//! A question waits in the `pending_calls` of its caller's thread and crosses to the shard's
//! thread. There the `gate` answers it from memory or admits it, and the `batcher` proposes it.
//! The `fence` decides whether this leader may answer at all.

mod batcher;
mod call;
mod compat;
mod fence;
mod gate;
mod handle;
mod handover;
mod in_flight;
mod ledger_time;
mod meter;
mod pending_calls;
mod question;
mod status;

pub use batcher::AgreedClock;
pub(crate) use call::Addressed;
pub use compat::*;
pub(crate) use fence::Fence;
pub use fence::FenceCause;
pub(crate) use gate::{flight_key, read, reply_at};
pub use handle::{ShardHandle, ShardLimits, open_shard};
pub use handover::Abstaining;
pub(crate) use in_flight::InFlightFilter;
pub(crate) use meter::Meter;
pub(crate) use pending_calls::{PendingCalls, ShardSender, reply};
pub use question::{
    Adopt, Adopted, Consistency, Hop, JoinGrant, MemberSpec, NodeApi, Outcome, Question, Reply,
    Request, uuid_bytes, uuid_hex,
};
pub use status::{
    ClockStatus, DigestStatus, Histogram, LogStatus, NodeStatus, Role, SchemaStatus, ShardStatus,
    StockTraffic, Timers, Traffic,
};
