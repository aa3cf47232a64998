//! Byte fuzzers. Any input from a disk, peer, client or configuration file is accepted or refused
//! without a panic and in bounded memory. Valid inputs are mutated, truncated and spliced, and
//! their checksums are recomputed so that the mutations reach the parsers.
//!
//! Each target runs for a few seconds, or as set by `FUZZ_SECONDS=600 cargo test --test fuzz`. A
//! failure prints its seed; `FUZZ_SEED=n cargo test --test fuzz NAME` repeats it.
#![cfg(not(feature = "sim"))]
#![allow(missing_docs)]

#[path = "../http/backend/mod.rs"]
mod backend;
mod campaign;
mod memory;
#[path = "../node/node_parts/mod.rs"]
mod node_parts;
mod targets;
#[path = "../storage/wal_world/mod.rs"]
mod wal_world;
