//! The bincode encoding of stored values, other than holds and counters.

use bincode::Options;
use serde::{Deserialize, Serialize};

fn options() -> impl Options {
    bincode::DefaultOptions::new()
        .with_varint_encoding()
        .reject_trailing_bytes()
        .with_limit(1 << 16)
}

/// Appends a record's bytes. The bounds of every field keep it below the limit; a record beyond it
/// could not be read back and is written empty, which a load refuses.
pub(crate) fn encode<T: Serialize>(record: &T, out: &mut Vec<u8>) {
    if let Ok(bytes) = options().serialize(record) {
        out.extend_from_slice(&bytes);
    }
}

/// Reads a record's bytes.
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    options().deserialize(bytes).ok()
}
