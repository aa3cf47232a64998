//! The timeline: a self-contained page with a summary, charts of faults, leaders, availability and
//! latency, and tables of properties and proofs.

mod charts;
mod series;
mod summary;

use std::fmt::Write;

use crate::check::Report;
use crate::check::majority::{GAP_MS_MAX, SalesGap};
use crate::history::{Action, Event, History, MS};
use crate::nemesis::Fault;
use crate::verdict::RunReport;
use series::Series;

/// Draws a history, with its verdict where there is one.
pub(crate) fn draw(history: &History, report: &Report, run_report: Option<&RunReport>) -> String {
    let series = Series::read(history);
    let mut page = String::with_capacity(1 << 20);
    let title = run_report.map_or_else(
        || "Holdfast partition suite".to_owned(),
        |j| format!("{}: {} seed {}", j.verdict.label(), j.profile, j.seed),
    );
    let _ = write!(
        page,
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{}</title>\n<style>{STYLE}</style></head><body>\n",
        escape(&title)
    );
    summary::draw(&mut page, history, report, run_report);
    charts::draw(&mut page, &series);
    properties(&mut page, report);
    faults(&mut page, history, report);
    page.push_str("</body></html>\n");
    page
}

/// Makes text safe within HTML.
pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn properties(page: &mut String, report: &Report) {
    page.push_str(
        "<h2>Properties</h2>\n<table><tr><th>property<th>meaning<th>checked<th>violations\n",
    );
    for (property, outcome) in &report.properties {
        let class = match (outcome.violations, outcome.checked) {
            (0, 0) => "skip",
            (0, _) => "good",
            (_, _) => "bad",
        };
        let _ = writeln!(
            page,
            "<tr id=\"{0}\" class=\"{class}\"><td>{0}<td>{1}<td>{2}<td>{3}",
            property.name(),
            escape(property.sentence()),
            summary::grouped(outcome.checked),
            outcome.violations
        );
        for (number, example) in (1..=5).zip(&outcome.examples) {
            let evidence = folded(&format!("Evidence for violation {number}"), example);
            let _ = writeln!(page, "<tr><td><td colspan=\"3\">{evidence}");
        }
    }
    page.push_str("</table>\n");
}

fn faults(page: &mut String, history: &History, report: &Report) {
    page.push_str(
        "<h2>Faults and their proofs</h2>\n\
         <table class=\"log\"><tr><th>at<th>lasted<th>fault<th>nodes\
         <th>longest gap in sales<th>proof of effect<th>on healing\n",
    );
    let ends: Vec<&Event> = history.seen(Action::FaultStop).collect();
    for begun in history.seen(Action::FaultStart) {
        let value = &begun.value;
        let end = ends.iter().find(|event| event.value.fault_id == value.fault_id);
        let lasted = end.map_or_else(String::new, |end| seconds(end.time - begun.time));
        let nodes: Vec<String> = value.nodes.iter().flatten().map(u64::to_string).collect();
        let class = if value.effective == Some(true) { "" } else { " class=\"skip\"" };
        let proof = value.proof.as_deref().or(value.note.as_deref()).unwrap_or_default();
        let healed = end.iter().flat_map(|end| [&end.value.note, &end.value.proof]);
        let healed: Vec<&str> = healed.filter_map(Option::as_deref).collect();
        let name = value.fault.as_deref().unwrap_or_default();
        let _ = writeln!(
            page,
            "<tr{class}><td>{}<td>{lasted}<td><b>{}</b><br>{}<td>{}{}<td>{}<td>{}",
            seconds(begun.time),
            escape(name),
            Fault::named(name).map_or("", Fault::description),
            nodes.join(", "),
            gap_cell(report, value.fault_id),
            cell(proof),
            cell(&healed.join("; "))
        );
    }
    page.push_str("</table>\n");
}

/// Renders the longest gap in the sales of a fault's healthy majority.
fn gap_cell(report: &Report, fault_id: Option<u64>) -> String {
    let is_of_fault = |gap: &&SalesGap| fault_id.is_some_and(|id| gap.faults.contains_key(&id));
    let Some(gap) = report.sales_gaps.iter().find(is_of_fault) else {
        return "<td class=\"skip\">not judged".to_owned();
    };
    let SalesGap { gap_ms, node, shard, nodes, .. } = gap;
    let class = if *gap_ms > GAP_MS_MAX { "bad" } else { "good" };
    let nodes = Vec::from_iter(nodes.iter().map(u64::to_string)).join(", ");
    let length = seconds(gap_ms * MS);
    format!(
        "<td class=\"{class}\"><b>{length}</b> at node {node}, shard {shard}<br>healthy: {nodes}"
    )
}

/// Renders a proof. Text that quotes a node's log or status is folded away.
fn cell(text: &str) -> String {
    match text.split_once(" reports: ") {
        Some((summary, quote)) if quote != "ready" => folded(&format!("{summary} reports…"), quote),
        Some(_) | None => escape(text),
    }
}

fn folded(summary: &str, detail: &str) -> String {
    let (summary, detail) = (escape(summary), escape(detail));
    format!("<details><summary>{summary}</summary><code>{detail}</code></details>")
}

fn seconds(ns: u64) -> String {
    let ms = ns / 1_000_000;
    format!("{}.{} s", ms / 1_000, ms % 1_000 / 100)
}

const STYLE: &str = "
:root { color-scheme: light dark; --ink: #1c2430; --dim: #66707f; --line: #d5dae2; --page: #fff; }
@media (prefers-color-scheme: dark) {
  :root { --ink: #e4e8ee; --dim: #97a1b0; --line: #39424f; --page: #14181f; } }
body { font: 14px/1.45 system-ui, sans-serif; color: var(--ink); background: var(--page);
  max-width: 1480px; margin: 1.2em auto; padding: 0 1em; }
h1 { font-size: 1.3em; } h2 { font-size: 1.05em; margin-top: 1.6em; }
.verdict { color: #fff; padding: .1em .6em; border-radius: .3em; text-transform: uppercase; }
.valid { background: #1f8a4c; } .invalid { background: #c2262e; }
.insufficient { background: #b07a10; } .harness-failure { background: #6b4fa3; }
.bad { color: #c2262e; font-weight: 600; } .skip { color: var(--dim); }
svg { width: 100%; height: auto; display: block; }
svg text { fill: var(--ink); font: 11px system-ui, sans-serif; }
svg .dim { fill: var(--dim); } svg .name { font-weight: 600; }
svg .grid { stroke: var(--line); stroke-width: 1; }
svg .p50 { stroke: #2b6cb0; fill: none; stroke-width: 1.5; }
svg .p99 { stroke: #c05621; fill: none; stroke-width: 1.5; }
table { border-collapse: collapse; width: 100%; font-size: 12.5px; }
th, td { text-align: left; padding: .2em .6em; border-bottom: 1px solid var(--line);
  vertical-align: top; overflow-wrap: anywhere; }
td:first-child, .log td:nth-child(2), .log td:nth-child(4), th { white-space: nowrap; }
.panels { display: flex; flex-wrap: wrap; gap: 0 3em; } .panels section { flex: 1 1 26em; }
.panels h2 { margin: .3em 0; } .panels table { font-size: 13.5px; } a { color: inherit; }
summary { cursor: pointer; } .log td:nth-child(3) { width: 24%; }
code { font-size: 11px; overflow-wrap: anywhere; }
";
