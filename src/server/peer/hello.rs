//! The handshake messages, and the identities that they carry.
//!
//! A hello names the cluster, the caller's node id and log uuid, the target node, the shard and the
//! lane. The welcome names the listener's node id and log uuid. The caller checks both, because a
//! vote counts only if it comes from the member's own log.

use std::fmt;

use holdfast_ledger::format::codec;
use holdfast_ledger::{NodeId, ShardId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version of the peer protocol that this build speaks.
pub const HELLO_VERSION: u16 = 1;
/// The largest body of a handshake frame, in bytes.
pub(super) const HELLO_BYTES_MAX: usize = 1024;
/// The longest refusal reason on the wire, in bytes.
const REASON_BYTES_MAX: usize = 512;

/// The class of traffic on a connection. Lanes never share a connection, so a long append or a
/// snapshot cannot delay a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// Votes and heartbeats.
    Vote,
    /// Appends.
    Append,
    /// Checkpoint chunks.
    Snapshot,
    /// Forwarded requests. This is the only lane without a shard.
    Forward,
}

/// A node and its write-ahead log. The same node id with another log is a different peer, so that a
/// wiped node never votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PeerId {
    /// The node.
    pub node: NodeId,
    /// The uuid of the node's log.
    pub log_uuid: [u8; 16],
}

impl fmt::Display for PeerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} with log {:032x}", self.node, u128::from_be_bytes(self.log_uuid))
    }
}

/// The identity that this node presents to its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalIdentity {
    /// The cluster.
    pub cluster_id: [u8; 16],
    /// The node and its log.
    pub id: PeerId,
}

/// The address and expected identity of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// The expected node id.
    pub node: NodeId,
    /// The expected log uuid.
    pub log_uuid: [u8; 16],
    /// `host:port`; in the simulator any string.
    pub addr: String,
}

impl Address {
    /// Returns the identity that the peer must present.
    pub fn id(&self) -> PeerId {
        PeerId { node: self.node, log_uuid: self.log_uuid }
    }
}

/// The caller's first frame.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The protocol version. It occupies the first two bytes in every version.
    pub version: u16,
    /// The cluster that the caller belongs to.
    pub cluster_id: [u8; 16],
    /// The caller.
    pub from: PeerId,
    /// The target node.
    pub to: NodeId,
    /// The shard that the connection belongs to; `None` on the forward lane only.
    pub shard: Option<ShardId>,
    /// The connection's lane.
    pub lane: Lane,
}

impl Hello {
    /// Checks the cluster, the target node and the lane. The error describes the first mismatch.
    pub(super) fn check(&self, local: &LocalIdentity) -> Result<(), String> {
        check_cluster(local.cluster_id, self.cluster_id)?;
        if self.to != local.id.node {
            return Err(format!("this is node {}, not node {}", local.id.node, self.to));
        }
        if self.shard.is_none() != (self.lane == Lane::Forward) {
            return Err(format!("lane {:?} with shard {:?} does not exist", self.lane, self.shard));
        }
        Ok(())
    }
}

/// The listener's response to an accepted hello.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Welcome {
    /// The protocol version. Always the first two bytes.
    pub(super) version: u16,
    /// The cluster that the answering node belongs to.
    pub(super) cluster_id: [u8; 16],
    /// The node that answers.
    pub(super) from: PeerId,
}

impl Welcome {
    /// Checks the cluster, the node id and the log uuid. The error describes the first mismatch.
    pub(super) fn check(&self, local: &LocalIdentity, expected: PeerId) -> Result<(), String> {
        check_cluster(local.cluster_id, self.cluster_id)?;
        if self.from != expected {
            return Err(format!("{} answered where {expected} was meant", self.from));
        }
        Ok(())
    }
}

pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    codec::encode(message).expect("a handshake is far below the record limit")
}

/// Decodes a hello or a welcome after checking its version. `name` appears in the error.
pub(super) fn decode<T: DeserializeOwned>(name: &str, body: &[u8]) -> Result<T, String> {
    let Some(found) = body.first_chunk::<2>().map(|bytes| u16::from_le_bytes(*bytes)) else {
        return Err("the handshake has no protocol version".to_owned());
    };
    if found != HELLO_VERSION {
        return Err(format!(
            "peer protocol {found} is not known; this build speaks {HELLO_VERSION}"
        ));
    }
    codec::decode(body).map_err(|error| format!("not a {name}: {error}"))
}

fn check_cluster(ours: [u8; 16], theirs: [u8; 16]) -> Result<(), String> {
    if ours == theirs {
        return Ok(());
    }
    let ours = u128::from_be_bytes(ours);
    let theirs = u128::from_be_bytes(theirs);
    Err(format!("foreign cluster {theirs:032x}; this is cluster {ours:032x}"))
}

/// Truncates a reason to the wire limit, at a character boundary.
pub(super) fn reason_bytes(reason: &str) -> Vec<u8> {
    let end = reason.floor_char_boundary(REASON_BYTES_MAX);
    reason.as_bytes()[..end].to_vec()
}

/// Decodes a received reason.
pub(super) fn reason_text(body: &[u8]) -> String {
    String::from_utf8_lossy(&body[..body.len().min(REASON_BYTES_MAX)]).into_owned()
}
