//! The bodies that define and show items and their stock.

use std::collections::BTreeMap;

use holdfast_client::api::{
    BucketPlace, BucketStock, HoldRules, ItemState, Layout, RegionSpec, SaleState, SaleWindow,
    Stock, Timestamp,
};
use holdfast_client::collect::CollectTree;
use holdfast_ledger::{
    self as ledger, ItemSettings, ItemView, Mode, RegionPlan, StockFacts, WaitingTotals,
};
use serde::Serialize;
use utoipa::ToSchema;

use super::bundles::IncludedItem;
use super::draw::DrawSource;
use super::settings::WaitingList;
use crate::http::response::time;

/// Creates or configures an item (`PUT /v1/items/{item}`). The body replaces the whole definition:
/// omitted fields get their defaults. But an existing rule, such as a limit or a sale window, ends
/// only by `null` or with `If-Match`.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PutItem)]
pub(crate) struct ItemRequest {
    /// The total stock. Required on creation; afterwards it must be unchanged or absent.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    total: Option<u64>,
    /// The number of buckets, each on its own shard; 1 by default. Fixed at creation, and at most
    /// the number of shards. With `regions`, set it for each region instead.
    #[schema(minimum = 1)]
    buckets: Option<u16>,
    /// Regions by name at creation; their quotas sum to the total.
    regions: Option<BTreeMap<String, RegionSpec>>,
    /// The rules for holds placed from now on. Of these, only `max_lifetime_ms` limits an order.
    #[schema(nullable = false)]
    hold: Option<HoldRules>,
    /// How many units a buyer may have held and sold at once. Each placement then needs a `buyer`.
    #[schema(minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    limit_per_buyer: Option<u64>,
    #[doc = "How long a sale counts against the limit, in ms from its placement. By default it \
             counts until the item is closed. Without it the item keeps its value; 0 or null \
             removes that."]
    #[schema(minimum = 0, maximum = 316_224_000_000_i64)]
    limit_period_ms: Option<u64>,
    /// The period in which holds can be placed.
    #[schema(nullable = false)]
    sale: Option<SaleWindow>,
    /// Caller-defined metadata, at most 4 KiB in total, stored unchanged.
    metadata: Option<BTreeMap<String, String>>,
    /// Whether a placement without `buyer` is refused with 422, also without a limit.
    buyer_required: Option<bool>,
    #[schema(nullable = false)]
    draw: Option<DrawSource>,
    #[schema(nullable = false)]
    waiting: Option<WaitingList>,
    #[doc = "Makes the item a bundle: each of its units also takes units of these counted items. A \
             bundle's definition must repeat it; `[]` makes the item an ordinary one. It can be \
             added while no unit is held or sold."]
    #[schema(nullable = false, max_items = 32)]
    includes: Option<Vec<IncludedItem>>,
    #[doc = "How long the item's sales stay in memory, in ms, if that is \
             longer than the cluster's retention. Without it the item keeps its value; 0 removes \
             that."]
    #[schema(minimum = 0, maximum = 316_224_000_000_i64)]
    sold_retention_ms: Option<u64>,
    #[doc = "False for units that are never sent, such as tickets or a gift card's cents. Their \
             lines are on no pick list, an order's shipment skips them, and its return always \
             restocks them. Without it the item keeps its value."]
    ships: Option<bool>,
    #[doc = "True keeps all regions on the item's home shard, each in one bucket. Their lines are \
             then placed, edited and changed like those of any other item. That is the default for \
             a shop's new regions of one bucket; false gives them leaders on other shards. Without \
             it the item keeps its value."]
    local_regions: Option<bool>,
    #[doc = "True lets `includes` change while bundles are held or sold. Such bundles \
             keep their old parts, and take no units of the new ones."]
    sold_keep_parts: Option<bool>,
    #[doc = "True gives a buyer `limit_per_buyer` in each region. A limit needs it if the regions \
             are on several shards. Without it the item keeps its value."]
    limit_per_region: Option<bool>,
}

/// An item.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Item)]
pub(crate) struct ItemBody {
    /// The name.
    item: String,
    /// The item's number. An item that is deleted and created again gets a new one.
    number: u64,
    /// The item's operating state.
    state: ItemState,
    /// The cause of the pause: `operator`, `invariant` or `deletion`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    paused_reason: Option<String>,
    /// The total stock.
    total: u64,
    /// Changes with every definition, total or state; also its `ETag`. From schema version 4 on, an
    /// item that is created again starts above the revisions of its predecessors.
    revision: u64,
    /// The first region. Placements may omit it if it is the only one, or is called `default`.
    default_region: String,
    /// The regions by name.
    regions: BTreeMap<String, RegionSpec>,
    /// The rules for holds placed from now on. Of these, only `max_lifetime_ms` limits an order.
    hold: HoldRules,
    /// How many units a buyer may have held and sold at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    limit_per_buyer: Option<u64>,
    /// How long a sale counts against the limit, in ms. If absent, until the item is closed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    limit_period_ms: Option<u64>,
    /// The period in which holds can be placed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sale: Option<SaleWindow>,
    /// Caller-defined metadata, at most 4 KiB in total, stored unchanged.
    metadata: BTreeMap<String, String>,
    /// The locations of the item's buckets.
    layout: Layout,
    /// The time of creation.
    created_at: Timestamp,
    /// True if a placement without `buyer` is refused; absent otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    buyer_required: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    draw: Option<DrawSource>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    waiting: Option<WaitingList>,
    /// The parts, if the item is a bundle.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_items = 32)]
    includes: Option<Vec<IncludedItem>>,
    /// The least time for which the item's sales are remembered, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sold_retention_ms: Option<u64>,
    /// False if the item's units are never sent; otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ships: Option<bool>,
    /// True after a collapse: bucket 0 takes all new holds, and the other buckets are dormant.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    collapsed: bool,
    /// True if all regions are kept on the item's home shard, and false if new ones leave it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    local_regions: Option<bool>,
    /// After a change of a tracked item: the units that have shipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    shipped: Option<u64>,
    /// With `shipped`: the units on the shelf, including held and unshipped ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    on_hand: Option<i64>,
    /// With `shipped`: the units sold beyond the shelf; if negative, the safety stock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    allowance: Option<i64>,
    /// With `shipped`, or after a change of an item with a deficit: the held and unshipped units
    /// that the item lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    short: Option<u64>,
    /// True if a buyer gets `limit_per_buyer` in each region; otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    limit_per_region: Option<bool>,
    /// True if the item is closed because its sale was called off; otherwise absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    cancelled: bool,
}

impl From<ItemView> for ItemBody {
    fn from(view: ItemView) -> ItemBody {
        let (state, paused_reason) = match (view.invariant_broken, view.mode) {
            (true, _) => (ItemState::Paused, Some("invariant".to_owned())),
            (false, Mode::Open) => (ItemState::Open, None),
            (false, Mode::Paused) => {
                let reason = if view.deleting { "deletion" } else { "operator" };
                (ItemState::Paused, Some(reason.to_owned()))
            }
            (false, Mode::Closed) => (ItemState::Closed, None),
        };
        let home_shard = view.home_shard().0;
        let definition = view.definition;
        let ItemSettings {
            draw,
            waiting,
            includes,
            sold_retention_ms,
            hold_for_payment_ms: _,
            ships,
            collapsed,
            local_regions,
            shares_shelf: _,
            closed_in_pause: _,
            limit_period_ms,
            limit_per_region,
            spares_sales: _,
            cancelled,
        } = definition.settings;
        let regions =
            view.regions.into_iter().map(|(name, RegionPlan { quota, floor, buckets })| {
                (name, RegionSpec { quota, floor, buckets })
            });
        let buckets = view.buckets.iter().map(|place| BucketPlace {
            id: place.bucket.0,
            shard: place.shard.0,
            region_ordinal: place.region.0,
        });
        let opens_at = definition.opens_at.map(time);
        let closes_at = definition.closes_at.map(time);
        let sale = opens_at.or(closes_at).map(|_| SaleWindow { opens_at, closes_at });
        ItemBody {
            cancelled,
            item: view.name.item,
            number: view.number.0,
            state,
            paused_reason,
            total: view.total,
            revision: view.revision,
            default_region: view.default_region,
            regions: regions.collect_tree(),
            hold: rules_body(definition.rules),
            limit_per_buyer: definition.limit_per_buyer,
            limit_period_ms,
            limit_per_region,
            sale,
            buyer_required: definition.buyer_required,
            draw: draw.map(|draw| DrawSource { source: draw.source }),
            waiting: waiting.map(WaitingList::from),
            includes: includes.map(|parts| parts.into_iter().map(IncludedItem::from).collect()),
            sold_retention_ms,
            ships,
            collapsed,
            local_regions,
            metadata: definition.metadata,
            layout: Layout { home_shard, buckets: buckets.collect() },
            created_at: time(view.created_at),
            shipped: view.shelf.map(|shelf| shelf.shipped),
            on_hand: view.shelf.map(|shelf| shelf.on_hand),
            allowance: view.shelf.map(|shelf| shelf.allowance),
            short: view.shelf.map(|shelf| shelf.short).or(view.untracked_short),
        }
    }
}

/// A page of items.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ItemList)]
pub(crate) struct ItemPage {
    /// The items, in the order of their names.
    pub items: Vec<ItemBody>,
    /// The cursor of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub next_cursor: Option<String>,
}

/// An item's stock (`GET /v1/items/{item}/availability`).
#[derive(Debug, Default, Serialize, ToSchema)]
#[schema(as = Availability)]
pub(crate) struct StockBody {
    /// The item.
    pub item: String,
    /// Whether the item can be reserved.
    pub state: SaleState,
    /// The cause of the pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub paused_reason: Option<String>,
    /// Units that a placement could take. For a bundle, no more than its parts allow. With
    /// `?region`, those that a buyer of that region can get.
    pub available: u64,
    /// The part that allows fewer units of a bundle than the bundle itself has.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub limited_by: Option<String>,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
    /// Units in transit between buckets.
    pub in_transit: u64,
    /// Units that no placement could take: set aside for a lower total, blocked, or not on the
    /// shelf.
    pub earmarked: u64,
    /// The total stock.
    pub total: u64,
    /// The ledger time of the last entry on the item's shards. On an idle shard this time is old,
    /// although the figures are current.
    pub as_of: Timestamp,
    /// Each region's stock, with `?detail=buckets`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub regions: Option<BTreeMap<String, Stock>>,
    /// Each bucket's stock, with `?detail=buckets`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub buckets: Option<Vec<BucketStock>>,
    /// The units that waiting holds ask for; absent without a waiting list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = usize)]
    pub waiting: Option<u64>,
    /// The waiting holds; absent without a waiting list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = usize)]
    pub waiting_holds: Option<u64>,
    /// In `/v1/stock` only: the mark of the item's draw.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = isize)]
    pub mark: Option<u64>,
    /// Present and true if the item has sections.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub named_units: bool,
    /// The part of `available` that a placement must ask for by name; absent if no section or row
    /// is on request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub on_request: Option<u64>,
    /// The item's revision, for the `If-Match` of a count.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub revision: Option<u64>,
    /// The sold units that have shipped. A forgotten sale counts as shipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub shipped: Option<u64>,
    /// Of a tracked item: the units on the shelf, including held and unshipped ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub on_hand: Option<i64>,
    /// Of a tracked item: the units sold beyond the shelf; if negative, the safety stock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub allowance: Option<i64>,
    /// Of a tracked item, or one with a deficit: the held and unshipped units that it lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub short: Option<u64>,
}

impl StockBody {
    /// Adds the facts of the home shard, whose `shipped` is the sum over all shards.
    pub(super) fn with_facts(
        self,
        StockFacts { revision, shipped, shelf, on_request, untracked_short }: StockFacts,
    ) -> StockBody {
        StockBody {
            revision: Some(revision),
            shipped: Some(shipped),
            on_request,
            on_hand: shelf.map(|shelf| shelf.on_hand),
            allowance: shelf.map(|shelf| shelf.allowance),
            short: shelf.map(|shelf| shelf.short).or(untracked_short),
            ..self
        }
    }

    /// Adds the size of the item's waiting list, if it has one.
    pub(super) fn with_list(self, list: Option<WaitingTotals>) -> StockBody {
        let (waiting, waiting_holds) = list.map(|list| (list.units, list.holds)).unzip();
        StockBody { waiting, waiting_holds, ..self }
    }
}

/// Returns the member `hold` of an item or an order book.
pub(crate) fn rules_body(rules: ledger::HoldRules) -> HoldRules {
    HoldRules {
        ttl_ms: Some(rules.ttl_ms),
        max_ttl_ms: Some(rules.ttl_ms_max),
        max_extends: Some(rules.extends_max),
        max_lifetime_ms: Some(rules.lifetime_ms_max),
    }
}
