//! An item's optional features. They are part of its definition, so they reach every copy.

use serde::{Deserialize, Serialize};

use super::StoredItem;
use crate::cluster::capacity::SOLD_RETENTION_MS_MAX;
use crate::shop::cart::BundlePart;
use crate::shop::draw::DrawRules;
use crate::shop::order::PAYMENT_MS_MAX;
use crate::validate::{Checked, require};
use crate::{Define, ItemRef, Ledger, WaitingRules};

/// An item's optional features.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ItemSettings {
    pub draw: Option<DrawRules>,
    pub waiting: Option<WaitingRules>,
    /// The parts of a bundle. An empty list makes a bundle an ordinary item, and is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub includes: Option<Vec<BundlePart>>,
    /// The least time for which sales are remembered, in ms. A [`Define`] without it keeps the
    /// item's value. Zero removes that, and is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sold_retention_ms: Option<u64>,
    /// The longest time for which a payment holds an order's units, in ms. Only a book has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_for_payment_ms: Option<u64>,
    /// False if the units are never sent. A [`Define`] without it keeps the item's value. True is
    /// not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ships: Option<bool>,
    /// Whether every bucket but 0 is dormant. Only `Collapse` sets it, and a [`Define`] keeps it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub collapsed: bool,
    /// Whether every region has its one bucket on the home shard. A [`Define`] without it keeps the
    /// item's value. Without a value, a shop's new regions are local if they can be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_regions: Option<bool>,
    /// Whether the item has several buckets and was counted (`shop/shelf/dormant.rs`). Only the
    /// ledger sets it, and a [`Define`] keeps it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_shelf: bool,
    /// Whether the item was paused when it was closed. Only the ledger sets it, and a [`Define`]
    /// keeps it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub closed_in_pause: bool,
    /// The time for which a sale counts against its buyer's limit, in ms; for ever when absent. A
    /// [`Define`] without it keeps the item's value. Zero removes that, and is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_period_ms: Option<u64>,
    /// Whether a buyer may have the limit in each region. A [`Define`] without it keeps the item's
    /// value. False is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_per_region: Option<bool>,
    /// Whether an unshipped sale prevents the deletion that is under way. Only the ledger sets it,
    /// and a [`Define`] keeps it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub spares_sales: bool,
    /// Whether the item's sale was called off (`shop/cancellation.rs`). Only the ledger sets it,
    /// and a [`Define`] keeps it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
}

impl ItemSettings {
    pub(crate) fn is_empty(&self) -> bool {
        *self == ItemSettings::default()
    }

    /// Returns whether all buckets must be on the item's home shard.
    pub fn has_local_regions(&self) -> bool {
        self.local_regions == Some(true)
    }
}

impl StoredItem {
    #[inline]
    pub(crate) fn settings(&self) -> &ItemSettings {
        &self.record.definition.terms.settings
    }

    pub(crate) fn ships(&self) -> bool {
        self.settings().ships != Some(false)
    }
}

impl Ledger {
    /// Changes the settings of an item at home. Its copies follow with its next revision.
    pub(crate) fn change_settings(&mut self, key: ItemRef, change: impl FnOnce(&mut ItemSettings)) {
        let Some(item) = self.touch_item(key) else { return };
        let mut definition = item.record.definition.to_definition();
        change(&mut definition.settings);
        self.redefine(key, &definition);
    }

    /// As [`Ledger::change_settings`], in a revision of its own.
    pub(crate) fn revise_settings(&mut self, key: ItemRef, change: impl FnOnce(&mut ItemSettings)) {
        if let Some(item) = self.touch_item(key) {
            item.revise_copies();
        }
        self.change_settings(key, change);
    }

    /// Checks the settings of a new or changed item that has `buckets` buckets.
    pub(crate) fn check_settings(
        &self,
        define: &Define,
        existing: Option<(ItemRef, &StoredItem)>,
        buckets: usize,
    ) -> Checked<()> {
        let definition = &define.definition;
        let ItemSettings {
            draw,
            waiting,
            includes: _,
            sold_retention_ms,
            hold_for_payment_ms,
            ships: _,
            collapsed: _,
            local_regions: _,
            shares_shelf: _,
            closed_in_pause: _,
            limit_period_ms,
            limit_per_region: _,
            spares_sales: _,
            cancelled: _,
        } = &definition.settings;
        let fits = sold_retention_ms.is_none_or(|ms| ms <= SOLD_RETENTION_MS_MAX);
        require(fits, "sold_retention_ms", "must be at most 3,660 days")?;
        let fits = limit_period_ms.is_none_or(|ms| ms <= SOLD_RETENTION_MS_MAX);
        require(fits, "limit_period_ms", "must be at most 3,660 days")?;
        let fits = hold_for_payment_ms.is_none_or(|ms| ms <= PAYMENT_MS_MAX);
        require(fits, "hold_for_payment_ms", "must be at most 60 days")?;
        self.check_includes(define, existing)?;
        self.check_draw(draw.as_ref(), definition, existing)?;
        if let Some(waiting) = waiting {
            waiting.check(definition, buckets)?;
            if let Some((key, _)) = existing {
                self.check_counted(key)?;
            }
        }
        Ok(())
    }
}
