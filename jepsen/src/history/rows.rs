//! Holds and lines, as responses show them.

use serde::{Deserialize, Serialize};

use super::HoldState;

/// A hold as a list or an answer shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HoldRow {
    pub(crate) id: String,
    pub(crate) state: HoldState,
    pub(crate) quantity: u64,
    pub(crate) sold: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) buyer: Option<String>,
    pub(crate) region: String,
    /// The placing key: the suite sends it as the reference of each hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reference: Option<String>,
    /// Ledger time, in ms.
    pub(crate) placed_at: u64,
    pub(crate) expires_at: u64,
    /// The log index of its last change.
    pub(crate) revision: u64,
    #[serde(flatten)]
    pub(crate) facts: Box<HoldFacts>,
}

/// The members of a hold that only seats, carts, orders, waits, shipments and successors have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HoldFacts {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) units: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) lines: Vec<LineRow>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) order: bool,
    /// The cart or order of a line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cart: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) wait_ms: Option<u64>,
    /// The hold's `offered_at`, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) offered_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ahead: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shipped: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replaces: Option<String>,
    /// The earlier id of a renewed order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) renews: Option<String>,
    /// Whether a return has yet to reach some line.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) returning: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) came_back: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ships: Option<bool>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lines_not_shipped: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) line_count: Option<usize>,
    /// How many changes an order has had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) changes: Option<u64>,
    /// The number of the change that has appended a line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) change: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cancelled: Option<CancelCause>,
}

/// The cancelled item that has released an order, and the requested line that has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CancelCause {
    pub(crate) item: String,
    pub(crate) line: Option<usize>,
}

/// A line or a part of a paid order, as a page of a bulk return shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SaleRow {
    pub(crate) id: String,
    /// The placing key of its order.
    pub(crate) reference: String,
    pub(crate) quantity: u64,
    pub(crate) sold: u64,
    pub(crate) returned_in_bulk: u64,
}

/// A line as its cart shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LineRow {
    pub(crate) id: Option<String>,
    pub(crate) item: String,
    pub(crate) state: Option<HoldState>,
    pub(crate) quantity: u64,
    pub(crate) sold: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shipped: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) came_back: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) to_ship: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ships: Option<bool>,
}

impl HoldRow {
    /// Returns a hold of `item` as a line of its order, without `to_ship`.
    pub(crate) fn as_line(&self, item: &str) -> LineRow {
        let HoldFacts { shipped, came_back, ships, .. } = *self.facts;
        let (id, item, state) = (Some(self.id.clone()), item.to_owned(), Some(self.state));
        let HoldRow { quantity, sold, .. } = *self;
        LineRow { id, item, state, quantity, sold, shipped, came_back, to_ship: None, ships }
    }
}

impl LineRow {
    pub(crate) fn never_ships(&self) -> bool {
        self.ships == Some(false)
    }

    /// Returns the shipped units that have not come back.
    pub(crate) fn with_buyer(&self) -> u64 {
        self.shipped.unwrap_or(0).saturating_sub(self.came_back.unwrap_or(0))
    }

    /// Computes `to_ship` from the other figures.
    pub(crate) fn due(&self) -> u64 {
        if self.never_ships() { 0 } else { self.sold.saturating_sub(self.with_buyer()) }
    }
}
