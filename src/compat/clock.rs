//! The wall clock.

pub use crate::server::clock::WallClock;
