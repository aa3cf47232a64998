//! The history of an item's total on the wire.

use serde::{Deserialize, Serialize};

use super::time::Timestamp;

/// One change of an item's total.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ItemAdjustment {
    /// When the change took effect.
    pub at: Timestamp,
    /// Units added (positive) or removed (negative). On a tracked item it is the change of
    /// `on_hand` plus `allowance`. Absent for a `set_total` from before schema version 4, or on an
    /// item whose wanted total was negative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub delta: Option<i64>,
    /// The new total, if the request set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub set_total: Option<u64>,
    /// The region, if the request named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub region: Option<String>,
    /// The reason given in the request; empty if there was none.
    pub reason: String,
    /// The units on the shelf, if the request was a count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub on_hand: Option<i64>,
    /// With `on_hand`: the shipped units that the caller had read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub shipped: Option<u64>,
    /// The allowance, if the request set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub allowance: Option<i64>,
}

/// A page of an item's adjustments (`GET /v1/items/{item}/adjustments`).
///
/// An adjustment is listed at least as long as its key is remembered, and then until the end of the
/// history. Without history, from schema version 4 on, the newest 1,000 stay until the item is
/// deleted; manual transfers count towards that number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AdjustmentList {
    /// The adjustments, newest first.
    pub adjustments: Vec<ItemAdjustment>,
    /// The cursor of the next page; absent on the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub next_cursor: Option<String>,
    /// Present if this page may lack adjustments up to this time, because their history has ended
    /// or was given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub forgotten_until: Option<Timestamp>,
}
