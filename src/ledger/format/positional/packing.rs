//! The encodings that several carriers share: marked numbers, and values packed into text.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::QUANTITY_MAX;
use crate::format::page::value;

/// Marks a number. Quantities and item numbers stay far below this bit.
pub(super) const MARK: u64 = 1 << 62;

pub(super) fn marked(value: u64) -> u64 {
    MARK | value.min(QUANTITY_MAX)
}

#[inline]
pub(super) fn unmarked(field: u64) -> Option<u64> {
    Some(field ^ MARK).filter(|value| *value <= QUANTITY_MAX)
}

/// Encodes a value with one character per byte. Returns `None` if it exceeds 64 KiB.
pub(super) fn pack(payload: &impl Serialize) -> Option<String> {
    let bytes = value::to_bytes(payload)?;
    if bytes.is_ascii() {
        return String::from_utf8(bytes).ok();
    }
    Some(bytes.into_iter().map(char::from).collect())
}

pub(super) fn unpack<T: DeserializeOwned>(text: &str) -> Option<T> {
    if text.is_ascii() {
        return value::decode(text.as_bytes());
    }
    let bytes: Option<Vec<u8>> = text.chars().map(|char| u8::try_from(char).ok()).collect();
    value::decode(&bytes?)
}

/// As [`unpack`], but only for the text that [`pack`] writes. Numbers have longer spellings too.
pub(super) fn unpack_exactly<T: Serialize + DeserializeOwned>(text: &str) -> Option<T> {
    unpack(text).filter(|value| value::size_of(value) == Some(text.chars().count()))
}
