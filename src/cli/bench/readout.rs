//! The figures of a workload. Each has a key for JSON, and words and a unit for the table.

use std::time::Duration;

use serde_json::Value;

use crate::GlobalArgs;
use crate::latency::Latencies;
use crate::output::format::{grouped, millis};
use crate::output::{cell, table};

/// A report in both formats. The table omits a figure that is `null`.
#[derive(Debug, Default)]
#[must_use]
pub(super) struct Readout {
    pub(super) json: Value,
    pub(super) rows: Vec<[String; 2]>,
}

impl Readout {
    /// Begins the report of a run with its description.
    pub(super) fn of(what: &str) -> Readout {
        Readout::default().with("what", "run", what, "")
    }

    /// Adds a figure, or a list with one for each node.
    pub(super) fn with(self, key: &str, words: &str, value: impl Into<Value>, unit: &str) -> Self {
        let value = value.into();
        self.row(words, text(&value, unit)).field(key, value)
    }

    /// Adds to the JSON only.
    pub(super) fn field(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.json[key] = value.into();
        self
    }

    /// Adds to the table only.
    pub(super) fn row(mut self, words: &str, text: impl Into<Option<String>>) -> Self {
        self.rows.extend(text.into().map(|text| [words.to_owned(), text]));
        self
    }

    pub(super) fn time(self, key: &str, words: &str, time: impl Into<Option<Duration>>) -> Self {
        self.with(key, words, time.into().map(millis), " ms")
    }

    pub(super) fn latency(self, key: &str, words: &str, times: &Latencies) -> Self {
        self.field(key, times.to_json()).row(words, times.summary())
    }

    /// Nests a report under `key`, or appends it if `key` has a list. Its rows begin with `words`.
    pub(super) fn part(mut self, key: &str, words: &str, part: Readout) -> Self {
        self.rows.extend(part.rows.into_iter().map(|[own, it]| [format!("{words}: {own}"), it]));
        match self.json[key].as_array_mut() {
            Some(list) => list.push(part.json),
            None => self.json[key] = part.json,
        }
        self
    }

    pub(super) fn sync_time(self, p50: Option<Duration>) -> Self {
        self.time("fdatasync_p50_ms", "fdatasync p50 before", p50)
    }

    pub(super) fn disturbed(self, is_disturbed: bool) -> Self {
        let advice = is_disturbed.then(|| "DISTURBED the run: measure again".to_owned());
        self.field("disturbed", is_disturbed).row("other processes", advice)
    }

    pub(super) fn audited(self, looked_up: Option<u64>) -> Self {
        let text = |n| format!("the units add up; {n} acknowledged holds looked up, none missing");
        self.field("holds_looked_up", looked_up).row("audit", looked_up.map(text))
    }

    pub(super) fn print(self, global: &GlobalArgs) {
        global.console().data(&self.json, || table(&[]).add_rows(self.rows).clone());
    }
}

/// Formats a value and its unit. A number keeps at least three significant digits.
fn text(value: &Value, unit: &str) -> Option<String> {
    let text = match (value.as_f64(), value.as_array()) {
        (Some(n), _) if n >= 100.0 || n.fract() == 0.0 && n >= 0.0 => grouped(n),
        (Some(n), _) => format!("{n:.*}", (2.0 - n.abs().log10().floor()) as usize),
        (None, Some(list)) => Vec::from_iter(list.iter().filter_map(|it| text(it, ""))).join("; "),
        (None, None) => cell(value),
    };
    (!text.is_empty()).then(|| text + unit)
}
