//! Items, their stock and their audit on the wire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::time::Timestamp;

/// Creates or configures an item (`PUT /v1/items/{item}`). The body replaces the whole definition:
/// omitted fields get their defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutItem {
    /// The total stock. Required on creation; afterwards it must be unchanged or absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)
    )]
    pub total: Option<u64>,
    /// The number of buckets, each on its own shard; 1 by default. Fixed at creation, and at most
    /// the number of shards. With `regions`, set it for each region instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, minimum = 1))]
    pub buckets: Option<u16>,
    /// Regions by name at creation; their quotas sum to the total.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub regions: Option<BTreeMap<String, RegionSpec>>,
    /// The rules for holds placed from now on. Of these, only `max_lifetime_ms` limits an order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub hold: Option<HoldRules>,
    /// How many units a buyer may have held and sold at once within a region. A sale counts for as
    /// long as it is within the retention: 90 days by default.
    ///
    /// Warning: placements without `buyer` are not counted together, so they bypass the limit. Set
    /// `buyer_required` to refuse them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)
    )]
    pub limit_per_buyer: Option<u64>,
    /// The period in which holds can be placed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub sale: Option<SaleWindow>,
    /// Caller-defined metadata, at most 4 KiB in total, stored unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub metadata: Option<BTreeMap<String, String>>,
}

/// A region of an item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RegionSpec {
    /// Units of the total that the region starts with.
    #[cfg_attr(feature = "openapi", schema(minimum = 0, maximum = 9_007_199_254_740_991_i64))]
    pub quota: u64,
    /// Units that other regions may not take; 0 when absent.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(minimum = 0, maximum = 9_007_199_254_740_991_i64))]
    pub floor: u64,
    /// The number of buckets; 1 by default.
    #[serde(default = "one")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    pub buckets: u16,
}

fn one() -> u16 {
    1
}

/// The rules that a hold gets at its placement and keeps. An order takes them from the tenant's
/// rules for orders; of an item's rules, only `max_lifetime_ms` limits it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct HoldRules {
    /// The default lifetime of a hold, in ms. Defaults to 600,000, capped at `max_ttl_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 31_622_400_000_i64)
    )]
    pub ttl_ms: Option<u64>,
    /// The longest lifetime that a placement or an extension may ask for, in ms. Defaults to
    /// 3,600,000, adjusted to lie between `ttl_ms` and `max_lifetime_ms`. An item's value does not
    /// limit orders: set its `max_lifetime_ms` for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 31_622_400_000_i64)
    )]
    pub max_ttl_ms: Option<u64>,
    /// How many times a hold may be extended; 1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, minimum = 0, maximum = 10_000))]
    pub max_extends: Option<u32>,
    /// The longest time from placement to the last deadline, in ms. Defaults to 7,200,000 or
    /// `max_ttl_ms`, whichever is more. An item's value also limits every order with that item,
    /// unless `hold_for_payment_ms` allows more during a payment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1, maximum = 31_622_400_000_i64)
    )]
    pub max_lifetime_ms: Option<u64>,
}

/// The period in which holds can be placed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SaleWindow {
    /// No hold is placed before this moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub opens_at: Option<Timestamp>,
    /// No hold is placed from this moment on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub closes_at: Option<Timestamp>,
}

/// Changes a total (`POST /v1/items/{item}/adjustments`): either `delta` and `reason`, or
/// `set_total` with `If-Match`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AdjustItem {
    /// The units to add (positive) or remove (negative); not 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub delta: Option<i64>,
    /// The new total. Requires `If-Match`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)
    )]
    pub set_total: Option<u64>,
    /// The region whose quota changes with the total; with `delta` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 128))]
    pub region: Option<String>,
    /// The reason, at most 256 bytes; required with `delta`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 256))]
    pub reason: Option<String>,
}

/// The item's operating state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum ItemState {
    /// Holds are placed, extended, confirmed and released.
    Open,
    /// Nothing is granted.
    Paused,
    /// New holds are refused; existing holds remain valid.
    Closed,
}

/// An item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Item {
    /// The name.
    pub item: String,
    /// The item's number. An item that is deleted and created again gets a new one.
    pub number: u64,
    /// The item's operating state.
    pub state: ItemState,
    /// The cause of the pause: `operator`, `invariant` or `deletion`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub paused_reason: Option<String>,
    /// The total stock.
    pub total: u64,
    /// Changes with every definition, total or state; also its `ETag`. From schema version 4 on, an
    /// item that is created again starts above the revisions of its predecessors.
    pub revision: u64,
    /// The first region. Placements may omit it if it is the only one, or is called `default`.
    pub default_region: String,
    /// The regions by name.
    pub regions: BTreeMap<String, RegionSpec>,
    /// The rules for holds placed from now on. Of these, only `max_lifetime_ms` limits an order.
    pub hold: HoldRules,
    /// How many units a buyer may have held and sold at once within a region. A sale counts for as
    /// long as it is within the retention: 90 days by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub limit_per_buyer: Option<u64>,
    /// The period in which holds can be placed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub sale: Option<SaleWindow>,
    /// Caller-defined metadata, at most 4 KiB in total, stored unchanged.
    pub metadata: BTreeMap<String, String>,
    /// The locations of the item's buckets.
    pub layout: Layout,
    /// The time of creation.
    pub created_at: Timestamp,
}

/// The locations of the item's buckets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Layout {
    /// The shard that owns the definition and bucket 0.
    pub home_shard: u16,
    /// The buckets.
    pub buckets: Vec<BucketPlace>,
}

/// The location of a bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketPlace {
    /// The bucket.
    pub id: u16,
    /// The bucket's shard.
    pub shard: u16,
    /// The zero-based index of the bucket's region in the item's region list.
    pub region_ordinal: u16,
}

/// A page of items.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ItemList {
    /// The items, in the order of their names.
    pub items: Vec<Item>,
    /// The cursor of the next page; absent on the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub next_cursor: Option<String>,
}

/// Whether an item can be reserved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum SaleState {
    /// Units can be reserved.
    OnSale,
    /// Nothing is left.
    #[default]
    SoldOut,
    /// The sale has not begun.
    Scheduled,
    /// The sale is over.
    Over,
    /// The item is paused.
    Paused,
    /// The item is closed to new holds.
    Closed,
}

/// An item's stock (`GET /v1/items/{item}/availability`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Availability {
    /// The item.
    pub item: String,
    /// Whether the item can be reserved.
    pub state: SaleState,
    /// The cause of the pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub paused_reason: Option<String>,
    /// Units that a placement could take.
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
    /// Units in transit between buckets.
    pub in_transit: u64,
    /// Units that no placement could take: set aside for a lower total, or blocked.
    pub earmarked: u64,
    /// The total stock.
    pub total: u64,
    /// The ledger time of the last entry on the item's shards. On an idle shard this time is old,
    /// although the figures are current.
    pub as_of: Timestamp,
    /// Each region's stock, with `?detail=buckets`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub regions: Option<BTreeMap<String, Stock>>,
    /// Each bucket's stock, with `?detail=buckets`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub buckets: Option<Vec<BucketStock>>,
}

/// The stock of a region.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Stock {
    /// Units that a placement could take.
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
}

/// The stock of a bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketStock {
    /// The bucket.
    pub id: u16,
    /// The bucket's shard.
    pub shard: u16,
    /// The region's name.
    pub region: String,
    /// Units that a placement could take.
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
    /// Units sent and not known to be accepted.
    pub in_transit_out: u64,
    /// Units set aside for a lower total, or blocked.
    pub earmarked: u64,
}

/// The conservation sums of an item (`GET /v1/items/{item}/audit`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Audit {
    /// The item.
    pub item: String,
    /// The item's number.
    pub number: u64,
    /// Whether all conservation checks pass.
    pub conserved: bool,
    /// A description of each failed check.
    pub broken: Vec<String>,
    /// The total stock.
    pub total: u64,
    /// Available units in all buckets. Expired units that are not yet swept count as held.
    pub available: u64,
    /// Held units in all buckets.
    pub held: u64,
    /// Sold units in all buckets.
    pub sold: u64,
    /// Written-off units in all buckets.
    pub written_off: u64,
    /// Units sent minus units accepted, over all pairs of buckets.
    pub in_transit: i64,
    /// Each bucket's equation.
    pub buckets: Vec<BucketAudit>,
    /// The totals of each ordered pair of buckets that has transferred stock.
    pub transfers: Vec<PairAudit>,
    /// The ledger time of the last entry on the item's shards. On an idle shard this time is old,
    /// although the figures are current.
    pub as_of: Timestamp,
}

/// received + accepted = available + held + sold + written off + sent, for one bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BucketAudit {
    /// The bucket.
    pub id: u16,
    /// The bucket's shard.
    pub shard: u16,
    /// The log index at which the bucket was read.
    pub applied: u64,
    /// The region's name.
    pub region: String,
    /// Units that came in from outside.
    pub received: u64,
    /// Units accepted from other buckets.
    pub accepted: u64,
    /// Units that can be held.
    pub available: u64,
    /// Units held, due ones included.
    pub held: u64,
    /// Units of holds whose deadline has passed and which are not swept.
    pub due: u64,
    /// Units sold.
    pub sold: u64,
    /// Units written off.
    pub written_off: u64,
    /// Units sent to other buckets.
    pub sent: u64,
    /// The recounted units of live holds.
    pub held_counted: u64,
    /// The recounted units of sold holds, including those past their retention.
    pub sold_counted: u64,
    /// Whether the bucket's equations hold.
    pub holds: bool,
}

/// The running totals of transfers from one bucket to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PairAudit {
    /// The donor.
    pub from: u16,
    /// The receiver.
    pub to: u16,
    /// The total units sent, according to the donor.
    pub sent: u64,
    /// The total units accepted, according to the receiver.
    pub accepted: u64,
}

/// The items that cannot be reserved now (`GET /v1/sold-out`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SoldOut {
    /// The items, in the order of their names.
    pub items: Vec<SoldOutItem>,
    /// The cursor of the next page; absent on the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub next_cursor: Option<String>,
}

/// An item that cannot be reserved now.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SoldOutItem {
    /// The item.
    pub item: String,
    /// The cause of the pause; absent if the item is sold out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub paused_reason: Option<String>,
    /// Whether units are held that may come back.
    pub may_return: bool,
}

/// The answer to `DELETE /v1/items/{item}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeletedItem {
    /// The item.
    pub item: String,
    /// The number that will not be used again.
    pub number: u64,
}
