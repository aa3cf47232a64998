//! Prefetches the memory that a batch of placements will access.
//!
//! Each placement probes two tables that exceed the CPU caches and appends to one of many slots.
//! Reading those locations for many placements in a tight loop overlaps the cache misses.
//! Prefetching affects neither state nor answers.

use std::hint::black_box;

use smallvec::SmallVec;

use crate::holds::bucket::Bucket;
use crate::holds::item::{ItemRecord, StoredItem};
use crate::holds::key::hashes::{KeyHashes, item_region_hash};
use crate::{Ledger, NameRef, PlaceRef, ScopeRef};

/// The number of placements prefetched at once: few enough to stay in the cache until used.
pub const PREFETCH_MAX: usize = 64;

/// The hashes computed for a command by [`Ledger::prefetch_places`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Prefetched(pub(crate) Option<KeyHashes>);

/// Hashes scoped placement keys. An omitted region hashes like the default region.
#[derive(Debug)]
pub struct KeyHasher<'l, 'p> {
    ledger: &'l Ledger,
    /// Caches the hash of the last item and region, which consecutive placements usually share.
    last: Option<HashedRegion<'p>>,
}

/// An item and a region as a placement names them, and their hash.
#[derive(Debug, Clone, Copy)]
struct HashedRegion<'p> {
    name: NameRef<'p>,
    region: Option<&'p str>,
    hash: u64,
}

/// A placement whose item is probably found. Only the hash of its name was compared.
struct Target<'a> {
    item: &'a StoredItem,
    bucket: &'a Bucket,
    hashes: &'a KeyHashes,
}

impl<'p> KeyHasher<'_, 'p> {
    /// Hashes a key with its scope. The chance of a collision is at most 2^-64, and callers cannot
    /// force one.
    pub fn of(&mut self, scope: ScopeRef<'p>, prefetched: Prefetched) -> u64 {
        let ScopeRef { name, region, buyer, key } = scope;
        let region_hash = match self.last {
            Some(last) if last.name.is(&name) && last.region == region => last.hash,
            Some(_) | None => {
                let default = || self.ledger.default_region(name);
                let hash = item_region_hash(name, region.or_else(default).unwrap_or_default());
                self.last = Some(HashedRegion { name, region, hash });
                hash
            }
        };
        let Prefetched(hashes) = prefetched;
        let key_hash = hashes.unwrap_or_else(|| self.ledger.hashes(buyer, key)).whole;
        region_hash ^ key_hash
    }
}

impl Ledger {
    /// Returns a hasher for placement keys.
    pub fn key_names<'p>(&self) -> KeyHasher<'_, 'p> {
        KeyHasher { ledger: self, last: None }
    }

    /// Hashes placements and prefetches their memory. Fills `prefetched` with one element per
    /// input. Pass `None` for a command that is not a placement.
    pub fn prefetch_places(
        &self,
        places: &[Option<PlaceRef<'_>>],
        prefetched: &mut Vec<Prefetched>,
    ) {
        let mut names = SmallVec::<_, PREFETCH_MAX>::new();
        prefetched.clear();
        for place in places {
            prefetched.push(Prefetched(place.map(|place| self.hashes(place.buyer, place.key))));
            if let Some(place) = place {
                names.push(place.name);
            }
        }
        let Some(first) = names.first() else { return };
        let Some(last) = names.last() else { return };
        let hashes = || prefetched.iter().filter_map(|Prefetched(hashes)| hashes.as_ref());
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
        let hashed: SmallVec<_, PREFETCH_MAX> =
            places.map(|(name, hashes)| (self.names.hash(name), hashes)).collect();
        black_box(hashed.iter().filter(|(name, _)| self.names.prefetch(*name)).count());
        let found = hashed.iter().filter_map(|(name, hashes)| {
            let key = self.names.candidates(*name).next()?;
            let item = self.items.get(&key)?;
            let bucket = self.buckets.of_item(key).first()?;
            Some(Target { item, bucket, hashes })
        });
        let found: SmallVec<_, PREFETCH_MAX> = found.collect();
        // The tuples mean nothing: `black_box` only forces their values to be read.
        for Target { item, bucket, .. } in &found {
            let Bucket { stock, digest_share, touched, .. } = bucket;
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
        for Target { item, bucket, .. } in &found {
            let holds = &bucket.holds;
            let ItemRecord { name, regions, .. } = &item.record;
            black_box((name.tenant.bytes().next(), name.item.bytes().next()));
            black_box((regions.first().map(|region| region.default), holds.counts.held));
            black_box((holds.due_order.len(), holds.forget_at, holds.slots.watermarks.len()));
        }
        for Target { bucket, .. } in &found {
            let holds = &bucket.holds;
            black_box((bucket.next_due(), holds.generations.first_key().copied()));
            black_box((
                holds.deadlines.prefetch(),
                holds.slots.iter().next().map(|(slot, _)| slot),
            ));
        }
        prefetch_slots(found.iter().map(|target| (target.bucket, target.hashes)));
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
    let slots: SmallVec<_, PREFETCH_MAX> =
        places.filter_map(|(bucket, hashes)| Some((bucket.slot(hashes.slot)?, hashes))).collect();
    black_box(slots.iter().filter(|(slot, hashes)| slot.prefetch_buyer(hashes.buyer)).count());
    black_box(slots.iter().filter(|(slot, hashes)| slot.prefetch_key(hashes.fragment)).count());
    black_box(slots.iter().map(|(slot, _)| slot.prefetch_tail()).fold(0, usize::wrapping_add));
    black_box(slots.iter().filter(|(slot, hashes)| slot.prefetch_group(hashes.buyer)).count());
}
