//! Formats the ladder's results as a line, a table, Markdown and JSON.

use std::path::Path;
use std::time::Duration;

use comfy_table::{ContentArrangement, Table};
use serde_json::{Value, json};

use crate::bugs::Bug;

/// The test that caught a fault.
#[derive(Debug)]
pub(crate) struct Catch {
    pub(crate) rung: u8,
    pub(crate) suite: &'static str,
    pub(crate) test: String,
    pub(crate) why: String,
    /// The time from the start of the run to the failure.
    pub(crate) after: Duration,
    /// Whether the same test failed again; `None` if it cannot be run alone.
    pub(crate) again: Option<bool>,
}

/// The result for one fault.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) fault: Bug,
    pub(crate) catch: Option<Catch>,
    /// The time spent on this fault, including builds and baselines.
    pub(crate) took: Duration,
}

fn seconds(time: Duration) -> String {
    format!("{:.1}", time.as_secs_f64())
}

const HEADER: [&str; 4] = ["fault", "rung", "test", "seconds"];

/// Returns a row's cells, with `quote` around names.
fn cells(row: &Row, quote: &str) -> [String; 4] {
    let fault = format!("{quote}{}{quote}", row.fault);
    let Some(catch) = &row.catch else {
        return [fault, "-".to_owned(), "NOT CAUGHT".to_owned(), seconds(row.took)];
    };
    let function = catch.test.rsplit("::").next().unwrap_or_default();
    let test = format!("{} {quote}{function}{quote}", catch.suite);
    [fault, catch.rung.to_string(), test, seconds(catch.after)]
}

/// Formats a fault's progress line, with the start of the failure's message.
pub(crate) fn line(row: &Row) -> String {
    let [fault, rung, _, seconds] = cells(row, "");
    let why = row.catch.as_ref().map_or("NOT CAUGHT", |catch| &catch.why);
    format!("{fault:22} rung {rung} {seconds:>6} s  {}", short(why, 120))
}

pub(crate) fn table(rows: &[Row]) -> Table {
    let mut table = Table::new();
    table.set_content_arrangement(ContentArrangement::Dynamic);
    table.set_header(HEADER).add_rows(rows.iter().map(|row| cells(row, "")));
    table
}

pub(crate) fn markdown(rows: &[Row]) -> String {
    let mut text = format!("| {} |\n|---|---|---|---|\n", HEADER.join(" | "));
    text.extend(rows.iter().map(|row| format!("| {} |\n", cells(row, "`").join(" | "))));
    text
}

pub(crate) fn json(rows: &[Row], broken: &[(String, String)]) -> Value {
    let one = |row: &Row| {
        let catch = row.catch.as_ref().map(|catch| {
            json!({
                "rung": catch.rung, "suite": catch.suite, "test": catch.test, "why": catch.why,
                "after_s": catch.after.as_secs_f64(), "again": catch.again,
            })
        });
        json!({
            "fault": row.fault.name, "rule": row.fault.rule, "caught": catch,
            "took_s": row.took.as_secs_f64(),
        })
    };
    let faults: Vec<Value> = rows.iter().map(one).collect();
    json!({ "faults": faults, "fail_without_a_fault": broken })
}

/// Writes the report so far.
pub(crate) fn write(path: &Path, rows: &[Row], broken: &[(String, String)]) -> Result<(), String> {
    let text = format!("{:#}\n", json(rows, broken));
    std::fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}

fn short(message: &str, most: usize) -> String {
    let cut = message.chars().take(most).collect::<String>();
    if cut.len() < message.len() { format!("{cut}…") } else { cut }
}
