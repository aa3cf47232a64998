//! Sections and rows on request, which the search for the best units takes only if it names them.
//!
//! `best.rs` decides what a request names. The marks belong to schema version 6; without any, the
//! search gives the results of version 5.

use serde::{Deserialize, Serialize};

use super::{Hall, Section};

/// The marks of one section.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnRequest {
    pub section: bool,
    /// The numbers of the rows that have a mark of their own, from 0, ascending.
    pub rows: Vec<u8>,
}

/// How exactly a request must name a row in order to get its units, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowAccess {
    Open,
    /// Only the row's section has a mark.
    BySection,
    /// The row has a mark of its own.
    ByRow,
}

impl OnRequest {
    pub fn is_empty(&self) -> bool {
        !self.section && self.rows.is_empty()
    }

    pub fn access(&self, row: usize) -> RowAccess {
        if u8::try_from(row).is_ok_and(|row| self.rows.binary_search(&row).is_ok()) {
            RowAccess::ByRow
        } else if self.section {
            RowAccess::BySection
        } else {
            RowAccess::Open
        }
    }

    /// Returns whether the marks are in order and fit a section of so many rows.
    pub(super) fn is_valid(&self, rows: usize) -> bool {
        self.rows.is_sorted_by(|a, b| a < b)
            && self.rows.last().is_none_or(|last| usize::from(*last) < rows)
    }
}

impl Section {
    pub(super) fn access(&self, row: usize) -> RowAccess {
        self.record.on_request.access(row)
    }

    /// Takes over the marks of an earlier plan of the same units. Aisles may have moved, so a row
    /// gets a mark if any of its units had one.
    pub(crate) fn keep_on_request(&mut self, old: &Section) {
        let had_mark = |row: &usize| {
            self.positions(*row).any(|at| old.access(old.row_at(at)) == RowAccess::ByRow)
        };
        let rows = (0..self.rows().len()).filter(had_mark).map(|row| row as u8).collect();
        self.record.on_request = OnRequest { section: old.record.on_request.section, rows };
    }

    pub(super) fn free_on_request(&self) -> u64 {
        let rows = (0..self.rows().len()).filter(|row| self.access(*row) != RowAccess::Open);
        rows.flat_map(|row| self.free_runs(row)).map(|run| run.len() as u64).sum()
    }
}

impl Hall {
    pub(super) fn has_on_request(&self) -> bool {
        self.ranking.has_on_request()
    }

    /// Counts the free units that are on request. Returns `None` if no row is on request.
    pub(crate) fn free_on_request(&self) -> Option<u64> {
        self.has_on_request().then_some(self.free_on_request)
    }
}
