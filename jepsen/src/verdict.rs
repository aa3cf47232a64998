//! The verdict on a run, as JSON and as a table.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use serde::Serialize;

use crate::check::{Property, Report};
use crate::crowds::CrowdFigures;
use crate::history::{Action, History, Kind};
use crate::nemesis::{Family, Fault};
use crate::profile::Minimums;
use crate::starvation::Starvation;

/// The conclusion of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verdict {
    /// No property was violated, and every minimum was met.
    Valid,
    /// A property was violated.
    Invalid,
    /// No violation was proven, but a minimum was missed or a starved machine broke a time limit.
    Insufficient,
    /// The suite could not do its work.
    HarnessFailure,
}

impl Verdict {
    /// Also the exit code of a run without a verdict.
    pub(crate) const HARNESS_FAILURE: u8 = 4;

    /// The exit code of a run.
    pub(crate) fn code(self) -> u8 {
        match self {
            Verdict::Valid => 0,
            Verdict::Invalid => 1,
            Verdict::Insufficient => 3,
            Verdict::HarnessFailure => Verdict::HARNESS_FAILURE,
        }
    }

    /// Returns the name used in reports.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Verdict::Valid => "valid",
            Verdict::Invalid => "invalid",
            Verdict::Insufficient => "insufficient",
            Verdict::HarnessFailure => "harness-failure",
        }
    }
}

/// A minimum and whether it was reached.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Minimum {
    pub(crate) name: &'static str,
    pub(crate) wanted: String,
    pub(crate) got: String,
    pub(crate) met: bool,
}

impl Minimum {
    pub(crate) fn at_least(name: &'static str, wanted: u64, got: u64) -> Minimum {
        Minimum { name, wanted: format!(">= {wanted}"), got: got.to_string(), met: got >= wanted }
    }

    /// Returns a minimum that is met if nothing was `found`.
    pub(crate) fn none(name: &'static str, found: &[impl Borrow<str>]) -> Minimum {
        let got = if found.is_empty() { "none".to_owned() } else { found.join(", ") };
        Minimum { name, wanted: "none".to_owned(), got, met: found.is_empty() }
    }
}

/// The counts for one kind of fault.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct FaultCount {
    pub(crate) effective: u64,
    pub(crate) skipped: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) why_skipped: Option<String>,
    /// The longest gap in sales, if the fault ever left a healthy majority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) longest_gap_ms: Option<u64>,
}

/// Figures of a history.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Figures {
    /// Operations that reached a node.
    pub(crate) operations: u64,
    pub(crate) ok: u64,
    pub(crate) fail: u64,
    pub(crate) info: u64,
    /// Attempts that found no connection.
    pub(crate) unsent: u64,
    /// Counts of ok, fail and info by kind of operation.
    pub(crate) by_act: BTreeMap<String, [u64; 3]>,
    /// Refusals by slug.
    pub(crate) refusals: BTreeMap<String, u64>,
    pub(crate) crowds: CrowdFigures,
    pub(crate) faults: u64,
    pub(crate) fault_kinds: u64,
    pub(crate) leader_changes: u64,
    pub(crate) member_changes: u64,
    pub(crate) unresolved: u64,
    pub(crate) unresolved_percent: f64,
    pub(crate) seconds: u64,
    /// Seconds in which the machine withheld processor or disk.
    pub(crate) starved_seconds: u64,
    /// The median and greatest time from healing to a shard's first commit.
    pub(crate) recovery_p50_ms: u64,
    pub(crate) recovery_max_ms: u64,
}

/// The content of `verdict.json`.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct RunReport {
    pub(crate) verdict: Verdict,
    /// The cause of a harness failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) harness: Option<String>,
    pub(crate) profile: String,
    pub(crate) seed: u64,
    pub(crate) nodes: u64,
    pub(crate) shards: u64,
    /// Whether the cluster was a shop, with homes by tenant.
    pub(crate) shop: bool,
    #[serde(rename = "ground")]
    pub(crate) isolation: String,
    /// The builds under test, in the order of `--binary`.
    pub(crate) binaries: Vec<String>,
    /// Faults and workloads that this machine, build or number of shards does not support, and
    /// faults that never took effect.
    pub(crate) skipped: Vec<String>,
    pub(crate) figures: Figures,
    #[serde(rename = "floors")]
    pub(crate) minimums: Vec<Minimum>,
    pub(crate) faults: BTreeMap<String, FaultCount>,
    pub(crate) report: Report,
}

/// Computes a history's figures.
pub(crate) fn count(history: &History, report: &Report) -> Figures {
    let mut figures = Figures { unresolved: report.unresolved, ..Figures::default() };
    let mut leaderships: BTreeSet<(u64, u64, u64)> = BTreeSet::new();
    let mut kinds: BTreeSet<&str> = BTreeSet::new();
    let mut recoveries: Vec<u64> = Vec::new();
    for op in history.ops() {
        if op.kind() == Kind::Fail && op.output().is_some_and(|output| output.status.is_none()) {
            figures.unsent += 1;
            continue;
        }
        figures.operations += 1;
        let counts = figures.by_act.entry(op.f().name()).or_default();
        match op.kind() {
            Kind::Ok => {
                figures.ok += 1;
                counts[0] += 1;
            }
            Kind::Fail => {
                figures.fail += 1;
                counts[1] += 1;
                let slug = op.refusal().unwrap_or("no reason");
                let slug = if slug.len() > 40 { &slug[..40] } else { slug };
                *figures.refusals.entry(slug.to_owned()).or_default() += 1;
            }
            Kind::Info | Kind::Invoke => {
                figures.info += 1;
                counts[2] += 1;
            }
        }
        if let Some(commit) = op.commit() {
            leaderships.insert((commit.shard, commit.term, commit.node));
        }
    }
    for event in &history.events {
        let value = &event.value;
        if let (Action::Leader, Some(shard), Some(term), Some(node)) =
            (event.f, value.shard, value.term, value.leader)
        {
            leaderships.insert((shard, term, node));
        }
        if event.f == Action::FaultStart && value.effective == Some(true) {
            figures.faults += 1;
            kinds.extend(value.fault.as_deref());
            let family = value.fault.as_deref().and_then(Fault::named).map(Fault::family);
            figures.member_changes += u64::from(family == Some(Family::Members));
        }
        if event.f == Action::Recovered && value.shard.is_some() {
            recoveries.extend(value.recovery_ms);
        }
    }
    let shards: BTreeSet<u64> = leaderships.iter().map(|(shard, _, _)| *shard).collect();
    figures.leader_changes = leaderships.len() as u64 - shards.len() as u64;
    figures.crowds = CrowdFigures::of(history);
    figures.fault_kinds = kinds.len() as u64;
    figures.seconds = history.events.last().map_or(0, |event| event.time / 1_000_000_000);
    figures.starved_seconds = Starvation::of(history).total_ms() / 1_000;
    recoveries.sort_unstable();
    figures.recovery_p50_ms = recoveries.get(recoveries.len() / 2).copied().unwrap_or(0);
    figures.recovery_max_ms = recoveries.last().copied().unwrap_or(0);
    let per_million = figures.unresolved * 1_000_000 / figures.operations.max(1);
    figures.unresolved_percent =
        f64::from(u32::try_from(per_million).unwrap_or(u32::MAX)) / 10_000.0;
    figures
}

/// Compares the figures with the minimums.
pub(crate) fn minimums(figures: &Figures, report: &Report, wanted: &Minimums) -> Vec<Minimum> {
    let least = Minimum::at_least;
    let lacks_verb = |property: &Property| {
        Property::OF_VERBS
            .iter()
            .any(|(of, verb)| of == property && !figures.by_act.contains_key(&verb.name()))
    };
    let most = |name, wanted: String, got: String, met| Minimum { name, wanted, got, met };
    let allowed = figures.operations * wanted.unresolved_per_million / 1_000_000;
    let undecided = report.undecided.len() as u64;
    let undecided_max = report.searched_items * wanted.undecided_percent / 100;
    let vacuous: Vec<String> = Property::ALL
        .into_iter()
        .filter(|property| !Property::OF_FAULTS.contains(property) && !lacks_verb(property))
        .filter(|property| report.carts > 0 || !Property::OF_CARTS.contains(property))
        .filter(|property| report.offers > 0 || !Property::OF_WAITS.contains(property))
        .filter(|property| Property::OF_WORKLOADS.iter().all(|(of, _)| of != property))
        .filter(|property| Property::OF_SPREAD.iter().all(|(of, ..)| of != property))
        .filter(|property| *property != Property::LocalRefusalIsTrue)
        .filter(|property| !Property::OF_CHANGES.contains(property))
        .filter(|property| !Property::OF_OLD_ORDERS.contains(property))
        .filter(|property| report.properties.get(property).is_none_or(|o| o.checked == 0))
        .map(Property::name)
        .collect();
    vec![
        least("operations", wanted.operations, figures.operations),
        least("faults", wanted.faults, figures.faults),
        least("kinds of faults", wanted.kinds, figures.fault_kinds),
        least("leader changes", wanted.leader_changes, figures.leader_changes),
        least("changes of members", wanted.member_changes, figures.member_changes),
        most(
            "unresolved operations",
            format!("<= {allowed}"),
            figures.unresolved.to_string(),
            figures.unresolved <= allowed,
        ),
        most(
            "undecided items",
            format!("<= {undecided_max}"),
            undecided.to_string(),
            undecided <= undecided_max,
        ),
        most(
            "items without final reads",
            "<= 0".to_owned(),
            report.unread.len().to_string(),
            report.unread.is_empty(),
        ),
        Minimum::none("properties never put to the test", &vacuous),
        most(
            "time limits missed while starved",
            "<= 0".to_owned(),
            report.inconclusive().to_string(),
            report.inconclusive() == 0,
        ),
    ]
}

/// Decides the verdict. A violation takes precedence over everything else.
pub(crate) fn decide(report: &Report, minimums: &[Minimum], harness: Option<&str>) -> Verdict {
    if !report.broken().is_empty() {
        return Verdict::Invalid;
    }
    // The suite's own steps time out after a cluster that starved.
    if report.inconclusive() > 0 {
        return Verdict::Insufficient;
    }
    if harness.is_some() {
        return Verdict::HarnessFailure;
    }
    if minimums.iter().all(|minimum| minimum.met) { Verdict::Valid } else { Verdict::Insufficient }
}

impl RunReport {
    /// Describes the choices of the cluster's founding.
    pub(crate) fn founding(&self) -> String {
        format!("shards {}{}", self.shards, if self.shop { "" } else { " with --homes item" })
    }

    /// Formats the verdict for a terminal.
    pub(crate) fn table(&self) -> String {
        let mut out = String::new();
        let f = &self.figures;
        let label = self.verdict.label().to_uppercase();
        let (profile, seed, skipped) = (&self.profile, self.seed, self.skipped.len());
        let run = format!("profile {profile}, {}, seed {seed}", self.founding());
        let headline = format!("verdict  {label}  ({run}, {skipped} skipped)");
        let _ = writeln!(out, "{headline}");
        if let Some(why) = &self.harness {
            let _ = writeln!(out, "the suite could not do its work: {why}");
        }
        let _ = writeln!(
            out,
            "\n{} nodes, {}; {} s; {} operations: {} ok, {} refused, {} unknown \
             ({} unresolved, {:.3} %); {} more found no connection",
            self.nodes,
            self.isolation,
            f.seconds,
            f.operations,
            f.ok,
            f.fail,
            f.info,
            f.unresolved,
            f.unresolved_percent,
            f.unsent
        );
        let _ = writeln!(
            out,
            "{} faults of {} kinds, {} leader changes, {} changes of members; healing to commit: \
             p50 {} ms, max {} ms",
            f.faults,
            f.fault_kinds,
            f.leader_changes,
            f.member_changes,
            f.recovery_p50_ms,
            f.recovery_max_ms
        );
        let _ = writeln!(out, "starved of processor or disk for {} s", f.starved_seconds);
        if f.crowds.count > 0 {
            let _ = writeln!(out, "crowds: {}", f.crowds);
        }
        let report = &self.report;
        let _ = writeln!(
            out,
            "search: {} operations of {} items, {} undecided; exact replay of {} items",
            report.searched_operations,
            report.searched_items,
            report.undecided.len(),
            report.replayed_items
        );
        let _ = writeln!(out, "\n{:<24} {:>9} {:>10}", "property", "checked", "violations");
        for (property, outcome) in &report.properties {
            let _ = writeln!(
                out,
                "{:<24} {:>9} {:>10}  {}",
                property.name(),
                outcome.checked,
                outcome.violations,
                property.sentence()
            );
        }
        let _ = writeln!(out, "\n{:<34} {:>10} {:>10}", "minimum", "wanted", "got");
        for minimum in &self.minimums {
            let mark = if minimum.met { "" } else { "  MISSED" };
            let Minimum { name, wanted, got, .. } = minimum;
            let _ = writeln!(out, "{name:<34} {wanted:>10} {got:>10}{mark}");
        }
        let _ =
            writeln!(out, "\n{:<20} {:>5} {:>8} {:>12}", "fault", "done", "skipped", "longest gap");
        for (name, count) in &self.faults {
            let why = count.why_skipped.as_deref().unwrap_or_default();
            let why = why.chars().take(90).collect::<String>();
            let (done, skipped) = (count.effective, count.skipped);
            let gap = count.longest_gap_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
            let _ = writeln!(out, "{name:<20} {done:>5} {skipped:>8} {gap:>12}  {why}");
        }
        for skipped in &self.skipped {
            let _ = writeln!(out, "SKIPPED: {skipped}");
        }
        self.violations(&mut out);
        // The first line has left the screen by now.
        format!("{out}\n{headline}")
    }

    fn violations(&self, out: &mut String) {
        for (property, outcome) in &self.report.properties {
            if outcome.violations > 0 {
                let _ = writeln!(out, "\nVIOLATED: {}: {}", property.name(), property.sentence());
                for example in outcome.examples.iter().take(3) {
                    let _ = writeln!(out, "  {example}");
                }
            }
        }
    }
}
