//! Finds the shard and the node that a question belongs to, and sends it there.

mod bucket_rpc;
mod directory;
mod forward;
mod leader_preference;
mod lookup;
mod replies;
mod router;
mod target;

pub(crate) use bucket_rpc::{BucketRequest, BucketResponse, Pull, WaitingUnits, pair_of};
pub(crate) use directory::SpreadLayout;
pub use forward::{FORWARD_FRAME, ForwardConversation};
pub use leader_preference::LeaderPreference;
pub(crate) use router::Place;
pub use router::Router;
