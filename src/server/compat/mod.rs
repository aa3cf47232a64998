//! Every released path outside `api`, `client` and `cli`, by explicit name.
//!
//! These modules are frozen: they change only to correct a wrong result. A type that the engine
//! still uses is re-exported. No other module of this crate imports them.

pub mod access;
pub mod clock;
pub mod codec;
pub mod config;
pub mod duties;
pub mod feed;
pub mod http;
mod identity;
pub mod membership;
pub mod node;
pub mod offline;
pub mod peer;
pub mod planted;
pub mod printable;
pub mod raft;
mod route;
pub mod routing;
pub mod runtime;
pub mod service;
pub mod shard;
pub mod steward;
pub mod storage;
pub mod transfer;

pub use holdfast_ledger::compat::ledger;
