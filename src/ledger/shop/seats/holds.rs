//! The units in a hold's record, and how the hall's bitmaps follow that record.

use serde::{Deserialize, Serialize};

use super::section::{Holder, Section};
use super::{HOLD_UNITS_MAX, Hall, UnitNumber};
use crate::context::LedgerContext;
use crate::holds::bucket::Bucket;
use crate::holds::key::hashes::full_sequence;
use crate::holds::record::parts::{PartTag, RecordPart, RecordParts};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::{HoldFacts, LogIndex};

/// The part of a record that lists its units.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HoldUnits {
    /// The units of the placement, sorted.
    pub(super) units: Vec<UnitNumber>,
    /// One bit for each of `units`, set if a partial confirm or return gave it back.
    pub(super) dropped: u64,
    /// Identifies the request, for comparison with a retry.
    pub(super) choice: u32,
}

impl RecordPart for HoldUnits {
    const TAG: PartTag = PartTag::Units;
}

impl HoldUnits {
    /// Returns whether two new holds of one hall have a unit in common.
    pub(crate) fn overlaps(&self, other: &HoldUnits) -> bool {
        self.units.iter().any(|unit| other.units.binary_search(unit).is_ok())
    }

    /// Returns one bit for each unit that was not given back.
    pub(super) fn kept_bits(&self) -> u64 {
        !u64::MAX.unbounded_shl(self.units.len() as u32) & !self.dropped
    }

    /// Returns the units that were not given back.
    pub(super) fn into_kept(self) -> Vec<UnitNumber> {
        let HoldUnits { mut units, mut dropped, .. } = self;
        units.retain(|_| {
            let is_kept = dropped & 1 == 0;
            dropped >>= 1;
            is_kept
        });
        units
    }

    /// Returns whether the list is well-formed and names only units of the hall.
    pub(super) fn is_valid_in(&self, hall: &Hall) -> bool {
        let exists = |unit: &UnitNumber| {
            hall.sections.get(unit.section()).is_some_and(|it| unit.position() < it.unit_count())
        };
        self.units.len() <= HOLD_UNITS_MAX
            && self.units.is_sorted()
            && self.units.iter().all(exists)
    }
}

/// The units that one record occupies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnitShare {
    units: Vec<UnitNumber>,
    is_sold: bool,
}

impl UnitShare {
    #[inline]
    pub(crate) fn of(record: &HoldRecord<'_>) -> Option<UnitShare> {
        let is_sold = record.status == RecordStatus::Sold;
        if record.parts.is_empty() || !(is_sold || record.status == RecordStatus::Held) {
            return None;
        }
        Some(UnitShare { units: record.parts.get::<HoldUnits>()?.into_kept(), is_sold })
    }
}

impl Hall {
    pub(super) fn occupy(&mut self, share: &UnitShare, hold: (u16, u64), index: LogIndex) {
        let holder = Holder { slot: hold.0, sequence: (hold.1 as u32).to_le_bytes() };
        self.change(&share.units, index, |section, at| section.occupy(at, holder, share.is_sold));
    }

    /// Returns whether sorted units lie side by side in one row.
    fn are_adjacent(&self, units: &[UnitNumber]) -> bool {
        let row = |unit: &UnitNumber| {
            (unit.section(), self.sections[unit.section()].row_at(unit.position()))
        };
        let [first, .., last] = units else { return true };
        (last.0 - first.0) as usize == units.len() - 1 && row(first) == row(last)
    }
}

impl Bucket {
    /// Updates the hall after the record at `hold` (slot and sequence) has changed.
    #[inline]
    pub(crate) fn move_units(
        &mut self,
        hold: (u16, u64),
        before: Option<&UnitShare>,
        after: Option<&UnitShare>,
        context: &mut LedgerContext,
    ) {
        let Some(hall) = self.hall.as_mut().filter(|_| before != after) else { return };
        if let Some(before) = before {
            hall.change(&before.units, context.index, Section::vacate);
        }
        if let Some(after) = after {
            hall.occupy(after, hold, context.index);
        }
        self.stock.set_earmark(hall.blocked());
        if let Some(sale) = before.filter(|it| it.is_sold) {
            self.block_returned(sale, false, context);
        }
    }

    /// Blocks the units that a sale has given back, in the sections with or without `resale`.
    pub(crate) fn block_returned(
        &mut self,
        before: &UnitShare,
        resale: bool,
        context: &mut LedgerContext,
    ) {
        for units in before.units.chunk_by(|a, b| a.section() == b.section()) {
            let number = units[0].section();
            let Some(section) = self.hall.as_ref().map(|it| &it.sections[number]) else { return };
            let must_block = |unit: &UnitNumber| {
                section.record.resale == resale && section.holder(unit.position()).is_none()
            };
            let returned: Vec<UnitNumber> = units.iter().copied().filter(must_block).collect();
            if !returned.is_empty() {
                self.write_section(number, context, |hall, index| {
                    hall.change(&returned, index, Section::block);
                    let record = &mut hall.sections[number].record;
                    record.revision = record.revision.saturating_add(1);
                });
            }
        }
    }

    /// Returns the slot, sequence and record of the hold that has a unit, even if it is due.
    pub(super) fn holder_of(&self, unit: UnitNumber) -> Option<(u16, u64, HoldRecord<'_>)> {
        let holder = self.hall.as_ref()?.sections[unit.section()].holder(unit.position())?;
        let slot = self.slot(holder.slot)?;
        let sequence = full_sequence(u32::from_le_bytes(holder.sequence), slot.next);
        Some((holder.slot, sequence, slot.record(sequence)?))
    }

    pub(super) fn has_due(&self, now: u64) -> bool {
        self.next_due().is_some_and(|at| at <= now)
    }

    /// Sweeps the due holds that have any of the units in `parts`: 64 at most.
    #[inline]
    pub(crate) fn reclaim_units(&mut self, parts: RecordParts<'_>, context: &mut LedgerContext) {
        if self.hall.is_none() || !self.has_due(context.now.0) {
            return;
        }
        for unit in parts.get::<HoldUnits>().map_or_default(HoldUnits::into_kept) {
            if let Some((slot, sequence, record)) = self.holder_of(unit)
                && record.is_due(context.now.0)
            {
                self.sweep(slot, sequence, context);
            }
        }
    }

    /// Adds a hold's units to its facts: those it still has if it is sold, otherwise all.
    pub(crate) fn describe_units(&self, record: &HoldRecord<'_>, facts: &mut HoldFacts) {
        let Some(hall) = &self.hall else { return };
        // An event is described at the end of its entry, which may erase a deleted item's sections.
        let part = record.parts.get::<HoldUnits>().filter(|part| part.is_valid_in(hall));
        let Some(part) = part else { return };
        let units = if record.status == RecordStatus::Sold { part.into_kept() } else { part.units };
        facts.adjacent = Some(hall.are_adjacent(&units));
        facts.units = Some(units.iter().map(|unit| hall.id_of(*unit)).collect());
    }
}
