//! The bincode encoding of stored values, other than holds and counters.

use bincode::Options;
use serde::{Deserialize, Serialize};

use super::PAGE_VERSION;

fn options() -> impl Options {
    bincode::DefaultOptions::new()
        .with_varint_encoding()
        .reject_trailing_bytes()
        .with_limit(1 << 16)
}

/// Appends a value. Validation keeps stored values below the size limit; a larger one is written
/// empty, which fails the next load.
pub(crate) fn encode<T: Serialize>(record: &T, out: &mut Vec<u8>) {
    out.extend(to_bytes(record).unwrap_or_default());
}

/// Decodes a value from exactly these bytes.
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    options().deserialize(bytes).ok()
}

/// Encodes a page that consists of one value.
pub(crate) fn encode_value_page<T: Serialize>(value: &T) -> Vec<u8> {
    let mut page = vec![PAGE_VERSION];
    encode(value, &mut page);
    page
}

/// Encodes a value. Returns `None` if it exceeds 64 KiB.
pub(crate) fn to_bytes<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    options().serialize(value).ok()
}
