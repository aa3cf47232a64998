//! Layouts and transfers on the wire: items over several buckets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::time::Timestamp;

/// Changes an item's regions (`PUT /v1/items/{item}/layout`). The body must list every open region.
/// Quota 0 closes a region, and a higher quota reopens it. An existing region keeps its buckets and
/// the values of omitted fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutLayout {
    /// The regions by name; their quotas sum to at most the total.
    pub regions: BTreeMap<String, RegionChange>,
}

/// The new settings of a region. An existing region keeps the values of omitted fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RegionChange {
    /// The region's share of the total. Required for a new region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)
    )]
    pub quota: Option<u64>,
    /// Units that other regions may not take. Defaults to the current floor, capped at the new
    /// quota, or to 0 for a new region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)
    )]
    pub floor: Option<u64>,
    /// The number of buckets. Defaults to 1 for a new region, and cannot be changed later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, minimum = 1))]
    pub buckets: Option<u16>,
}

/// Moves stock from one bucket to another (`POST /v1/items/{item}/transfers`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MoveStock {
    /// The donor bucket.
    pub from: u16,
    /// The receiving bucket.
    pub to: u16,
    /// The units to move. A quantity above the transit limit is refused.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 9_007_199_254_740_991_i64))]
    pub quantity: u64,
}

/// Stock that was moved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MovedStock {
    /// The donor bucket.
    pub from: u16,
    /// The receiving bucket.
    pub to: u16,
    /// The total units sent from the donor to the receiver, including this move.
    pub sent: u64,
    /// The total units accepted. Any difference from `sent` is in transit and arrives
    /// automatically.
    pub accepted: u64,
}

/// The distribution of an item's stock (`GET /v1/items/{item}/layout`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ItemLayout {
    /// The item.
    pub item: String,
    /// The item's number.
    pub number: u64,
    /// Changes with every definition, mode, region or bucket.
    pub version: u64,
    /// The item's revision, for `If-Match`; also the `ETag`.
    pub revision: u64,
    /// The first region. Placements may omit it if it is the only one, or is called `default`.
    pub default_region: String,
    /// The total stock.
    pub total: u64,
    /// Units in transit between buckets.
    pub in_transit: u64,
    /// The regions by name.
    pub regions: BTreeMap<String, RegionStock>,
    /// The item's buckets.
    pub buckets: Vec<BucketLevel>,
    /// Shards that have not yet acknowledged the current version.
    pub behind: Vec<u16>,
    /// The operation in progress: `lowering` or `deletion`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub operation: Option<String>,
    /// The ledger time of the figures.
    pub as_of: Timestamp,
}

/// A region and its stock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RegionStock {
    /// The region's share of the total.
    pub quota: u64,
    /// Units that other regions may not take.
    pub floor: u64,
    /// The number of buckets.
    pub buckets: u16,
    /// The hash seed, in hex, that lets a caller find a buyer's bucket and contact its leader. The
    /// index among the region's listed buckets is XXH3-64(buyer, seed) modulo `buckets`. Without a
    /// buyer, the key is hashed. The seed never changes.
    pub buyers_seed: String,
    /// Whether the region is closed to new holds.
    pub closed: bool,
    /// Units that a placement could take.
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
}

/// A bucket and its stock.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketLevel {
    /// The bucket.
    pub id: u16,
    /// The bucket's shard.
    pub shard: u16,
    /// The region's name.
    pub region: String,
    /// The fraction of the region's buyers that the bucket serves.
    pub share_of_buyers: f64,
    /// Units that a placement could take.
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
    /// Units sent and not known to be accepted.
    pub in_transit: u64,
    /// The bucket's share of the region's floor.
    pub floor: u64,
    /// Units set aside for a lower total, or blocked.
    pub earmarked: u64,
}

/// The propagation of a change to an item's shards (`GET /v1/items/{item}/operations/{operation}`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ItemOperation {
    /// The name.
    pub id: String,
    /// The item.
    pub item: String,
    /// The layout version that is being propagated.
    pub version: u64,
    /// `running` or `done`. The operation completes automatically.
    pub state: String,
    /// Every shard with buckets of the item, the home first.
    pub steps: Vec<ItemStep>,
}

/// The progress of a change on one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ItemStep {
    /// The shard.
    pub shard: u16,
    /// The version that the shard has acknowledged.
    pub version: u64,
    /// Whether that version includes the change.
    pub done: bool,
}

/// The transfer totals between an item's buckets (`GET /v1/items/{item}/transfers`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Transfers {
    /// The item.
    pub item: String,
    /// The most units that one bucket may have in transit.
    pub bound: u64,
    /// The totals of each ordered pair of buckets that has transferred stock.
    pub transfers: Vec<Transfer>,
}

/// The running totals of transfers from one bucket to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Transfer {
    /// The donor bucket.
    pub from: u16,
    /// The receiving bucket.
    pub to: u16,
    /// The total units sent, according to the donor.
    pub sent: u64,
    /// The total units accepted, according to the receiver.
    pub accepted: u64,
}

/// The planned effects of a layout change (`PUT …/layout?dry_run=true`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LayoutPlan {
    /// The revision that the plan is based on.
    pub revision: u64,
    /// One sentence for each change; empty if nothing would change.
    pub changes: Vec<String>,
    /// The buckets that would be opened.
    pub new_buckets: Vec<NewBucket>,
}

/// A bucket that would be opened.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NewBucket {
    /// The region's name.
    pub region: String,
    /// The bucket's shard.
    pub shard: u16,
}

impl RegionStock {
    /// Returns the units by which the region is below its floor.
    #[doc(hidden)]
    pub fn unfilled(&self) -> u64 {
        self.floor.saturating_sub(self.units())
    }

    fn units(&self) -> u64 {
        self.available.saturating_add(self.held).saturating_add(self.sold)
    }
}

impl ItemLayout {
    /// Returns whether a floor lacks units that are on their way, or that another region can spare.
    #[doc(hidden)]
    pub fn is_filling_floor(&self) -> bool {
        let is_moving = self.in_transit > 0 || self.buckets.iter().any(|it| it.earmarked > 0);
        let can_spare =
            |region: &RegionStock| region.available > 0 && region.units() > region.floor;
        self.regions.values().any(|region| region.unfilled() > 0)
            && (is_moving || self.regions.values().any(can_spare))
    }
}
