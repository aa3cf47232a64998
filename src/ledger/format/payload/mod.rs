//! The commands of one log entry, as bytes.
//!
//! A payload is encoded once on the leader and decoded once on each replica, when it is applied.
//! The log and the network treat it as opaque bytes.

mod decode;
mod encode;
mod packed;

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::decode::Unpacked;
pub use self::encode::EntryBuilder;
pub use self::packed::{PackedCommand, PackedPlace, PackedPlaces, Packer, packed};
use crate::format::codec::CodecError;

/// The first bytes that a payload can have. Raft's own entries begin with 0 or 2.
pub const TAGS: [u8; 5] = [TAG_BATCH, TAG_ROWS, TAG_BUDGETED, TAG_VERSIONED, TAG_DATED];
const TAG_BATCH: u8 = 1;
/// A batch in the compact form.
const TAG_ROWS: u8 = 3;
/// A batch in the compact form, followed by its budget.
const TAG_BUDGETED: u8 = 4;
/// A batch in the compact form, followed by its budget and its schema version.
const TAG_VERSIONED: u8 = 5;
/// As [`TAG_VERSIONED`], followed by the calendar's new offset.
const TAG_DATED: u8 = 6;

/// An encoded command batch: a tag byte that names the format, then the commands.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload(pub Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Payload {
    /// Decodes the batch. Placements borrow their strings from the payload.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if this build cannot decode the bytes. The node must then stop.
    pub fn decode(&self) -> Result<Unpacked<'_>, CodecError> {
        match self.0.split_first() {
            Some((&TAG_BATCH, bytes)) => decode::read_batch(bytes),
            Some((&TAG_ROWS, bytes)) => decode::read_rows(bytes),
            Some((&TAG_BUDGETED, bytes)) => decode::read_budgeted(bytes),
            Some((&TAG_VERSIONED, bytes)) => decode::read_versioned(bytes),
            Some((&TAG_DATED, bytes)) => decode::read_dated(bytes),
            Some(_) | None => Err(CodecError::Envelope("not a command batch")),
        }
    }
}
