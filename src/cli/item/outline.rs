//! The members of an item and of its stock that commands decide by.
//!
//! The client's released types refuse a newer node's states and rules, and these do not. A member
//! has a default only if a node may leave it out.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::api::{Layout, Timestamp};
use crate::cli::request::{availability_path, find_as};
use crate::client::{BundlePart, CallError, Client};

/// An item, as `GET /v1/items/{item}` shows it.
#[derive(Default, Deserialize)]
pub(in crate::cli) struct ItemOutline {
    pub(super) item: String,
    pub(super) state: String,
    pub(super) total: u64,
    pub(super) revision: u64,
    pub(super) default_region: String,
    pub(in crate::cli) regions: BTreeMap<String, IgnoredAny>,
    pub(super) layout: Layout,
    #[serde(default)]
    pub(super) includes: Vec<BundlePart>,
    pub(super) waiting: Option<IgnoredAny>,
    pub(super) draw: Option<IgnoredAny>,
    pub(super) sold_retention_ms: Option<u64>,
}

impl ItemOutline {
    /// Returns the names of a bundle's parts.
    pub(super) fn parts(&self) -> Vec<String> {
        self.includes.iter().map(|part| part.item.clone()).collect()
    }

    /// Returns the number of buckets, unless the item has several regions.
    pub(super) fn buckets(&self) -> Option<usize> {
        (self.regions.len() == 1).then_some(self.layout.buckets.len())
    }
}

/// An entry of any list of items.
#[derive(Deserialize)]
pub(in crate::cli) struct ListedName {
    pub(in crate::cli) item: String,
}

/// An item's availability, or its row in `GET /v1/stock`.
#[derive(Default, Deserialize)]
pub(in crate::cli) struct StockOutline {
    pub(in crate::cli) item: String,
    pub(in crate::cli) total: u64,
    pub(in crate::cli) available: u64,
    pub(in crate::cli) held: u64,
    pub(in crate::cli) sold: u64,
    pub(in crate::cli) earmarked: u64,
    pub(in crate::cli) in_transit: u64,
    /// `None` from an older node.
    pub(in crate::cli) revision: Option<u64>,
    /// `None` from an older node.
    pub(in crate::cli) shipped: Option<u64>,
    /// `None` for an item that is not tracked.
    pub(in crate::cli) on_hand: Option<i64>,
    #[serde(default)]
    pub(in crate::cli) allowance: i64,
    /// Present for a tracked item, and for any other while it has a deficit.
    pub(in crate::cli) short: Option<u64>,
    #[serde(default)]
    pub(in crate::cli) waiting_holds: u64,
    #[serde(default)]
    pub(in crate::cli) named_units: bool,
    pub(in crate::cli) limited_by: Option<String>,
    /// Empty without `detail=buckets`.
    #[serde(default)]
    pub(in crate::cli) buckets: Vec<IgnoredAny>,
}

impl StockOutline {
    /// Reads the current figures. An item that does not exist has no units.
    pub(in crate::cli) async fn read(
        client: &Client,
        item: &str,
    ) -> Result<StockOutline, CallError> {
        Ok(find_as(client, &availability_path(item)).await?.unwrap_or_default())
    }

    /// Returns the units that are sold and not shipped.
    pub(super) fn unshipped(&self) -> u64 {
        self.sold.saturating_sub(self.shipped.unwrap_or(0))
    }
}

/// The causes of a pause that `item resume` cannot end.
#[derive(PartialEq, Deserialize)]
#[serde(tag = "paused_reason", rename_all = "lowercase")]
pub(super) enum ForcedPause {
    Deletion,
    Invariant,
}

impl ForcedPause {
    pub(super) fn applies_to(self, item: &Value) -> bool {
        ForcedPause::deserialize(item).is_ok_and(|cause| cause == self)
    }
}

/// The sale window of an item that has one.
#[derive(Deserialize)]
pub(in crate::cli) struct ItemWindow {
    pub(in crate::cli) sale: Option<WindowEnds>,
}

#[derive(Default, Deserialize)]
pub(in crate::cli) struct WindowEnds {
    pub(in crate::cli) opens_at: Option<Timestamp>,
    pub(in crate::cli) closes_at: Option<Timestamp>,
}
