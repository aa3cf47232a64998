//! Finds the columns of any shop's file that seem to say whether a product is for sale.
//!
//! Such a column has a telling header, or mostly telling values. This is a guess, so it changes no
//! quantity: it only leads to a finding, a note, or to a suggested `--zero-if`.

mod vocabulary;

use super::cells::excerpt;
use super::conditions::{self, comparable};
use super::families::Families;
use super::header::SheetHeader;
use super::quantity::CURRENT_PREFIX;
use super::{CsvRecord, letters};
use crate::item::findings::{FindingKind, Note};
use crate::output::format::{counted, listed};
use vocabulary::{StatusHeader, StatusMeaning};

/// The most columns that are compared in each row.
const COLUMNS_MAX: usize = 32;
/// The most different values of a status. A column with more has free text or figures.
const VALUES_MAX: usize = 24;
/// The longest header or value of a status, in bytes. A flag must repeat it in full.
const TEXT_BYTES_MAX: usize = 120;

/// The columns that look like a status, and the rows that go on sale with each value.
#[derive(Default)]
pub(super) struct StatusColumns(Vec<StatusColumn>);

struct StatusColumn {
    at: usize,
    kind: StatusHeader,
    /// Whether the header cannot have another subject.
    is_plain: bool,
    values: Vec<StatusValue>,
}

struct StatusValue {
    /// The first spelling in the file.
    text: String,
    /// The spelling that `--zero-if` compares.
    key: String,
    meaning: StatusMeaning,
    /// The number of rows with this value that put units on sale.
    rows: usize,
    first_row: usize,
}

impl StatusColumns {
    /// Examines the columns besides those in `read`. `quantity` is the header of the quantities.
    pub(super) fn of(header: &SheetHeader<'_>, read: &[usize], quantity: &str) -> StatusColumns {
        let record = &header.record;
        let candidates = (0..record.cells.len()).map(|at| {
            let name = record.cell(at);
            let is_excluded = read.contains(&at)
                || name.len() > TEXT_BYTES_MAX
                || is_of_other_location(name, quantity);
            let kind = StatusHeader::of(name).filter(|_| !is_excluded)?;
            let is_plain = kind != StatusHeader::Other && vocabulary::is_plain(name);
            Some(StatusColumn { at, kind, is_plain, values: Vec::new() })
        });
        let mut candidates = Vec::from_iter(candidates);
        let mut remaining = candidates.iter().flatten().count();
        for row in header.rows() {
            if remaining == 0 {
                break;
            }
            for candidate in candidates.iter_mut().take(row.cells.len()) {
                let is_refuted = |column: &mut StatusColumn| !column.admit(row.cell(column.at));
                remaining -= usize::from(candidate.take_if(is_refuted).is_some());
            }
        }
        let columns = candidates.into_iter().flatten().filter_map(StatusColumn::interpret);
        StatusColumns(columns.take(COLUMNS_MAX).collect())
    }

    /// Records a row that puts units on sale.
    pub(super) fn record(&mut self, row: &CsvRecord<'_>, families: &Families<'_>) {
        for column in &mut self.0 {
            let cells = families.cells(row, column.at);
            let mut positions = Vec::from_iter(cells.filter_map(|cell| column.position(cell)));
            positions.dedup();
            for at in positions {
                let value = &mut column.values[at];
                if value.rows == 0 {
                    value.first_row = row.number;
                }
                value.rows += 1;
            }
        }
    }

    /// Returns the flags for the recorded rows that are off sale beyond doubt, each after a space.
    pub(super) fn certain_flags(&self, header: &SheetHeader<'_>) -> String {
        let mut flags = String::new();
        for column in self.0.iter().filter(|column| column.is_plain) {
            for value in column.recorded(StatusMeaning::OffSale) {
                let may_be_stock = column.kind == StatusHeader::Channel && value.is_number();
                if !may_be_stock && !value.key.is_empty() {
                    flags.push(' ');
                    flags += &conditions::flag(header, column.at, &value.text);
                }
            }
        }
        flags
    }

    /// Returns a note for each column that may keep a recorded row off sale in the shop.
    pub(super) fn notes(&self, header: &SheetHeader<'_>) -> Vec<Note> {
        self.0.iter().filter_map(|column| column.note(header)).collect()
    }
}

impl StatusColumn {
    /// Remembers a cell's value. Returns whether the column can still be a status.
    fn admit(&mut self, cell: &str) -> bool {
        if cell.len() > TEXT_BYTES_MAX {
            return self.is_plain;
        }
        if cell.is_empty() || self.position(cell).is_some() {
            return true;
        }
        // The known values of a telling header matter, however many remarks stand between them.
        let is_full = self.values.len() >= VALUES_MAX;
        let value = StatusValue::new(cell);
        let is_figure = value.key.parse::<i64>().is_ok_and(|number| number > 2);
        if is_figure && self.kind != StatusHeader::State {
            return false;
        }
        if !is_full || (self.values.len() < 2 * VALUES_MAX && self.is_off_sale(&value)) {
            self.values.push(value);
        }
        !is_full || self.is_plain
    }

    fn is_off_sale(&self, value: &StatusValue) -> bool {
        self.kind.meaning(&value.key) == StatusMeaning::OffSale
    }

    /// Gives each value its meaning. Returns `None` if the values show that this is no status.
    fn interpret(mut self) -> Option<StatusColumn> {
        for value in &mut self.values {
            value.meaning = self.kind.meaning(&value.key);
        }
        let count = |meaning| self.values.iter().filter(|value| value.meaning == meaning).count();
        let unknown = count(StatusMeaning::Unknown);
        let is_all_for_sale = count(StatusMeaning::ForSale) == self.values.len();
        let has_telling_values = 2 * unknown < self.values.len();
        match self.kind {
            _ if self.values.is_empty() => return None,
            StatusHeader::Other if is_all_for_sale || !has_telling_values => return None,
            // A column of ticks leaves the other products empty.
            StatusHeader::Shown | StatusHeader::Channel if is_all_for_sale => {
                let empty = StatusValue::new("");
                self.values.push(StatusValue { meaning: StatusMeaning::OffSale, ..empty });
            }
            StatusHeader::State
            | StatusHeader::Shown
            | StatusHeader::Channel
            | StatusHeader::Stocked
            | StatusHeader::Hidden
            | StatusHeader::Other => {}
        }
        Some(self)
    }

    fn position(&self, cell: &str) -> Option<usize> {
        if cell.len() > TEXT_BYTES_MAX {
            return None;
        }
        self.values.iter().position(|value| value.text == cell).or_else(|| {
            let key = comparable(cell);
            self.values.iter().position(|value| value.key == key)
        })
    }

    fn recorded(&self, meaning: StatusMeaning) -> Vec<&StatusValue> {
        self.values.iter().filter(|value| value.meaning == meaning && value.rows > 0).collect()
    }

    fn note(&self, header: &SheetHeader<'_>) -> Option<Note> {
        let flag = |value: &&StatusValue| conditions::flag(header, self.at, &value.text);
        let off_sale = self.recorded(StatusMeaning::OffSale);
        let mut named = self.recorded(StatusMeaning::Unknown);
        // Unknown values matter if they tell products apart, and the user has not sorted them.
        let has_codes = self.is_plain
            && !matches!(self.kind, StatusHeader::Stocked | StatusHeader::Channel)
            && self.values.len() > 1
            && !header.is_tested(self.at);
        if !has_codes {
            named.clear();
        }
        let advice = if off_sale.is_empty() {
            let rarest = named.iter().min_by_key(|value| value.rows)?;
            format!("For each value that the shop does not sell, add a flag like {}", flag(rarest))
        } else {
            let flags = Vec::from_iter(off_sale.iter().map(flag)).join(" ");
            format!("To keep such rows off sale, add {flags}")
        };
        let text = format!(
            "column {} ({}) looks like a status, but units go on sale with {}. {advice}",
            letters(self.at),
            excerpt(header.record.cell(self.at)),
            listed(off_sale.iter().chain(&named).map(|value| value.describe()))
        );
        Some(Note { kind: (!off_sale.is_empty()).then_some(FindingKind::OffSale), text })
    }
}

impl StatusValue {
    fn new(cell: &str) -> StatusValue {
        StatusValue {
            text: cell.to_owned(),
            key: comparable(cell),
            meaning: StatusMeaning::Unknown,
            rows: 0,
            first_row: 0,
        }
    }

    fn is_number(&self) -> bool {
        self.key.parse::<i64>().is_ok()
    }

    fn describe(&self) -> String {
        let text = if self.text.is_empty() { "an empty cell".into() } else { excerpt(&self.text) };
        match self.rows - 1 {
            0 => format!("{text} in row {}", self.first_row),
            more => format!("{text} in row {} and {}", self.first_row, counted(more, "more row")),
        }
    }
}

/// Returns whether a header is Square's switch for another location than that of the quantities.
fn is_of_other_location(name: &str, quantity: &str) -> bool {
    let own = quantity.strip_prefix(CURRENT_PREFIX);
    let location = name.strip_prefix("Enabled").filter(|location| !location.is_empty());
    own.zip(location).is_some_and(|(own, location)| own != location)
}
