//! Decides whether `19.000` is 19 or 19000: by the other cells of its column, or by a flag.
//!
//! A cell that has the same value in every locale is never read differently.

use clap::ValueEnum;

use super::cells::{excerpt, is_digits, is_first_group, is_group};
use super::{CsvRecord, letters};

/// The mark between a number's whole part and its decimals.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum DecimalMark {
    #[value(alias = ".")]
    Point,
    #[value(alias = ",")]
    Comma,
}

const MARKS: [DecimalMark; 2] = [DecimalMark::Point, DecimalMark::Comma];

impl DecimalMark {
    fn sign(self) -> char {
        match self {
            DecimalMark::Point => '.',
            DecimalMark::Comma => ',',
        }
    }

    fn name(self) -> &'static str {
        match self {
            DecimalMark::Point => "point",
            DecimalMark::Comma => "comma",
        }
    }

    fn other(self) -> DecimalMark {
        match self {
            DecimalMark::Point => DecimalMark::Comma,
            DecimalMark::Comma => DecimalMark::Point,
        }
    }

    /// Returns the mark of a cell such as `19.000`, which may also separate thousands.
    pub(super) fn in_doubt(cell: &str) -> Option<DecimalMark> {
        MARKS.into_iter().find(|mark| {
            let parts = unsigned(cell).split_once(mark.sign());
            parts.is_some_and(|(before, after)| is_first_group(before) && is_group(after))
        })
    }

    /// Returns the decimal mark that a cell proves, as `0.000`, `12,5` and `1.500.000` do.
    fn proved_by(cell: &str) -> Option<DecimalMark> {
        let text = unsigned(cell);
        MARKS.into_iter().find(|mark| {
            let (whole, decimals) = text.split_once(mark.sign()).unzip();
            let mut groups = whole.unwrap_or(text).split(mark.other().sign());
            let first = groups.next().unwrap_or_default();
            let count = groups.clone().count();
            let is_grouped = is_first_group(first) && groups.all(is_group);
            match decimals {
                Some(digits) => is_digits(digits) && (is_grouped || count == 0 && is_digits(first)),
                None => is_grouped && count > 1,
            }
        })
    }
}

fn unsigned(cell: &str) -> &str {
    cell.trim_matches('\'').trim_start_matches(['+', '-', '−'])
}

/// The spellings in one column. Each array has a place for each [`DecimalMark`].
#[derive(Default)]
pub(super) struct ColumnSpelling {
    /// The first cell that proves the mark, with its row.
    proofs: [Option<String>; 2],
    /// The first cell in doubt that has the mark.
    doubts: [Option<String>; 2],
}

impl ColumnSpelling {
    /// Examines the first `width` columns in one pass.
    pub(super) fn of_columns<'a>(
        width: usize,
        rows: impl Iterator<Item = CsvRecord<'a>>,
    ) -> Vec<ColumnSpelling> {
        let mut columns: Vec<_> = (0..width).map(|_| ColumnSpelling::default()).collect();
        for row in rows {
            for (at, column) in columns.iter_mut().enumerate().take(row.cells.len()) {
                let cell = row.cell(at);
                let doubt = DecimalMark::in_doubt(cell);
                let proof = DecimalMark::proved_by(cell);
                let example = match (doubt, proof) {
                    (Some(mark), _) => &mut column.doubts[mark as usize],
                    (None, Some(mark)) => &mut column.proofs[mark as usize],
                    (None, None) => continue,
                };
                example.get_or_insert_with(|| format!("{} in row {}", excerpt(cell), row.number));
            }
        }
        columns
    }

    /// Returns the column's decimal mark and its proof. A column that mixes spellings has none.
    fn decision(&self) -> Option<(DecimalMark, &str)> {
        match (&self.proofs, &self.doubts) {
            (_, [Some(_), Some(_)]) | ([Some(_), Some(_)] | [None, None], _) => None,
            ([Some(proof), None], _) => Some((DecimalMark::Point, proof)),
            ([None, Some(proof)], _) => Some((DecimalMark::Comma, proof)),
        }
    }

    /// Respells a cell whose `mark` is in doubt. An error is a sentence without its subject.
    pub(super) fn settle(
        &self,
        cell: &str,
        mark: DecimalMark,
        flag: Option<DecimalMark>,
    ) -> Result<String, String> {
        let cell = cell.trim_matches('\'');
        let sign = mark.sign();
        let decimal_mark = match (flag, self.decision()) {
            (Some(flag), Some((proved, proof))) if flag != proved => {
                return Err(format!(
                    "is ambiguous: --decimal-mark says {}, but {proof} has a decimal {}. Leave \
                     the flag out, or correct that cell",
                    flag.name(),
                    proved.name()
                ));
            }
            (Some(settled), _) | (None, Some((settled, _))) => settled,
            (None, None) => {
                return Err(format!(
                    "is ambiguous, and its column does not settle it. Add --decimal-mark {} if it \
                     is {}, or --decimal-mark {} if `{sign}` separates thousands",
                    mark.name(),
                    cell.trim_end_matches('0').trim_end_matches(sign),
                    mark.other().name()
                ));
            }
        };
        // Four decimals are no group of thousands.
        Ok(if decimal_mark == mark { format!("{cell}0") } else { cell.replace(sign, "") })
    }

    /// Returns a note if the column, at position `at`, has decided for the larger reading.
    pub(super) fn note(&self, at: usize) -> Option<String> {
        let (mark, proof) = self.decision()?;
        let doubt = self.doubts[mark.other() as usize].as_ref()?;
        Some(format!(
            "column {}: `{}` separates thousands in cells such as {doubt}, because {proof} shows \
             that the decimal mark is a {}",
            letters(at),
            mark.other().sign(),
            mark.name()
        ))
    }
}
