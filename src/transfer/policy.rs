//! What a policy of transfers is asked, and what it is told.
//!
//! A policy decides how much moves and who gives; it can be slow, never wrong: the ledgers check
//! every transfer when its entry is applied.

use crate::routing::{Rank, TransferRequest};

/// A bucket that may need stock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Supply {
    /// Units that it could give to a buyer now.
    pub free: u64,
    /// Units that its waiters ask for.
    pub waiting: u64,
    /// Units that it sells in a second, lately.
    pub per_second: u64,
}

/// A bucket that is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Donor {
    /// Units that it may send to the asker: its floor stays at home.
    pub lendable: u64,
    /// Units that may still go under way from it.
    pub room: u64,
    /// Units that its own waiters ask for.
    pub waiting: u64,
    /// Of those, units that its own stock can serve, in the order in which they came.
    pub servable: u64,
    /// Units that it sells in a second, lately.
    pub per_second: u64,
    /// Its rank, when somebody waits here.
    pub rank: Option<Rank>,
}

/// Decides how much stock moves between the buckets of an item.
pub trait StockPolicy: Send + Sync + std::fmt::Debug {
    /// Units that a bucket should ask for; 0 for none.
    fn wants(&self, own: &Supply) -> u64;

    /// Units that a donor should send; at most `lendable` and `room`.
    fn gives(&self, donor: &Donor, asked: &TransferRequest) -> u64;
}

/// The policy of tests with one bucket an item: nothing is ever moved.
#[cfg(test)]
#[derive(Debug)]
pub(crate) struct NoTransfers;

#[cfg(test)]
impl StockPolicy for NoTransfers {
    fn wants(&self, _: &Supply) -> u64 {
        0
    }

    fn gives(&self, _: &Donor, _: &TransferRequest) -> u64 {
        0
    }
}
