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
//!
//! A row on request (version 6) takes part only if a field of the filter names nothing but such
//! rows: a section, a row's name within the filter's section, or a category. A section or row that
//! is named for its section's mark does not open the rows that have a mark of their own.

use std::ops::Range;

use super::on_request::RowAccess;
use super::ranking::{GroupSizes, RankedRow};
use super::section::NameTag;
use super::{Hall, Section, UnitFilter, UnitNumber};
use crate::Refusal;
use crate::validate::{Checked, invalid, refuse};

/// A search among the rows that match a filter.
#[derive(Clone, Copy)]
struct UnitSearch<'a> {
    hall: &'a Hall,
    section: Option<usize>,
    row: Option<(NameTag, &'a str)>,
    category: Option<(NameTag, &'a str)>,
    /// The rows on request that the filter opens.
    access: RowAccess,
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
        let tidy = search.side_by_side(true);
        if let Some(UnitNumber(first)) = tidy.or_else(|| search.side_by_side(false)) {
            return Ok((first..first + quantity as u32).map(UnitNumber).collect());
        }
        let units = search.first_free();
        if units.len() == quantity {
            return if filter.adjacent { refuse(Refusal::NotAdjacent) } else { Ok(units) };
        }
        let available = units.len() as u64;
        let is_withheld = |row: &RankedRow| row.has_free_units() && search.passes_over(row);
        if self.free_on_request > 0 && self.ranking.all().iter().any(is_withheld) {
            return refuse(Refusal::OnRequest { available });
        }
        if !self.ranking.all().iter().any(|row| search.fits_filter(row)) {
            let field = if filter.category.is_some() { "category" } else { "row" };
            return invalid(field, "must match a row of the item, as must the other filters");
        }
        refuse(Refusal::InsufficientStock { available })
    }

    /// Returns the rows that a request with this filter can get, each as its section and its number
    /// there.
    pub(super) fn matching_rows<'a>(
        &'a self,
        filter: &'a UnitFilter,
    ) -> impl Iterator<Item = (&'a Section, usize)> {
        self.rows_where(filter, UnitSearch::matches)
    }

    /// Returns the rows that fit a filter, but are on request and not named by it.
    pub(super) fn withheld_rows<'a>(
        &'a self,
        filter: &'a UnitFilter,
    ) -> impl Iterator<Item = (&'a Section, usize)> {
        self.rows_where(filter, UnitSearch::passes_over)
    }

    fn rows_where<'a>(
        &'a self,
        filter: &'a UnitFilter,
        is_wanted: impl Fn(&UnitSearch<'a>, &RankedRow) -> bool,
    ) -> impl Iterator<Item = (&'a Section, usize)> {
        let search = self.search(filter, 1);
        let rows = self.ranking.all().iter();
        rows.filter(move |row| search.as_ref().is_some_and(|search| is_wanted(search, row)))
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
        let access = RowAccess::Open;
        let search = UnitSearch { hall: self, section, row, category, access, quantity };
        let access = if self.has_on_request() { search.named_access() } else { access };
        Some(UnitSearch { access, ..search })
    }
}

impl UnitSearch<'_> {
    /// Returns the access that the most exact field of the filter gives.
    fn named_access(&self) -> RowAccess {
        let section = self.section.map(|_| UnitSearch { row: None, category: None, ..*self });
        let row = self.row.map(|_| UnitSearch { category: None, ..*self });
        let category = self.category.map(|_| UnitSearch { section: None, row: None, ..*self });
        if category.is_some_and(|it| it.least_access() != RowAccess::Open) {
            return RowAccess::ByRow;
        }
        let named = section.into_iter().chain(row);
        named.map(|it| it.least_access()).max().unwrap_or(RowAccess::Open)
    }

    /// Returns the least access among the rows that fit the filter.
    fn least_access(&self) -> RowAccess {
        let mut least = RowAccess::ByRow;
        for row in self.hall.ranking.all().iter().filter(|row| self.fits_filter(row)) {
            least = least.min(row.access);
            if least == RowAccess::Open {
                break;
            }
        }
        least
    }

    fn matches(&self, ranked: &RankedRow) -> bool {
        ranked.access <= self.access && self.fits_filter(ranked)
    }

    fn passes_over(&self, ranked: &RankedRow) -> bool {
        ranked.access > self.access && self.fits_filter(ranked)
    }

    fn fits_filter(&self, ranked: &RankedRow) -> bool {
        let number = usize::from(ranked.section);
        let row = usize::from(ranked.row);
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
        ranking.fitting(sizes, self.access).filter(move |at| self.matches(&ranking.all()[*at]))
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
            let low = run.start;
            let high = run.end - size;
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
        let mut units = Vec::new();
        let mut tier = None;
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
