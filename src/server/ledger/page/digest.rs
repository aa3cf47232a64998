//! The digest: the wrapping sum of the 128-bit hashes of all records.
//!
//! Each write subtracts the old hash and adds the new one, so the order of writes does not matter.

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DigestSum(u128);

impl DigestSum {
    /// Replaces one record's hash. Zero means no record.
    pub(crate) fn replace(&mut self, old: u128, new: u128) {
        self.0 = self.0.wrapping_sub(old).wrapping_add(new);
    }

    pub(crate) fn sum(self) -> u128 {
        self.0
    }
}
