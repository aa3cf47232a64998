//! The encoding of the values that schema version 6 adds to pages and to the notes of events.
//!
//! It is MessagePack with the names of all variants and fields, so a later optional field needs no
//! new format. Such a field must be omitted while it has its default: the digest covers the bytes
//! that a loaded value encodes to.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Appends a value.
pub(crate) fn encode<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    rmp_serde::encode::write_named(out, value).expect("our own types serialise");
}

/// Decodes a value from exactly these bytes.
pub(crate) fn decode<T: DeserializeOwned>(mut bytes: &[u8]) -> Option<T> {
    let value = rmp_serde::decode::from_read(&mut bytes).ok()?;
    bytes.is_empty().then_some(value)
}
