//! Adjustments.

use serde::{Deserialize, Serialize};

use super::Freeze;
use crate::{self as engine, Change, ItemName};

/// Changes an item's total.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adjust {
    /// The item.
    pub name: ItemName,
    /// The caller's idempotency key, scope (tenant, item, key).
    pub key: String,
    /// The change.
    pub change: Change,
    /// The caller's reason, at most 256 bytes.
    pub reason: String,
}

impl From<Adjust> for engine::Adjust {
    fn from(Adjust { name, key, change, reason }: Adjust) -> Self {
        Self { name, key, change, reason, only_free: false, protect: None }
    }
}

impl Freeze for engine::Adjust {
    type Old = Adjust;

    fn freeze(self, is_exact: &mut bool) -> Adjust {
        let engine::Adjust { name, key, change, reason, only_free, protect } = self;
        *is_exact &= !only_free && protect.is_none();
        Adjust { name, key, change, reason }
    }
}
