//! The flag `--zero-if`, with which a user names the rows of products that are not for sale.

use super::cells::{self, excerpt};
use super::families::Families;
use super::header::SheetHeader;
use super::{CsvRecord, SheetError, is_named, shell_word};

/// The most columns that are tested in each row, counting one for each value.
const CONDITIONS_MAX: usize = 256;

/// Finds the columns of each `HEADER=VALUE`. Both parts may contain `=`.
pub(super) fn bind(header: &mut SheetHeader<'_>, flags: &[String]) -> Result<(), SheetError> {
    for flag in flags {
        let splits = flag.match_indices('=').map(|(at, _)| (&flag[..at], &flag[at + 1..]));
        let mut found = splits.map(|(name, value)| (positions(&header.record, name), value));
        let mistake = match found.find(|(columns, _)| !columns.is_empty()) {
            None if flag.contains('=') => "names no column of the header".to_owned(),
            None => "must be HEADER=VALUE, as in Online=no".to_owned(),
            Some((columns, _)) if header.conditions.len() + columns.len() > CONDITIONS_MAX => {
                format!("is too much: {CONDITIONS_MAX} values can be tested at most")
            }
            Some((columns, value)) => {
                header.conditions.extend(columns.into_iter().map(|at| (at, comparable(value))));
                continue;
            }
        };
        let message = format!("--zero-if {} {mistake}", excerpt(flag));
        return Err(SheetError::new(Some(header.record.number), message));
    }
    Ok(())
}

/// Returns whether a row, or the product whose variant it is, has the value of some flag.
pub(super) fn is_met(
    header: &SheetHeader<'_>,
    families: &Families<'_>,
    row: &CsvRecord<'_>,
) -> bool {
    let mut conditions = header.conditions.iter();
    conditions.any(|(at, value)| families.cells(row, *at).any(|cell| comparable(cell) == *value))
}

/// Returns a note for each flag that changes no row.
pub(super) fn notes_on_idle(header: &SheetHeader<'_>, has_quantities: bool) -> Vec<String> {
    if header.conditions.is_empty() {
        return Vec::new();
    }
    if !has_quantities {
        return vec!["--zero-if has no effect: no quantity is read".to_owned()];
    }
    let mut idle = Vec::from_iter(&header.conditions);
    for row in header.rows() {
        idle.retain(|(at, value)| comparable(row.cell(*at)) != *value);
        if idle.is_empty() {
            break;
        }
    }
    let note = |(at, value): &(usize, String)| {
        let name = excerpt(header.record.cell(*at));
        format!("--zero-if has no effect: no row has {} under {name}", excerpt(value))
    };
    idle.into_iter().map(note).collect()
}

/// Returns the flag for a value in the column at `at`, ready for a shell.
pub(super) fn flag(header: &SheetHeader<'_>, at: usize, value: &str) -> String {
    let name = printable(header.record.cell(at));
    let value = printable(value);
    let [name, value] =
        [name, value].map(|text| if text.is_empty() { text } else { shell_word(&text) });
    format!("--zero-if {name}={value}")
}

/// Returns a value without the differences of letter case, spacing and the spelling of a number.
pub(super) fn comparable(cell: &str) -> String {
    // A spreadsheet may have saved the flag 0 as `0.0`.
    cells::signed(cell).map_or_else(|_| printable(cell).to_lowercase(), |it| it.to_string())
}

/// Returns a text on one line and without control characters, which nobody could paste.
fn printable(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}

fn positions(header: &CsvRecord<'_>, name: &str) -> Vec<usize> {
    let all = 0..header.cells.len();
    all.filter(|at| is_named(&printable(header.cell(*at)), name)).collect()
}
