//! Exports a history for Porcupine. `docs/internals/outside-checkers.md` describes the format.
//!
//! The export pairs and groups events. It uses neither the suite's model nor log positions, and
//! draws no conclusion about unknown outcomes.

use std::collections::BTreeSet;
use std::io::Write;

use serde_json::{Value as Json, json};

use crate::check::index::HistoryIndex;
use crate::history::{History, Op};

/// Writes one line per item of one bucket whose holds do not expire. Returns a summary for people.
///
/// # Errors
///
/// Fails if `out` does.
pub(crate) fn porcupine(history: &History, mut out: impl Write) -> std::io::Result<String> {
    let indexed = HistoryIndex::read(history);
    let end = history.events.last().map_or(0, |event| event.time.saturating_add(1));
    let mut exported = 0;
    for (name, item) in &indexed.items {
        if !item.is_one_counter() || item.timed || item.ops.is_empty() {
            continue;
        }
        let ops = item.ops.iter().map(|at| indexed.ops[*at]).filter(|op| !op.is_local());
        let operations: Vec<Json> = ops.map(|op| operation(op, end)).collect();
        let line =
            json!({"item": name, "total": item.total, "limit": item.limit, "ops": operations});
        writeln!(out, "{line}")?;
        exported += 1;
    }
    out.flush()?;
    let names: BTreeSet<_> = indexed.ops.iter().flat_map(|op| &op.input().item).collect();
    let omitted = names.len() - exported;
    Ok(format!("exported {exported} items; omitted {omitted} (unused, or not one plain counter)"))
}

/// Converts one operation. An unknown outcome has no output and returns at `end`.
fn operation(op: Op<'_>, end: u64) -> Json {
    let mut input = json!(op.input());
    input["f"] = json!(op.f());
    let mut output = json!(op.output());
    if let Some(error) = op.refusal() {
        output["error"] = json!(error);
    }
    json!({
        "client_id": op.invoke.process,
        "call": op.invoke.time,
        "return": op.ended().min(end),
        "input": input,
        "output": output,
    })
}
