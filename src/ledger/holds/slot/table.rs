//! A hash table of small entries with 32-bit hashes and linear probing.
//!
//! Entries may share a hash, in no particular order. The table doubles when two thirds full.
//! Positions follow hash order, so resizing reads and writes memory sequentially.

/// The smallest initial capacity; the first hash picks up to twice as much. Otherwise all slots of
/// a bucket would resize at once and stall one log entry.
const INITIAL_CAPACITY: usize = 4;

pub(crate) trait TableEntry: Copy {
    /// The value of a vacant position.
    const EMPTY: Self;

    fn is_vacant(&self) -> bool;

    fn hash(&self) -> u32;
}

#[derive(Debug)]
pub(crate) struct ProbeTable<E> {
    positions: Vec<E>,
    used: usize,
}

impl<E> Default for ProbeTable<E> {
    fn default() -> ProbeTable<E> {
        ProbeTable::new()
    }
}

impl<E> ProbeTable<E> {
    pub(crate) const fn new() -> ProbeTable<E> {
        ProbeTable { positions: Vec::new(), used: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.used
    }
}

impl<E: TableEntry> ProbeTable<E> {
    /// Finds the position of an entry with this hash that satisfies `matches`.
    #[inline]
    pub(crate) fn find(&self, hash: u32, matches: impl Fn(&E) -> bool) -> Option<usize> {
        self.probe(hash, matches).ok()
    }

    /// Like [`ProbeTable::find`], but a miss returns the vacant position that ended the probe.
    #[inline]
    fn probe(&self, hash: u32, matches: impl Fn(&E) -> bool) -> Result<usize, usize> {
        let mut at = self.home(hash);
        while let Some(entry) = self.positions.get(at).filter(|entry| !entry.is_vacant()) {
            if matches(entry) {
                return Ok(at);
            }
            at = self.after(at);
        }
        Err(at)
    }

    /// Iterates over all entries with this hash, and possibly others.
    pub(crate) fn candidates(&self, hash: u32) -> impl Iterator<Item = E> {
        let mut at = self.home(hash);
        std::iter::from_fn(move || {
            let entry = self.positions.get(at).copied().filter(|entry| !entry.is_vacant())?;
            at = self.after(at);
            Some(entry)
        })
    }

    /// Reads the first position for `hash` into the cache. The result only keeps the read alive.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u32) -> bool {
        let home = self.home(hash);
        !self.at(home).is_vacant()
    }

    #[inline]
    pub(crate) fn at(&self, position: usize) -> E {
        self.positions.get(position).copied().unwrap_or(E::EMPTY)
    }

    /// Overwrites a position. The entry must be reachable there from its hash.
    pub(crate) fn set(&mut self, position: usize, entry: E) {
        if let Some(stored) = self.positions.get_mut(position) {
            *stored = entry;
        }
    }

    /// Adds an entry and returns its position.
    #[inline]
    pub(crate) fn insert(&mut self, entry: E) -> usize {
        if self.is_full() {
            let first = INITIAL_CAPACITY.saturating_add(entry.hash() as usize % INITIAL_CAPACITY);
            self.resize(self.positions.len().saturating_mul(2).max(first));
        }
        self.used = self.used.saturating_add(1);
        self.put(entry)
    }

    /// Finds the position of a match. Otherwise inserts the entry, and the error is its position.
    #[inline]
    pub(crate) fn find_or_insert(
        &mut self,
        entry: E,
        matches: impl Fn(&E) -> bool,
    ) -> Result<usize, usize> {
        self.probe(entry.hash(), matches).map_err(|free| {
            if self.is_full() {
                return self.insert(entry);
            }
            self.used = self.used.saturating_add(1);
            self.set(free, entry);
            free
        })
    }

    /// Removes an entry, and shrinks the table when it is less than a quarter full.
    pub(crate) fn remove(&mut self, position: usize) {
        let mut hole = position;
        let mut at = self.after(position);
        loop {
            let entry = self.at(at);
            if entry.is_vacant() || at == position {
                break;
            }
            // Shifts the entry into the hole, unless the hole is before its home position.
            let home = self.home(entry.hash());
            if self.distance(home, at) >= self.distance(hole, at) {
                self.set(hole, entry);
                hole = at;
            }
            at = self.after(at);
        }
        self.set(hole, E::EMPTY);
        self.used = self.used.saturating_sub(1);
        if self.used < self.positions.len() / 4 {
            let capacity = self.used.saturating_add(self.used / 2);
            self.resize(if self.used == 0 { 0 } else { capacity.saturating_add(4) });
        }
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// Limits the load to two thirds, so a probe ends within one or two cache lines.
    fn is_full(&self) -> bool {
        self.used.saturating_add(1).saturating_mul(3) > self.positions.len().saturating_mul(2)
    }

    fn put(&mut self, entry: E) -> usize {
        let (Ok(free) | Err(free)) = self.probe(entry.hash(), |_| false);
        self.set(free, entry);
        free
    }

    fn resize(&mut self, positions: usize) {
        let old = std::mem::replace(&mut self.positions, vec![E::EMPTY; positions]);
        for entry in old.into_iter().filter(|entry| !entry.is_vacant()) {
            self.put(entry);
        }
    }

    #[inline]
    fn home(&self, hash: u32) -> usize {
        (u64::from(hash).wrapping_mul(self.positions.len() as u64) >> 32) as usize
    }

    fn after(&self, position: usize) -> usize {
        let next = position.saturating_add(1);
        if next >= self.positions.len() { 0 } else { next }
    }

    fn distance(&self, from: usize, to: usize) -> usize {
        let whole = if to < from { self.positions.len() } else { 0 };
        to.saturating_add(whole).saturating_sub(from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl TableEntry for (u32, u32) {
        const EMPTY: (u32, u32) = (0, 0);

        fn is_vacant(&self) -> bool {
            *self == Self::EMPTY
        }

        fn hash(&self) -> u32 {
            self.0
        }
    }

    #[test]
    fn entries_are_found_until_they_are_removed_however_their_hashes_crowd() {
        let mut source = crate::tests::Random(0x9e37_79b9_7f4a_7c15);
        let mut random = |bound| source.below(bound);
        let (mut table, mut plain) = (ProbeTable::default(), Vec::new());
        for step in 1..40_000_u32 {
            let shrinks = step / 4_000 % 2 == 1;
            if plain.is_empty() || random(10) < if shrinks { 3 } else { 7 } {
                // Many entries share a few hashes at both ends of the table.
                let hash = match random(4) {
                    0 => random(3) as u32,
                    1 => u32::MAX - random(3) as u32,
                    _ => random(1 << 32) as u32,
                };
                table.insert((hash, step));
                plain.push((hash, step));
            } else {
                let gone = plain.swap_remove(random(plain.len() as u64) as usize);
                let position = table.find(gone.0, |entry| *entry == gone).expect("it was put in");
                table.remove(position);
                assert_eq!(table.find(gone.0, |entry| *entry == gone), None);
            }
            assert!(table.positions.len() < table.used * 4 + 8, "{step}");
            let some = plain.get(random(plain.len().max(1) as u64) as usize);
            if let Some(some) = some {
                let position = table.find(some.0, |entry| entry == some).expect("it was put in");
                assert_eq!(table.at(position), *some);
            }
        }
        for entry in plain.drain(..) {
            let position = table.find(entry.0, |stored| *stored == entry).expect("it was put in");
            table.remove(position);
        }
        assert!(table.is_empty() && table.positions.is_empty());
    }
}
