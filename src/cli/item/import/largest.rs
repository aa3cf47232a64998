//! Keeps the largest changes of stock in a dry run, among which a wrong figure stands out.

use std::cmp::Reverse;

use serde::Serialize;

use crate::output::{Console, escape_controls};

/// The number of changes that are kept.
const CHANGES_MAX: usize = 5;

/// The changes by falling size, and then by row.
#[derive(Default, Serialize)]
pub(super) struct LargestChanges<'a>(Vec<StockChange<'a>>);

#[derive(Serialize)]
struct StockChange<'a> {
    row: usize,
    item: &'a str,
    field: &'static str,
    from: i64,
    to: i64,
}

impl<'a> LargestChanges<'a> {
    pub(super) fn add(
        &mut self,
        row: usize,
        item: &'a str,
        field: &'static str,
        units: (i64, i64),
    ) {
        let (from, to) = units;
        if from != to {
            self.0.push(StockChange { row, item, field, from, to });
            self.0.sort_by_key(|change| (Reverse(change.to.abs_diff(change.from)), change.row));
            self.0.truncate(CHANGES_MAX);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn print(&self, console: Console) {
        if !self.is_empty() {
            console.message("largest changes:");
        }
        for StockChange { row, item, field, from, to } in &self.0 {
            let change = to.saturating_sub(*from);
            let line = format!("  {change:+} in row {row}: {item:?} {field} {from} -> {to}");
            console.message(&escape_controls(&line));
        }
    }
}
