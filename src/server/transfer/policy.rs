//! The interface of a transfer policy.
//!
//! A policy decides how much stock moves. It affects only performance, because the ledgers check
//! every transfer.

use crate::routing::{Rank, TransferRequest};

/// A bucket that may need stock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Supply {
    /// The units that the bucket can sell now.
    pub free: u64,
    /// The units that the bucket's waiters need.
    pub waiting: u64,
    /// The recent sales rate, in units per second.
    pub per_second: u64,
}

/// A bucket that is asked for stock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Donor {
    /// The units that the requester may take. Excludes the floor if the regions differ.
    pub lendable: u64,
    /// The remaining allowance for units in transit.
    pub room: u64,
    /// The units that the donor's own waiters need.
    pub waiting: u64,
    /// The part of `waiting` that the donor's stock covers, in order of arrival.
    pub servable: u64,
    /// The recent sales rate, in units per second.
    pub per_second: u64,
    /// The donor's priority, if it has waiters.
    pub rank: Option<Rank>,
}

/// Decides how much stock moves between the buckets of an item.
pub trait StockPolicy: Send + Sync + std::fmt::Debug {
    /// Returns the units that a bucket should request, which may be 0.
    fn wants(&self, own: &Supply) -> u64;

    /// Returns the units that a donor should send, at most `lendable` and `room`.
    fn gives(&self, donor: &Donor, request: &TransferRequest) -> u64;
}
