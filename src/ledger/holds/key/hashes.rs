//! The hashes that locate items, buyers and keys, and a slot's index of keys.
//!
//! The index finds a key exactly when its record exists, even if hashes collide. Index hashes are
//! keyed with the cluster's secret, so callers cannot force collisions.

use std::hash::Hasher;

use siphasher::sip::SipHasher13;
use siphasher::sip128::{Hasher128, SipHasher24};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::compact::Empty;
use crate::holds::slot::table::{ProbeTable, TableEntry};
use crate::{ItemNumber, NameRef, RegionOrdinal, Settings, ShardId};

const SEED_HOME: u64 = 0x686f_6d65;
const SEED_PLACE: u64 = 0x706c_6163_6500;
const SEED_SLOT: u64 = 0x736c_6f74;
const SEED_TERMS: u64 = 0x7465_726d;

/// Returns the home shard of an item: the same on every node, for the life of the cluster.
///
/// This does not hold in a cluster with homes by tenant. There, read the
/// item's `layout.home_shard`.
pub fn home_shard(name: NameRef<'_>, shards: u16) -> ShardId {
    // Runs for every command. Valid names fit inline, which avoids an allocation.
    let mut text = SmallVec::<u8, 264>::new();
    text.extend_from_slice_copy(name.tenant.as_bytes());
    text.push(b'/');
    text.extend_from_slice_copy(name.item.as_bytes());
    ShardId(remainder(xxh3_64_with_seed(&text, SEED_HOME), shards))
}

pub(crate) fn item_region_hash(name: NameRef<'_>, region: &str) -> u64 {
    [name.tenant, name.item, region]
        .into_iter()
        .fold(SEED_TERMS, |seed, text| xxh3_64_with_seed(text.as_bytes(), seed))
}

/// Returns the position, among a region's buckets, of the bucket that owns a buyer or key.
pub(crate) fn owner_position(
    item: ItemNumber,
    region: RegionOrdinal,
    buyer_or_key: &str,
    places: u16,
) -> u16 {
    if places <= 1 {
        return 0;
    }
    remainder(xxh3_64_with_seed(buyer_or_key.as_bytes(), seed_of(item, region)), places)
}

/// Returns the seed of the hash that assigns a region's buyers to buckets.
pub(crate) fn seed_of(item: ItemNumber, region: RegionOrdinal) -> u64 {
    SEED_PLACE ^ item.0.rotate_left(24) ^ u64::from(region.0)
}

/// Returns the slot of a buyer (or key) within a bucket.
pub(crate) fn slot_of(buyer_or_key: &str, slots: u16) -> u16 {
    remainder(xxh3_64_with_seed(buyer_or_key.as_bytes(), SEED_SLOT), slots)
}

fn remainder(hash: u64, of: u16) -> u16 {
    // The divisor is usually a power of two, which needs no division.
    if of.is_power_of_two() {
        return hash as u16 & of.saturating_sub(1);
    }
    // Less than `of`, so it fits.
    hash.checked_rem(u64::from(of)).unwrap_or(0) as u16
}

/// The hashes that locate a buyer and a key within a bucket.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyHashes {
    /// The slot of the buyer, or of the key when there is none.
    pub(crate) slot: u16,
    /// Hash of buyer and key.
    pub(crate) whole: u64,
    /// The low 32 bits of `whole`, which the index stores.
    pub(crate) fragment: u32,
    /// Hash of the buyer within the slot.
    pub(crate) buyer: Option<u64>,
}

/// Computes [`KeyHashes`]. The seeds derive from the cluster's secret and the hashes never leave
/// memory, so callers cannot force collisions.
#[derive(Debug)]
pub(crate) struct SlotHasher {
    slots: u16,
    buyers: u64,
    keys: u64,
}

impl SlotHasher {
    pub(crate) fn new(settings: &Settings) -> SlotHasher {
        let secret = SipHasher13::new_with_key(&settings.tag_key);
        SlotHasher {
            slots: settings.slots,
            buyers: secret.hash(b"buyers\0"),
            keys: secret.hash(b"keys\0"),
        }
    }

    pub(crate) fn hashes(&self, buyer: Option<&str>, key: &str) -> KeyHashes {
        let slot = slot_of(buyer.unwrap_or(key), self.slots);
        let buyer = buyer.map(|buyer| self.buyer(buyer));
        let whole = xxh3_64_with_seed(key.as_bytes(), self.keys ^ buyer.unwrap_or_default());
        KeyHashes { slot, whole, fragment: whole as u32, buyer }
    }

    pub(crate) fn buyer(&self, buyer: &str) -> u64 {
        xxh3_64_with_seed(buyer.as_bytes(), self.buyers)
    }
}

/// Hashes (item number, region, buyer), for the gate and for stored counts.
pub(crate) fn buyer_in_region(
    secret: &[u8; 16],
    item: ItemNumber,
    region: RegionOrdinal,
    buyer: &str,
) -> u64 {
    let mut hasher = SipHasher13::new_with_key(secret);
    hasher.write(b"region\0");
    hasher.write(&item.0.to_le_bytes());
    hasher.write(&region.0.to_le_bytes());
    hasher.write(buyer.as_bytes());
    hasher.finish()
}

pub(crate) fn operation_key(secret: &[u8; 16], key: &str) -> u128 {
    let mut hasher = SipHasher24::new_with_key(secret);
    hasher.write(key.as_bytes());
    let hash = hasher.finish128();
    u128::from(hash.h1) << 64 | u128::from(hash.h2)
}

/// Hashes an optional text; zero stands for none.
pub(crate) fn optional_text(secret: &[u8; 16], text: Option<&str>) -> u64 {
    let Some(text) = text else { return 0 };
    let mut hasher = SipHasher13::new_with_key(secret);
    hasher.write(b"text\0");
    hasher.write(text.as_bytes());
    hasher.finish().max(1)
}

/// A record by its key's hash.
#[derive(Debug, Clone, Copy)]
struct KeyIndexEntry {
    /// Never zero.
    fragment: u32,
    low: u32,
}

impl KeyIndexEntry {
    fn new(fragment: u32, sequence: u64) -> KeyIndexEntry {
        KeyIndexEntry { fragment: fragment.max(1), low: sequence as u32 }
    }
}

impl TableEntry for KeyIndexEntry {
    const EMPTY: KeyIndexEntry = KeyIndexEntry { fragment: 0, low: 0 };

    fn is_vacant(&self) -> bool {
        self.fragment == 0
    }

    fn hash(&self) -> u32 {
        self.fragment
    }
}

/// Maps key hashes to the sequences of a slot's records. Stores the low 32 bits of a sequence,
/// which suffices because a slot never places 2^32 holds within the retention period.
#[derive(Debug, Default)]
pub(crate) struct KeyIndex(ProbeTable<KeyIndexEntry>);

impl Empty for KeyIndex {
    const EMPTY: &'static KeyIndex = &KeyIndex(ProbeTable::new());
}

impl KeyIndex {
    /// Finds a sequence with this hash that satisfies `matches`.
    #[inline]
    pub(crate) fn find(
        &self,
        fragment: u32,
        next: u64,
        matches: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let fragment = fragment.max(1);
        let is_match = |known: &KeyIndexEntry| {
            known.fragment == fragment && matches(full_sequence(known.low, next))
        };
        let place = self.0.find(fragment, is_match)?;
        Some(full_sequence(self.0.at(place).low, next))
    }

    #[inline]
    pub(crate) fn prefetch(&self, fragment: u32) -> bool {
        self.0.prefetch(fragment.max(1))
    }

    /// Adds a record that is not yet indexed.
    #[inline]
    pub(crate) fn insert(&mut self, fragment: u32, sequence: u64) {
        self.0.insert(KeyIndexEntry::new(fragment, sequence));
    }

    pub(crate) fn remove(&mut self, fragment: u32, sequence: u64) {
        let gone = KeyIndexEntry::new(fragment, sequence);
        let matches =
            |known: &KeyIndexEntry| known.fragment == gone.fragment && known.low == gone.low;
        if let Some(place) = self.0.find(gone.fragment, matches) {
            self.0.remove(place);
        }
    }
}

/// Returns the greatest sequence below `next` with these low bits.
pub(crate) fn full_sequence(low: u32, next: u64) -> u64 {
    let newest = next.saturating_sub(1);
    newest.saturating_sub(u64::from((newest as u32).wrapping_sub(low)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_whose_hashes_collide_are_told_apart_and_outlive_each_other() {
        let mut index = KeyIndex::default();
        let next = (1 << 33) + 10;
        let base = 1 << 33;
        for sequence in [base, base + 1, base + 2] {
            index.insert(7, sequence);
        }
        for sequence in [base, base + 1, base + 2] {
            assert_eq!(index.find(7, next, |found| found == sequence), Some(sequence));
        }
        index.remove(7, base);
        assert_eq!(index.find(7, next, |found| found == base), None);
        assert_eq!(index.find(7, next, |found| found == base + 1), Some(base + 1));
        index.remove(7, base + 2);
        index.remove(7, base + 1);
        assert_eq!(index.find(7, next, |_| true), None);
        assert!(index.0.is_empty());
    }

    #[test]
    fn buyers_spread_evenly_over_a_regions_buckets() {
        let names: [fn(u32) -> String; 4] = [
            |n| format!("b{n}"),
            |n| format!("buyer-{n:06}"),
            |n| n.to_string(),
            |n| format!("{:08x}", n.wrapping_mul(2_654_435_761)),
        ];
        for (item, places) in [(1, 2), (2, 2), (1, 3), (7, 4), (1, 8)] {
            for name in names {
                let mut owned = vec![0_u32; usize::from(places)];
                for n in 0..8_000 {
                    let place =
                        owner_position(ItemNumber(item), RegionOrdinal(0), &name(n), places);
                    owned[usize::from(place)] += 1;
                }
                let fair = 8_000 / u32::from(places);
                let even = owned.iter().all(|n| n.abs_diff(fair) < fair / 5);
                assert!(even, "{} … over {places} places: {owned:?}", name(1));
            }
        }
    }
}
