//! The bincode settings and the envelope for all disk and wire records.
//!
//! Records are little-endian, fixed-width bincode. The input slice bounds every length, and
//! trailing bytes are an error. Standalone records, such as the identity and checkpoint headers,
//! have an envelope: magic, kind, schema version, length and CRC32. A released struct never
//! changes; a new version gets a new struct.

use bincode::Options;
use bytes::Buf;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A failure to encode or decode a record.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The value is malformed, exceeds the size limit or has trailing bytes.
    #[error("not a valid record: {0}")]
    Bincode(#[from] bincode::Error),
    /// The envelope is too short, has the wrong magic or another kind.
    #[error("not a Holdfast envelope: {0}")]
    Envelope(&'static str),
    /// This build does not read the envelope's schema version.
    #[error("schema version {found} of kind {kind:#06x} is not known to this build")]
    Version {
        /// The envelope's kind.
        kind: u16,
        /// The version found.
        found: u16,
    },
    /// The checksum does not match the payload.
    #[error("checksum mismatch: the bytes are damaged")]
    Checksum,
}

/// The largest record that [`encode`] writes and [`decode`] reads, in bytes.
pub const RECORD_BYTES_MAX: u64 = 16 << 20;

fn options() -> impl Options {
    bincode::DefaultOptions::new()
        .with_fixint_encoding()
        .with_little_endian()
        .reject_trailing_bytes()
        .with_limit(RECORD_BYTES_MAX)
}

/// Encodes a value.
///
/// # Errors
///
/// [`CodecError::Bincode`] when it is larger than [`RECORD_BYTES_MAX`].
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    Ok(options().serialize(value)?)
}

/// Like [`encode`], without a first pass that measures the value. Commands and answers are
/// converted in each pass, which costs more than a growing buffer.
pub fn encode_in_one_pass<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    /// Room for a few commands or answers.
    const USUAL_BYTES: usize = 1_024;
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    encode_into(&mut bytes, value).map(|()| bytes)
}

/// Appends an encoded value to `bytes`.
///
/// # Errors
///
/// [`CodecError::Bincode`] if the value exceeds [`RECORD_BYTES_MAX`]. `bytes` is then unchanged.
pub fn encode_into<T: Serialize>(bytes: &mut Vec<u8>, value: &T) -> Result<(), CodecError> {
    let before = bytes.len();
    // With a limit, bincode would serialise the value twice.
    options().with_no_limit().serialize_into(&mut *bytes, value)?;
    if bytes.len().saturating_sub(before) as u64 > RECORD_BYTES_MAX {
        bytes.truncate(before);
        return Err(Box::new(bincode::ErrorKind::SizeLimit).into());
    }
    Ok(())
}

/// Decodes a value that fills `bytes` exactly.
///
/// # Errors
///
/// [`CodecError::Bincode`] if the value is malformed or has trailing bytes.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    Ok(options().deserialize(bytes)?)
}

/// Decodes an owned value from the start of `bytes` and advances the slice past it.
///
/// # Errors
///
/// [`CodecError::Bincode`] if the value is malformed.
pub fn decode_front<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, CodecError> {
    // A reader allocates whatever length the input claims, up to the limit.
    let limit = RECORD_BYTES_MAX.min(bytes.len() as u64);
    Ok(options().with_limit(limit).allow_trailing_bytes().deserialize_from(bytes)?)
}

/// The first four bytes of every envelope.
pub const MAGIC: [u8; 4] = *b"HLDF";
/// The size of the header: magic, kind, version, payload length and payload CRC32.
pub const ENVELOPE_HEADER_BYTES: usize = 4 + 2 + 2 + 4 + 4;

/// Wraps a payload in an envelope.
///
/// # Panics
///
/// When the payload is longer than 4 GiB, which [`RECORD_BYTES_MAX`] excludes.
pub fn seal(kind: u16, version: u16, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a payload is bounded by RECORD_BYTES_MAX");
    let mut bytes = Vec::with_capacity(ENVELOPE_HEADER_BYTES.saturating_add(payload.len()));
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&kind.to_le_bytes());
    bytes.extend_from_slice(&version.to_le_bytes());
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(&crc32fast::hash(payload).to_le_bytes());
    bytes.extend_from_slice(payload);
    bytes
}

/// Opens an envelope that fills `bytes` exactly, and returns its payload.
///
/// # Errors
///
/// [`CodecError`] for the first check that fails.
pub fn open(kind: u16, version: u16, bytes: &[u8]) -> Result<&[u8], CodecError> {
    let Some((mut header, payload)) = bytes.split_at_checked(ENVELOPE_HEADER_BYTES) else {
        return Err(CodecError::Envelope("shorter than its header"));
    };
    if header.get_u32().to_be_bytes() != MAGIC {
        return Err(CodecError::Envelope("wrong magic"));
    }
    if header.get_u16_le() != kind {
        return Err(CodecError::Envelope("another kind of record"));
    }
    let found = header.get_u16_le();
    if found != version {
        return Err(CodecError::Version { kind, found });
    }
    if header.get_u32_le() as usize != payload.len() {
        return Err(CodecError::Envelope("its length does not match"));
    }
    if header.get_u32_le() != crc32fast::hash(payload) {
        return Err(CodecError::Checksum);
    }
    Ok(payload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_pass_has_the_bytes_and_the_limit_of_two() {
        let largest = "x".repeat(RECORD_BYTES_MAX as usize - size_of::<u64>());
        for (text, fits) in [(format!("{largest}x"), false), (largest, true)] {
            let bytes = encode_in_one_pass(&text).ok();
            assert!(bytes.is_some() == fits && bytes == encode(&text).ok());
        }
    }

    #[test]
    fn every_flipped_byte_and_every_cut_of_an_envelope_is_found() {
        let sealed = seal(7, 1, b"eighteen units of x");
        assert_eq!(open(7, 1, &sealed).expect("whole"), b"eighteen units of x");
        for at in 0..sealed.len() {
            let mut bad = sealed.clone();
            bad[at] ^= 0x10;
            assert!(open(7, 1, &bad).is_err(), "flip at {at}");
            assert!(open(7, 1, &sealed[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn a_record_with_bytes_behind_it_is_refused() {
        let mut bytes = encode(&(1_u64, 2_u64)).expect("small");
        bytes.push(0);
        assert!(decode::<(u64, u64)>(&bytes).is_err());
    }

    #[test]
    fn a_hostile_length_allocates_nothing() {
        let bytes = u64::MAX.to_le_bytes();
        assert!(decode::<Vec<u8>>(&bytes).is_err());
    }
}
