//! The rules of an item that a definition drops only if its caller says so.

use serde::{Deserialize, Serialize};

use crate::{Definition, HoldRules};

/// A rule that a definition may omit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ItemRule {
    Limit,
    BuyerRequired,
    OpensAt,
    ClosesAt,
    Waiting,
    /// Any rule for holds that is not the default.
    Holds,
    /// A shorter lifetime than the default.
    Lifetime,
}

impl ItemRule {
    pub const ALL: [ItemRule; 7] = [
        ItemRule::Limit,
        ItemRule::BuyerRequired,
        ItemRule::OpensAt,
        ItemRule::ClosesAt,
        ItemRule::Waiting,
        ItemRule::Holds,
        ItemRule::Lifetime,
    ];

    /// Returns whether a definition has this rule.
    pub fn is_in(self, definition: &Definition) -> bool {
        let defaults = HoldRules::default();
        match self {
            ItemRule::Limit => definition.limit_per_buyer.is_some(),
            ItemRule::BuyerRequired => definition.buyer_required,
            ItemRule::OpensAt => definition.opens_at.is_some(),
            ItemRule::ClosesAt => definition.closes_at.is_some(),
            ItemRule::Waiting => definition.settings.waiting.is_some(),
            ItemRule::Holds => definition.rules != defaults,
            ItemRule::Lifetime => definition.rules.lifetime_ms_max < defaults.lifetime_ms_max,
        }
    }

    /// Returns the member of an item's definition in the API.
    pub fn field(self) -> &'static str {
        match self {
            ItemRule::Limit => "limit_per_buyer",
            ItemRule::BuyerRequired => "buyer_required",
            ItemRule::OpensAt => "sale.opens_at",
            ItemRule::ClosesAt => "sale.closes_at",
            ItemRule::Waiting => "waiting",
            ItemRule::Holds => "hold",
            ItemRule::Lifetime => "hold.max_lifetime_ms",
        }
    }
}
