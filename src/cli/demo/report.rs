//! The report of the demo's sale, for people.

use std::time::Duration;

use comfy_table::Table;
use serde_json::Value;

use super::sale::SaleReport;
use crate::cli::audit;
use crate::cli::output::table;

/// Shows what was asked, what was answered, and whether it adds up.
pub(super) fn table_of(outcome: &SaleReport, audited: &Value) -> Table {
    let tally = &outcome.tally;
    let mut shown = table(&[]);
    let mut row = |name: &str, value: String| {
        shown.add_row(vec![name.to_owned(), value]);
    };
    row(
        "the sale",
        format!("{} buyers, {} units, {}", outcome.buyers, outcome.units, span(outcome.took)),
    );
    let placed = format!("{} (units that came back are placed again)", tally.placed);
    row("holds placed", placed);
    row("  confirmed", tally.confirmed.len().to_string());
    row("  given back", tally.released.to_string());
    row("  walked away from", format!("{} (expired, and were sold again)", tally.walked_away));
    row("retries with the same key", format!("{} (each found its own hold)", tally.retried));
    for (reason, times) in &tally.refused {
        row(&format!("refused: {reason}"), times.to_string());
    }
    let unanswered = format!("{} / {} (nobody answered in time)", tally.gave_up, tally.unknown);
    row("gave up / unknown", unanswered);
    row("a placement took", latencies(outcome));
    match (outcome.killed, outcome.gap) {
        (Some(node), Some(gap)) => {
            row(&format!("kill -9 of node {node}"), format!("next grant after {}", span(gap)));
        }
        (Some(node), None) => row(&format!("kill -9 of node {node}"), "no grant after it".into()),
        (None, _) => {}
    }
    let sums = ["total", "available", "held", "sold"]
        .map(|name| format!("{} {name}", audit::sum(audited, name)));
    row("audit", sums.join(", "));
    row("the laws", if audit::is_conserved(audited) { "hold" } else { "ARE BROKEN" }.to_owned());
    shown
}

fn latencies(outcome: &SaleReport) -> String {
    let times = &outcome.tally.placing_us;
    format!(
        "p50 {}, p99 {}, max {}{}",
        span(Duration::from_micros(times.value_at_quantile(0.5))),
        span(Duration::from_micros(times.value_at_quantile(0.99))),
        span(Duration::from_micros(times.max())),
        if outcome.killed.is_some() { " (with the kill)" } else { "" },
    )
}

/// A span of time for people: three figures and a unit.
pub(in crate::cli) fn span(time: Duration) -> String {
    let us = time.as_secs_f64() * 1e6;
    match us {
        us if us < 1_000.0 => format!("{us:.0} µs"),
        us if us < 10_000.0 => format!("{:.2} ms", us / 1e3),
        us if us < 1_000_000.0 => format!("{:.0} ms", us / 1e3),
        us => format!("{:.2} s", us / 1e6),
    }
}
