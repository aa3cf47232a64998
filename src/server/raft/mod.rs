//! The adapter to openraft, which no other module names.
//!
//! Higher layers see a shard's Raft group as a [`Group`], which takes proposals, reports its
//! leadership and creates checkpoints. Below it are the write-ahead log and the page databases.

mod acknowledged;
mod checkpoint;
mod entry;
#[cfg(test)]
pub(crate) mod fixtures;
mod fork;
mod group;
mod log;
mod network;
mod recovery;
mod replica;
mod stored;
#[cfg(test)]
mod tests;

pub use holdfast_ledger::format::payload::{
    EntryBuilder, PackedCommand, PackedPlace, PackedPlaces, Packer, Payload, packed,
};

pub(crate) use acknowledged::{Acknowledged, LostWrite};
pub(crate) use checkpoint::throttle::LogPin;
pub use entry::{Applied, Member};
pub use group::membership::{MemberChange, Membership};
pub(crate) use group::start::start_group_with;
pub use group::start::{StartError, StartOptions, start_group};
pub use group::{Group, GroupState, Leadership, Proposal, ProposeError, Role};
pub use network::directory::PeerDirectory;
pub use network::server::{RaftConversation, SnapshotConversation};
pub(crate) use recovery::changes_volumes;
pub use recovery::{bootstrap_recovered, replay};
pub(crate) use replica::applied::AppliedIndex;
#[cfg(feature = "sim")]
pub use replica::observer::{ApplyObserver, set_apply_observer};
pub use replica::{AppliedState, DigestMismatch, EntryTimer, Replica};
pub use stored::{StoredMembers, StoredVote};
