//! The bincode encoding of stored values, other than holds and counters.

use bincode::Options;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::PAGE_VERSION;
use super::varint::put_u64;

const VALUE_BYTES_MAX: u64 = 1 << 16;

fn options() -> impl Options {
    bincode::DefaultOptions::new()
        .with_varint_encoding()
        .reject_trailing_bytes()
        .with_limit(VALUE_BYTES_MAX)
}

/// Appends a value. Validation keeps stored values below the size limit; a larger one is written
/// empty, which fails the next load.
pub(crate) fn encode<T: Serialize>(record: &T, out: &mut Vec<u8>) {
    let before = out.len();
    // With a limit, bincode would serialise the value twice.
    let written = options().with_no_limit().serialize_into(&mut *out, record);
    if written.is_err() || out.len().saturating_sub(before) as u64 > VALUE_BYTES_MAX {
        out.truncate(before);
    }
}

/// Appends a value after its length, like `put_bytes`, and returns that length. A value above the
/// limit is written empty.
pub(crate) fn encode_with_length<T: Serialize>(value: &T, out: &mut Vec<u8>) -> usize {
    let at = out.len();
    out.push(0);
    encode(value, out);
    put_length_at(out, at)
}

/// Replaces the byte at `at` by the length of the bytes after it, and returns that length.
fn put_length_at(out: &mut Vec<u8>, at: usize) -> usize {
    let length = out.len().saturating_sub(at).saturating_sub(1);
    if length < 0x80 {
        out[at] = length as u8;
    } else {
        let mut bytes = Vec::new();
        put_u64(&mut bytes, length as u64);
        out.splice(at..=at, bytes);
    }
    length
}

/// Decodes a value from exactly these bytes.
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    options().deserialize(bytes).ok()
}

/// Decodes the first fields of a value, and ignores the others.
pub(crate) fn decode_head<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    options().allow_trailing_bytes().deserialize(bytes).ok()
}

/// Decodes a value from the start of these bytes, and returns it with the rest.
pub(crate) fn split<T: DeserializeOwned>(mut bytes: &[u8]) -> Option<(T, &[u8])> {
    Some((options().deserialize_from(&mut bytes).ok()?, bytes))
}

/// Returns the size of a value's encoding, or `None` if it exceeds 64 KiB.
pub(crate) fn size_of<T: Serialize>(value: &T) -> Option<usize> {
    usize::try_from(options().serialized_size(value).ok()?).ok()
}

pub(crate) fn encode_value_page<T: Serialize>(value: &T) -> Vec<u8> {
    let mut page = vec![PAGE_VERSION];
    encode(value, &mut page);
    page
}

/// Encodes a value. Returns `None` if it exceeds 64 KiB.
pub(crate) fn to_bytes<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    options().serialize(value).ok()
}
