//! The output of all verbs: JSON or tables on stdout, messages on stderr.
//!
//! A closed pipe never causes a panic. Any other failure of stdout ends in an exit code.

pub(super) mod advice;
pub(super) mod commands;
pub(super) mod format;
pub(super) mod listing;
pub(super) mod long_table;
pub(super) mod progress;
pub(super) mod prompt;
pub(super) mod spool;
pub(super) mod stderr;
pub(super) mod stdout;
pub(super) mod width;

use std::io::{IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use comfy_table::{ContentArrangement, Table, presets};
use encoding_rs::Encoding;
use holdfast_client::api::SchemaRange;
use serde_json::{Value, json};

use super::CliError;

/// Whether stdout has been written to. A failure after data adds no second JSON object.
static HAS_PRINTED: AtomicBool = AtomicBool::new(false);
/// The first failure of stdout, such as a full disk.
static LOST_OUTPUT: OnceLock<std::io::Error> = OnceLock::new();

/// Long cells wrap between words to keep a table this narrow, in columns.
const WIDTH_MAX: u16 = 118;

/// Fields that tables show first, in this order. Other fields keep their order.
const FIRST: [&str; 32] = [
    "id",
    "item",
    "cluster_id",
    "adds up",
    "broken",
    "state",
    "paused_reason",
    "quantity",
    "sold",
    "shipped",
    "came_back",
    "buyer",
    "total",
    "available",
    "held",
    "on_hand",
    "allowance",
    "short",
    "written_off",
    "in_transit",
    "limit_per_buyer",
    "reference",
    "replaces",
    "replaced_by",
    "region",
    "placed_at",
    "expires_at",
    "expires_in_ms",
    "extends_left",
    "revision",
    "hold",
    "sale",
];

/// Prints data and messages in the selected format.
#[derive(Debug, Clone, Copy)]
pub(super) struct Console {
    json: bool,
    /// The encoding of the CSV files that the user gives.
    encoding: &'static Encoding,
}

impl Console {
    pub(super) fn new(json: bool) -> Console {
        Console { json, encoding: encoding_rs::UTF_8 }
    }

    pub(super) fn reading(self, encoding: &'static Encoding) -> Console {
        Console { encoding, ..self }
    }

    pub(super) fn encoding(self) -> &'static Encoding {
        self.encoding
    }

    pub(super) fn is_json(self) -> bool {
        self.json
    }

    /// Prints `value` as one line of JSON with `--json`, and the table otherwise.
    pub(super) fn data(self, value: &Value, table: impl FnOnce() -> Table) {
        self.report(value, || width::fit(table(), width::of_terminal()));
    }

    /// Prints one object: as JSON, or as a table of its fields.
    pub(super) fn object(self, value: &Value) {
        self.data(value, || members(value));
    }

    /// Prints `value` as JSON with `--json`, and the text otherwise.
    pub(super) fn report(self, value: &Value, text: impl FnOnce() -> String) {
        self.line(&if self.json { value.to_string() } else { text() });
    }

    /// Prints a table, fitted to the terminal.
    pub(super) fn table(self, table: Table) {
        self.line(&width::fit(table, width::of_terminal()));
    }

    /// Prints text on stdout, in either format.
    pub(super) fn line(self, text: &str) {
        HAS_PRINTED.store(true, Ordering::Relaxed);
        note_written(writeln!(std::io::stdout().lock(), "{text}"));
    }

    /// Prints text on stdout, which [`Console::line`] later ends.
    pub(super) fn part_of_line(self, text: &str) {
        HAS_PRINTED.store(true, Ordering::Relaxed);
        note_written(write!(std::io::stdout().lock(), "{text}"));
    }

    /// Prints a message on stderr, and completes the commands that it advises.
    pub(super) fn message(self, message: &str) {
        let message = commands::complete(message);
        stderr::write_line(format!("{message}\n").into_bytes());
    }

    /// Reports a failure on stderr and, with `--json`, on stdout.
    pub(super) fn failure(self, failure: &CliError) {
        self.message(&format!("holdfast: {failure}"));
        self.failure_json(failure);
    }

    /// With `--json`, prints a failure on stdout unless data was already printed.
    pub(super) fn failure_json(self, failure: &CliError) {
        if self.json && !HAS_PRINTED.load(Ordering::Relaxed) {
            self.line(&as_json(failure).to_string());
        }
    }
}

/// Remembers a failed write to stdout for [`check_written`].
pub(super) fn note_written(written: std::io::Result<()>) {
    if let Err(error) = written {
        LOST_OUTPUT.get_or_init(|| error);
    }
}

/// Returns the first failure of stdout, including a closed pipe.
pub(super) fn lost_output() -> Option<&'static std::io::Error> {
    LOST_OUTPUT.get()
}

/// Fails if output was lost. A closed pipe (`| head`) is not an error.
pub(super) fn check_written() -> Result<(), CliError> {
    match lost_output().filter(|error| error.kind() != std::io::ErrorKind::BrokenPipe) {
        None => Ok(()),
        Some(error) => Err(CliError::Attention(format!(
            "the command is done, but its output is lost or incomplete: stdout: {error}"
        ))),
    }
}

/// Returns a failure as JSON: `error`, `exit_code`, and `problem` if the cluster refused.
fn as_json(failure: &CliError) -> Value {
    let mut value = json!({ "error": failure.to_string(), "exit_code": failure.exit_code() });
    if let CliError::Refused(problem) = failure {
        value["problem"] = json!(problem.members);
    }
    value
}

/// Returns whether stderr is a terminal.
pub(super) fn is_interactive() -> bool {
    std::io::stderr().is_terminal()
}

/// Escapes control characters other than line ends, so that a terminal shows them as text.
pub(super) fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && character != '\n' {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Creates an empty table in the common style.
pub(super) fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_BORDERS_ONLY);
    table.set_content_arrangement(ContentArrangement::Dynamic).set_width(WIDTH_MAX);
    if !header.is_empty() {
        table.set_header(header.to_vec());
    }
    table
}

/// Formats the schema versions that a node reads; empty if the node does not report them.
pub(super) fn schema_range(range: Option<SchemaRange>) -> String {
    range.map(|SchemaRange { oldest, newest }| format!("{oldest}-{newest}")).unwrap_or_default()
}

/// Tabulates an object as names and values. Nested fields appear as `outer.inner`, and fields of
/// objects in lists as `outer.0.inner`.
pub(super) fn members(value: &Value) -> Table {
    let mut table = table(&[]);
    rows_of(&mut table, "", value);
    table
}

fn rows_of(table: &mut Table, prefix: &str, value: &Value) {
    let nested =
        |name: &str| if prefix.is_empty() { name.to_owned() } else { format!("{prefix}.{name}") };
    if let Some(object) = value.as_object().filter(|all| prefix.is_empty() || !all.is_empty()) {
        let rank = |name: &str| FIRST.iter().position(|key| *key == name).unwrap_or(FIRST.len());
        let mut sorted: Vec<(&String, &Value)> = object.iter().collect();
        sorted.sort_by_key(|(name, _)| rank(name));
        for (name, member) in sorted {
            rows_of(table, &nested(name), member);
        }
    } else if let Some(list) = value.as_array().filter(|list| list.iter().any(Value::is_object)) {
        for (index, entry) in list.iter().enumerate() {
            rows_of(table, &nested(&index.to_string()), entry);
        }
    } else {
        table.add_row([prefix, &cell(value)]);
    }
}

/// Tabulates objects, one per row. A column named `outer.inner` selects a nested field.
pub(super) fn rows(list: &[Value], columns: &[&str]) -> Table {
    let mut table = table(columns);
    for row in list {
        table.add_row(columns.iter().map(|column| {
            let path = format!("/{}", column.replace('.', "/"));
            row.pointer(&path).map_or_default(cell)
        }));
    }
    table
}

/// Returns the optional columns that at least one row has.
pub(super) fn present<'a>(list: &[Value], columns: &[&'a str]) -> Vec<&'a str> {
    let is_present = |column: &&str| list.iter().any(|row| !row[*column].is_null());
    columns.iter().copied().filter(is_present).collect()
}

/// Returns `value` if it is a list, or else its first field that is a list.
pub(super) fn list_in(value: &Value) -> &[Value] {
    let inner = value.as_array().or_else(|| value.as_object()?.values().find_map(Value::as_array));
    inner.map_or_default(Vec::as_slice)
}

/// Formats a value for a table: strings without quotes, `null` as nothing.
pub(super) fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(list) => list.iter().map(cell).collect::<Vec<_>>().join(", "),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_object_becomes_one_row_a_leaf() {
        let text = members(&json!({"a": {"b": 1, "c": null}, "d": [1, "x"]})).to_string();
        for expected in ["a.b", "a.c", "1, x"] {
            assert!(text.contains(expected), "{expected} in\n{text}");
        }
    }

    #[test]
    fn key_fields_come_first_and_width_is_bounded() {
        let hold = json!({"buyer": "ann", "expires_at": "t", "id": "h1", "item": "x",
            "long": "w ".repeat(200), "list": [{"held": 1}, {"held": 2}]});
        let text = members(&hold).to_string();
        let at = |message: &str| text.find(message).expect("it is there");
        assert!(at("h1") < at("ann") && at("ann") < at("long"), "{text}");
        assert!(text.contains("list.1.held"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= usize::from(WIDTH_MAX)), "{text}");
    }

    #[test]
    fn every_failure_has_one_shape_for_programs() {
        let problem = holdfast_client::Problem::from_members(409, serde_json::Map::new(), None);
        for (failure, code) in [
            (CliError::Refused(problem), 1),
            (CliError::Broken("b".into()), 1),
            (CliError::Usage("u".into()), 2),
            (CliError::Unavailable("n".into()), 3),
        ] {
            let value = as_json(&failure);
            assert_eq!(value["exit_code"], code);
            assert!(value["error"].is_string(), "{value}");
            assert_eq!(value.get("problem").is_some(), matches!(failure, CliError::Refused(_)));
        }
    }

    #[test]
    fn a_column_that_a_row_lacks_is_empty() {
        let list = [json!({"id": "h1", "stock": {"held": 3}}), json!({"id": "h2"})];
        let text = rows(&list, &["id", "stock.held"]).to_string();
        assert!(text.contains("h2") && text.contains('3'), "{text}");
    }
}
