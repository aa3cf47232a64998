//! The rules that named units add to placing, confirming and returning a hold.

use super::holds::HoldUnits;
use super::{Hall, UnitNumber};
use crate::context::LedgerContext;
use crate::format::page::value;
use crate::holds::bucket::Bucket;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::parts::OwnedParts;
pub use crate::holds::record::unit_ids::{UnitChoice, UnitFilter, UnitIds};
use crate::holds::record::{OPERATIONS_MAX, RecordStatus};
use crate::validate::{Checked, check_retry, invalid, refuse, require};
use crate::{ItemRef, Ledger, Refusal};

/// The maximum number of units in one hold of a distinct item.
pub const HOLD_UNITS_MAX: usize = 64;

pub(super) const NOT_DISTINCT: &str =
    "must be left out: the item has no sections, so its units have no names";

/// Returns [`HoldUnits::choice`]. Named units need no hash, because the record lists them.
pub(super) fn fingerprint(choice: Option<&UnitChoice>) -> u32 {
    match choice {
        None => 0,
        Some(UnitChoice::Named(_)) => 1,
        Some(UnitChoice::Best(filter)) => {
            let bytes = value::to_bytes(filter).unwrap_or_default();
            (xxhash_rust::xxh3::xxh3_64(&bytes) as u32).max(2)
        }
    }
}

/// The result of choosing a placement's units.
pub(crate) enum UnitPlan {
    /// The stock check decides alone: the item is counted, or too few units are left.
    Counted,
    Chosen(HoldUnits),
    /// Due holds may have the best units. Sweep them and plan again.
    SweepFirst,
}

impl Bucket {
    /// Chooses the units of a new hold.
    #[inline]
    pub(crate) fn plan_units(
        &self,
        choice: Option<&UnitChoice>,
        quantity: u64,
        context: &LedgerContext,
    ) -> Checked<UnitPlan> {
        match (&self.hall, choice) {
            (None, None) => Ok(UnitPlan::Counted),
            (None, Some(choice)) => invalid(choice.field(), NOT_DISTINCT),
            (Some(hall), _) => self.choose(hall, choice, quantity, context),
        }
    }

    fn choose(
        &self,
        hall: &Hall,
        choice: Option<&UnitChoice>,
        quantity: u64,
        context: &LedgerContext,
    ) -> Checked<UnitPlan> {
        if quantity > HOLD_UNITS_MAX as u64 {
            return invalid("quantity", "must be at most 64 on an item with named units");
        }
        let now = context.now.0;
        let chosen =
            |units| UnitPlan::Chosen(HoldUnits { units, dropped: 0, choice: fingerprint(choice) });
        let filter = match choice {
            Some(UnitChoice::Named(ids)) => {
                let units = hall.resolve(ids, quantity)?;
                return self.check_free(hall, &units, now).map(|()| chosen(units));
            }
            Some(UnitChoice::Best(filter)) => &**filter,
            None => &UnitFilter::default(),
        };
        // The stock check would count the units on request as available to every request.
        if self.sellable(now) < quantity && hall.free_on_request == 0 {
            return Ok(UnitPlan::Counted);
        }
        if self.has_due(now) && context.sweeps_left > 0 {
            return Ok(UnitPlan::SweepFirst);
        }
        match hall.best(filter, quantity as usize) {
            // The entry cannot sweep any more. A retry finds the remaining units free.
            Err(_) if self.has_due(now) => {
                refuse(Refusal::InsufficientStock { available: self.sellable(now) })
            }
            best => best.map(chosen),
        }
    }

    /// Refuses if any of the units is blocked, sold, or in a hold that is not due.
    pub(super) fn check_free(&self, hall: &Hall, units: &[UnitNumber], now: u64) -> Checked<()> {
        let mut taken = Vec::new();
        let mut may_return = true;
        for unit in units {
            let status = self.holder_of(*unit).map(|(_, _, record)| record.status_at(now));
            let is_gone = status == Some(RecordStatus::Sold)
                || hall.sections[unit.section()].is_blocked(unit.position());
            if is_gone || status == Some(RecordStatus::Held) {
                taken.push(hall.id_of(*unit));
                may_return &= !is_gone;
            }
        }
        if taken.is_empty() {
            return Ok(());
        }
        refuse(Refusal::UnitsTaken { units: taken, may_return })
    }
}

impl Hall {
    /// Returns the sorted units of exactly `quantity` different ids.
    pub(super) fn resolve(&self, ids: &UnitIds, quantity: u64) -> Checked<Vec<UnitNumber>> {
        let mut units = Vec::new();
        for id in ids.iter().take(HOLD_UNITS_MAX + 1) {
            let Some(unit) = self.unit(id) else {
                return invalid("units", &format!("must be units of the item, and `{id}` is not"));
            };
            match units.binary_search(&unit) {
                Ok(_) => return invalid("units", &format!("must not repeat `{id}`")),
                Err(at) => units.insert(at, unit),
            }
        }
        require(units.len() as u64 == quantity, "quantity", "must equal the number of `units`")?;
        Ok(units)
    }
}

impl HoldRef<'_> {
    pub(super) fn units(&self) -> Option<(&Hall, HoldUnits)> {
        Some((self.bucket.hall.as_deref()?, self.record.parts.get()?))
    }

    /// Refuses a repeated placement that asks for other units. The order of ids does not matter.
    pub(crate) fn check_same_choice(&self, choice: Option<&UnitChoice>) -> Checked<()> {
        let is_same = match (self.units(), choice) {
            (None, _) => choice.is_none(),
            (Some((_, part)), _) if part.choice != fingerprint(choice) => false,
            (Some((hall, part)), Some(UnitChoice::Named(ids))) => {
                hall.resolve(ids, self.record.quantity).is_ok_and(|units| units == part.units)
            }
            (Some(_), _) => true,
        };
        check_retry((!is_same).then_some("units"))
    }

    /// Returns the bits that stand for `ids` in the hold's list, and those of the units it has.
    pub(crate) fn unit_bits(&self, ids: &UnitIds, count: u64) -> Checked<(u64, u64)> {
        let Some((hall, part)) = self.units() else { return invalid("units", NOT_DISTINCT) };
        let mut bits = 0;
        for unit in hall.resolve(ids, count)? {
            let Ok(at) = part.units.binary_search(&unit) else {
                let rule = format!("must be units of the hold, and `{}` is not", hall.id_of(unit));
                return invalid("units", &rule);
            };
            bits |= 1 << at;
        }
        Ok((bits, part.kept_bits()))
    }

    /// Returns the record's parts after the sale of `count` units. An expired hold can only take
    /// its own units again.
    pub(crate) fn sell_units(
        &self,
        count: u64,
        named: Option<u64>,
        now: u64,
    ) -> Checked<Option<OwnedParts>> {
        let Some((hall, mut part)) = self.units() else { return Ok(None) };
        part.dropped = part.kept_bits() & !affected(&part, count, named)?;
        let parts = self.record.parts.with(&part);
        if self.record.status_at(now) == RecordStatus::Expired {
            self.bucket.check_free(hall, &part.into_kept(), now)?;
        }
        Ok(Some(parts))
    }

    /// Returns the record's parts after the return of `count` units.
    pub(crate) fn return_units(
        &self,
        count: u64,
        named: Option<u64>,
    ) -> Checked<Option<OwnedParts>> {
        let Some((_, mut part)) = self.units() else { return Ok(None) };
        part.dropped |= affected(&part, count, named)?;
        // The list may grow by a few bytes, and both this receipt and the last one must still fit.
        let has_room = part.kept_bits() == 0 || self.record.receipts_used() + 2 < OPERATIONS_MAX;
        let rule = "the hold has no room for more receipts: return all that is left";
        require(has_room, "key", rule)?;
        Ok(Some(self.record.parts.with(&part)))
    }
}

/// Returns the bits of the units that a confirm or return of `count` units acts on.
fn affected(part: &HoldUnits, count: u64, named: Option<u64>) -> Checked<u64> {
    let kept = part.kept_bits();
    match named {
        Some(bits) if bits & !kept == 0 => Ok(bits),
        Some(_) => invalid("units", "must be units that the hold still has"),
        None if count == u64::from(kept.count_ones()) => Ok(kept),
        None => invalid("units", "is required for a part of a hold whose units have names"),
    }
}

impl Ledger {
    pub(crate) fn hall(&self, item: ItemRef) -> Option<&Hall> {
        self.buckets.get(&first_bucket(item))?.hall.as_deref()
    }

    /// Refuses to add, remove or move units of a distinct item by number.
    pub(crate) fn check_counted(&self, item: ItemRef) -> Checked<()> {
        self.hall(item).map_or(Ok(()), |_| refuse(Refusal::UnitsAreNamed))
    }
}
