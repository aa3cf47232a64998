//! Prefetches the memory that a batch of placements will access.
//!
//! Each placement probes two tables that exceed the CPU caches and appends to one of many slots.
//! Reading those locations for many placements in a tight loop overlaps the cache misses.
//! Prefetching affects neither state nor answers.

use std::hint::black_box;

use smallvec::SmallVec;

use crate::holds::bucket::Bucket;
use crate::holds::item::ItemRecord;
use crate::holds::key::hashes::{KeyHashes, item_region_hash};
use crate::{Ledger, NameRef, PlaceRef, ScopeRef};

/// The number of placements prefetched at once: few enough to stay in the cache until used.
pub const PREFETCH_MAX: usize = 64;

/// The hashes computed for a command by [`Ledger::prefetch_places`].
#[derive(Debug, Clone, Copy, Default)]
// Released: its public shape is fixed.
pub struct Prefetched(pub(crate) Option<KeyHashes>);

/// Hashes scoped placement keys. An omitted region hashes like the default region.
#[derive(Debug)]
// Released: its public shape is fixed.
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
    #[doc(hidden)]
    pub fn prefetch_places(
        &self,
        places: &[Option<PlaceRef<'_>>],
        prefetched: &mut Vec<Prefetched>,
    ) {
        let mut names = SmallVec::<[_; PREFETCH_MAX]>::new();
        let places = places.iter().copied();
        self.hash_all(places.inspect(|place| names.extend(place.map(|it| it.name))), prefetched);
        let Some((first, last)) = names.first().zip(names.last()) else { return };
        let hashes = || prefetched.iter().filter_map(|prefetched| prefetched.0.as_ref());
        if !first.is(last) {
            return self.prefetch_items(names.iter().copied().zip(hashes()));
        }
        if let Some(bucket) = self.named(*first).and_then(|(key, _)| self.buckets_of(key).next()) {
            bucket.prefetch(hashes());
        }
    }

    /// Prefetches for placements on different items. Each loop follows one level of pointers.
    pub(super) fn prefetch_items<'a, 'h>(
        &self,
        places: impl Iterator<Item = (NameRef<'a>, &'h KeyHashes)>,
    ) {
        let hashed: SmallVec<[_; PREFETCH_MAX]> =
            places.map(|(name, hashes)| (self.names.hash(name), hashes)).collect();
        black_box(hashed.iter().filter(|(name, _)| self.names.prefetch(*name)).count());
        let found = hashed.iter().filter_map(|(name, hashes)| {
            let key = self.names.candidates(*name).next()?;
            Some((self.items.get(&key)?, self.buckets.of_item(key).first()?, *hashes))
        });
        let found: SmallVec<[_; PREFETCH_MAX]> = found.collect();
        for (item, Bucket { stock, digest_share, touched, .. }, _) in &found {
            let ItemRecord { name, definition, mode, regions, home, .. } = &item.record;
            black_box((
                name.item.len(),
                definition.terms.opens_at,
                *mode,
                regions.len(),
                home.is_some(),
            ));
            black_box((item.rules.limit, stock.available(), *digest_share, *touched));
        }
        for (item, Bucket { holds, .. }, _) in &found {
            let ItemRecord { name, regions, .. } = &item.record;
            black_box((name.tenant.bytes().next(), name.item.bytes().next()));
            black_box((regions.first().map(|region| region.default), holds.counts.held));
            black_box((holds.due_order.len(), holds.forget_at, holds.slots.watermarks.len()));
        }
        for (_, bucket @ Bucket { holds, .. }, _) in &found {
            black_box((bucket.next_due(), holds.generations.first_key().copied()));
            black_box((holds.deadlines.prefetch(), holds.slots.iter().next().map(|slot| slot.0)));
        }
        prefetch_slots(found.iter().map(|(_, bucket, hashes)| (*bucket, *hashes)));
    }

    /// Like [`Ledger::prefetch_places`], but only hashes.
    pub(crate) fn hash_all<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        prefetched: &mut Vec<Prefetched>,
    ) {
        prefetched.clear();
        for place in places {
            prefetched.push(Prefetched(place.map(|place| self.hashes(place.buyer, place.key))));
        }
    }

    pub(crate) fn hashes(&self, buyer: Option<&str>, key: &str) -> KeyHashes {
        self.context.hasher.hashes(buyer, key)
    }
}

impl Bucket {
    /// Prefetches for placements on this bucket.
    pub(crate) fn prefetch<'h>(&self, hashes: impl Iterator<Item = &'h KeyHashes>) {
        prefetch_slots(hashes.map(|hashes| (self, hashes)));
    }
}

/// Prefetches buyer counts, key indexes and slot tails. Each has its own loop, because shorter
/// loops overlap more cache misses.
fn prefetch_slots<'b, 'h>(places: impl Iterator<Item = (&'b Bucket, &'h KeyHashes)>) {
    let slots: SmallVec<[_; PREFETCH_MAX]> =
        places.filter_map(|(bucket, hashes)| Some((bucket.slot(hashes.slot)?, hashes))).collect();
    black_box(slots.iter().filter(|(slot, hashes)| slot.prefetch_buyer(hashes.buyer)).count());
    black_box(slots.iter().filter(|(slot, hashes)| slot.prefetch_key(hashes.fragment)).count());
    black_box(slots.iter().map(|(slot, _)| slot.prefetch_tail()).fold(0, usize::wrapping_add));
    black_box(slots.iter().filter(|(slot, hashes)| slot.prefetch_group(hashes.buyer)).count());
}
