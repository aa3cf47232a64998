//! Holdfast sells the last unit exactly once: a Raft-replicated, bucketed-counter inventory store.
//!
//! # Selling from Rust
//!
//! Services need only [`client`] and the wire types in [`api`]. Both come from the much smaller
//! crate `holdfast-client`. This example runs inside a Tokio runtime,
//! against `holdfast demo` after `holdfast item create gig --total 100`:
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
//! # Other modules
//!
//! [`cli`] runs the command line. [`embed`] starts a node inside another program. The other modules
//! are the released interface of the engine: they keep working, but do not follow its new
//! features. The engine itself is the hidden module `server`, which promises nothing.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod cli;
mod compat;
pub mod embed;
#[doc(hidden)]
pub mod server;

pub use compat::{
    access, clock, codec, config, duties, feed, http, ledger, membership, node, offline, peer,
    planted, printable, raft, routing, runtime, service, shard, steward, storage, transfer,
};
#[doc(inline)]
pub use holdfast_client::{api, client};
