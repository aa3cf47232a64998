//! The node: it owns everything, places it on threads, starts it and stops it.
//!
//! A node is empty until `cluster init` gives it an identity and its members; from then on it
//! starts by itself. It never makes a cluster by itself: a wiped node must not found a second one.

mod cluster;
mod compat;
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
mod startup;

pub use error::NodeError;

pub use compat::*;
pub use controller::{NodeController, StopReason};
pub use handle::NodeHandle;
pub(crate) use health::supervision::install_panic_hook;
pub use parts::{NetworkOf, PagesOf, Parts, PlaceOf, Random, sled_pages};
pub use process::threads::Node;
