//! A table of small entries that are found by 32 bits of their hash: open addressing, one place
//! after the other.
//!
//! Promises: entries of one hash are kept side by side, as many as there are; a table is between
//! a third and two thirds full once it is not tiny, and grows to twice its size, entries in the
//! order of their hashes, so that growing reads and writes memory in one direction. The order of
//! entries of one hash means nothing.

/// A table begins with so many places, or up to twice as many: tables that fill alike, as a
/// bucket's slots do, would all grow at the same moment otherwise, and an entry would wait for
/// them.
const INITIAL_CAPACITY: usize = 4;

/// What is kept.
pub(crate) trait TableEntry: Copy {
    /// What stands where nothing does.
    const EMPTY: Self;

    /// Whether nothing stands here.
    fn is_vacant(&self) -> bool;

    /// The bits that it is found by.
    fn hash(&self) -> u32;
}

/// The table.
#[derive(Debug)]
pub(crate) struct ProbeTable<E> {
    positions: Vec<E>,
    used: usize,
}

impl<E> Default for ProbeTable<E> {
    fn default() -> ProbeTable<E> {
        ProbeTable { positions: Vec::new(), used: 0 }
    }
}

impl<E: TableEntry> ProbeTable<E> {
    /// Where the entry under `hash` stands of which `matches` is true.
    #[inline]
    pub(crate) fn find(&self, hash: u32, matches: impl Fn(&E) -> bool) -> Option<usize> {
        self.probe(hash, matches).ok()
    }

    /// The same, or the free place where the walk ended.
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

    /// The entries from the place on where those under `hash` begin: all of them, and others.
    pub(crate) fn candidates(&self, hash: u32) -> impl Iterator<Item = E> {
        let mut at = self.home(hash);
        std::iter::from_fn(move || {
            let entry = self.positions.get(at).copied().filter(|entry| !entry.is_vacant())?;
            at = self.after(at);
            Some(entry)
        })
    }

    /// Looks at the place where entries of a hash begin, so that it is near when it is asked for;
    /// tells whether anything stands there.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u32) -> bool {
        let home = self.home(hash);
        !self.at(home).is_vacant()
    }

    /// What stands at a place that [`ProbeTable::find`] told.
    #[inline]
    pub(crate) fn at(&self, position: usize) -> E {
        self.positions.get(position).copied().unwrap_or(E::EMPTY)
    }

    /// Exchanges what stands at a place for another entry of the same hash.
    pub(crate) fn set(&mut self, position: usize, entry: E) {
        if let Some(stored) = self.positions.get_mut(position) {
            *stored = entry;
        }
    }

    /// Adds an entry.
    #[inline]
    pub(crate) fn insert(&mut self, entry: E) {
        if self.is_full() {
            let first = INITIAL_CAPACITY.saturating_add(entry.hash() as usize % INITIAL_CAPACITY);
            self.resize(self.positions.len().saturating_mul(2).max(first));
        }
        self.used = self.used.saturating_add(1);
        self.put(entry);
    }

    /// Adds an entry unless one of its hash is there of which `matches` is true; tells whether it
    /// did.
    #[inline]
    pub(crate) fn insert_first(&mut self, entry: E, matches: impl Fn(&E) -> bool) -> bool {
        let Err(free) = self.probe(entry.hash(), matches) else { return false };
        if self.is_full() {
            self.insert(entry);
        } else {
            self.used = self.used.saturating_add(1);
            self.set(free, entry);
        }
        true
    }

    /// Takes out what stands at a place, and gives memory back after a crowd has left.
    pub(crate) fn remove(&mut self, position: usize) {
        let mut hole = position;
        let mut at = self.after(position);
        loop {
            let entry = self.at(at);
            if entry.is_vacant() || at == position {
                break;
            }
            // An entry moves up unless that would be before its home.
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

    /// Whether it has no entries.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// At most two thirds are used, so that a walk finds its end within a line of memory or two.
    fn is_full(&self) -> bool {
        self.used.saturating_add(1).saturating_mul(3) > self.positions.len().saturating_mul(2)
    }

    fn put(&mut self, entry: E) {
        let (Ok(free) | Err(free)) = self.probe(entry.hash(), |_| false);
        self.set(free, entry);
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

    /// Steps from `from` to `to`.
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
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let mut random = move |below: u64| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state % below
        };
        let (mut table, mut plain) = (ProbeTable::default(), Vec::new());
        for step in 1..40_000_u32 {
            let shrinks = step / 4_000 % 2 == 1;
            if plain.is_empty() || random(10) < if shrinks { 3 } else { 7 } {
                // A few hashes of many entries, at both ends of the table too.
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
