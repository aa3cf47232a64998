//! The text of tokens: `hft_<id>_<secret>`, and `hfo_<secret>` for a generated operator token.
//!
//! A secret has 260 random bits, so a fast hash without salt protects it. It fits one SHA-256
//! block.

use ring::digest::{SHA256, digest};
use subtle::ConstantTimeEq;

/// The beginning of every stored token.
pub(crate) const TOKEN_PREFIX: &str = "hft_";
const OPERATOR_PREFIX: &str = "hfo_";
/// The lengths of an operator token, in bytes.
pub(crate) const OPERATOR_BYTES: std::ops::RangeInclusive<usize> = 32..=128;
pub const ID_CHARS: usize = 10;
const SECRET_CHARS: usize = 52;
/// Crockford's base 32.
const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

/// A cryptographically secure generator.
pub(crate) type Entropy = dyn Fn() -> [u8; 16] + Send + Sync;

fn draw(chars: usize, random: &Entropy) -> String {
    let bytes = std::iter::repeat_with(random).flatten().take(chars);
    bytes.map(|byte| char::from(ALPHABET[usize::from(byte % 32)])).collect()
}

/// Returns a new token's text, id and hash.
pub(crate) fn new_token(random: &Entropy) -> (String, String, [u8; 32]) {
    let id = draw(ID_CHARS, random);
    let secret = draw(SECRET_CHARS, random);
    (format!("{TOKEN_PREFIX}{id}_{secret}"), id, hash(&secret))
}

pub(crate) fn new_operator_token(random: &Entropy) -> String {
    format!("{OPERATOR_PREFIX}{}", draw(SECRET_CHARS, random))
}

/// Splits a token into its id and its secret.
pub fn split(token: &str) -> Option<(&str, &str)> {
    let (id, rest) = token.strip_prefix(TOKEN_PREFIX)?.split_at_checked(ID_CHARS)?;
    Some((id, rest.strip_prefix('_')?))
}

pub(crate) fn hash(secret: &str) -> [u8; 32] {
    digest(&SHA256, secret.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Compares a secret with a stored hash in constant time.
pub(super) fn matches(secret: &str, stored: &[u8; 32]) -> bool {
    hash(secret)[..].ct_eq(&stored[..]).into()
}

/// Returns whether `text` contains a generated token.
pub(crate) fn appears_in(text: &str) -> bool {
    has_secret(text, |rest| rest.strip_prefix(OPERATOR_PREFIX).or_else(|| Some(split(rest)?.1)))
}

/// Returns whether `bytes` contain a token of `holdfast token create`.
pub(crate) fn stored_appears_in(bytes: &[u8]) -> bool {
    bytes.len() > SECRET_CHARS
        && has_secret(&String::from_utf8_lossy(bytes), |rest| Some(split(rest)?.1))
}

/// `after_prefix` returns the rest of a text that begins like a token.
fn has_secret(text: &str, after_prefix: fn(&str) -> Option<&str>) -> bool {
    text.len() > SECRET_CHARS
        && text.match_indices("hf").any(|(at, _)| {
            let secret = after_prefix(&text[at..]);
            let secret = secret.and_then(|secret| secret.get(..SECRET_CHARS));
            secret.is_some_and(|secret| secret.bytes().all(|byte| ALPHABET.contains(&byte)))
        })
}
