//! The checkpoint header, which describes a complete set of pages.
//!
//! It is one envelope, written after the pages and bound to them by the page store.

use holdfast_ledger::format::codec::{self, CodecError};
use holdfast_ledger::{Settings, ShardId, UnixMs};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::storage::log::LogPosition;

const CHECKPOINT_KIND: u16 = 0x0312;
const CHECKPOINT_VERSION: u16 = 1;

/// The owner of a checkpoint. Databases with different origins are never mixed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointOrigin {
    /// The cluster.
    pub cluster: [u8; 16],
    /// A hash of the ledger's settings: [`CheckpointOrigin::new`].
    pub settings: u128,
    /// The shard.
    pub shard: ShardId,
}

impl CheckpointOrigin {
    /// Returns the origin of one shard's pages.
    pub fn new(cluster: [u8; 16], settings: &Settings, shard: ShardId) -> CheckpointOrigin {
        let bytes = codec::encode(settings).expect("settings are a few bytes");
        CheckpointOrigin { cluster, settings: xxh3_128(&bytes), shard }
    }

    /// Describes how `found` differs from this origin, if it does.
    pub fn differs(&self, found: &CheckpointOrigin) -> Option<String> {
        if found.cluster != self.cluster {
            let [found, own] = [found, self].map(|origin| u128::from_be_bytes(origin.cluster));
            Some(format!("it belongs to cluster {found:032x}, but this node to {own:032x}"))
        } else if found.shard != self.shard {
            Some(format!("it belongs to shard {}", found.shard))
        } else if found.settings != self.settings {
            Some("it was written with other settings of the ledger".into())
        } else {
            None
        }
    }
}

/// The ledger's state at the checkpoint: the part of the header that a snapshot transfers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CheckpointState {
    /// The last entry that was applied; `None` before the first.
    pub position: Option<LogPosition>,
    /// The membership at that entry, as `raft/` encoded it.
    pub membership: Vec<u8>,
    /// Ledger time.
    pub ledger_now: UnixMs,
    /// The ledger's digest.
    pub digest: u128,
}

/// The header of one checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointHeader {
    /// Numbers this shard's checkpoints on this node, including received ones. The good database
    /// with the higher number is current.
    pub sequence: u64,
    /// The owner of the pages.
    pub origin: CheckpointOrigin,
    /// The ledger state that the pages represent.
    pub state: CheckpointState,
    /// The number of pages.
    pub page_count: u64,
    /// Bytes of all keys and pages.
    pub page_bytes: u64,
}

impl CheckpointHeader {
    /// Encodes the header in an envelope.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the membership exceeds the record size limit.
    pub fn seal(&self) -> Result<Vec<u8>, CodecError> {
        Ok(codec::seal(CHECKPOINT_KIND, CHECKPOINT_VERSION, &codec::encode(self)?))
    }

    /// Decodes a sealed header.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the bytes are damaged or of an unknown version.
    pub fn open(bytes: &[u8]) -> Result<CheckpointHeader, CodecError> {
        codec::decode(codec::open(CHECKPOINT_KIND, CHECKPOINT_VERSION, bytes)?)
    }
}
