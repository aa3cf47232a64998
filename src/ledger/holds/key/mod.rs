//! Idempotency keys: hashing, lookup, and the comparison of a retry with its receipt.

pub(crate) mod conflicts;
pub(crate) mod hashes;
pub(crate) mod quotes;
pub(crate) mod usage;
