//! A set of a cart's lines.

use serde::{Deserialize, Serialize, Serializer};

/// One bit for each line. Only an order needs more than 32.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(crate) struct LineSet(u128);

impl LineSet {
    pub(crate) fn insert(&mut self, line: usize) {
        self.0 |= u32::try_from(line).map_or(0, |line| 1_u128.unbounded_shl(line));
    }

    pub(crate) fn contains(self, line: usize) -> bool {
        u32::try_from(line).is_ok_and(|line| self.0.unbounded_shr(line) & 1 == 1)
    }

    pub(crate) fn union(self, other: LineSet) -> LineSet {
        LineSet(self.0 | other.0)
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Iterates over the lines' numbers, in ascending order.
    pub(crate) fn lines(self) -> impl Iterator<Item = usize> {
        (0..u128::BITS as usize).filter(move |line| self.contains(*line))
    }
}

impl Serialize for LineSet {
    /// Writes the bytes of schema version 6 if the set fits them. Both encodings read a narrow
    /// number as a wide one.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match u32::try_from(self.0) {
            Ok(bits) => serializer.serialize_u32(bits),
            Err(_) => serializer.serialize_u128(self.0),
        }
    }
}
