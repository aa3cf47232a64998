//! Reads and shows the optional settings of an item.

use holdfast_ledger::cluster::capacity::SOLD_RETENTION_MS_MAX;
use holdfast_ledger::{ItemSettings, WaitingRules};
use serde::Serialize;
use utoipa::ToSchema;

use super::{bundles, draw};
use crate::http::request::fields::Fields;

pub(super) fn read(fields: &mut Fields<'_>) -> ItemSettings {
    // As for the limit itself, `null` ends the rule.
    let no_period = fields.mentions("limit_period_ms").then_some(0);
    ItemSettings {
        draw: fields.object("draw", draw::read_rules),
        waiting: fields.object("waiting", read_waiting),
        includes: bundles::read(fields),
        sold_retention_ms: fields.integer("sold_retention_ms", 0, SOLD_RETENTION_MS_MAX),
        hold_for_payment_ms: None,
        ships: fields.boolean("ships"),
        collapsed: false,
        local_regions: fields.boolean("local_regions"),
        shares_shelf: false,
        closed_in_pause: false,
        limit_period_ms: fields.integer("limit_period_ms", 0, SOLD_RETENTION_MS_MAX).or(no_period),
        limit_per_region: fields.boolean("limit_per_region"),
        spares_sales: false,
        cancelled: false,
    }
}

fn read_waiting(waiting: &mut Fields<'_>) -> WaitingRules {
    let defaults = WaitingRules::default();
    WaitingRules {
        max: waiting.integer("max", 1, WaitingRules::HOLDS_MAX).unwrap_or(defaults.max),
        longest_ms: waiting.ttl("longest_ms").unwrap_or(defaults.longest_ms),
    }
}

/// Lets placements with `wait_ms` wait for units. Needs `limit_per_buyer`, a counted item of one
/// bucket. If it is removed, holds that already wait keep their places.
#[derive(Debug, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct WaitingList {
    /// The most holds that may wait at once; 100,000 by default.
    #[schema(required = false, minimum = 1, maximum = 1_000_000)]
    max: u32,
    /// The longest `wait_ms` that a placement may ask for; 86,400,000 (a day) by default.
    #[schema(required = false, minimum = 1, maximum = 31_622_400_000_i64)]
    longest_ms: u64,
}

impl From<WaitingRules> for WaitingList {
    fn from(WaitingRules { max, longest_ms }: WaitingRules) -> WaitingList {
        WaitingList { max, longest_ms }
    }
}
