//! The wall clock.

pub use crate::clock::WallClock;
