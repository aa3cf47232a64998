//! The figures that a stock-take reads first.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::item::{BucketStock, SaleState, Stock};
use super::time::Timestamp;

/// An item's figures, as one row of `GET /v1/stock` or as its availability.
///
/// A count needs the `shipped` and `revision` from before its units were counted. Store the row if
/// the stock-take outlasts the process.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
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
    /// The cause of the pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_reason: Option<String>,
    /// Units that no placement could take: set aside for a lower total, blocked, or missing.
    #[serde(default)]
    pub earmarked: u64,
    /// Units in transit between buckets.
    #[serde(default)]
    pub in_transit: u64,
    /// Whether the item has sections.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub named_units: bool,
    /// The part of `available` that a placement must ask for by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_request: Option<u64>,
    /// The units that waiting holds ask for; absent without a waiting list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
    /// The number of waiting holds; present with `waiting`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_holds: Option<u64>,
    /// The mark of the item's draw.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mark: Option<u64>,
    /// The ledger time of the last entry on the item's shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<Timestamp>,
    /// Each region's stock, in an availability with `?detail=buckets`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regions: Option<BTreeMap<String, Stock>>,
    /// Each bucket's stock; present with `regions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub buckets: Option<Vec<BucketStock>>,
}

/// Ignores `as_of` and `mark`, which move while the figures stand still.
impl PartialEq for StockRow {
    fn eq(&self, other: &StockRow) -> bool {
        let figures = |row: &StockRow| {
            serde_json::to_vec(&StockRow { as_of: None, mark: None, ..row.clone() }).ok()
        };
        figures(self) == figures(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_with_the_same_figures_are_equal_at_any_time() {
        let row = |sold, ms| StockRow { sold, as_of: Some(Timestamp(ms)), ..StockRow::default() };
        assert_eq!(row(1, 5), row(1, 6));
        assert_ne!(row(1, 5), row(2, 5));
    }
}
