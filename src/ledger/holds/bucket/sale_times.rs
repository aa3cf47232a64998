//! A bucket's sold records by their time of sale, in 16 bytes each. Derived.

use crate::RecordAddress;
use crate::compact::BlockSet;
use crate::holds::bucket::Bucket;

/// The most keys of a plain list. Most items have few sales, and a tree would take 500 bytes.
const FEW_MAX: usize = 64;
/// The latest time that a key can have, in the year 10889.
pub(crate) const TIME_MAX: u64 = u64::MAX >> u16::BITS;

/// A sale's time, slot and sequence, in that order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SaleKey {
    time_and_slot: u64,
    pub(crate) sequence: u64,
}

impl SaleKey {
    pub(crate) fn new(time: u64, slot: u16, sequence: u64) -> SaleKey {
        SaleKey { time_and_slot: time.min(TIME_MAX) << u16::BITS | u64::from(slot), sequence }
    }

    pub(crate) fn time(self) -> u64 {
        self.time_and_slot >> u16::BITS
    }

    pub(crate) fn slot(self) -> u16 {
        self.time_and_slot as u16
    }
}

#[derive(Debug)]
pub(crate) enum SaleTimes {
    /// Sorted.
    Few(Vec<SaleKey>),
    Many(BlockSet<SaleKey>),
}

impl Default for SaleTimes {
    fn default() -> SaleTimes {
        SaleTimes::new()
    }
}

impl SaleTimes {
    pub(crate) const fn new() -> SaleTimes {
        SaleTimes::Few(Vec::new())
    }

    fn insert(&mut self, key: SaleKey) {
        match self {
            SaleTimes::Few(keys) if keys.len() < FEW_MAX => {
                keys.insert(keys.partition_point(|other| *other < key), key);
            }
            SaleTimes::Few(keys) => {
                *self = SaleTimes::Many(keys.iter().copied().chain([key]).collect());
            }
            SaleTimes::Many(keys) => keys.insert(key),
        }
    }

    fn remove(&mut self, key: SaleKey) {
        let is_empty = match self {
            SaleTimes::Few(keys) => {
                keys.retain(|other| *other != key);
                keys.is_empty()
            }
            SaleTimes::Many(keys) => {
                keys.remove(key);
                keys.is_empty()
            }
        };
        if is_empty {
            *self = SaleTimes::new();
        }
    }

    /// Returns the first `limit` keys from `first` on that are before the time `until`.
    pub(crate) fn keys(&self, first: SaleKey, until: u64, limit: usize) -> Vec<SaleKey> {
        let is_in_time = |key: &SaleKey| key.time() < until;
        match self {
            SaleTimes::Few(keys) => {
                let later = keys.iter().copied().skip_while(|key| *key < first);
                later.take_while(is_in_time).take(limit).collect()
            }
            SaleTimes::Many(keys) => {
                keys.ascending_from(first).take_while(is_in_time).take(limit).collect()
            }
        }
    }
}

impl Bucket {
    /// Follows a record whose time of sale was `before`. `None` stands for no sale.
    #[inline]
    pub(crate) fn list_sale(&mut self, at: RecordAddress, before: Option<u64>, after: Option<u64>) {
        if before == after {
            return;
        }
        let key = |time| SaleKey::new(time, at.slot, at.sequence);
        if let Some(time) = before {
            self.holds.sale_times.remove(key(time));
        }
        if let Some(time) = after {
            self.holds.sale_times.insert(key(time));
        }
    }
}
