//! The view of an item that callers see.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::holds::key::hashes::{owner_position, seed_of};
use crate::{
    BucketId, BucketRef, Definition, ItemName, ItemNumber, ItemRef, LowerBegin, Mode,
    RegionOrdinal, RegionPlan, SchemaVersion, ShardId, ShelfFigures, UnixMs,
};

/// An item as its callers see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemView {
    pub name: ItemName,
    pub number: ItemNumber,
    /// The shard that has numbered the item. It lives on [`ItemView::home_shard`].
    pub home: ShardId,
    /// The total number of units.
    pub total: u64,
    /// Increases with every change of definition, total or mode.
    pub revision: u64,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// Whether a broken invariant has paused the item.
    pub invariant_broken: bool,
    pub definition: Definition,
    /// The default region's name.
    pub default_region: String,
    /// The regions by name.
    pub regions: BTreeMap<String, RegionPlan>,
    pub buckets: Vec<BucketPlacement>,
    /// Ledger time of the creation.
    pub created_at: UnixMs,
    /// The regions in the order of their ordinals.
    pub region_list: Vec<RegionInfo>,
    /// The revision of the last change of definition, mode or layout. Every copy must acknowledge
    /// it. Also serves as the version of the layout.
    pub config: u64,
    /// The last reported state of each copy.
    pub copies: Vec<CopyView>,
    /// The lowering in progress, if any.
    pub lowering: Option<LowerBegin>,
    /// Whether a deletion is in progress. `mode` is `Paused` meanwhile.
    pub deleting: bool,
    /// The figures of a tracked item. Only the answers to commands have them.
    pub shelf: Option<ShelfFigures>,
    /// The held and sold units that an untracked item lacks; present while it has a deficit.
    /// Only the answers to commands have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untracked_short: Option<u64>,
}

impl ItemView {
    /// Returns the shard that has the item's total and its bucket 0.
    pub fn home_shard(&self) -> ShardId {
        self.place_of(BucketId(0)).map_or(self.home, |it| it.shard)
    }

    /// Returns the item's identity. It stays the same when a regroup moves the item.
    pub fn item_ref(&self) -> ItemRef {
        ItemRef { home: self.home, item: self.number }
    }

    /// Returns the identity of one of the item's buckets.
    pub fn bucket_ref(&self, bucket: BucketId) -> BucketRef {
        BucketRef { home: self.home, item: self.number, bucket }
    }

    /// Returns a bucket's shard and region, or `None` if the item has no such bucket.
    pub fn place_of(&self, bucket: BucketId) -> Option<BucketPlacement> {
        self.buckets.iter().find(|place| place.bucket == bucket).copied()
    }

    /// Returns the bucket that owns the buyer, or the key if there is no buyer. Uses the default
    /// region if `region` is `None`. Returns `None` for an unknown region.
    pub fn owner(
        &self,
        region: Option<&str>,
        buyer: Option<&str>,
        key: &str,
    ) -> Option<BucketPlacement> {
        owner_in((self.number, &self.region_list, &self.buckets), region, buyer.unwrap_or(key))
    }

    /// Returns the seed with which a region's buyers are hashed: a buyer (or key) belongs to the
    /// region's bucket at XXH3-64 of its bytes, modulo the number of its buckets.
    pub fn buyers_seed(&self, region: RegionOrdinal) -> u64 {
        seed_of(self.number, region)
    }

    /// Returns whether every bucket is on the home shard.
    pub fn is_on_one_shard(&self) -> bool {
        self.buckets.iter().all(|place| place.shard == self.home_shard())
    }

    /// Returns the shards whose copies have not acknowledged [`ItemView::config`].
    pub fn behind(&self) -> impl Iterator<Item = ShardId> {
        self.copies.iter().filter(|copy| copy.revision < self.config).map(|copy| copy.shard)
    }

    /// Returns the first schema version whose nodes can read the view. A field that only a later
    /// version sets must raise it. See `format/positional/codec.rs`.
    pub(crate) fn since(&self) -> SchemaVersion {
        let of_figures = if self.untracked_short.is_some() {
            SchemaVersion(7)
        } else if self.shelf.is_some() {
            SchemaVersion(6)
        } else {
            SchemaVersion::FIRST
        };
        of_figures.max(self.definition.since())
    }
}

/// Returns the bucket that owns a buyer or key, given an item's number, regions and buckets.
pub(crate) fn owner_in(
    (number, regions, buckets): (ItemNumber, &[RegionInfo], &[BucketPlacement]),
    region: Option<&str>,
    owner: &str,
) -> Option<BucketPlacement> {
    let info = regions.iter().find(|info| match region {
        Some(name) => info.name == name,
        None => info.default,
    })?;
    let of_region = || buckets.iter().filter(|bucket| bucket.region == info.ordinal);
    let places = u16::try_from(of_region().count()).unwrap_or(u16::MAX);
    let place = owner_position(number, info.ordinal, owner, places);
    of_region().nth(usize::from(place)).copied()
}

/// A region of an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionInfo {
    /// The position in the item's list of regions. Never reused.
    pub ordinal: RegionOrdinal,
    /// The name.
    pub name: String,
    /// Whether this region serves requests that name no region.
    pub default: bool,
    /// Whether the region refuses new holds. Existing holds and keys remain valid.
    pub closed: bool,
    /// Units that other regions may not take. The floor starts in the region's first bucket and
    /// moves with transfers.
    pub floor: u64,
}

/// The last state that a copy reported to the home shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyView {
    /// The copy's shard.
    pub shard: ShardId,
    /// The acknowledged revision; 0 before the first report.
    pub revision: u64,
    /// Units in unexpired holds on the copy's shard.
    pub held: u64,
    /// Whether a broken invariant has paused the copy.
    pub broken: bool,
}

/// The location of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketPlacement {
    /// The bucket.
    pub bucket: BucketId,
    /// The shard.
    pub shard: ShardId,
    /// The region.
    pub region: RegionOrdinal,
}
