//! Decodes the vote and the membership that a stopped node has stored.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::format::codec::{self, CodecError};
use holdfast_ledger::{LeaderId, NodeId};
use openraft::type_config::alias::VoteOf;
use serde::Serialize;

use super::checkpoint::snapshot::membership_of;
use super::entry::{Member, TypeConfig, leader_of};
use crate::storage::CheckpointHeader;

/// A vote stored in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct StoredVote {
    /// The candidate and its term.
    pub leader: LeaderId,
    /// Whether a quorum granted it.
    pub committed: bool,
}

impl StoredVote {
    /// Decodes a vote.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if this build cannot decode it.
    pub fn read(bytes: &[u8]) -> Result<StoredVote, CodecError> {
        let vote: VoteOf<TypeConfig> = codec::decode(bytes)?;
        Ok(StoredVote { leader: leader_of(&vote.leader_id), committed: vote.committed })
    }
}

/// The membership stored in a checkpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredMembers {
    /// The voters.
    pub voters: BTreeSet<NodeId>,
    /// All voters and learners.
    pub members: BTreeMap<NodeId, Member>,
}

impl StoredMembers {
    /// Decodes a checkpoint's membership.
    ///
    /// # Errors
    ///
    /// Fails if this build cannot decode it.
    pub fn read(header: &CheckpointHeader) -> io::Result<StoredMembers> {
        let membership = membership_of(header)?;
        let members = membership.nodes().map(|(id, member)| (NodeId(*id), member.clone()));
        Ok(StoredMembers {
            voters: membership.voter_ids().map(NodeId).collect_tree(),
            members: members.collect_tree(),
        })
    }
}
