//! The promises of the README, one in each file, on clusters of real processes.
//!
//! `make test` runs these tests on a new user's machine. They therefore need no further tool or
//! right, check no timer against the clock, and take seconds each.

mod collapse;
pub(crate) mod escrow;
mod majority;
pub(crate) mod old_copy;
mod old_data;
mod order;
mod pause;
mod quota;
pub(crate) mod race;
mod resize;
mod retry;
mod rush;
