//! The binary encoding of records and frames.

pub use holdfast_ledger::format::codec::{
    CodecError, ENVELOPE_HEADER_BYTES, MAGIC, RECORD_BYTES_MAX, decode, decode_front, encode,
    encode_into, open, seal,
};
