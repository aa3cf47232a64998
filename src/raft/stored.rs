//! What the records of a stopped node say, for those who look at them: its vote, and the members
//! that a checkpoint names.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::type_config::alias::VoteOf;
use serde::Serialize;

use super::checkpoint::snapshot::membership_of;
use super::entry::{Member, TypeConfig, leader_of};
use crate::codec::{self, CodecError};
use crate::collect::CollectTree;
use crate::ledger::{LeaderId, NodeId};
use crate::storage::CheckpointHeader;

/// A vote as the log has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct StoredVote {
    /// For whom, in which term.
    pub leader: LeaderId,
    /// Whether a quorum granted it.
    pub committed: bool,
}

impl StoredVote {
    /// Reads a vote.
    ///
    /// # Errors
    ///
    /// [`CodecError`] when it is not one that this build knows.
    pub fn read(bytes: &[u8]) -> Result<StoredVote, CodecError> {
        let vote: VoteOf<TypeConfig> = codec::decode(bytes)?;
        Ok(StoredVote { leader: leader_of(&vote.leader_id), committed: vote.committed })
    }
}

/// The members of a shard's group as a checkpoint has them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredMembers {
    /// Who votes.
    pub voters: BTreeSet<NodeId>,
    /// Everybody, with what is recorded of each.
    pub members: BTreeMap<NodeId, Member>,
}

impl StoredMembers {
    /// Reads the members that a checkpoint names.
    ///
    /// # Errors
    ///
    /// When they are not in a form that this build knows.
    pub fn read(header: &CheckpointHeader) -> io::Result<StoredMembers> {
        let membership = membership_of(header)?;
        let members = membership.nodes().map(|(id, member)| (NodeId(*id), member.clone()));
        Ok(StoredMembers {
            voters: membership.voter_ids().map(NodeId).collect_tree(),
            members: members.collect_tree(),
        })
    }
}
