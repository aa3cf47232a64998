//! Distinct items, whose units have names.
//!
//! Two things are stored: the plan of each section, and each hold's list of units. The lists decide
//! who has a unit. The bitmaps and indexes of a [`Hall`] are derived from them.

#![allow(clippy::arithmetic_side_effects, reason = "the limits in `plan.rs` bound all positions")]

mod best;
mod exchange;
pub(crate) mod holds;
mod names;
pub mod on_request;
mod pages;
pub mod plan;
mod ranking;
pub mod reads;
mod renewal;
mod rules;
mod section;
mod wishes;

pub(crate) use self::holds::UnitShare;
pub(crate) use self::rules::UnitPlan;
pub use self::rules::{HOLD_UNITS_MAX, UnitChoice, UnitFilter, UnitIds};
pub use self::section::{Section, check_item_rows, check_room_for_section};
pub(crate) use self::wishes::UnitWish;

use std::ops::Range;

use serde::{Deserialize, Serialize};

use self::names::SectionNames;
use self::on_request::RowAccess;
use self::plan::SECTION_UNITS_MAX;
use self::ranking::RowRanking;
use crate::LogIndex;

/// A unit's section and its position there. Neither ever changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct UnitNumber(u32);

impl UnitNumber {
    fn new(section: usize, position: usize) -> UnitNumber {
        UnitNumber((section * SECTION_UNITS_MAX + position) as u32)
    }

    fn section(self) -> usize {
        self.0 as usize / SECTION_UNITS_MAX
    }

    fn position(self) -> usize {
        self.0 as usize % SECTION_UNITS_MAX
    }
}

/// The units of a distinct item. The item's only bucket owns them.
///
/// Invariants: the counts and `ranking` agree with the sections' bitmaps; every unit in a hold's
/// list exists, which loading verifies.
#[derive(Debug, Default)]
pub(crate) struct Hall {
    /// In order of creation.
    sections: Vec<Section>,
    names: SectionNames,
    ranking: RowRanking,
    counts: UnitCounts,
    /// The free units in rows that are on request.
    free_on_request: u64,
}

/// The number of units in each state, indexed by [`UnitState`].
type UnitCounts = [u64; 4];

/// The state of a unit. A blocked unit that has a buyer counts as held or sold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UnitState {
    Free,
    Held,
    Sold,
    Blocked,
}

impl Hall {
    /// Returns the number of the section with this name, and the section.
    pub(crate) fn section(&self, name: &str) -> Option<(usize, &Section)> {
        let number = self.names.find(name, &self.sections)?;
        Some((number, &self.sections[number]))
    }

    /// Returns the numbers of sections and of rows.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.sections.len(), self.ranking.len())
    }

    /// Returns the numbers of held and of sold units.
    pub(crate) fn taken(&self) -> (u64, u64) {
        (self.counts[UnitState::Held as usize], self.counts[UnitState::Sold as usize])
    }

    /// Returns the number of blocked units that have no buyer.
    pub(crate) fn blocked(&self) -> u64 {
        self.counts[UnitState::Blocked as usize]
    }

    /// Returns a hall of sections without buyers, or `None` if two have the same name.
    fn of(sections: Vec<Section>) -> Option<Hall> {
        let mut hall = Hall { sections: Vec::with_capacity(sections.len()), ..Hall::default() };
        for section in sections {
            if hall.section(&section.record.name).is_some() {
                return None;
            }
            hall.push(section);
        }
        hall.list(0..hall.sections.len());
        Some(hall)
    }

    /// Adds a section, or replaces the plan of the section with that name.
    pub(crate) fn put(&mut self, mut section: Section, index: LogIndex) {
        section.changed = index;
        let number = match self.section(&section.record.name) {
            Some((number, _)) => {
                self.unlist(number);
                section.take_buyers_from(&mut self.sections[number]);
                self.sections[number] = section;
                number
            }
            None => self.push(section),
        };
        self.list(number..number + 1);
    }

    /// Gives a section the next number.
    fn push(&mut self, section: Section) -> usize {
        let number = self.sections.len();
        self.names.insert(&section.record.name, number);
        self.sections.reserve_exact(1);
        self.sections.push(section);
        number
    }

    /// Removes the newest section.
    fn pop(&mut self) {
        let Some(number) = self.sections.len().checked_sub(1) else { return };
        self.unlist(number);
        self.names.remove(&self.sections[number].record.name, number);
        self.sections.pop();
    }

    /// Adds sections to the counts and the ranking.
    fn list(&mut self, numbers: Range<usize>) {
        for section in &self.sections[numbers.clone()] {
            self.counts.iter_mut().zip(section.counts()).for_each(|(sum, count)| *sum += count);
            self.free_on_request += section.free_on_request();
        }
        self.ranking.insert(numbers, &self.sections);
    }

    /// Takes a section out of the counts and the ranking.
    fn unlist(&mut self, number: usize) {
        let counts = self.sections[number].counts();
        self.counts.iter_mut().zip(counts).for_each(|(sum, count)| *sum -= count);
        self.free_on_request -= self.sections[number].free_on_request();
        self.ranking.remove(number);
    }

    /// Finds a unit by its id. Each unit has exactly one spelling.
    fn unit(&self, id: &str) -> Option<UnitNumber> {
        let (section, within) = id.split_once('.')?;
        let (number, section) = self.section(section)?;
        Some(UnitNumber::new(number, section.position_of(within)?))
    }

    fn id_of(&self, unit: UnitNumber) -> String {
        let section = &self.sections[unit.section()];
        let mut id = String::with_capacity(32);
        id.extend([section.record.name.as_str(), "."]);
        section.write_id(unit.position(), &mut id);
        id
    }

    /// Applies `change` to each unit's section and position, and updates the derived state.
    fn change(
        &mut self,
        units: &[UnitNumber],
        index: LogIndex,
        change: impl Fn(&mut Section, usize),
    ) {
        for (at, unit) in units.iter().enumerate() {
            let number = unit.section();
            let position = unit.position();
            let section = &mut self.sections[number];
            let before = section.state(position);
            change(section, position);
            let after = section.state(position);
            let row = section.row_at(position);
            self.counts[before as usize] -= 1;
            self.counts[after as usize] += 1;
            if section.access(row) != RowAccess::Open {
                self.free_on_request += u64::from(after == UnitState::Free);
                self.free_on_request -= u64::from(before == UnitState::Free);
            }
            section.changed = index;
            let end = UnitNumber::new(number, section.positions(row).end);
            // Units are sorted, so each row is scanned once, after its last change.
            if units.get(at + 1).is_none_or(|next| *next >= end) {
                self.ranking.refresh(number, section, row);
            }
        }
    }
}
