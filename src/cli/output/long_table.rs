//! Prints a table of any length in constant memory, exactly as [`super::width::fit`] would.
//!
//! The rows wait in a spool. One pass measures the columns, and another renders a few rows at a
//! time, without the borders between those pieces.

use std::io;

use super::escape_controls;
use super::spool::Spool;
use super::width::{TableLayout, TextRow};

/// The rows that are in memory together.
const PIECE_ROWS: usize = 256;

/// The rows of a table whose columns are chosen at the end.
#[derive(Debug, Default)]
pub(crate) struct LongTable {
    rows: Spool,
}

impl LongTable {
    pub(crate) fn push(&mut self, row: &[String]) -> io::Result<()> {
        self.rows.push(&serde_json::to_string(row)?)
    }

    /// Passes the text to `print`, in whole lines without the last line end. The table leaves out
    /// each column that has no name in `header`.
    pub(crate) fn render(
        mut self,
        header: &[Option<&str>],
        terminal: Option<usize>,
        mut print: impl FnMut(&str),
    ) -> io::Result<()> {
        let names: TextRow = header.iter().flatten().map(|name| (*name).to_owned()).collect();
        let mut layout = TableLayout::new(names.len(), terminal);
        layout.measure(std::slice::from_ref(&names));
        self.for_each_piece(header, |rows| layout.measure(rows))?;
        for part in layout.parts() {
            let empty = layout.render(&part, Some(&names), &[]);
            let (head, bottom) = empty.rsplit_once('\n').expect("a table has borders");
            print(head);
            self.for_each_piece(header, |rows| {
                print(without_borders(&layout.render(&part, None, rows)));
            })?;
            print(bottom);
        }
        Ok(())
    }

    fn for_each_piece(
        &mut self,
        header: &[Option<&str>],
        mut visit: impl FnMut(&[TextRow]),
    ) -> io::Result<()> {
        let mut lines = self.rows.lines()?.peekable();
        while lines.peek().is_some() {
            let rows = lines.by_ref().take(PIECE_ROWS).map(|line| shown_cells(&line?, header));
            visit(&rows.collect::<io::Result<Vec<_>>>()?);
        }
        Ok(())
    }
}

fn shown_cells(line: &str, header: &[Option<&str>]) -> io::Result<TextRow> {
    let cells: TextRow = serde_json::from_str(line)?;
    let shown = cells.iter().zip(header).filter(|(_, name)| name.is_some());
    Ok(shown.map(|(cell, _)| escape_controls(cell)).collect())
}

/// Drops the first and the last line of a table that has rows.
fn without_borders(table: &str) -> &str {
    let (_, rest) = table.split_once('\n').expect("a table has a top border");
    let (rows, _) = rest.rsplit_once('\n').expect("a table has a bottom border");
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::{table, width};

    #[test]
    fn long_table_looks_like_one_that_is_rendered_whole() {
        let name = |number: usize| match number {
            300 => "a name of many words, ".repeat(6),
            400 => "チケット\x1b".to_owned(),
            500 => "x".repeat(40),
            _ => format!("sku-{number}"),
        };
        for terminal in [None, Some(50), Some(80)] {
            let mut whole = table(&["item", "written off", "total"]);
            let mut long = LongTable::default();
            for number in 0..2 * PIECE_ROWS + 1 {
                let total = number.pow(3).to_string();
                whole.add_row([name(number), number.to_string(), total.clone()]);
                let row = [name(number), number.to_string(), "hidden".to_owned(), total];
                long.push(&row).expect("a row");
            }
            let header = [Some("item"), Some("written off"), None, Some("total")];
            let mut pieces = Vec::new();
            long.render(&header, terminal, |it| pieces.push(it.to_owned())).expect("the text");
            assert_eq!(pieces.join("\n"), width::fit(whole, terminal), "{terminal:?}");
        }
    }
}
