//! The first screen of the timeline: the verdict, the faults, and their outcome.

use std::collections::BTreeSet;
use std::fmt::Write;

use super::charts::FAMILIES;
use super::{escape, seconds};
use crate::check::Report;
use crate::history::{Action, History, MS};
use crate::nemesis::Fault;
use crate::verdict::{self, Figures, RunReport, Verdict};

pub(super) fn draw(
    page: &mut String,
    history: &History,
    report: &Report,
    run_report: Option<&RunReport>,
) {
    let figures = verdict::count(history, report);
    let verdict = run_report.map_or_else(|| verdict::decide(report, &[], None), |run| run.verdict);
    let headline = match verdict {
        Verdict::Valid => "Holdfast kept every promise that was checked",
        Verdict::Invalid => "Holdfast broke a promise",
        Verdict::Insufficient if report.inconclusive() > 0 => {
            "This machine was too overloaded to judge the time limits"
        }
        Verdict::Insufficient => "No promise was broken, but the run did too little to count",
        Verdict::HarnessFailure => "The suite itself failed, so this run proves nothing",
    };
    let name = verdict.label();
    let _ = writeln!(page, "<h1><span class=\"verdict {name}\">{name}</span> {headline}</h1>");
    for property in report.broken() {
        let (name, sentence) = (property.name(), escape(property.sentence()));
        let _ = writeln!(page, "<p class=\"bad\">Broken: <a href=\"#{name}\">{sentence}</a></p>");
    }
    match run_report {
        Some(run) => setting(page, run),
        None => page.push_str("<p>Judged from the history alone, without minimums.</p>\n"),
    }
    page.push_str("<div class=\"panels\">\n");
    let title = format!("Done to the cluster: {} faults in {} s", figures.faults, figures.seconds);
    panel(page, &title, &faults(history));
    panel(page, "The outcome", &outcome(&figures, report));
    page.push_str("</div>\n");
}

fn setting(page: &mut String, run: &RunReport) {
    let mut paragraph = |class: &str, text: String| {
        let _ = writeln!(page, "<p class=\"{class}\">{}</p>", escape(&text));
    };
    let RunReport { nodes, isolation, profile, seed, .. } = run;
    let builds = run.binaries.join(" and ");
    let options = format!("Profile {profile}, {}, seed {seed}", run.founding());
    paragraph("", format!("{nodes} nodes of {builds}, {isolation}. {options}."));
    if let Some(why) = &run.harness {
        paragraph("bad", format!("The suite could not finish: {why}"));
    }
    for minimum in run.minimums.iter().filter(|minimum| !minimum.met) {
        let wanted = minimum.wanted.replace(">=", "at least").replace("<=", "at most");
        paragraph(
            "bad",
            format!("Minimum missed, {}: {}; needs {wanted}.", minimum.name, minimum.got),
        );
    }
    if !run.skipped.is_empty() {
        paragraph("skip", format!("Skipped {}.", run.skipped.join("; ")));
    }
}

fn panel(page: &mut String, title: &str, rows: &[(String, String)]) {
    let _ = writeln!(page, "<section><h2>{title}</h2><table>");
    for (label, text) in rows {
        let _ = writeln!(page, "<tr><th>{}<td>{}", escape(label), escape(text));
    }
    page.push_str("</table></section>\n");
}

/// Lists the proven faults by family, then the longest one.
fn faults(history: &History) -> Vec<(String, String)> {
    let proven: Vec<_> = history
        .seen(Action::FaultStart)
        .filter(|start| start.value.effective == Some(true))
        .filter_map(|start| Some((Fault::named(start.value.fault.as_deref()?)?, start)))
        .collect();
    let mut rows = Vec::new();
    for (family, label, _) in FAMILIES {
        let faults = proven.iter().filter(|(fault, _)| fault.family() == family);
        let kinds: BTreeSet<&str> = faults.clone().map(|(fault, _)| fault.name()).collect();
        if !kinds.is_empty() {
            rows.push((format!("{label} ({})", faults.count()), Vec::from_iter(kinds).join(", ")));
        }
    }
    let durations = proven.iter().filter_map(|(fault, start)| {
        let stop = history
            .seen(Action::FaultStop)
            .find(|stop| stop.value.fault_id == start.value.fault_id)?;
        Some((stop.time.saturating_sub(start.time), *fault))
    });
    if let Some((lasted, fault)) = durations.max() {
        rows.push(("Longest".to_owned(), format!("{}: {}", seconds(lasted), fault.description())));
    }
    rows
}

fn outcome(figures: &Figures, report: &Report) -> Vec<(String, String)> {
    let Figures { recovery_p50_ms: median, recovery_max_ms: worst, unresolved, .. } = figures;
    let [all, ok, refused, unknown] =
        [figures.operations, figures.ok, figures.fail, figures.info].map(grouped);
    let outcomes = || report.properties.values();
    let exercised = outcomes().filter(|outcome| outcome.checked > 0).count();
    let checks = grouped(outcomes().map(|outcome| outcome.checked).sum());
    let broken = report.broken().len();
    let rows = [
        ("Promises", format!("{broken} of {exercised} broken, in {checks} checks")),
        ("Requests", format!("{all} sent: {ok} done, {refused} refused (sold out, paused, …)")),
        ("No answer", format!("{unknown} requests; {unresolved} still unresolved at the end")),
        ("Leaders", format!("changed {} times", figures.leader_changes)),
        ("Recovery", format!("shards sold again after {median} ms (median), {worst} ms (slowest)")),
        ("Test machine", format!("starved of processor or disk for {} s", figures.starved_seconds)),
    ];
    let gap = report.sales_gaps.iter().max_by_key(|gap| gap.gap_ms).map(|gap| {
        let (length, faults) = (seconds(gap.gap_ms * MS), gap.fault_names());
        ("Healthy majority", format!("longest gap in sales: {length}, {faults}"))
    });
    let crowds = (figures.crowds.count > 0).then(|| ("Crowds", figures.crowds.to_string()));
    rows.into_iter()
        .chain(gap)
        .chain(crowds)
        .map(|(label, text)| (label.to_owned(), text))
        .collect()
}

/// Formats a count with thousands separators.
pub(super) fn grouped(count: u64) -> String {
    if count < 1_000 {
        count.to_string()
    } else {
        format!("{},{:03}", grouped(count / 1_000), count % 1_000)
    }
}
