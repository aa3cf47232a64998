//! The format of a backup, which is the same in a stream and in a file.
//!
//! A frame is an envelope of `codec`, followed by the envelope's length as a little-endian `u32`.
//! That trailer lets a reader find a file's last frame without reading the others.
//!
//! | file | frames |
//! |---|---|
//! | base | `Head`; for each shard `Checkpoint` and its `Pages`; each `Volume`; `Entries`; `End` |
//! | log | `Head`; `Entries` and a `Mark`, repeatedly; `Entries`; `End` |
//!
//! Every later build must read these frames, so the order of variants and fields is fixed. A new
//! format gets a new envelope version. `tests/formats` has samples.

use bytes::{Buf, Bytes, BytesMut};
use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::format::codec::{
    self, CodecError, ENVELOPE_HEADER_BYTES, MAGIC, RECORD_BYTES_MAX,
};
use holdfast_ledger::{HomeRule, LogIndex, NodeId, SchemaVersion, Settings, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

use super::MissingVolumes;
use crate::routing::MemberSpec;
use crate::storage::LogPosition;

const FRAME_KIND: u16 = 0x0501;
const FRAME_VERSION: u16 = 1;
/// The version of a head that is followed by its rule for homes. Builds without that rule refuse
/// it.
const HEAD_WITH_RULE: u16 = 2;
/// The version of a volume, and of the end of a base that lacks one. The frame is followed by its
/// [`MissingVolumes`]. Builds without history refuse it.
const WITH_HISTORY: u16 = 3;
/// The size of the length that follows each envelope.
pub(crate) const FRAME_TRAILER_BYTES: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupFrame {
    /// Begins a stream or a file.
    Head(BackupHead),
    /// Announces a shard's pages. A shard without a checkpoint has its whole log instead.
    Checkpoint {
        shard: ShardId,
        /// The last entry that the pages contain, and their digest.
        end: ShardEnd,
        pages: u64,
    },
    /// The next keys and pages of the announced checkpoint, in key order.
    Pages(Vec<(Bytes, Bytes)>),
    /// Consecutive applied entries.
    Entries {
        shard: ShardId,
        /// The position and the payload of each entry.
        entries: Vec<(LogPosition, Bytes)>,
    },
    /// A state that the preceding frames reach.
    Mark(BackupMark),
    /// The mark that completes a file. A following stream goes on after its base's.
    End(BackupMark),
    /// Keeps a silent connection open. Readers skip it.
    Idle,
    /// The reason why the node ends a stream.
    Failure(String),
    /// A volume of history that a shard's checkpoint lists.
    Volume {
        shard: ShardId,
        number: u32,
        /// The hash in the list.
        hash: u128,
        /// The content of its file.
        bytes: Bytes,
    },
}

/// The origin of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHead {
    pub cluster_id: [u8; 16],
    /// The cluster's settings. They contain the key that signs hold ids and webhooks.
    pub settings: Settings,
    /// The node that sent the frames.
    pub node: NodeId,
    /// The members when the stream began. The roster in shard 0 has later changes.
    pub members: Vec<MemberSpec>,
    /// For a log, each shard's last index before it. `None` for a base.
    pub after: Option<Vec<LogIndex>>,
    /// The size of a base's pages and volumes in bytes, as an estimate for progress displays.
    pub page_bytes: u64,
    /// The cluster's rule for the homes of items.
    #[serde(skip)]
    pub rule: HomeRule,
}

/// A state of all shards that can be restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupMark {
    /// The state has every change that was acknowledged before this time. `None` if some shard
    /// has had no leader for the whole stream.
    pub from: Option<UnixMs>,
    /// The state has no change that was proposed after this time.
    pub to: UnixMs,
    /// The shards that the node could not confirm with a leader. They keep `from` back.
    pub unconfirmed: Vec<ShardId>,
    pub schema: SchemaVersion,
    pub access: AccessMark,
    /// The state of each shard, in order.
    pub shards: Vec<ShardEnd>,
    /// At the end of a base, the volumes that it lacks.
    #[serde(skip)]
    pub missing: MissingVolumes,
}

/// The last entry of a shard's state, and the digest of that state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardEnd {
    /// The entry.
    pub position: LogPosition,
    pub digest: u128,
}

impl BackupMark {
    /// Returns each shard's last index.
    pub fn indexes(&self) -> Vec<LogIndex> {
        self.shards.iter().map(|shard| shard.position.index).collect()
    }

    /// Returns whether every shard's state includes the entry at its index in `indexes`.
    pub fn reaches(&self, indexes: &[LogIndex]) -> bool {
        self.shards.len() == indexes.len()
            && self.shards.iter().zip(indexes).all(|(own, index)| own.position.index >= *index)
    }
}

/// The reason why bytes are not a frame. Each message is a sentence without its subject.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameFault {
    /// The bytes do not begin like a frame.
    #[error("is not a frame of a backup")]
    Foreign,
    #[error("has format {0}, and this build reads up to {WITH_HISTORY}: install a newer build")]
    Version(u16),
    /// The length, the checksum or the content is wrong.
    #[error("does not match its checksum")]
    Damaged,
}

impl BackupFrame {
    /// Encodes the frame with its envelope and trailer.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the frame is larger than [`RECORD_BYTES_MAX`].
    pub fn encode(&self) -> Result<Vec<u8>, CodecError> {
        let mut bytes = if let BackupFrame::Head(head) = self
            && !head.rule.is_implied()
        {
            codec::seal(FRAME_KIND, HEAD_WITH_RULE, &codec::encode(&(head, head.rule))?)
        } else if let BackupFrame::End(end) = self
            && !end.missing.is_empty()
        {
            codec::seal(FRAME_KIND, WITH_HISTORY, &codec::encode(&(self, &end.missing))?)
        } else if let BackupFrame::Volume { .. } = self {
            let payload = codec::encode(&(self, MissingVolumes::default()))?;
            codec::seal(FRAME_KIND, WITH_HISTORY, &payload)
        } else {
            codec::seal(FRAME_KIND, FRAME_VERSION, &codec::encode(self)?)
        };
        let length = u32::try_from(bytes.len()).expect("a record is limited");
        bytes.reserve_exact(FRAME_TRAILER_BYTES);
        bytes.extend(length.to_le_bytes());
        Ok(bytes)
    }
}

/// Splits bytes into frames, in whatever pieces they arrive. Keeps one frame and one piece at most.
#[derive(Debug, Default)]
pub struct FrameDecoder {
    buffer: BytesMut,
    decoded_bytes: u64,
}

impl FrameDecoder {
    /// Adds the next piece.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the offset of the next frame.
    pub fn offset(&self) -> u64 {
        self.decoded_bytes
    }

    /// Returns whether the bytes so far end between two frames.
    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Returns the next frame, or `None` until all of it has arrived.
    ///
    /// # Errors
    ///
    /// [`FrameFault`]. No later frame can be read.
    pub fn next_frame(&mut self) -> Result<Option<BackupFrame>, FrameFault> {
        let opening = MAGIC.into_iter().chain(FRAME_KIND.to_le_bytes());
        if opening.zip(&self.buffer).any(|(expected, found)| expected != *found) {
            return Err(FrameFault::Foreign);
        }
        let Some(mut header) = self.buffer.get(MAGIC.len() + 2..ENVELOPE_HEADER_BYTES) else {
            return Ok(None);
        };
        let version = header.get_u16_le();
        let payload_bytes = header.get_u32_le();
        if ![FRAME_VERSION, HEAD_WITH_RULE, WITH_HISTORY].contains(&version) {
            return Err(FrameFault::Version(version));
        }
        if u64::from(payload_bytes) > RECORD_BYTES_MAX {
            return Err(FrameFault::Damaged);
        }
        let length = ENVELOPE_HEADER_BYTES + payload_bytes as usize;
        let Some(mut trailer) = self.buffer.get(length..length + FRAME_TRAILER_BYTES) else {
            return Ok(None);
        };
        let payload = codec::open(FRAME_KIND, version, &self.buffer[..length]);
        let head = |(rest, rule)| BackupFrame::Head(BackupHead { rule, ..rest });
        let with_missing = |(mut frame, missing): (BackupFrame, MissingVolumes)| {
            if let BackupFrame::End(end) = &mut frame {
                end.missing = missing;
            }
            frame
        };
        let frame = match version {
            WITH_HISTORY => payload.and_then(codec::decode).map(with_missing).ok(),
            HEAD_WITH_RULE => payload.and_then(codec::decode).map(head).ok(),
            _ => payload.and_then(codec::decode).ok(),
        };
        let frame = frame.filter(|_| trailer.get_u32_le() as usize == length);
        let frame = frame.ok_or(FrameFault::Damaged)?;
        self.buffer.advance(length + FRAME_TRAILER_BYTES);
        self.decoded_bytes += (length + FRAME_TRAILER_BYTES) as u64;
        Ok(Some(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames() -> [BackupFrame; 4] {
        let volume =
            BackupFrame::Volume { shard: ShardId(1), number: 2, hash: 3, bytes: "4".into() };
        let pages = vec![(Bytes::from("key"), Bytes::from("page"))];
        [
            BackupFrame::Pages(pages),
            volume,
            BackupFrame::Idle,
            BackupFrame::Failure("gone".to_owned()),
        ]
    }

    fn encoded() -> Vec<u8> {
        frames().iter().flat_map(|frame| frame.encode().expect("small")).collect()
    }

    fn decode(bytes: &[u8], piece: usize) -> Result<Vec<BackupFrame>, FrameFault> {
        let (mut decoder, mut frames) = (FrameDecoder::default(), Vec::new());
        for piece in bytes.chunks(piece) {
            decoder.push(piece);
            while let Some(frame) = decoder.next_frame()? {
                frames.push(frame);
            }
        }
        Ok(frames)
    }

    #[test]
    fn frames_are_the_same_in_pieces_of_any_size() {
        let bytes = encoded();
        for piece in 1..=bytes.len() {
            assert_eq!(decode(&bytes, piece), Ok(frames().to_vec()), "{piece}");
        }
    }

    #[test]
    fn no_flipped_bit_goes_unnoticed() {
        for bit in 0..encoded().len() * 8 {
            let mut bytes = encoded();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let whole = decode(&bytes, 7).is_ok_and(|frames| frames.len() == 4);
            assert!(!whole, "bit {bit}");
        }
    }
}
