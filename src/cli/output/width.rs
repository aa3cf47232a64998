//! Fits tables and text to a terminal's width. Never breaks a word, so ids can be copied whole.

use comfy_table::{ColumnConstraint, Row, Table, Width};

use super::{WIDTH_MAX, escape_controls, table};

/// A cell up to this wide stays on one line, in terminal columns.
const UNWRAPPED_MAX: usize = 24;
/// The padding of a cell, both sides together.
const PADDING: usize = 2;

/// Returns the width from `COLUMNS`, else that of the terminal on stdout; `None` for a pipe.
pub(crate) fn of_terminal() -> Option<usize> {
    let given = std::env::var("COLUMNS").ok().and_then(|text| text.parse::<u16>().ok());
    given.or_else(|| Table::new().width()).filter(|width| *width > 0).map(usize::from)
}

/// The cells of a row, without control characters.
pub(super) type TextRow = Vec<String>;

/// The widest cell and the widest word of a column.
#[derive(Debug, Clone, Copy, Default)]
struct ColumnWidth {
    cell: usize,
    word: usize,
}

impl ColumnWidth {
    fn least(self) -> usize {
        self.word.max(UNWRAPPED_MAX).min(self.cell)
    }
}

/// The widths of a table's columns, and their arrangement on a terminal.
#[derive(Debug)]
pub(super) struct TableLayout {
    columns: Vec<ColumnWidth>,
    terminal: Option<usize>,
}

impl TableLayout {
    pub(super) fn new(columns: usize, terminal: Option<usize>) -> TableLayout {
        TableLayout { columns: vec![ColumnWidth::default(); columns], terminal }
    }

    /// Widens the columns for these rows.
    pub(super) fn measure(&mut self, rows: &[TextRow]) {
        for (index, column) in self.columns.iter_mut().enumerate() {
            let cells = rows.iter().map(|row| row[index].as_str());
            column.cell = column.cell.max(widest(cells.clone()));
            column.word = column.word.max(widest(cells.flat_map(|cell| cell.split(' '))));
        }
    }

    /// Returns the columns of each table. Columns that do not fit the terminal continue in
    /// another table, which repeats the first column.
    pub(super) fn parts(&self) -> Vec<Vec<usize>> {
        let mut parts = Vec::new();
        let mut part = vec![0];
        for index in 1..self.columns.len() {
            part.push(index);
            if part.len() > 2 && self.terminal.is_some_and(|width| self.needed(&part) > width) {
                part.pop();
                parts.push(part);
                part = vec![0, index];
            }
        }
        parts.push(part);
        parts
    }

    /// Renders the columns `part` of rows that have been measured.
    pub(super) fn render(
        &self,
        part: &[usize],
        header: Option<&TextRow>,
        rows: &[TextRow],
    ) -> String {
        let cells = |row: &TextRow| Row::from(part.iter().map(|index| &row[*index]));
        let mut table = table(&[]);
        if let Some(header) = header {
            table.set_header(cells(header));
        }
        table.add_rows(rows.iter().map(cells));
        let width = self.terminal.unwrap_or(usize::MAX).min(usize::from(WIDTH_MAX));
        let mut spare = width.saturating_sub(self.needed(part));
        table.set_constraints(part.iter().map(|index| {
            let column = self.columns[*index];
            let extra = spare.min(column.cell - column.least());
            spare -= extra;
            let width = u16::try_from(column.least() + extra + PADDING).unwrap_or(u16::MAX);
            ColumnConstraint::Absolute(Width::Fixed(width))
        }));
        table.to_string()
    }

    /// Returns the least width of a table of these columns, borders included.
    fn needed(&self, part: &[usize]) -> usize {
        1 + part.iter().map(|index| self.columns[*index].least() + PADDING + 1).sum::<usize>()
    }
}

/// Measures texts as a table does: some characters take two columns.
fn widest<'a>(texts: impl Iterator<Item = &'a str>) -> usize {
    let mut ruler = Table::new();
    ruler.add_rows(texts.map(|text| [text]));
    ruler.column_max_content_widths().first().map_or(1, |width| usize::from(*width))
}

/// Renders a table. Columns that do not fit the terminal continue in another table below.
pub(crate) fn fit(mut whole: Table, terminal: Option<usize>) -> String {
    let count = whole.column_count();
    if count == 0 {
        return whole.to_string();
    }
    let text_of = |row: &Row| {
        let cells = row.cell_iter().map(|cell| escape_controls(&cell.content()));
        TextRow::from_iter(cells.chain(std::iter::repeat(String::new())).take(count))
    };
    let header = whole.header().map(text_of);
    let rows = Vec::from_iter(whole.row_iter().map(text_of));
    let mut layout = TableLayout::new(count, terminal);
    layout.measure(header.as_slice());
    layout.measure(&rows);
    let render = |part: &Vec<usize>| layout.render(part, header.as_ref(), &rows);
    Vec::from_iter(layout.parts().iter().map(render)).join("\n")
}

/// Wraps each line at spaces, and indents its continuation by `indent` columns.
pub(crate) fn wrap(text: &str, indent: usize, terminal: Option<usize>) -> String {
    let width = terminal.unwrap_or(usize::MAX);
    let mut lines = Vec::new();
    for paragraph in escape_controls(text).lines() {
        let mut line = String::new();
        for word in unbreakable(paragraph) {
            let used = line.chars().count();
            if used > indent && used + word.trim_end().chars().count() > width {
                lines.push(line.trim_end().to_owned());
                line = " ".repeat(indent);
            }
            line.push_str(word);
        }
        lines.push(line);
    }
    lines.join("\n")
}

/// Splits a line after its spaces. A command stays whole, because a shell would run each part.
fn unbreakable(line: &str) -> Vec<&str> {
    let commands = super::commands::spans(line);
    let mut parts = Vec::new();
    let mut start = 0;
    for (at, _) in line.match_indices(' ') {
        if !commands.iter().any(|command| command.contains(&at)) {
            parts.push(&line[start..=at]);
            start = at + 1;
        }
    }
    parts.extend(Some(&line[start..]).filter(|rest| !rest.is_empty()));
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "hld_0123456789abcdefghjkmnpqrstv";

    #[test]
    fn table_fits_every_width_and_keeps_ids_whole() {
        let note = "word ".repeat(40);
        let cells = ["1", ID, "node-1.eu-west.example.com:7101", "0.31 ms", &note];
        for width in 44..140 {
            let mut whole = table(&["node", "id", "http", "sync", "note"]);
            whole.add_row(cells);
            let text = fit(whole, Some(width));
            assert!(text.lines().all(|line| line.chars().count() <= width), "{width}:\n{text}");
            assert!(cells[..4].iter().all(|cell| text.contains(cell)), "{width}:\n{text}");
            assert_eq!(text.matches("word").count(), 40, "{width}:\n{text}");
        }
    }

    #[test]
    fn advised_command_is_never_wrapped() {
        let text = wrap("first run: holdfast node replace 3, and wait", 2, Some(16));
        assert_eq!(text, "first run:\n  holdfast node replace 3,\n  and wait");
    }

    #[test]
    fn pipe_gets_one_line_a_row_and_no_control_characters() {
        let mut whole = table(&[]);
        whole.add_row([ID, ID, ID, ID, "チケット", "\x1b[2J"]);
        let text = fit(whole, None);
        assert_eq!((text.lines().count(), text.matches(ID).count()), (3, 4), "{text}");
        assert!(!text.contains('\x1b'), "{text}");
    }

    #[test]
    fn text_wraps_between_words_only() {
        let text = format!("see the hold {ID} now");
        assert_eq!(wrap(&text, 2, Some(12)), format!("see the hold\n  {ID}\n  now"));
        assert_eq!(wrap(&text, 2, None), text);
    }
}
