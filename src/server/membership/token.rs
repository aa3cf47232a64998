//! Join tokens, and the fingerprints that the roster stores in their place.

use std::hash::Hasher;

use siphasher::sip128::{Hasher128, SipHasher24};

use crate::routing::{uuid_bytes, uuid_hex};

/// Returns a token's fingerprint, keyed with the cluster's secret.
pub(crate) fn token_fingerprint(secret: &[u8; 16], operation: u64, token: &[u8; 16]) -> u128 {
    let mut hasher = SipHasher24::new_with_key(secret);
    hasher.write(b"holdfast join token");
    hasher.write(&operation.to_le_bytes());
    hasher.write(token);
    hasher.finish128().as_u128()
}

/// Formats a join token.
pub fn token_of(operation: u64, secret: &[u8; 16]) -> String {
    format!("hfj-{operation}-{}", uuid_hex(secret))
}

/// Parses a join token into its operation and secret.
pub(crate) fn read_token(token: &str) -> Option<(u64, [u8; 16])> {
    let (operation, secret) = token.trim().strip_prefix("hfj-")?.split_once('-')?;
    Some((operation.parse().ok()?, uuid_bytes(secret)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_depends_on_the_cluster_the_operation_and_the_token() {
        let known = token_fingerprint(&[1; 16], 2, &[3; 16]);
        assert_ne!(token_fingerprint(&[9; 16], 2, &[3; 16]), known);
        assert_ne!(token_fingerprint(&[1; 16], 9, &[3; 16]), known);
        assert_ne!(token_fingerprint(&[1; 16], 2, &[9; 16]), known);
    }
}
