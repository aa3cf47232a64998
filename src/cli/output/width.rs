//! Fits tables and text to a terminal's width. Never breaks a word, so ids can be copied whole.

use comfy_table::{ColumnConstraint, Table, Width};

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

/// One column of a table, its header first.
struct TextColumn {
    cells: Vec<String>,
    width_min: usize,
    width_max: usize,
}

impl TextColumn {
    fn of(whole: &Table, index: usize) -> TextColumn {
        let rows = whole.header().into_iter().chain(whole.row_iter());
        let cells =
            rows.map(|row| row.cell_iter().nth(index).map(|cell| escape_controls(&cell.content())));
        let cells: Vec<String> = cells.map(Option::unwrap_or_default).collect();
        let width_max = widest(cells.iter().map(String::as_str));
        let word = widest(cells.iter().flat_map(|cell| cell.split(' ')));
        TextColumn { cells, width_min: word.max(UNWRAPPED_MAX).min(width_max), width_max }
    }
}

/// Measures texts as a table does: some characters take two columns.
fn widest<'a>(texts: impl Iterator<Item = &'a str>) -> usize {
    let mut ruler = Table::new();
    ruler.add_rows(texts.map(|text| [text]));
    ruler.column_max_content_widths().first().map_or(1, |width| usize::from(*width))
}

/// Returns the least width of a table of these columns, borders included.
fn needed(columns: &[&TextColumn]) -> usize {
    1 + columns.iter().map(|column| column.width_min + PADDING + 1).sum::<usize>()
}

/// Renders a table. Columns that do not fit the terminal continue in another table below, which
/// repeats the first column.
pub(crate) fn fit(mut whole: Table, terminal: Option<usize>) -> String {
    let count = whole.column_count();
    let columns: Vec<TextColumn> = (0..count).map(|index| TextColumn::of(&whole, index)).collect();
    let Some((key, rest)) = columns.split_first() else { return whole.to_string() };
    let width = terminal.unwrap_or(usize::MAX).min(usize::from(WIDTH_MAX));
    let has_header = whole.header().is_some();
    let (mut parts, mut part) = (Vec::new(), vec![key]);
    for column in rest {
        part.push(column);
        if part.len() > 2 && terminal.is_some_and(|terminal| needed(&part) > terminal) {
            part.pop();
            parts.push(render(&part, has_header, width));
            part = vec![key, column];
        }
    }
    parts.push(render(&part, has_header, width));
    parts.join("\n")
}

fn render(columns: &[&TextColumn], has_header: bool, width: usize) -> String {
    let mut table = table(&[]);
    for row in 0..columns[0].cells.len() {
        let cells = columns.iter().map(|column| &column.cells[row]);
        if has_header && row == 0 {
            table.set_header(cells);
        } else {
            table.add_row(cells);
        }
    }
    let mut spare = width.saturating_sub(needed(columns));
    table.set_constraints(columns.iter().map(|column| {
        let extra = spare.min(column.width_max - column.width_min);
        spare -= extra;
        let width = u16::try_from(column.width_min + extra + PADDING).unwrap_or(u16::MAX);
        ColumnConstraint::Absolute(Width::Fixed(width))
    }));
    table.to_string()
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
    let (mut parts, mut start) = (Vec::new(), 0);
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
