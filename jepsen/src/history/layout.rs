//! An item's regions and buckets, as responses show them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A reading of a layout. The regions and `behind` are read first, and then each bucket at a moment
/// of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LayoutRow {
    pub(crate) regions: BTreeMap<String, RegionRow>,
    /// The shards that may not know these regions yet.
    pub(crate) behind: Vec<u64>,
    pub(crate) buckets: Vec<BucketRow>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegionRow {
    pub(crate) floor: u64,
    pub(crate) closed: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BucketRow {
    pub(crate) region: String,
    pub(crate) available: u64,
    pub(crate) held: u64,
    pub(crate) sold: u64,
    /// The units that it has sent, and does not know to be accepted.
    pub(crate) in_transit: u64,
    /// Its share of the region's floor.
    pub(crate) floor: u64,
}

impl LayoutRow {
    pub(crate) fn buckets_of(&self, region: &str) -> Vec<&BucketRow> {
        self.buckets.iter().filter(|bucket| bucket.region == region).collect()
    }

    /// Returns a region's held and sold units.
    pub(crate) fn taken(&self, region: &str) -> u64 {
        self.buckets_of(region).iter().map(|bucket| bucket.held + bucket.sold).sum()
    }

    /// Returns whether every shard knows the regions, and no stock is in transit.
    pub(crate) fn is_still(&self) -> bool {
        self.behind.is_empty() && self.buckets.iter().all(|bucket| bucket.in_transit == 0)
    }

    /// Returns an open region that is below its floor, although another has units to spare.
    pub(crate) fn unfilled(&self) -> Option<&str> {
        let mut open = self.regions.iter().filter(|(_, terms)| !terms.closed);
        let found = open.find(|(region, terms)| {
            let units: u64 = self.buckets_of(region).into_iter().map(BucketRow::units).sum();
            let mut others = self.buckets.iter().filter(|bucket| bucket.region != **region);
            units < terms.floor && others.any(|bucket| bucket.spare() > 0)
        });
        found.map(|(region, _)| region.as_str())
    }
}

impl BucketRow {
    /// Returns the units that count towards a floor.
    pub(crate) fn units(&self) -> u64 {
        self.available + self.held + self.sold
    }

    /// Returns the free units above its share of the floor.
    fn spare(&self) -> u64 {
        self.available.min(self.units().saturating_sub(self.floor))
    }
}
