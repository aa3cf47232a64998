//! The facts that schema version 5 adds to the view of a hold.
//!
//! They travel in [`HoldView::reference`], beyond the longest value of version 4. The layout is:
//! that value's length (blank if there is none), the value, padding, the packed facts.

use serde::{Deserialize, Serialize};

use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::cart::{CartPart, LinePart};
use crate::server::ledger::envelope::{pack, unpack};
use crate::server::ledger::page::value;
use crate::server::ledger::record::HoldRecord;
use crate::server::ledger::v4_fields::{JOINED_BYTES_MAX, LENGTH_DIGITS, append_at, text_before};
use crate::server::ledger::{HoldView, HoldWait, Ledger};

const FACTS_OFFSET: usize = LENGTH_DIGITS + JOINED_BYTES_MAX;

/// The fields of a hold that [`HoldView`] does not have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HoldFacts {
    pub(crate) cart: Option<CartPart>,
    pub(crate) is_gathering: bool,
    pub(crate) line: Option<LinePart>,
    /// The ids of the hold's units, if its item is distinct.
    pub(crate) units: Option<Vec<String>>,
    /// Whether those units lie side by side.
    pub(crate) adjacent: Option<bool>,
    /// The number of buyers ahead, while the hold is waiting.
    pub(crate) ahead: Option<u64>,
    /// The wait, if the placement had `wait_ms`.
    pub(crate) wait: Option<HoldWait>,
}

impl Ledger {
    /// Collects the facts of a record that has parts.
    pub(in crate::server::ledger) fn facts_of(
        &self,
        bucket: &Bucket,
        record: &HoldRecord<'_>,
    ) -> HoldFacts {
        let (ahead, wait) = (self.ahead_of(bucket.key, record), record.parts.get());
        let (cart, line) = (record.parts.get(), record.parts.get());
        let is_gathering = record.is_gathering(self.now().0);
        let mut facts = HoldFacts { cart, is_gathering, line, ahead, wait, ..HoldFacts::default() };
        bucket.describe_units(record, &mut facts);
        facts
    }
}

impl HoldView {
    /// Returns the facts, or `None` for an ordinary hold.
    #[inline]
    pub(crate) fn facts(&self) -> Option<HoldFacts> {
        unpack(self.reference.as_deref()?.get(FACTS_OFFSET..)?)
    }

    /// Returns the hold's wait, if its placement had one.
    #[inline]
    pub(in crate::server::ledger) fn wait(&self) -> Option<HoldWait> {
        /// The fields of [`HoldFacts`] up to the tag of `units`.
        type FactsHead = (Option<CartPart>, bool, Option<LinePart>, Option<()>);
        let packed = self.reference.as_deref()?.get(FACTS_OFFSET..)?;
        // Named units cannot be waited for, and decoding them would allocate.
        let head = value::decode_head::<FactsHead>(packed.as_bytes()).filter(|_| packed.is_ascii());
        if head.is_some_and(|(.., units)| units.is_some()) { None } else { self.facts()?.wait }
    }

    /// Adds or replaces the facts. A line shows its cart's latest deadline as its own.
    pub(crate) fn set_facts(&mut self, facts: &HoldFacts) {
        if let Some(line) = facts.line {
            (self.expires_at, self.extends_left) = (line.latest, 0);
        }
        let packed = pack(facts).unwrap_or_default();
        self.reference = Some(append_at(self.texts(), FACTS_OFFSET, &packed));
    }

    /// Returns [`HoldView::reference`] without the facts.
    pub(in crate::server::ledger) fn texts(&self) -> Option<&str> {
        text_before(self.reference.as_deref()?, FACTS_OFFSET)
    }
}
