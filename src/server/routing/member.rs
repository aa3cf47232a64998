//! The identity and addresses of a cluster member.

use holdfast_ledger::NodeId;
use serde::{Deserialize, Serialize};

/// A member of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberSpec {
    /// The node's id.
    pub node: NodeId,
    /// The log's UUID in hex. Peers accept votes and appends only from this pair of node and log.
    pub log_uuid: String,
    /// The address for other nodes.
    pub peer_addr: String,
    /// The address for HTTP clients.
    pub http_addr: String,
    /// The node's region.
    pub region: String,
}

/// Reads 16 bytes from 32 hexadecimal digits; `None` for anything else.
pub fn uuid_bytes(hex: &str) -> Option<[u8; 16]> {
    let is_valid = hex.len() == 32 && hex.bytes().all(|digit| digit.is_ascii_hexdigit());
    u128::from_str_radix(hex, 16).ok().filter(|_| is_valid).map(u128::to_be_bytes)
}

/// Writes 16 bytes as 32 hexadecimal digits.
pub fn uuid_hex(bytes: &[u8; 16]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
