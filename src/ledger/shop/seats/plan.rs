//! The stored plan of a section, and its limits.

use std::fmt::NumBuffer;

use serde::{Deserialize, Serialize};

use super::on_request::OnRequest;
use crate::SchemaVersion;
use crate::format::page::value;
use crate::format::page::varint::put_bytes;

pub const SECTIONS_MAX: usize = 1_024;
/// The maximum number of rows of an item. It bounds the search for the best units.
pub const ITEM_ROWS_MAX: usize = 65_536;
pub const SECTION_ROWS_MAX: usize = 256;
/// The maximum number of units of a section. Part of the page format.
pub const SECTION_UNITS_MAX: usize = 4_096;
/// The maximum size of a section's encoded rows, in bytes. The whole record fits one page.
pub const ROWS_BYTES_MAX: usize = 12 << 10;
/// The longest name of a section, row, place or category, in bytes.
pub const NAME_BYTES_MAX: usize = 32;
pub const LABEL_BYTES_MAX: usize = 128;

/// The stored state of a section. `pages.rs` has its encoding in a page.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SectionRecord {
    pub name: String,
    /// Increases with every change of this record.
    pub revision: u64,
    /// The category of the rows that name none.
    pub category: Option<String>,
    /// Whether a returned unit goes back on sale. Otherwise it is blocked.
    pub resale: bool,
    /// The output of [`RowPlan::append_to`]. Rows stay encoded in memory, at about 12 bytes each.
    pub rows: Vec<u8>,
    /// One bit per unit.
    pub blocked: Vec<u64>,
    #[serde(default)]
    pub on_request: OnRequest,
}

impl SectionRecord {
    pub(crate) fn since(&self) -> SchemaVersion {
        if self.on_request.is_empty() { SchemaVersion(5) } else { SchemaVersion(6) }
    }
}

/// Units side by side. Rows that share a name are separated by an aisle.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowPlan<'a> {
    /// Absent only in a section of one row.
    pub name: Option<&'a str>,
    #[serde(borrow)]
    pub places: RowPlaces<'a>,
    /// The offset of the best place; the middle when absent.
    pub focus: Option<u16>,
    /// Lower is better; the row's position in its section, from 1, when absent.
    pub rank: Option<u16>,
    pub category: Option<&'a str>,
    pub label: Option<&'a str>,
}

impl RowPlan<'_> {
    /// Appends the row to [`SectionRecord::rows`].
    pub fn append_to(&self, rows: &mut Vec<u8>) {
        match value::to_bytes(self) {
            Some(bytes) => put_bytes(rows, &bytes),
            // The row is too large to encode, so the section must fail its size check.
            None => rows.resize(ROWS_BYTES_MAX + 1, 0),
        }
    }
}

/// The names of a row's places, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowPlaces<'a> {
    /// From `first` up or down to `last`, both included.
    Numbers { first: u32, last: u32, step: u32 },
    /// One name per line.
    Names(&'a str),
}

impl Default for RowPlaces<'_> {
    fn default() -> Self {
        RowPlaces::Names("")
    }
}

impl RowPlaces<'_> {
    /// Returns the number of places, or `None` if the steps miss the last number.
    pub(crate) fn count(self) -> Option<usize> {
        match self {
            RowPlaces::Numbers { first, last, step } => steps(first, last, step)?.checked_add(1),
            RowPlaces::Names(names) => Some(names.split('\n').count()),
        }
    }

    /// Returns the offset of the place with this name. `07` and `+7` do not name the number 7.
    pub fn offset_of(self, name: &str) -> Option<usize> {
        match self {
            RowPlaces::Numbers { first, last, step } => {
                let number: u32 = name.parse().ok()?;
                let is_canonical = name == "0" || !name.starts_with(['0', '+']);
                let is_within = (first.min(last)..=first.max(last)).contains(&number);
                steps(first, number, step).filter(|_| is_canonical && is_within)
            }
            RowPlaces::Names(names) => names.split('\n').position(|known| known == name),
        }
    }

    /// Appends the name of the place at `offset`, which must be within the row.
    pub fn write_name(self, offset: usize, out: &mut String) {
        match self {
            RowPlaces::Numbers { first, last, step } => {
                let distance = offset as u32 * step;
                let number = if first <= last { first + distance } else { first - distance };
                out.push_str(number.format_into(&mut NumBuffer::new()));
            }
            RowPlaces::Names(names) => out.extend(names.split('\n').nth(offset)),
        }
    }

    pub fn names(self) -> Vec<String> {
        if let RowPlaces::Names(names) = self {
            return names.split('\n').map(str::to_owned).collect();
        }
        let mut names = vec![String::new(); self.count().unwrap_or(0)];
        names.iter_mut().enumerate().for_each(|(offset, name)| self.write_name(offset, name));
        names
    }
}

/// Returns the number of steps between two numbers, if it is whole.
fn steps(from: u32, to: u32, step: u32) -> Option<usize> {
    let distance = from.abs_diff(to);
    (distance.checked_rem(step)? == 0).then(|| (distance / step) as usize)
}
