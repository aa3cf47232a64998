//! Computes how many units an item lacks for a paid sale, now or after some holds have ended.
//!
//! Of a bucket's free units, those that its share of a floor needs are *protected*, and serve only
//! its region. The others are *spare*. A hold inside another region's floor therefore helps nobody.
//! The functions are pure.

use std::collections::BTreeMap;

use holdfast_ledger::{BucketId, Level, RegionOrdinal};

/// A number of units for some buckets of one item.
pub(super) type BucketUnits = BTreeMap<BucketId, u64>;

/// An item's stock, and the units that one purchase needs of it.
pub(super) struct SaleSupply<'a> {
    pub(super) levels: Vec<Level>,
    pub(super) needs: &'a BucketUnits,
    /// The units that must come back before any is free.
    pub(super) deficit: u64,
    /// Whether the ledger gives spare units to unfilled floors before the sale can take them.
    pub(super) fills_floors: bool,
}

impl SaleSupply<'_> {
    /// Returns the units that must still become free after holds have `freed` these.
    pub(super) fn shortfall(&self, freed: &BucketUnits) -> u64 {
        let needed: u64 = self.needs.values().sum();
        if needed == 0 {
            return 0;
        }
        let mut unprotected = self.needs_by_region();
        let mut free = 0;
        let mut spare = 0;
        let mut owed = self.deficit;
        for level in &self.levels {
            let freed = freed.get(&level.bucket).copied().unwrap_or(0);
            let own_free = level.free + freed;
            let floor_needs = level.floor.saturating_sub(taken(level).saturating_sub(freed));
            let protected = own_free.min(floor_needs);
            free += own_free;
            spare += own_free - protected;
            if let Some(units) = unprotected.get_mut(&level.region) {
                *units = units.saturating_sub(protected);
            } else if self.fills_floors {
                owed += floor_needs - protected;
            }
        }
        let of_all = (needed + self.deficit).saturating_sub(free);
        let borrowed: u64 = unprotected.values().sum();
        if borrowed == 0 {
            return of_all;
        }
        of_all.max((borrowed + owed).saturating_sub(spare))
    }

    /// Returns whether the sale would fit if every hold ended.
    pub(super) fn may_suffice(&self) -> bool {
        let held = self.levels.iter().map(|level| (level.bucket, level.held));
        self.shortfall(&BucketUnits::from_iter(held)) == 0
    }

    /// Returns the most held units of a bucket that can still help, after holds have `freed` these.
    pub(super) fn helpful_units(&self, level: &Level, freed: &BucketUnits) -> u64 {
        let freed = freed.get(&level.bucket).copied().unwrap_or(0);
        // A deficit also takes the units of floors.
        if self.deficit > 0 || self.needs_by_region().contains_key(&level.region) {
            return level.held.saturating_sub(freed);
        }
        taken(level).saturating_sub(level.floor).min(level.held).saturating_sub(freed)
    }

    fn needs_by_region(&self) -> BTreeMap<RegionOrdinal, u64> {
        let mut regions = BTreeMap::new();
        for level in &self.levels {
            if let Some(units) = self.needs.get(&level.bucket) {
                *regions.entry(level.region).or_default() += units;
            }
        }
        regions
    }
}

fn taken(level: &Level) -> u64 {
    level.held + level.sold
}
