//! The client of Holdfast, a replicated inventory store that sells the last unit exactly once.
//!
//! [`Client::checkout`] sells a [`Purchase`] together with its payment. [`Client::reserve`] only
//! holds one, as a [`Reservation`]. The client runs on Tokio, and also manages items and reads
//! events. [`client`] explains its keys, retries and deadlines, and [`api`] has the types of the
//! HTTP API. The package's README has a whole program.
//!
//! The hidden modules and items are shared with the server. They promise nothing.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod api;
pub mod client;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod collect;
#[doc(hidden)]
pub mod printable;
#[doc(hidden)]
pub mod runtime;
#[doc(hidden)]
pub mod tls;

pub use client::*;
#[doc(inline)]
pub use runtime::{Instant, now};

/// Compiles the examples of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
