//! Holdfast sells the last unit exactly once: a Raft-replicated, bucketed-counter inventory store.
//!
//! # Selling from Rust
//!
//! Services need only [`client`] and the wire types in [`api`]. This example runs inside a Tokio
//! runtime, against `holdfast demo` after `holdfast item create gig --total 100`:
//!
//! ```no_run
//! use holdfast::client::{Changed, Client, ClientConfig, NewHold, Placing, Step};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let nodes = ["http://127.0.0.1:7101", "http://127.0.0.1:7102", "http://127.0.0.1:7103"];
//! let client = Client::new(ClientConfig::new(nodes))?;
//!
//! // `place` retries with the same key, and voids the key before it gives up.
//! let wanted = NewHold { quantity: 2, buyer: Some("ann".into()), ..NewHold::default() };
//! let hold = match client.place("gig", &wanted, "order-81", client.deadline()).await {
//!     Placing::Placed { hold, .. } => hold,
//!     Placing::Unresolved { key, .. } => return Err(format!("unknown: retry {key}").into()),
//!     other => return Err(format!("no new hold: {other:?}").into()),
//! };
//!
//! // Take the payment here. Then confirm until the answer is definite; never refund before.
//! let confirm = Step::Confirm { quantity: None, reacquire: false, reference: None };
//! loop {
//!     match client.change(&hold.id, &confirm, "pay-81", client.deadline()).await {
//!         Changed::Done { hold, .. } => break println!("sold {} units", hold.sold),
//!         Changed::Unavailable(_) | Changed::Unresolved { .. } => continue,
//!         Changed::Refused(no) if matches!(&*no.slug, "hold-expired" | "hold-released") => {
//!             break println!("not sold: refund the payment");
//!         }
//!         other => return Err(format!("check this order: {other:?}").into()),
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Map of the code
//!
//! All other modules are the node's own. A node is a ledger with adapters around it: Raft orders
//! the commands, the write-ahead log stores that order, and sled stores the ledger's pages. A
//! request runs from [`http`] through [`service`], [`routing`] and [`shard`] to [`raft`].
//!
//! A module imports only from rows below its own; `tests/tidy.rs` enforces this.
//!
//! | module | job |
//! |---|---|
//! | [`cli`] | the command line |
//! | `offline` | `doctor` and `recover`, on the data directories of stopped nodes |
//! | [`node`] | assembles, watches and stops one node |
//! | [`http`] | routes, handlers, metrics and OpenAPI |
//! | [`service`] | the entrance for requests from HTTP and from other nodes |
//! | [`duties`] | expiry, checkpoints, leader placement and replica comparison |
//! | [`feed`] | reads events for consumers |
//! | [`membership`] | adds, drains and removes nodes |
//! | [`transfer`] | moves stock to dry buckets and proves that an item is sold out |
//! | [`routing`] | finds a request's shard and forwards it to the leader |
//! | [`shard`] | one Raft group's gate, batcher and leadership fence |
//! | [`raft`] | the adapter to openraft |
//! | `trace` | OpenTelemetry traces of sampled requests |
//! | [`storage`], [`peer`], [`client`] | log and checkpoints; node connections; client library |
//! | [`access`] | a node's tokens, tenants and rate limits |
//! | [`clock`] | the wall clock |
//! | [`ledger`] | the deterministic state machine: items, holds and buckets |
//! | [`api`], [`codec`], [`config`] | JSON types; binary encoding; configuration |
//! | `tls` | certificates and encrypted connections |
//! | [`runtime`] | tasks and timers, real or simulated |
//! | [`planted`], [`printable`], `collect` | injected faults; safe text; sorted collections |
//!
//! [`steward`] and the `compat.rs` files only keep deprecated names working.

pub mod access;
pub mod api;
pub mod cli;
pub mod client;
pub mod clock;
pub mod codec;
mod collect;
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
pub mod printable;
pub mod raft;
pub mod routing;
pub mod runtime;
pub mod service;
pub mod shard;
pub mod steward;
pub mod storage;
mod tls;
mod trace;
pub mod transfer;
mod webhook;
