//! The engine: everything that runs inside a node. It promises nothing and may change in any
//! release. It is public only so that the project's own tests can reach it.
//!
//! A node is a ledger with adapters around it: Raft orders the commands, the write-ahead log stores
//! that order, and sled stores the ledger's pages. A request runs from [`http`] through
//! [`service`], [`routing`] and [`shard`] to [`raft`]. `docs/architecture.md` lists each module's
//! job, and `tests/tidy` keeps the imports pointing down.

pub mod access;
pub mod backup;
pub mod clock;
pub mod codec;
pub mod config;
pub mod duties;
pub mod feed;
pub mod http;
pub mod ledger;
pub mod membership;
pub mod node;
pub mod offline;
pub mod peer;
pub mod planted;
pub mod raft;
pub mod routing;
pub mod runtime;
pub mod service;
pub mod shard;
pub mod storage;
pub(crate) mod tls;
pub(crate) mod trace;
pub mod transfer;
pub(crate) mod webhook;
pub(crate) mod whole_file;

pub(crate) use holdfast_client::collect;
pub use holdfast_client::printable;
