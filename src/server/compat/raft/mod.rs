//! A shard's Raft group.

mod proposal;

pub use holdfast_ledger::compat::{
    EntryBuilder, PackedCommand, PackedPlace, PackedPlaces, Packer, packed,
};

pub use self::proposal::{Applied, Proposal};
pub use crate::raft::{
    AppliedState, DigestMismatch, EntryTimer, Group, GroupState, Leadership, Member, MemberChange,
    Membership, Payload, PeerDirectory, ProposeError, RaftConversation, Replica, Role,
    SnapshotConversation, StartError, StartOptions, StoredMembers, StoredVote, bootstrap_recovered,
    replay, start_group,
};
#[cfg(feature = "sim")]
pub use crate::raft::{ApplyObserver, set_apply_observer};

// Earlier names and paths.
#[cfg(feature = "sim")]
pub use crate::raft::{ApplyObserver as Witness, set_apply_observer as bear_witness};
pub use crate::raft::{
    DigestMismatch as Accusation, PeerDirectory as PeerBook, StoredMembers as MembersTold,
    StoredVote as VoteTold, bootstrap_recovered as found_anew,
};
