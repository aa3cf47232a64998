//! The engine: everything that runs inside a node. This crate promises nothing and may change in
//! any release: programs use `holdfast`.
//!
//! A node is a ledger with adapters around it: Raft orders the commands, the write-ahead log stores
//! that order, and sled stores the ledger's pages. A request runs from [`http`] through
//! [`service`], [`routing`] and [`shard`] to [`raft`]. `docs/architecture.md` lists each module's
//! job, and `tests/tidy` keeps the imports pointing down.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![allow(missing_docs, reason = "`pub` only reaches our other crates; `holdfast` offers the API")]
#![allow(rustdoc::private_intra_doc_links, reason = "`make docs` shows the private items too")]

pub mod access;
pub mod backup;
pub mod clock;
pub mod config;
pub mod duties;
pub mod feed;
pub mod http;
#[cfg(test)]
#[path = "../../tests/kit/ledger/mod.rs"]
mod kit;
pub mod logging;
pub mod membership;
pub mod node;
pub mod offline;
pub mod peer;
pub mod raft;
pub mod routing;
pub mod runtime;
pub mod service;
pub mod shard;
pub mod storage;
pub mod tls;
pub(crate) mod trace;
pub mod transfer;
pub mod webhook;
pub mod whole_file;
