//! The rules that named units add to a replacement (`hold/replace.rs`).
//!
//! A successor names its units. It may keep any that its predecessor gives back, even a blocked
//! one, except a sold unit of a section without resale. Its other units must be free.

use super::holds::HoldUnits;
use super::rules::{NOT_DISTINCT, fingerprint};
use super::{HOLD_UNITS_MAX, UnitChoice, UnitNumber};
use crate::server::ledger::PlaceRef;
use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::hold::transitions::HoldRef;
use crate::server::ledger::record::RecordStatus;
use crate::server::ledger::record::parts::OwnedParts;
use crate::server::ledger::validate::{Checked, invalid, require};

/// The units that a successor names.
pub(in crate::server::ledger) struct UnitExchange {
    part: HoldUnits,
    /// The units that it does not take over from its predecessor.
    others: Vec<UnitNumber>,
}

impl UnitExchange {
    pub(in crate::server::ledger) fn takes_others(&self) -> bool {
        !self.others.is_empty()
    }

    /// Returns the parts of the successor's record, or refuses if a unit is not free for it.
    pub(in crate::server::ledger) fn into_parts(
        self,
        bucket: &Bucket,
        now: u64,
    ) -> Checked<OwnedParts> {
        if let Some(hall) = &bucket.hall {
            bucket.check_free(hall, &self.others, now)?;
        }
        let mut parts = OwnedParts::default();
        parts.set(&self.part);
        Ok(parts)
    }
}

impl HoldRef<'_> {
    /// Resolves the units of this hold's successor; `None` if the item is counted. The hold gives
    /// back `credit` units, and has the parts `after` if it returns them.
    pub(in crate::server::ledger) fn exchange_units(
        &self,
        place: PlaceRef<'_>,
        credit: u64,
        after: Option<&OwnedParts>,
    ) -> Checked<Option<UnitExchange>> {
        let choice = place.options.choice.as_ref();
        let Some((hall, own)) = self.units() else {
            return choice.map_or(Ok(None), |choice| invalid(choice.field(), NOT_DISTINCT));
        };
        let Some(UnitChoice::Named(ids)) = choice else {
            return invalid("units", "is required: the successor of named units names its own");
        };
        let rule = "must be at most 64 on an item with named units";
        require(place.quantity <= HOLD_UNITS_MAX as u64, "quantity", rule)?;
        let units = hall.resolve(ids, place.quantity)?;
        let had = if credit > 0 { own.into_kept() } else { Vec::new() };
        let after = after.and_then(|parts| parts.borrowed().get::<HoldUnits>());
        let stays = after.map(HoldUnits::into_kept).unwrap_or_default();
        let is_sold = self.record.status == RecordStatus::Sold;
        let is_handed_over = |unit: &UnitNumber| {
            had.contains(unit)
                && !stays.contains(unit)
                && (!is_sold || hall.sections[unit.section()].record.resale)
        };
        let others = units.iter().copied().filter(|unit| !is_handed_over(unit)).collect();
        let part = HoldUnits { units, dropped: 0, choice: fingerprint(choice) };
        Ok(Some(UnitExchange { part, others }))
    }

    /// Returns whether any of the hold's units goes off sale when it comes back.
    pub(in crate::server::ledger) fn has_blocked_unit(&self) -> bool {
        self.units().is_some_and(|(hall, own)| {
            own.into_kept().iter().any(|it| hall.sections[it.section()].is_blocked(it.position()))
        })
    }
}
