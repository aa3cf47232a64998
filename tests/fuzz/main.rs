//! Hostile bytes: whatever arrives from a disk, a peer, a client or an operator's file is answered
//! or refused, without a panic and within bounded memory. Valid bytes are bent, cut, mixed and,
//! where a checksum would stop them at the door, sealed again.
//!
//! A few seconds each in an ordinary run. `FUZZ_SECONDS=600 cargo test --test fuzz` gives each so
//! many; a failure prints its seed, and `FUZZ_SEED=n cargo test --test fuzz NAME` runs that one.
#![cfg(not(feature = "sim"))]
#![allow(missing_docs)]

mod campaign;
#[path = "../http/http_desk/mod.rs"]
mod http_desk;
mod targets;
#[path = "../storage/wal_world/mod.rs"]
mod wal_world;
