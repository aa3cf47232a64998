//! The figures that a stock-take reads first.

use serde::{Deserialize, Serialize};

use super::item::SaleState;

/// An item's figures, as one row of `GET /v1/stock`.
///
/// A count needs the `shipped` and `revision` from before its units were counted. Store the row if
/// the stock-take outlasts the process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StockRow {
    /// The item.
    pub item: String,
    /// Whether the item can be reserved.
    pub state: SaleState,
    /// Units that a placement could take.
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// Units sold, including those that have shipped.
    pub sold: u64,
    /// Sold units that have left the shelf.
    pub shipped: u64,
    /// The total stock.
    pub total: u64,
    /// The item's revision. Sales and shipments do not change it.
    pub revision: u64,
    /// The units on the shelf; absent until the item's first count or allowance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_hand: Option<i64>,
    /// The units that may be sold beyond the shelf; present with `on_hand`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allowance: Option<i64>,
    /// The held and unshipped units that the shelf lacks; present with `on_hand` or a deficit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short: Option<u64>,
    /// The part that limits a bundle's `available`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_by: Option<String>,
}
