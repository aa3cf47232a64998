//! The digest: the wrapping sum of the 128-bit hashes of all records.
//!
//! Each write subtracts the old hash and adds the new one, so the order of writes does not matter.

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DigestSum {
    /// The records of items: definitions, adjustments, buckets, sections and holds.
    of_items: u128,
    others: u128,
}

impl DigestSum {
    /// Replaces the hash of one of an item's records. Zero means no record.
    pub(crate) fn replace(&mut self, old: u128, new: u128) {
        self.of_items = self.of_items.wrapping_sub(old).wrapping_add(new);
    }

    /// Replaces the hash of a record whose changes are never events, such as the roster.
    pub(crate) fn replace_other(&mut self, old: u128, new: u128) {
        self.others = self.others.wrapping_sub(old).wrapping_add(new);
    }

    pub(crate) fn of_items(self) -> u128 {
        self.of_items
    }

    pub(crate) fn sum(self) -> u128 {
        self.of_items.wrapping_add(self.others)
    }
}
