//! The table that the demo prints after its sale.

use comfy_table::Table;
use serde_json::Value;

use super::sale::SaleReport;
use crate::audit;
use crate::output::format::{duration, failover_text, listed};
use crate::output::table;

/// Tabulates the buyers' results and the audit.
pub(super) fn table_of(sale: &SaleReport, audited: &Value) -> Table {
    let SaleReport { buyers, extra_buyers, units, tally, .. } = sale;
    let mut table = table(&[]);
    let mut row = |name: &str, value: String| _ = table.add_row([name, &value]);
    row("sale", format!("{buyers} buyers, {units} units, {}", duration(sale.took)));
    if *extra_buyers > 0 {
        row("extra buyers", format!("{extra_buyers} (sent in at the end to buy leftover units)"));
    }
    row("holds placed", format!("{} (released and expired units are held again)", tally.placed));
    row("  confirmed", tally.confirmed.len().to_string());
    row("  released", tally.released.to_string());
    row("  abandoned", format!("{} (expired, then sold again)", tally.walked_away));
    row("retries with the same key", format!("{} (each found its own hold)", tally.retried));
    for (reason, times) in &tally.refused {
        row(&format!("refused: {reason}"), times.to_string());
    }
    row("gave up / unknown", format!("{} / {} (timed out)", tally.gave_up, tally.unknown));
    let note = if sale.killed.is_some() { " (includes the kill)" } else { "" };
    row("placement latency", tally.placing.summary() + note);
    if let Some(node) = sale.killed {
        row(&format!("kill -9 of node {node}"), failover_text(tally.failover));
    }
    let sums = ["total", "available", "held", "sold"];
    row("audit", listed(sums.map(|name| format!("{} {name}", audit::sum(audited, name)))));
    row("units add up", audit::yes_or_no(audit::is_conserved(audited)).to_owned());
    table
}
