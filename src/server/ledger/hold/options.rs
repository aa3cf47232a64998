//! The options of a placement. A placement that has any takes the general path, not that of runs.

use serde::{Deserialize, Serialize};

use crate::server::ledger::SchemaVersion;
use crate::server::ledger::cart::CartRole;
use crate::server::ledger::seats::UnitChoice;

/// The fields that most placements do not have. Each new field of a placement belongs here.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaceOptions {
    /// The units to hold, on a distinct item.
    pub choice: Option<UnitChoice>,
    /// The longest wait for units, in ms.
    pub wait_ms: Option<u64>,
    pub cart: Option<Box<CartRole>>,
}

impl PlaceOptions {
    /// Returns the options of a plain placement.
    #[inline]
    pub const fn none() -> &'static PlaceOptions {
        &PlaceOptions { choice: None, wait_ms: None, cart: None }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.since() == SchemaVersion::FIRST
    }

    /// Returns the first schema version that has these options.
    #[inline]
    pub(crate) fn since(&self) -> SchemaVersion {
        match self {
            PlaceOptions { choice: None, wait_ms: None, cart: None } => SchemaVersion::FIRST,
            PlaceOptions { choice: _, wait_ms: _, cart: _ } => SchemaVersion::FIFTH,
        }
    }
}
