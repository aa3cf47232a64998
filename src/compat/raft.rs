//! A shard's Raft group.

pub use crate::server::raft::{
    Applied, AppliedState, DigestMismatch, EntryBuilder, EntryTimer, Group, GroupState, Leadership,
    Member, MemberChange, Membership, PackedCommand, PackedPlace, PackedPlaces, Packer, Payload,
    PeerDirectory, Proposal, ProposeError, RaftConversation, Replica, Role, SnapshotConversation,
    StartError, StartOptions, StoredMembers, StoredVote, bootstrap_recovered, packed, replay,
    start_group,
};
#[cfg(feature = "sim")]
pub use crate::server::raft::{ApplyObserver, set_apply_observer};

// Earlier names and paths.
#[cfg(feature = "sim")]
pub use crate::server::raft::{ApplyObserver as Witness, set_apply_observer as bear_witness};
pub use crate::server::raft::{
    DigestMismatch as Accusation, PeerDirectory as PeerBook, StoredMembers as MembersTold,
    StoredVote as VoteTold, bootstrap_recovered as found_anew,
};
