//! Finds the shard and the node that a statement belongs to, and sends it there.

mod bucket_rpc;
mod compact;
mod directory;
mod dispatch;
mod failover;
mod forward;
mod history;
mod leader_preference;
mod lookup;
mod member;
mod replies;
mod router;
mod target;

pub(crate) use bucket_rpc::{
    BUCKET_RPC_FRAME, BucketRequest, BucketResponse, Pull, StockFinding, WaitingUnits,
};
pub use bucket_rpc::{Rank, TransferRequest};
pub(crate) use compact::{CompactReply, CompactStatement};
pub(crate) use directory::{SpreadLayout, item_of};
pub use forward::FORWARD_FRAME;
pub(crate) use forward::{COMPACT_FORWARD_FRAME, ShardEnvelope, TRACED_FORWARD_FRAME};
pub use history::HistoryReader;
pub(crate) use history::{HistoryConversation, LocalHistory, PossibleCopy, VolumeHoldings};
pub use leader_preference::LeaderPreference;
pub use member::{MemberSpec, uuid_bytes, uuid_hex};
pub(crate) use replies::{
    Positioned, Routed, ShardGroups, cause_of, is_dry, is_misrouted, is_referred, no_such_shard,
};
pub(crate) use router::{Router, address_of};
#[cfg(all(test, not(feature = "sim")))]
pub(crate) use {directory::Directory, target::shard_of};
