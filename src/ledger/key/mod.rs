//! Idempotency keys: hashing, lookup, and the comparison of a retry with its receipt.

pub(super) mod conflicts;
pub(super) mod hashes;
pub(super) mod quotes;
pub(super) mod usage;
