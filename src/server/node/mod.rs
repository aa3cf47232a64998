//! Assembles one node, places it on threads, monitors it and stops it.
//!
//! A node is empty until `cluster init` or `--join` gives it an identity and a member list. After
//! that it starts unattended. It never creates a cluster implicitly, because a wiped node must not
//! found a second one.

mod access;
mod cluster;
mod controller;
mod error;
pub(crate) mod files;
mod handle;
mod health;
pub(crate) mod limits;
mod parts;
mod peer_port;
pub(crate) mod process;
pub(crate) mod running;
mod schema;
mod startup;
mod webhooks;

pub use error::NodeError;

pub use controller::{NodeController, StopReason};
pub use handle::NodeHandle;
pub use health::supervision::install_panic_hook;
pub use parts::{NetworkOf, PagesOf, Parts, PlaceOf, Random, sled_pages};
pub use process::descriptors::raise_descriptor_limit;
pub use process::threads::Node;
