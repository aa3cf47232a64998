//! The settings that schema version 5 adds to an item.
//!
//! [`Definition`] is published and keeps its fields, so the settings travel inside it: a bit of
//! `limit_per_buyer` that is invalid in earlier versions announces an entry of `metadata`. They
//! therefore change atomically with the definition and reach every copy. Only this file knows the
//! representation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ItemKey, StoredItem};
use crate::server::ledger::draw::DrawRules;
use crate::server::ledger::envelope::{pack, unpack};
use crate::server::ledger::validate::{Checked, invalid};
use crate::server::ledger::{Definition, Ledger, WaitingRules};

/// Set in `limit_per_buyer` if the definition has settings. Quantities stay far below this bit.
const FLAG: u64 = 1 << 61;
/// The maximum size of the encoded settings, in bytes.
const SETTINGS_BYTES_MAX: usize = 1_024;

/// An item's optional features.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ItemSettings {
    pub(crate) draw: Option<DrawRules>,
    pub(crate) waiting: Option<WaitingRules>,
}

impl ItemSettings {
    /// The metadata key of the settings. An item without settings may use it like any other.
    pub(crate) const KEY: &str = "\0settings";

    pub(crate) fn is_empty(&self) -> bool {
        *self == ItemSettings::default()
    }
}

impl Definition {
    /// Adds settings to a definition that has none.
    #[must_use]
    pub(crate) fn with_settings(mut self, settings: &ItemSettings) -> Definition {
        if !settings.is_empty() {
            self.limit_per_buyer = Some(FLAG | self.limit_per_buyer.unwrap_or(0));
            self.metadata.insert(ItemSettings::KEY.to_owned(), pack(settings).unwrap_or_default());
        }
        self
    }

    #[inline]
    pub(crate) fn has_settings(&self) -> bool {
        // A number with the highest bit is just an invalid limit.
        self.limit_per_buyer.is_some_and(|field| field & (1 << 63 | FLAG) == FLAG)
    }

    /// Decodes the settings. The ledger reads the cached `StoredItem::settings` instead.
    pub(crate) fn settings(&self) -> ItemSettings {
        self.packed_settings().and_then(unpack).unwrap_or_default()
    }

    fn packed_settings(&self) -> Option<&str> {
        self.metadata.get(ItemSettings::KEY).filter(|_| self.has_settings()).map(String::as_str)
    }

    /// Returns the caller's own metadata.
    pub(crate) fn into_metadata(mut self) -> BTreeMap<String, String> {
        if self.has_settings() {
            self.metadata.remove(ItemSettings::KEY);
        }
        self.metadata
    }

    /// Returns `limit_per_buyer` as it would be without settings.
    #[inline]
    pub(in crate::server::ledger) fn limit_field(&self) -> Option<u64> {
        if !self.has_settings() {
            return self.limit_per_buyer;
        }
        self.limit_per_buyer.filter(|field| *field != FLAG).map(|field| field & !FLAG)
    }

    /// Replaces the value of [`Definition::limit_field`].
    pub(in crate::server::ledger) fn with_limit_field(self, field: Option<u64>) -> Definition {
        let flagged = self.has_settings().then(|| FLAG | field.unwrap_or(0));
        Definition { limit_per_buyer: flagged.or(field), ..self }
    }

    /// Validates the encoding of the settings. Returns the bytes that they take in `metadata`.
    pub(in crate::server::ledger) fn settings_bytes(&self) -> Checked<usize> {
        match self.packed_settings() {
            Some(packed) if packed.len() > SETTINGS_BYTES_MAX || self.settings().is_empty() => {
                invalid("settings", "are malformed or exceed 1024 bytes")
            }
            Some(packed) => Ok(packed.len().saturating_add(ItemSettings::KEY.len())),
            None if self.has_settings() => {
                invalid("limit_per_buyer", "must be from 1 to 9007199254740991")
            }
            None => Ok(0),
        }
    }
}

/// Returns the value of `StoredItem::settings`.
pub(super) fn cached(definition: &Definition) -> Option<Box<ItemSettings>> {
    definition.has_settings().then(|| Box::new(definition.settings()))
}

impl Ledger {
    /// Checks the settings of a new or changed item that has `buckets` buckets.
    pub(in crate::server::ledger) fn check_settings(
        &self,
        definition: &Definition,
        existing: Option<(ItemKey, &StoredItem)>,
        buckets: usize,
    ) -> Checked<()> {
        let settings = definition.settings();
        self.check_draw(settings.draw.as_ref(), definition, existing)?;
        if let Some(waiting) = settings.waiting {
            waiting.check(definition, buckets)?;
            existing.map_or(Ok(()), |(key, _)| self.check_counted(key))?;
        }
        Ok(())
    }
}
