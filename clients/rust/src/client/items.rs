//! Creates, reads, pauses, lists and deletes items.

use std::collections::BTreeMap;

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::encoding::{is_true, not_a, resource, yes};
use super::request::ClientRequest;
use super::{CallError, Client, Listing, to_json};
use crate::api::{HoldRules, ItemState, Layout, RegionSpec, SaleWindow, Timestamp};
use crate::runtime::Instant;

/// An item's whole definition, for [`Client::put_item`]. An absent field gets its default, also on
/// an existing item: to change one field, start from [`ItemInfo::definition`].
///
/// ```
/// let mut gig = holdfast_client::ItemDefinition::with_total(500);
/// gig.limit_per_buyer = Some(4);
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ItemDefinition {
    /// The total stock. Required on creation; afterwards it must be unchanged or absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
    /// The number of buckets, each on its own shard; 1 by default. Fixed at creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub buckets: Option<u16>,
    /// The regions at creation, by name. Their quotas sum to the total.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub regions: BTreeMap<String, RegionSpec>,
    /// The rules for holds placed from now on. Of these, only `max_lifetime_ms` limits an order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<HoldRules>,
    /// The most units that a buyer may have held and sold at once within a region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_per_buyer: Option<u64>,
    /// Whether a placement without a buyer is refused, also without a `limit_per_buyer`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub buyer_required: bool,
    /// The period in which holds can be placed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sale: Option<SaleWindow>,
    /// The caller's own data, at most 4 KiB in total.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    /// The parts, if the item is a bundle.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub includes: Vec<BundlePart>,
    /// The waiting list. It needs `limit_per_buyer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<WaitingList>,
    /// The draw that admits buyers. It needs a future `sale.opens_at`, and cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub draw: Option<DrawSource>,
    /// How long the item's sales are remembered, in ms, if that is longer than the cluster's
    /// retention. Unlike the fields above, it is kept when absent; 0 removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sold_retention_ms: Option<u64>,
    /// How long a sale counts against `limit_per_buyer`, in ms; by default until the item is
    /// closed. It is kept when absent; 0 removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_period_ms: Option<u64>,
    /// True gives a buyer `limit_per_buyer` in each region. Kept when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_per_region: Option<bool>,
    /// False if the units never ship, as for a ticket. Kept when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ships: Option<bool>,
    /// Keeps all regions on the item's home shard, as a shop does by default. False gives them
    /// leaders on other shards. Kept when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_regions: Option<bool>,
    /// Lets `includes` change while bundles are held or sold, which keep their old parts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sold_keep_parts: bool,
}

impl ItemDefinition {
    /// Defines an item of `total` units with the default rules.
    pub fn with_total(total: u64) -> ItemDefinition {
        ItemDefinition { total: Some(total), ..ItemDefinition::default() }
    }
}

/// An item of which every unit of a bundle takes units.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BundlePart {
    /// The item.
    pub item: String,
    /// Its units for one unit of the bundle.
    #[serde(default = "one")]
    pub quantity: u64,
}

fn one() -> u64 {
    1
}

impl BundlePart {
    /// Takes `quantity` units of `item` for each unit of the bundle.
    pub fn new(item: impl Into<String>, quantity: u64) -> BundlePart {
        BundlePart { item: item.into(), quantity }
    }
}

/// The limits of an item's waiting list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WaitingList {
    /// The most holds that may wait at once; 100,000 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<u64>,
    /// The longest wait that a placement may ask for, in ms; a day by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub longest_ms: Option<u64>,
}

/// The origin of a draw's random value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DrawSource {
    /// Names a public random value that nobody knows yet, such as a round of a beacon.
    pub source: String,
}

impl DrawSource {
    /// Announces the source.
    pub fn new(source: impl Into<String>) -> DrawSource {
        DrawSource { source: source.into() }
    }
}

/// An item, with the members that [`crate::api::Item`] lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ItemInfo {
    /// The name.
    pub item: String,
    /// The item's number. An item that is deleted and created again gets a new one.
    pub number: u64,
    /// Whether the item is open, paused or closed.
    pub state: ItemState,
    /// The cause of the pause: `operator`, `invariant` or `deletion`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_reason: Option<String>,
    /// The total stock.
    pub total: u64,
    /// Changes with every definition, total or state.
    pub revision: u64,
    /// The first region. Placements may omit it if it is the only one, or is called `default`.
    pub default_region: String,
    /// The regions by name.
    pub regions: BTreeMap<String, RegionSpec>,
    /// The rules for holds placed from now on. Of these, only `max_lifetime_ms` limits an order.
    pub hold: HoldRules,
    /// The most units that a buyer may have held and sold at once within a region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_per_buyer: Option<u64>,
    /// Whether a placement without a buyer is refused.
    #[serde(default)]
    pub buyer_required: bool,
    /// The period in which holds can be placed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sale: Option<SaleWindow>,
    /// The caller's own data.
    #[serde(default)]
    pub metadata: BTreeMap<String, String>,
    /// The parts, if the item is a bundle.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub includes: Vec<BundlePart>,
    /// The waiting list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<WaitingList>,
    /// The draw that admits buyers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub draw: Option<DrawSource>,
    /// The item's own retention of sales, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sold_retention_ms: Option<u64>,
    /// How long a sale counts against `limit_per_buyer`, in ms, unless it does so for ever.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_period_ms: Option<u64>,
    /// True if a buyer gets `limit_per_buyer` in each region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub limit_per_region: bool,
    /// False if the units never ship, as for a ticket.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub ships: bool,
    /// True after a collapse: bucket 0 takes all new holds, and the other buckets are dormant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub collapsed: bool,
    /// True if the item is closed because its sale was called off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
    /// True if all regions are kept on the item's home shard.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local_regions: bool,
    /// After a tracked item's adjustment: the units on the shelf.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_hand: Option<i64>,
    /// With `on_hand`: the units that may be sold beyond the shelf.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowance: Option<i64>,
    /// With `on_hand`: the sold units that have left the shelf.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shipped: Option<u64>,
    /// After an adjustment: the held and unshipped units that the item lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub short: Option<u64>,
    /// The locations of the item's buckets.
    pub layout: Layout,
    /// The time of creation.
    pub created_at: Timestamp,
}

impl ItemInfo {
    /// Returns the definition that leaves the item as it is.
    pub fn definition(&self) -> ItemDefinition {
        ItemDefinition {
            sold_keep_parts: false,
            total: None,
            buckets: None,
            regions: BTreeMap::new(),
            hold: Some(self.hold.clone()),
            limit_per_buyer: self.limit_per_buyer,
            buyer_required: self.buyer_required,
            sale: self.sale.clone(),
            metadata: self.metadata.clone(),
            includes: self.includes.clone(),
            waiting: self.waiting.clone(),
            draw: self.draw.clone(),
            sold_retention_ms: self.sold_retention_ms,
            limit_period_ms: self.limit_period_ms,
            limit_per_region: self.limit_per_region.then_some(true),
            ships: (!self.ships).then_some(false),
            local_regions: self.local_regions.then_some(true),
        }
    }

    /// Parses an item. Three of its types are requests too, and would refuse a newer node's
    /// members.
    fn parse(mut item: Value) -> Result<ItemInfo, serde_json::Error> {
        let keep = |object: Option<&mut Value>, known: &[&str]| {
            if let Some(Value::Object(members)) = object {
                members.retain(|name, _| known.contains(&name.as_str()));
            }
        };
        keep(item.get_mut("hold"), &["ttl_ms", "max_ttl_ms", "max_extends", "max_lifetime_ms"]);
        keep(item.get_mut("sale"), &["opens_at", "closes_at"]);
        if let Some(Value::Object(regions)) = item.get_mut("regions") {
            for region in regions.values_mut() {
                keep(Some(region), &["quota", "floor", "buckets"]);
            }
        }
        serde_json::from_value(item)
    }

    #[doc(hidden)]
    pub fn read(body: Value) -> Result<ItemInfo, CallError> {
        ItemInfo::parse(body).map_err(|e| not_a("an item", e))
    }
}

impl Client {
    /// Reads an item. Returns `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn get_item(&self, item: &str) -> Result<Option<ItemInfo>, CallError> {
        self.find(&resource("items", item)?).await?.map(ItemInfo::read).transpose()
    }

    /// Lists the items by name.
    pub fn list_items(&self) -> Listing<ItemInfo> {
        self.listing("/v1/items", &[], "items", ItemInfo::parse)
    }

    /// Creates an item or replaces its definition. With `if_match`, the item must have that
    /// revision; without it, a definition that omits one of the item's rules is refused.
    /// Only [`Client::adjust`] and [`Client::set_total`] change an existing total.
    ///
    /// On an item of several buckets, this and the other changes of an item can return before
    /// every shard has the change. It then completes on its own.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. The call is safe to repeat.
    pub async fn put_item(
        &self,
        item: &str,
        definition: &ItemDefinition,
        if_match: Option<u64>,
        deadline: Instant,
    ) -> Result<ItemInfo, CallError> {
        let path = resource("items", item)?;
        let body = to_json(definition)?;
        let request =
            ClientRequest { if_match, ..ClientRequest::new(Method::PUT, &path, None, body) };
        ItemInfo::read(self.execute(request, deadline).await?.body)
    }

    /// Stops an item's grants until [`Client::resume_item`].
    ///
    /// # Errors
    ///
    /// As [`Client::put_item`].
    pub async fn pause_item(&self, item: &str, deadline: Instant) -> Result<ItemInfo, CallError> {
        self.switch_item(item, "pause", deadline).await
    }

    /// Ends an item's pause.
    ///
    /// # Errors
    ///
    /// As [`Client::put_item`].
    pub async fn resume_item(&self, item: &str, deadline: Instant) -> Result<ItemInfo, CallError> {
        self.switch_item(item, "resume", deadline).await
    }

    /// Refuses new holds on an item for good. Its present holds stay valid.
    ///
    /// # Errors
    ///
    /// As [`Client::put_item`].
    pub async fn close_item(&self, item: &str, deadline: Instant) -> Result<ItemInfo, CallError> {
        self.switch_item(item, "close", deadline).await
    }

    /// Calls off an item's sale for good. Returns once its unpaid orders are released on every
    /// shard. Paid ones stay paid, until [`Client::return_sales`].
    ///
    /// # Errors
    ///
    /// As [`Client::put_item`]. After `Unknown`, some unpaid orders may still sell.
    pub async fn cancel_item(&self, item: &str, deadline: Instant) -> Result<ItemInfo, CallError> {
        let path = format!("{}/cancel", resource("items", item)?);
        ItemInfo::read(self.complete(Method::POST, &path, deadline).await?.body)
    }

    /// Deletes an item that has no open holds and no unshipped sales.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. After `Unknown`, [`Client::get_item`] shows whether the item is gone.
    pub async fn delete_item(&self, item: &str, deadline: Instant) -> Result<(), CallError> {
        let path = resource("items", item)?;
        self.send::<()>(Method::DELETE, &path, None, None, deadline).await.map(drop)
    }

    /// As [`Client::delete_item`], and also erases paid sales that have not shipped.
    ///
    /// # Errors
    ///
    /// As [`Client::delete_item`].
    pub async fn delete_item_and_sales(
        &self,
        item: &str,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let path = format!("{}?erase_sales=true", resource("items", item)?);
        self.send::<()>(Method::DELETE, &path, None, None, deadline).await.map(drop)
    }

    async fn switch_item(
        &self,
        item: &str,
        verb: &str,
        deadline: Instant,
    ) -> Result<ItemInfo, CallError> {
        let path = format!("{}/{verb}", resource("items", item)?);
        ItemInfo::read(self.send::<()>(Method::POST, &path, None, None, deadline).await?.body)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn item_of_a_newer_node_is_read_without_its_unknown_members() {
        let item = json!({"item": "x", "number": 1, "state": "open", "total": 5, "revision": 2,
            "default_region": "r", "regions": {"r": {"quota": 5, "floor": 1, "buckets": 2}},
            "hold": {"ttl_ms": 1, "max_ttl_ms": 2, "max_extends": 3, "max_lifetime_ms": 4},
            "sale": {"opens_at": "2027-01-01T00:00:00.000Z",
                "closes_at": "2028-01-01T00:00:00.000Z"},
            "buyer_required": false, "metadata": {}, "waiting": {"max": 7},
            "layout": {"home_shard": 0, "buckets": []}, "created_at": "2026-01-01T00:00:00.000Z"});
        let mut newer = item.clone();
        for object in ["", "/regions/r", "/hold", "/sale", "/waiting", "/layout"] {
            newer.pointer_mut(object).unwrap()["new"] = json!(1);
        }
        assert_eq!(json!(ItemInfo::read(newer).unwrap()), item);
    }
}
