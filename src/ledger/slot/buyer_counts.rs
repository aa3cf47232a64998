//! Counts held and sold units per buyer in one slot, for `hold/buyer_limit.rs`.
//!
//! Most buyers have a single live hold, and their entry only points to it. Other buyers have
//! counts, and `live` lists their live holds. An entry covers all records with its hash. Two buyers
//! collide with a chance of about 2^-63; the hash is keyed, so callers cannot force it. Results
//! never depend on insertion order, which differs after a load.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::table::{ProbeTable, TableEntry};
use crate::ledger::bucket::shift;

/// A buyer's hash, with the lowest bit reserved for a flag. Never zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct BuyerFingerprint(u64);

impl BuyerFingerprint {
    fn of(hash: u64) -> BuyerFingerprint {
        BuyerFingerprint((hash & !1).max(2))
    }

    /// Returns the hash that determines the position in the table.
    fn bits(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

#[derive(Debug, Clone, Copy)]
struct BuyerCount {
    /// The buyer's hash. The lowest bit is set if the entry points to a single hold.
    name: u64,
    /// The low bits of the one hold's sequence, or units held.
    held: u32,
    /// Units sold.
    sold: u32,
}

impl BuyerCount {
    fn is_of(&self, name: BuyerFingerprint) -> bool {
        self.name | 1 == name.0 | 1
    }
}

impl TableEntry for BuyerCount {
    const EMPTY: BuyerCount = BuyerCount { name: 0, held: 0, sold: 0 };

    fn is_vacant(&self) -> bool {
        self.name == 0
    }

    fn hash(&self) -> u32 {
        BuyerFingerprint(self.name).bits()
    }
}

/// A live hold of a buyer who has counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LiveHold {
    /// The two halves of the buyer's hash; never both zero.
    name: (u32, u32),
    /// The low bits of the hold's sequence.
    low: u32,
}

impl TableEntry for LiveHold {
    const EMPTY: LiveHold = LiveHold { name: (0, 0), low: 0 };

    fn is_vacant(&self) -> bool {
        self.name == (0, 0)
    }

    fn hash(&self) -> u32 {
        self.name.0
    }
}

/// The maximum number of one buyer's holds in the table. The rest go to a tree, so they do not
/// lengthen other buyers' probes.
const INLINE_HOLDS_MAX: usize = 8;

/// Live holds by buyer.
#[derive(Debug, Default)]
struct LiveHolds {
    inline: ProbeTable<LiveHold>,
    overflow: BTreeSet<(BuyerFingerprint, u32)>,
}

impl LiveHolds {
    fn entry(name: BuyerFingerprint, low: u32) -> LiveHold {
        LiveHold { name: (name.bits(), name.0 as u32), low }
    }

    fn insert(&mut self, name: BuyerFingerprint, low: u32) {
        let entry = Self::entry(name, low);
        let (mut count, mut exists) = (0_usize, false);
        for other in self.inline.candidates(entry.hash()).filter(|other| other.name == entry.name) {
            count = count.saturating_add(1);
            exists |= other.low == low;
        }
        if exists {
            return;
        }
        if count < INLINE_HOLDS_MAX && !self.overflow.contains(&(name, low)) {
            self.inline.insert(entry);
        } else {
            self.overflow.insert((name, low));
        }
    }

    fn remove(&mut self, name: BuyerFingerprint, low: u32) {
        let entry = Self::entry(name, low);
        match self.inline.find(entry.hash(), |other| *other == entry) {
            Some(place) => self.inline.remove(place),
            None => {
                self.overflow.remove(&(name, low));
            }
        }
    }

    /// Returns the low sequence bits of up to `most` of a buyer's listed holds, smallest first.
    fn of(&self, name: BuyerFingerprint, most: usize) -> SmallVec<[u32; 16]> {
        let half = Self::entry(name, 0).name;
        let inline = self
            .inline
            .candidates(half.0)
            .filter(|entry| entry.name == half)
            .map(|entry| entry.low);
        let crowd = self.overflow.range((name, 0)..=(name, u32::MAX)).map(|(_, low)| *low);
        let mut holds: SmallVec<[u32; 16]> = inline.chain(crowd.take(most)).collect();
        holds.sort_unstable();
        holds.truncate(most);
        holds
    }

    #[cfg(test)]
    fn is_empty(&self) -> bool {
        self.inline.is_empty() && self.overflow.is_empty()
    }
}

/// The decoded entry of a buyer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BuyerUsage {
    /// Nothing held, nothing sold.
    Nothing,
    /// One live hold, by the low bits of its sequence.
    One(u32),
    /// Units held (due ones included) and sold.
    Units(u64, u64),
}

/// One record's contribution to its buyer's counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct BuyerShare {
    /// Units held.
    pub(crate) held: u64,
    /// Units sold.
    pub(crate) sold: u64,
    /// Whether the record is a live hold.
    pub(crate) live: bool,
}

/// Units by buyer.
#[derive(Debug, Default)]
pub(crate) struct BuyerCounts {
    counts: ProbeTable<BuyerCount>,
    /// Counts beyond 32 bits.
    large: BTreeMap<BuyerFingerprint, (u64, u64)>,
    /// The live holds of buyers who have counts.
    live: LiveHolds,
}

impl BuyerCounts {
    pub(crate) fn of(&self, hash: u64) -> BuyerUsage {
        let name = BuyerFingerprint::of(hash);
        match self.counts.find(name.bits(), |count| count.is_of(name)) {
            Some(place) => {
                let BuyerCount { name, held, sold } = self.counts.at(place);
                match name & 1 {
                    1 => BuyerUsage::One(held),
                    _ => BuyerUsage::Units(u64::from(held), u64::from(sold)),
                }
            }
            None => {
                let large = self.large.get(&name);
                large.map_or(BuyerUsage::Nothing, |(held, sold)| BuyerUsage::Units(*held, *sold))
            }
        }
    }

    #[inline]
    pub(crate) fn prefetch(&self, hash: Option<u64>) -> bool {
        hash.is_some_and(|hash| self.counts.prefetch(BuyerFingerprint::of(hash).bits()))
    }

    /// The fast path for a buyer's first record, if that is a live hold. Returns whether it
    /// applied.
    pub(crate) fn insert_first(&mut self, hash: u64, low: u32, share: BuyerShare) -> bool {
        let name = BuyerFingerprint::of(hash);
        let one = BuyerCount { name: name.0 | 1, held: low, sold: 0 };
        share.live
            && share.sold == 0
            && !self.large.contains_key(&name)
            && self.counts.insert_first(one, |count| count.is_of(name))
    }

    /// Returns the low sequence bits of up to `most` of a buyer's listed holds, smallest first.
    pub(crate) fn live(&self, hash: u64, most: usize) -> SmallVec<[u32; 16]> {
        self.live.of(BuyerFingerprint::of(hash), most)
    }

    /// Updates the counts for a changed record. For a new record, try [`BuyerCounts::insert_first`]
    /// first. `units` returns the quantity of another live hold.
    pub(crate) fn update(
        &mut self,
        hash: u64,
        low: u32,
        (before, after): (BuyerShare, BuyerShare),
        units: impl Fn(u32) -> u64,
        fault: &mut bool,
    ) {
        let name = BuyerFingerprint::of(hash);
        let one = after.live && after.sold == 0;
        let (mut held, mut sold) = match self.of(hash) {
            BuyerUsage::One(known) if known == low && one && before.held == after.held => return,
            BuyerUsage::Nothing => (0, 0),
            BuyerUsage::One(known) => {
                self.live.insert(name, known);
                (if known == low { before.held } else { units(known) }, 0)
            }
            BuyerUsage::Units(held, sold) => (held, sold),
        };
        shift(&mut held, after.held, before.held, fault);
        shift(&mut sold, after.sold, before.sold, fault);
        if after.live {
            self.live.insert(name, low);
        } else {
            self.live.remove(name, low);
        }
        self.set(name, held, sold);
    }

    fn set(&mut self, name: BuyerFingerprint, held: u64, sold: u64) {
        let place = self.counts.find(name.bits(), |count| count.is_of(name));
        let small = u32::try_from(held).ok().zip(u32::try_from(sold).ok());
        if let Some((held, sold)) = small.filter(|counts| *counts != (0, 0)) {
            let count = BuyerCount { name: name.0, held, sold };
            match place {
                Some(place) => self.counts.set(place, count),
                None => self.counts.insert(count),
            }
            self.large.remove(&name);
            return;
        }
        if let Some(place) = place {
            self.counts.remove(place);
        }
        if small.is_some() {
            self.large.remove(&name);
        } else {
            self.large.insert(name, (held, sold));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_of_one_buyers_holds_is_told_in_the_same_order_however_it_came() {
        let (mut up, mut down) = (LiveHolds::default(), LiveHolds::default());
        let (name, other) = (BuyerFingerprint::of(1 << 40), BuyerFingerprint::of(1 << 40 | 2));
        for low in 0..40 {
            up.insert(name, low);
            up.insert(name, low);
            down.insert(name, 39 - low);
            down.insert(other, low);
        }
        for gone in [3, 39, 20] {
            up.remove(name, gone);
            down.remove(name, gone);
        }
        let first = (0..13).filter(|low| *low != 3).collect::<Vec<_>>();
        assert_eq!(up.of(name, 12)[..], first);
        assert_eq!(down.of(name, 12)[..], first);
        assert_eq!((up.of(name, 99).len(), down.of(name, 99).len()), (37, 37));
        assert_eq!(down.of(other, 99).len(), 40);
        for low in 0..40 {
            up.remove(name, low);
            down.remove(name, low);
            down.remove(other, low);
        }
        assert!(up.is_empty() && down.is_empty());
    }

    const NONE: BuyerShare = BuyerShare { held: 0, sold: 0, live: false };

    fn held(units: u64) -> BuyerShare {
        BuyerShare { held: units, sold: 0, live: true }
    }

    fn sold(units: u64) -> BuyerShare {
        BuyerShare { held: 0, sold: units, live: false }
    }

    #[test]
    fn a_buyers_units_are_those_of_the_holds_in_whatever_form_they_are_kept() {
        let (mut buyers, mut fault) = (BuyerCounts::default(), false);
        let other = |low| if low == 9 { 5 } else { panic!("asked for {low}") };
        let mut update = |buyers: &mut BuyerCounts, low, before, after| {
            if before != NONE || !buyers.insert_first(77, low, after) {
                buyers.update(77, low, (before, after), other, &mut fault);
            }
        };
        update(&mut buyers, 9, NONE, held(5));
        assert_eq!(buyers.of(77), BuyerUsage::One(9));
        assert_eq!(buyers.of(76), BuyerUsage::One(9), "the lowest bit is the entry's");
        assert_eq!(buyers.of(78), BuyerUsage::Nothing);
        update(&mut buyers, 9, held(5), held(5));
        assert_eq!((buyers.of(77), buyers.live(77, 9).len()), (BuyerUsage::One(9), 0));
        update(&mut buyers, 10, NONE, held(1 << 40));
        assert_eq!(buyers.of(77), BuyerUsage::Units((1 << 40) + 5, 0));
        assert_eq!(buyers.live(77, 9)[..], [9, 10]);
        update(&mut buyers, 10, held(1 << 40), sold(6));
        assert_eq!(buyers.of(77), BuyerUsage::Units(5, 6));
        update(&mut buyers, 9, held(5), NONE);
        assert_eq!((buyers.of(77), buyers.live(77, 9).len()), (BuyerUsage::Units(0, 6), 0));
        update(&mut buyers, 10, sold(6), NONE);
        assert_eq!(buyers.of(77), BuyerUsage::Nothing);
        update(&mut buyers, 11, NONE, held(2));
        update(&mut buyers, 11, held(2), sold(2));
        assert_eq!((buyers.of(77), buyers.live(77, 9).len()), (BuyerUsage::Units(0, 2), 0));
        update(&mut buyers, 11, sold(2), NONE);
        assert!(buyers.counts.is_empty() && buyers.large.is_empty() && buyers.live.is_empty());
        assert!(!fault);
        buyers.update(77, 12, (held(1), NONE), other, &mut fault);
        assert!(fault, "units that nobody counted");
    }
}
