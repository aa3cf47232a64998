//! The only room that names openraft: log store, state machine, network, and the start of a shard.
//!
//! Above this room a Raft group is a [`Group`]: something that can be proposed to, asked who leads
//! it and how fresh that is, and told to make checkpoints. Below it are the log and the pages.

mod checkpoint;
mod compat;
#[cfg(test)]
mod conformance;
mod entry;
#[cfg(test)]
pub(crate) mod fixtures;
mod group;
mod log;
mod network;
mod recovery;
mod replica;
mod stored;

pub use compat::*;
pub use entry::encode::EntryBuilder;
pub use entry::packed::{PackedCommand, PackedPlace, PackedPlaces, Packer, packed};
pub use entry::{Applied, Member, Payload};
pub use group::membership::{MemberChange, Membership};
pub use group::start::{StartError, StartOptions, start_group};
pub use group::{Group, GroupState, Leadership, Proposal, ProposeError, Role};
pub use network::directory::PeerDirectory;
pub use network::server::{RaftConversation, SnapshotConversation};
pub use recovery::{bootstrap_recovered, replay};
#[cfg(feature = "sim")]
pub use replica::observer::{ApplyObserver, set_apply_observer};
pub use replica::{AppliedState, DigestMismatch, EntryTimer, Replica};
pub use stored::{StoredMembers, StoredVote};
