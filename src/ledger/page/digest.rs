//! The digest: the wrapping sum of 128-bit hashes of all records.
//!
//! Promises: it depends on the set of records alone, not on the order in which they were written.
//! Each write takes the old record's hash out and puts the new one's in.

/// The running sum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DigestSum(u128);

impl DigestSum {
    /// Exchanges one record's hash; 0 stands for no record.
    pub(crate) fn replace(&mut self, old: u128, new: u128) {
        self.0 = self.0.wrapping_sub(old).wrapping_add(new);
    }

    /// The sum.
    pub(crate) fn sum(self) -> u128 {
        self.0
    }
}
