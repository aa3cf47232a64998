//! What an entry's placements will look up, looked at beforehand.
//!
//! A placement asks two tables that are too large for any cache, and writes behind the records of
//! one of many slots: it would wait for memory several times. The placements of an entry ask for
//! different places, so that memory can be asked for all of them at once: looked at one right after
//! the other, before the first is judged. Promises: changes nothing, and means nothing for any
//! answer.

use crate::ledger::bucket::Bucket;
use crate::ledger::key::hashes::{KeyHashes, item_region_hash};
use crate::ledger::{Ledger, NameRef, PlaceRef, ScopeRef};

/// So many placements are looked at before the first of them is judged: what they ask for must
/// still be near when it is the last one's turn.
pub const PREFETCH_MAX: usize = 64;

/// What looking at a command has found out, for whoever judges it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Prefetched(pub(in crate::ledger) Option<KeyHashes>);

/// Names placing keys, each in one way whatever form it comes in: one after the other, since
/// neighbours mostly are of one item.
#[derive(Debug)]
pub struct KeyHasher<'l, 'p> {
    ledger: &'l Ledger,
    /// The item and region named last, as they were asked for, and their hash.
    last: Option<(NameRef<'p>, Option<&'p str>, u64)>,
}

impl<'p> KeyHasher<'_, 'p> {
    /// Returns a hash of a placing key and all that it is scoped by. Two keys share one with a
    /// chance of 2^-64 at most, and callers cannot make it happen.
    pub fn of(&mut self, scope: ScopeRef<'p>, prefetched: Prefetched) -> u64 {
        let ScopeRef { name, region, buyer, key } = scope;
        let terms = match self.last {
            Some((last, of, hash)) if last.is(&name) && of == region => hash,
            Some(_) | None => {
                let default = || self.ledger.default_region(name);
                let hash = item_region_hash(name, region.or_else(default).unwrap_or_default());
                self.last = Some((name, region, hash));
                hash
            }
        };
        let own = prefetched.0.unwrap_or_else(|| self.ledger.hashes(buyer, key)).whole;
        terms ^ own
    }
}

impl Ledger {
    /// Begins to name placing keys.
    pub fn key_names<'p>(&self) -> KeyHasher<'_, 'p> {
        KeyHasher { ledger: self, last: None }
    }

    /// Looks at what placements that are about to be judged will ask for: `prefetched` has a part for
    /// each item of `places` afterwards, in order. What is no placement is `None`.
    pub fn look_at<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        prefetched: &mut Vec<Prefetched>,
    ) {
        let first = self.hash_all(places, prefetched);
        // Nearly always all are of one item: what others ask for is not looked at.
        let Some(first) = first else { return };
        let Ok((item, _)) = self.item_named(first.name) else { return };
        if let Some(bucket) = self.buckets_of(item).next() {
            bucket.prefetch(|| prefetched.iter().filter_map(|prefetched| prefetched.0.as_ref()));
        }
    }

    /// Finds the traces of placements, as [`Ledger::look_at`] does, and returns the first one.
    pub(in crate::ledger) fn hash_all<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        prefetched: &mut Vec<Prefetched>,
    ) -> Option<PlaceRef<'a>> {
        prefetched.clear();
        let mut first = None;
        for place in places {
            prefetched.push(Prefetched(place.map(|place| self.hashes(place.buyer, place.key))));
            first = first.or(place);
        }
        first
    }

    /// The trace of a placing key.
    pub(in crate::ledger) fn hashes(&self, buyer: Option<&str>, key: &str) -> KeyHashes {
        self.books.hasher.hashes(buyer, key)
    }
}

impl Bucket {
    /// Looks at what is known of keys and their buyers, and at where their records would be
    /// written. Each kind in a walk of its own: the fewer steps there are between two looks, the
    /// more of them memory answers at once.
    pub(crate) fn prefetch<'t, T: Iterator<Item = &'t KeyHashes>>(
        &self,
        all_hashes: impl Fn() -> T,
    ) {
        let slots = || all_hashes().filter_map(|hashes| Some((self.slot(hashes.slot)?, hashes)));
        let buyers = slots().filter(|(slot, hashes)| slot.buyers.prefetch(hashes.buyer));
        let keys = slots().filter(|(slot, hashes)| slot.index.prefetch(hashes.fragment));
        let ends = slots().map(|(slot, _)| slot.prefetch_tail());
        std::hint::black_box((buyers.count(), keys.count(), ends.fold(0, usize::wrapping_add)));
    }
}
