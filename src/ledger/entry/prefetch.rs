//! Prefetches the memory that a batch of placements will access.
//!
//! Each placement probes two tables that exceed the CPU caches and appends to one of many slots.
//! Reading those locations for many placements in a tight loop overlaps the cache misses.
//! Prefetching affects neither state nor answers.

use crate::ledger::bucket::Bucket;
use crate::ledger::key::hashes::{KeyHashes, item_region_hash};
use crate::ledger::{Ledger, NameRef, PlaceRef, ScopeRef};

/// The number of placements prefetched at once: few enough to stay in the cache until used.
pub const PREFETCH_MAX: usize = 64;

/// The hashes computed for a command by [`Ledger::look_at`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Prefetched(pub(in crate::ledger) Option<KeyHashes>);

/// Hashes scoped placement keys. An omitted region hashes like the default region.
#[derive(Debug)]
pub struct KeyHasher<'l, 'p> {
    ledger: &'l Ledger,
    /// Caches the hash of the last item and region, which consecutive placements usually share.
    last: Option<(NameRef<'p>, Option<&'p str>, u64)>,
}

impl<'p> KeyHasher<'_, 'p> {
    /// Hashes a key with its scope. The chance of a collision is at most 2^-64, and callers cannot
    /// force one.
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
    /// Returns a hasher for placement keys.
    pub fn key_names<'p>(&self) -> KeyHasher<'_, 'p> {
        KeyHasher { ledger: self, last: None }
    }

    /// Hashes placements and prefetches their memory. Fills `prefetched` with one element per
    /// input. Pass `None` for a command that is not a placement.
    pub fn look_at<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        prefetched: &mut Vec<Prefetched>,
    ) {
        let first = self.hash_all(places, prefetched);
        // A batch nearly always has one item, so only the first item is prefetched.
        let Some(first) = first else { return };
        let Ok((item, _)) = self.item_named(first.name) else { return };
        if let Some(bucket) = self.buckets_of(item).next() {
            bucket.prefetch(|| prefetched.iter().filter_map(|prefetched| prefetched.0.as_ref()));
        }
    }

    /// Like [`Ledger::look_at`], but only hashes. Returns the first placement.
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

    pub(in crate::ledger) fn hashes(&self, buyer: Option<&str>, key: &str) -> KeyHashes {
        self.books.hasher.hashes(buyer, key)
    }
}

impl Bucket {
    /// Prefetches buyer counts, key indexes and slot tails. Each has its own loop, because shorter
    /// loops overlap more cache misses.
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
