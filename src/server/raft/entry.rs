//! The application types of a Raft group, and its entries as the log stores them.

use bytes::Bytes;
use holdfast_ledger::format::codec::{self, CodecError};
use holdfast_ledger::format::payload::{self, Payload};
use holdfast_ledger::{Answer, LeaderId, LogIndex, NodeId, UnixMs};
use openraft::EntryPayload;
use openraft::type_config::alias::{CommittedLeaderIdOf, EntryOf, LogIdOf};
use serde::{Deserialize, Serialize};

use crate::storage::{LogEntry, LogPosition};

openraft::declare_raft_types!(
    /// The types of every Raft group. Leader ids are (term, node).
    pub(crate) TypeConfig:
        D = Payload,
        R = Applied,
        NodeId = u64,
        Node = Member,
        AsyncRuntime = crate::runtime::Rt,
);

/// A member as recorded in membership entries. Peers accept votes and appends only from a recorded
/// pair of node id and log uuid.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The uuid of the member's log.
    pub log_uuid: [u8; 16],
    /// The peer address.
    pub peer_addr: String,
    /// The HTTP address.
    pub http_addr: String,
    /// The member's region.
    pub region: String,
}

/// The result of applying an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The entry's position.
    pub position: LogPosition,
    /// Ledger time after the entry.
    pub now: UnixMs,
    /// One answer per command.
    pub answers: Vec<Answer>,
}

// The other tags are those of a `Payload`.
const TAG_BLANK: u8 = 0;
const TAG_MEMBERSHIP: u8 = 2;

pub(crate) fn position_of(id: &LogIdOf<TypeConfig>) -> LogPosition {
    LogPosition { leader: leader_of(id.committed_leader_id()), index: LogIndex(id.index()) }
}

pub(crate) fn raft_leader(leader: LeaderId) -> CommittedLeaderIdOf<TypeConfig> {
    openraft::impls::leader_id_adv::LeaderId { term: leader.term, node_id: leader.node.0 }
}

pub(crate) fn log_id_of(position: LogPosition) -> LogIdOf<TypeConfig> {
    LogIdOf::<TypeConfig>::new(raft_leader(position.leader), position.index.0)
}

/// Turns openraft's entry into the log's.
pub(crate) fn to_log(entry: &EntryOf<TypeConfig>) -> Result<LogEntry, CodecError> {
    let payload = match &entry.payload {
        EntryPayload::Blank => Bytes::from_static(&[TAG_BLANK]),
        EntryPayload::Normal(payload) => payload.0.clone(),
        EntryPayload::Membership(membership) => {
            let mut bytes = vec![TAG_MEMBERSHIP];
            codec::encode_into(&mut bytes, membership)?;
            Bytes::from(bytes)
        }
    };
    Ok(LogEntry { position: position_of(&entry.log_id), payload })
}

/// Turns the log's entry into openraft's.
pub(crate) fn from_log(entry: LogEntry) -> Result<EntryOf<TypeConfig>, CodecError> {
    let payload = match entry.payload.first() {
        Some(&TAG_BLANK) if entry.payload.len() == 1 => EntryPayload::Blank,
        Some(tag) if payload::TAGS.contains(tag) => EntryPayload::Normal(Payload(entry.payload)),
        Some(&TAG_MEMBERSHIP) => EntryPayload::Membership(codec::decode(&entry.payload[1..])?),
        Some(_) | None => return Err(CodecError::Envelope("unknown kind of entry")),
    };
    Ok(EntryOf::<TypeConfig> { log_id: log_id_of(entry.position), payload })
}

pub(crate) fn leader_of(leader: &CommittedLeaderIdOf<TypeConfig>) -> LeaderId {
    LeaderId { term: leader.term, node: NodeId(leader.node_id) }
}

/// Returns the index of `id`, or 0 without one.
pub(crate) fn index_of(id: Option<LogIdOf<TypeConfig>>) -> LogIndex {
    LogIndex(id.map_or(0, |id| id.index()))
}
