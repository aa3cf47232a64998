//! Chooses the best free units.
//!
//! Every replica makes this choice when it applies a placement, so the rule is part of schema
//! version 5. Any change of its results needs a new version.
//!
//! Units are ordered by their row's rank, their section, their distance from the row's focus, and
//! their position. A group's distance is that of its middle. The first round that succeeds decides:
//!
//! 1. units side by side that leave no single free unit beside them;
//! 2. units side by side;
//! 3. the first free units, unless the caller asked for adjacent ones.

use std::ops::Range;

use super::ranking::{GroupSizes, RankedRow};
use super::section::NameTag;
use super::{Hall, Section, UnitFilter, UnitNumber};
use crate::server::ledger::Refusal;
use crate::server::ledger::validate::{Checked, invalid, refuse};
use crate::server::planted::{Fault, planted};

/// A search among the rows that match a filter.
struct UnitSearch<'a> {
    hall: &'a Hall,
    section: Option<usize>,
    row: Option<(NameTag, &'a str)>,
    category: Option<(NameTag, &'a str)>,
    quantity: usize,
}

impl Hall {
    /// Returns the best 1 to 64 free units, sorted.
    pub(super) fn best<'a>(
        &'a self,
        filter: &'a UnitFilter,
        quantity: usize,
    ) -> Checked<Vec<UnitNumber>> {
        let Some(search) = self.search(filter, quantity) else {
            return invalid("section", "must be a section of the item");
        };
        let tidy = search.side_by_side(!planted(Fault::OtherBestSeats));
        if let Some(UnitNumber(first)) = tidy.or_else(|| search.side_by_side(false)) {
            return Ok((first..first + quantity as u32).map(UnitNumber).collect());
        }
        let units = search.first_free();
        if units.len() == quantity {
            return if filter.adjacent { refuse(Refusal::NotAdjacent) } else { Ok(units) };
        }
        if !self.ranking.all().iter().any(|row| search.matches(row)) {
            let field = if filter.category.is_some() { "category" } else { "row" };
            return invalid(field, "must match a row of the item, as must the other filters");
        }
        refuse(Refusal::InsufficientStock { available: units.len() as u64 })
    }

    /// Returns the rows that match a filter, each as its section and its number there.
    pub(super) fn matching_rows<'a>(
        &'a self,
        filter: &'a UnitFilter,
    ) -> impl Iterator<Item = (&'a Section, usize)> {
        let search = self.search(filter, 1);
        let rows = self.ranking.all().iter();
        rows.filter(move |row| search.as_ref().is_some_and(|search| search.matches(row)))
            .map(|row| (&self.sections[usize::from(row.section)], usize::from(row.row)))
    }

    /// Returns `None` if the filter names an unknown section.
    fn search<'a>(&'a self, filter: &'a UnitFilter, quantity: usize) -> Option<UnitSearch<'a>> {
        let section = match filter.section.as_deref() {
            Some(name) => Some(self.section(name)?.0),
            None => None,
        };
        let tagged = |name: &'a str| (NameTag::of(Some(name)), name);
        let row = filter.row.as_deref().map(tagged);
        let category = filter.category.as_deref().map(tagged);
        Some(UnitSearch { hall: self, section, row, category, quantity })
    }
}

impl UnitSearch<'_> {
    fn matches(&self, ranked: &RankedRow) -> bool {
        let (number, row) = (usize::from(ranked.section), usize::from(ranked.row));
        let section = &self.hall.sections[number];
        self.section.is_none_or(|wanted| wanted == number)
            && self.row.is_none_or(|(tag, name)| {
                section.name_tag(row) == tag && section.row(row).name == Some(name)
            })
            && self.category.is_none_or(|(tag, name)| {
                ranked.category == tag && section.category(row) == Some(name)
            })
    }

    /// Returns the indexes of the matching rows that fit any of `sizes`, best first.
    fn rows(&self, sizes: GroupSizes) -> impl Iterator<Item = usize> {
        let ranking = &self.hall.ranking;
        ranking.fitting(sizes).filter(move |at| self.matches(&ranking.all()[*at]))
    }

    /// Returns the free runs of a row and of the following rows of equal rank in its section. Each
    /// comes with twice the position of its row's focus, since a middle may lie between two units.
    fn runs_from(&self, at: usize) -> impl Iterator<Item = (Range<usize>, usize)> {
        let rows = &self.hall.ranking.all()[at..];
        let tier = (rows[0].rank, rows[0].section);
        let section = &self.hall.sections[usize::from(tier.1)];
        let equals = rows.iter().take_while(move |row| (row.rank, row.section) == tier);
        equals.filter(|row| self.matches(row)).flat_map(move |ranked| {
            let row = usize::from(ranked.row);
            let Range { start, end } = section.positions(row);
            let focus = section.row(row).focus;
            let focus = focus.map_or(start + end - 1, |focus| 2 * (start + usize::from(focus)));
            section.free_runs(row).map(move |run| (run, focus))
        })
    }

    /// Returns the first unit of the best group. A tidy group leaves no single free unit.
    fn side_by_side(&self, is_tidy: bool) -> Option<UnitNumber> {
        let size = self.quantity;
        let at = self.rows((if is_tidy { 1 } else { GroupSizes::MAX }) << size).next()?;
        let runs = self.runs_from(at).filter(|(run, _)| run.len() >= size);
        let groups = runs.flat_map(|(run, focus)| {
            let (low, high) = (run.start, run.end - size);
            let ideal = ((focus + 1).saturating_sub(size) / 2).clamp(low, high);
            // At most two starts are ruled out, so the best one is within two of the ideal.
            (ideal.saturating_sub(2).max(low)..=high.min(ideal + 2))
                .filter(move |start| !is_tidy || (start - low != 1 && high - start != 1))
                .map(move |start| ((2 * start + size - 1).abs_diff(focus), start))
        });
        Some(UnitNumber::new(self.hall.ranking.all()[at].section.into(), groups.min()?.1))
    }

    /// Returns the first free units, sorted. There may be too few.
    fn first_free(&self) -> Vec<UnitNumber> {
        let (mut units, mut tier) = (Vec::new(), None);
        for at in self.rows(GroupSizes::MAX << 1) {
            let RankedRow { rank, section, .. } = self.hall.ranking.all()[at];
            if tier.replace((rank, section)) == Some((rank, section)) {
                continue;
            }
            let mut free = Vec::new();
            for (run, focus) in self.runs_from(at) {
                free.extend(run.map(|position| ((2 * position).abs_diff(focus), position)));
            }
            free.sort_unstable();
            free.truncate(self.quantity - units.len());
            units.extend(free.iter().map(|(_, at)| UnitNumber::new(section.into(), *at)));
            if units.len() == self.quantity {
                break;
            }
        }
        units.sort_unstable();
        units
    }
}
