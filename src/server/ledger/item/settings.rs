//! An item's optional features. They are part of its definition, so they reach every copy.

use serde::{Deserialize, Serialize};

use super::{ItemKey, StoredItem};
use crate::server::ledger::draw::DrawRules;
use crate::server::ledger::validate::Checked;
use crate::server::ledger::{Definition, Ledger, WaitingRules};

/// An item's optional features.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ItemSettings {
    pub draw: Option<DrawRules>,
    pub waiting: Option<WaitingRules>,
}

impl ItemSettings {
    pub(crate) fn is_empty(&self) -> bool {
        *self == ItemSettings::default()
    }
}

impl StoredItem {
    #[inline]
    pub(in crate::server::ledger) fn settings(&self) -> &ItemSettings {
        &self.record.definition.terms.settings
    }
}

impl Ledger {
    /// Checks the settings of a new or changed item that has `buckets` buckets.
    pub(in crate::server::ledger) fn check_settings(
        &self,
        definition: &Definition,
        existing: Option<(ItemKey, &StoredItem)>,
        buckets: usize,
    ) -> Checked<()> {
        let ItemSettings { draw, waiting } = &definition.settings;
        self.check_draw(draw.as_ref(), definition, existing)?;
        if let Some(waiting) = waiting {
            waiting.check(definition, buckets)?;
            existing.map_or(Ok(()), |(key, _)| self.check_counted(key))?;
        }
        Ok(())
    }
}
