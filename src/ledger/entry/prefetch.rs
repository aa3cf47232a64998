//! Prefetches the memory that a batch of placements, or of operations on holds, will access.
//!
//! Each placement probes two tables that exceed the CPU caches and appends to one of many slots.
//! Reading those locations for many placements in a tight loop overlaps the cache misses.
//! Prefetching affects neither state nor answers.

use std::hint::black_box;

use smallvec::SmallVec;

use crate::holds::bucket::Bucket;
use crate::holds::item::{ItemRecord, StoredItem};
use crate::holds::key::hashes::{KeyHashes, item_region_hash};
use crate::holds::slot::chunk::chunk_of;
use crate::shop::cart::CartPart;
use crate::{HoldId, Ledger, NameRef, PlaceRef, ScopeRef};

/// The number of placements prefetched at once: few enough to stay in the cache until used.
pub const PREFETCH_MAX: usize = 64;

/// The most lines that are prefetched for them.
const LINES_MAX: usize = 2 * PREFETCH_MAX;
const CACHE_LINE_BYTES: usize = 64;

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
        self.prefetch_lines(places.iter().flatten().copied().zip(hashes()));
        if !first.is(last) {
            return self.prefetch_items(names.iter().copied().zip(hashes()));
        }
        if let Some(bucket) = self.named(*first).and_then(|(key, _)| self.buckets_of(key).next()) {
            bucket.prefetch(hashes());
        }
    }

    /// Prefetches for the lines of whole carts. A line has its cart's buyer, and so its slot.
    pub(super) fn prefetch_lines<'a, 'h>(
        &self,
        places: impl Iterator<Item = (PlaceRef<'a>, &'h KeyHashes)>,
    ) {
        let lines = places.flat_map(|(place, hashes)| {
            let tenant = place.name.tenant;
            place
                .whole_lines()
                .iter()
                .map(move |line| (NameRef { tenant, item: &line.item }, hashes))
        });
        self.prefetch_items(lines.take(LINES_MAX));
    }

    /// Prefetches the records of holds, and the slots of their lines.
    pub(super) fn prefetch_holds<'a>(&self, holds: impl Iterator<Item = &'a HoldId>) {
        let slot_of = |bucket, slot| self.buckets.get(&bucket)?.slot(slot);
        let slots: SmallVec<_, PREFETCH_MAX> =
            holds.filter_map(|id| Some((slot_of(id.address().bucket, id.slot)?, id))).collect();
        let chunks = slots.iter().filter_map(|(slot, id)| slot.chunk(chunk_of(id.sequence)));
        prefetch_bytes(chunks);
        let mut lines = SmallVec::<_, LINES_MAX>::new();
        for (slot, id) in &slots {
            let cart = slot.record(id.sequence).and_then(|record| record.parts.get::<CartPart>());
            let sites = cart.into_iter().flat_map(|cart| cart.terms.sites);
            lines.extend(sites.map(|site| (site.bucket, id.slot)));
        }
        let lines = lines.into_iter().take(LINES_MAX);
        let lines: SmallVec<_, LINES_MAX> =
            lines.filter_map(|(bucket, slot)| slot_of(bucket, slot)).collect();
        // Only a line's key would tell its place. Most are among the newest records of their slot.
        let newest = lines.iter().map(|slot| slot.chunk(chunk_of(slot.next.saturating_sub(1))));
        prefetch_bytes(newest.flatten());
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

fn prefetch_bytes<'a>(all: impl Iterator<Item = &'a [u8]>) {
    let all: SmallVec<_, LINES_MAX> = all.collect();
    let lines = all.iter().flat_map(|bytes| bytes.iter().step_by(CACHE_LINE_BYTES));
    black_box(lines.fold(0, |bits, byte| bits | byte));
}
