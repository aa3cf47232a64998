//! One Raft group as its leader sees it.
//!
//! A question waits in the `pending_calls` of its caller's thread and crosses to the shard's
//! thread. There the `gate` answers it from memory or admits it, and the `batcher` proposes it.
//! The `fence` decides whether this leader may answer at all.

pub(crate) mod batcher;
pub(crate) mod call;
pub(crate) mod fence;
pub(crate) mod gate;
pub(crate) mod handle;
pub(crate) mod handover;
pub(crate) mod in_flight;
pub(crate) mod ledger_time;
pub(crate) mod meter;
pub(crate) mod pending_calls;
pub(crate) mod question;
pub(crate) mod status;

pub use crate::membership::*;
pub use crate::routing::forward::{FORWARD_FRAME, ForwardConversation};
pub use crate::routing::leader_preference::Turns;
pub use crate::routing::router::Router;
pub use crate::shard::batcher::AgreedClock;
pub use crate::shard::fence::Bar;
pub use crate::shard::handle::{ShardLimits, ShardService, open_shard};
pub use crate::shard::handover::Abstaining;
pub use crate::shard::question::*;
pub use crate::shard::status::*;
pub use crate::transfer::policy::{Asked, Donor, Rank, StockPolicy, Supply};
pub(crate) use crate::transfer::spreading::Spreading;
pub use crate::transfer::waiters::ThirstLimits;
