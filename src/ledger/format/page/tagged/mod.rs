//! The encoding of the values that schema version 6 adds to pages and to the notes of events.
//!
//! It is MessagePack with the names of all variants and fields, so a later optional field needs no
//! new format. Such a field must be omitted while it has its default: the digest covers the bytes
//! that a loaded value encodes to.

mod reader;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::reader::TaggedReader;

/// A value that keeps this encoding within another, such as that of a `Singleton`.
#[derive(Debug, Default)]
pub(crate) struct Tagged<T>(pub(crate) T);

impl<T: Serialize> Serialize for Tagged<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        encode(&self.0, &mut bytes);
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Tagged<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = decode(&Bytes::deserialize(deserializer)?);
        value.map(Tagged).ok_or_else(|| Error::custom("the tagged value is not valid"))
    }
}

/// Appends a value.
pub(crate) fn encode<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    rmp_serde::encode::write_named(out, value).expect("our own types serialise");
}

/// Decodes a value from exactly these bytes.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    read_tagged(bytes, |reader| T::deserialize(reader)).ok()
}

/// As [`decode`], with the given decoder and the cause of a failure.
pub(crate) fn read_tagged<T>(
    bytes: &[u8],
    read: fn(&mut TaggedReader<'_>) -> Result<T, serde::de::value::Error>,
) -> Result<T, String> {
    let mut reader = TaggedReader::new(bytes);
    let value = read(&mut reader).map_err(|error| error.to_string())?;
    if reader.peek().is_none() { Ok(value) } else { Err("bytes follow the value".to_owned()) }
}

/// For `skip_serializing_if` on a field that a later version has added.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
