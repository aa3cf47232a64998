//! The documented formula of a draw, independent of the server's code.

use ring::hmac;

/// Returns a buyer's number, below 2^52, in the draw with this key and value.
pub(crate) fn draw_number(key: &hmac::Key, value: &str, buyer: &str) -> u64 {
    let tag = hmac::sign(key, format!("{value}\0{buyer}").as_bytes());
    u64::from_be_bytes(*tag.as_ref().first_chunk().expect("a tag has 32 bytes")) >> 12
}
