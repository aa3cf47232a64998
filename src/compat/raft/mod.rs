//! A shard's Raft group.

mod entry;
mod packing;

pub use self::entry::{Applied, EntryBuilder, Proposal};
pub use self::packing::{PackedCommand, PackedPlace, PackedPlaces, Packer, packed};
pub use crate::server::raft::{
    AppliedState, DigestMismatch, EntryTimer, Group, GroupState, Leadership, Member, MemberChange,
    Membership, Payload, PeerDirectory, ProposeError, RaftConversation, Replica, Role,
    SnapshotConversation, StartError, StartOptions, StoredMembers, StoredVote, bootstrap_recovered,
    replay, start_group,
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
