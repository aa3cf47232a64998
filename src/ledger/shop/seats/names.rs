//! Finds a hall's section by its name.
//!
//! Every placement of a named unit looks its section up several times. A search among the names
//! themselves would miss the CPU cache at each step.

use super::Section;
use crate::holds::slot::table::{ProbeTable, TableEntry};

/// The sections' numbers by the hashes of their names. A hall has few enough sections that forced
/// collisions do no harm.
#[derive(Debug, Default)]
pub(super) struct SectionNames(ProbeTable<HashedSection>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HashedSection {
    /// Never zero.
    hash: u16,
    number: u16,
}

impl HashedSection {
    fn new(name: &str, number: usize) -> HashedSection {
        let hash = xxhash_rust::xxh3::xxh3_64(name.as_bytes()) as u16;
        HashedSection { hash: hash.max(1), number: number as u16 }
    }
}

impl TableEntry for HashedSection {
    const EMPTY: HashedSection = HashedSection { hash: 0, number: 0 };

    fn is_vacant(&self) -> bool {
        self.hash == 0
    }

    /// The table takes a position from the high bits.
    fn hash(&self) -> u32 {
        u32::from(self.hash) << 16 | u32::from(self.hash)
    }
}

impl SectionNames {
    pub(super) fn find(&self, name: &str, sections: &[Section]) -> Option<usize> {
        let wanted = HashedSection::new(name, 0);
        let found = self.0.candidates(wanted.hash()).filter(|entry| entry.hash == wanted.hash);
        found.map(|entry| usize::from(entry.number)).find(|at| sections[*at].record.name == name)
    }

    pub(super) fn insert(&mut self, name: &str, number: usize) {
        self.0.insert(HashedSection::new(name, number));
    }

    pub(super) fn remove(&mut self, name: &str, number: usize) {
        let entry = HashedSection::new(name, number);
        if let Some(position) = self.0.find(entry.hash(), |other| *other == entry) {
            self.0.remove(position);
        }
    }
}
