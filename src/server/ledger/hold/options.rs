//! The options that schema version 5 adds to a placement.
//!
//! A placement with options is still a `Place`, so routing, the gate, limits, batches and the log
//! treat it like any other. Its `ttl_ms` is marked with a value that every earlier version refuses,
//! and its `reference` begins with the encoded options. Only this file knows that representation.

use serde::{Deserialize, Serialize};

use crate::server::ledger::PlaceRef;
use crate::server::ledger::cart::CartRole;
use crate::server::ledger::envelope::{pack, unpack};
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::v4_fields::{marked, unmarked};

/// Precedes the caller's own reference. Packed values have no character above U+00FF.
const SEPARATOR: char = '\u{100}';

/// The fields of a placement that `Place` does not have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlaceOptions {
    /// The units to hold, on a distinct item.
    pub(crate) choice: Option<UnitChoice>,
    /// The longest wait for units, in ms.
    pub(crate) wait_ms: Option<u64>,
    pub(crate) cart: Option<Box<CartRole>>,
}

impl PlaceOptions {
    /// Returns `place` with these options, which are written to `buffer`. Without any option, the
    /// placement stays as it is.
    #[inline]
    pub(crate) fn attach<'a>(&self, place: PlaceRef<'a>, buffer: &'a mut String) -> PlaceRef<'a> {
        if *self == PlaceOptions::default() {
            return place;
        }
        *buffer = pack(self).unwrap_or_default();
        if let Some(reference) = place.reference {
            buffer.push(SEPARATOR);
            buffer.push_str(reference);
        }
        let ttl_ms = Some(marked(place.ttl_ms.unwrap_or(0)));
        PlaceRef { ttl_ms, reference: Some(buffer), ..place }
    }

    /// Returns whether a placement with this `ttl_ms` has options.
    #[inline]
    pub(crate) fn are_marked_by(ttl_ms: Option<u64>) -> bool {
        ttl_ms.and_then(unmarked).is_some()
    }
}

impl<'a> PlaceRef<'a> {
    /// Reverses [`PlaceOptions::attach`]. Returns `None` if the placement has no valid options.
    #[inline]
    pub(crate) fn detach_options(&self) -> Option<(PlaceRef<'a>, PlaceOptions)> {
        let ttl_ms = Some(unmarked(self.ttl_ms?)?).filter(|ttl_ms| *ttl_ms > 0);
        let mut texts = self.reference?.splitn(2, SEPARATOR);
        let options = unpack(texts.next()?)?;
        Some((PlaceRef { ttl_ms, reference: texts.next(), ..*self }, options))
    }
}
