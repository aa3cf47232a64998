//! The report of a run, as JSON and as a table.

use std::time::Duration;

use comfy_table::Table;
use serde_json::{Value, json};

use super::goods::Goods;
use super::machine::CpuUse;
use super::metrics::{ProposalCounts, TransferCounts};
use super::tally::LoadTally;
use super::timeline::KillWindow;
use super::verdict::BenchVerdict;
use super::{Bench, Workload};
use crate::output::format::{duration, failover_text, grouped, millis};
use crate::output::table;

/// A run is marked as disturbed if other processes use more than this many cores.
pub(super) const OTHERS_MAX: f64 = 0.1;

/// Rounds a figure to three decimals.
pub(super) fn rounded(value: f64) -> f64 {
    (value * 1_000.0).round() / 1_000.0
}

/// Returns the rate of `count` events in `time`.
pub(super) fn per_second(count: u64, time: Duration) -> f64 {
    count as f64 / time.as_secs_f64().max(1e-9)
}

/// The results of one run.
#[derive(Default)]
pub(super) struct BenchReport {
    pub(super) what: String,
    pub(super) mode: Workload,
    pub(super) item: String,
    pub(super) seconds: f64,
    pub(super) tally: LoadTally,
    pub(super) sync_p50: Option<Duration>,
    pub(super) proposed: Option<ProposalCounts>,
    /// Length of the whole run, including the warm-up.
    pub(super) ran_for: Duration,
    pub(super) cpu: Option<CpuUse>,
    pub(super) empty_per_second: Option<f64>,
    pub(super) failover: Option<Option<Duration>>,
    /// The grants around the kill.
    pub(super) around: Option<KillWindow>,
    /// Transfers between a spread item's buckets during the measurement.
    pub(super) moved: Option<TransferCounts>,
    /// In `tail`, the time to sell the last 1% of the units; `Some(None)` if units were left.
    pub(super) tail: Option<Option<Duration>>,
    pub(super) verdict: Option<BenchVerdict>,
}

impl BenchReport {
    pub(super) fn per_second(&self, count: u64) -> f64 {
        count as f64 / self.seconds.max(1e-9)
    }

    fn ratio(&self) -> Option<f64> {
        self.empty_per_second.map(|empty| self.per_second(self.tally.requests) / empty.max(1e-9))
    }

    /// Returns whether other processes used too much CPU during the run.
    pub(super) fn disturbed(&self) -> bool {
        self.cpu.is_some_and(|cpu| cpu.others > OTHERS_MAX)
    }

    pub(super) fn to_json(&self) -> Value {
        let verdict = self.verdict.as_ref();
        json!({
            "what": self.what,
            "item": self.item,
            "measured_s": self.seconds,
            "decisions": self.tally.decisions,
            "decisions_per_s": self.per_second(self.tally.decisions),
            "requests_per_s": self.per_second(self.tally.requests),
            "granted": self.tally.granted,
            "refused": self.tally.refused,
            "unknown": self.tally.unknown_keys() + self.tally.unknown_changes,
            "latency_ms": self.tally.latency.to_json(),
            "fdatasync_p50_ms": self.sync_p50.map(millis),
            "entries_per_s": self.proposed.map(|p| p.entries / self.ran_for.as_secs_f64()),
            "commands_per_entry": self.proposed.map(|p| p.commands / p.entries),
            "cpu_others_cores": self.cpu.map(|cpu| cpu.others),
            "cpu_ours_cores": self.cpu.map(|cpu| cpu.ours),
            "disturbed": self.disturbed(),
            "empty_handler_per_s": self.empty_per_second,
            "of_empty_handler": self.ratio(),
            "failover_ms": self.failover.flatten().map(millis),
            "kept_in_the_second_of_the_kill": self.around.as_ref().map(KillWindow::kept),
            "grants_per_100_ms_around_the_kill": self.around.as_ref().map(|seen| &seen.slots),
            "transfers": self.moved.map(|moved| moved.transfers),
            "transfers_per_unit": self.transfers_per_unit(),
            "tail_ms": self.tail.flatten().map(millis),
            "audit": verdict.map(|verdict| &verdict.audit),
            "unknown_made_a_hold": verdict.map(|verdict| verdict.unknown_made),
            "holds_looked_up": verdict.map(|verdict| verdict.looked_up),
        })
    }

    pub(super) fn to_table(&self) -> Table {
        let mut table = table(&[]);
        let mut row = |name: &str, value: String| _ = table.add_row([name, &value]);
        row("run", self.what.clone());
        row("measured", format!("{:.1} s", self.seconds));
        row("decisions", format!("{}/s", grouped(self.per_second(self.tally.decisions))));
        row("requests", format!("{}/s", grouped(self.per_second(self.tally.requests))));
        row("latency", self.tally.latency.summary());
        for (reason, times) in &self.tally.refused {
            row(&format!("refused: {reason}"), grouped(*times as f64));
        }
        row("unknown outcomes", self.unknown_text());
        if let Some(empty) = self.empty_per_second {
            let ratio = self.ratio().unwrap_or_default();
            row("empty handler", format!("{}/s; ratio {ratio:.2}", grouped(empty)));
        }
        if let Some(gap) = self.failover {
            row("leader killed", failover_text(gap));
        }
        if let Some(seen) = &self.around {
            row("grants per 100 ms", slots_text(seen));
            let kept = seen.kept();
            let before = grouped(seen.before_per_s);
            row("kept", format!("{kept:.2} of {before}/s in the second after the kill"));
        }
        if let (Some(moved), Some(each)) = (self.moved, self.transfers_per_unit()) {
            let (transfers, units) = (grouped(moved.transfers), grouped(moved.units));
            row("transfers", format!("{transfers} of {units} units: {each:.5} per unit granted"));
        }
        match self.tail {
            Some(Some(took)) => row("last 1% of units", format!("sold within {}", duration(took))),
            Some(None) => row("last 1% of units", "was not sold".into()),
            None => {}
        }
        row("log", self.log_text());
        row("fdatasync p50 before", self.sync_p50.map_or_else(|| "not measured".into(), duration));
        row("processors", self.cpu_text());
        if let Some(verdict) = &self.verdict {
            row("audit", verdict_text(verdict.looked_up));
        }
        table
    }

    fn transfers_per_unit(&self) -> Option<f64> {
        let granted = self.tally.granted;
        self.moved.filter(|_| granted > 0).map(|moved| moved.transfers / granted as f64)
    }

    fn unknown_text(&self) -> String {
        let made = self.verdict.as_ref().map_or(0, |verdict| verdict.unknown_made);
        let unknown = self.tally.unknown_keys();
        format!("{unknown} ({made} created a hold), {} changes", self.tally.unknown_changes)
    }

    fn log_text(&self) -> String {
        match self.proposed {
            Some(proposed) => format!(
                "{} entries/s, {:.1} commands per entry",
                grouped(proposed.entries / self.ran_for.as_secs_f64()),
                proposed.commands / proposed.entries
            ),
            None if self.mode == Workload::SoldOut => "no entries, or no metrics".into(),
            None => "no metrics".into(),
        }
    }

    fn cpu_text(&self) -> String {
        match self.cpu {
            Some(cpu) => {
                let mark = if self.disturbed() { "  DISTURBED: measure again" } else { "" };
                format!("{:.2} cores for this run, {:.2} for others{mark}", cpu.ours, cpu.others)
            }
            None => "not measured (remote or killed nodes)".into(),
        }
    }
}

/// Formats the grants around a kill, one second per line.
fn slots_text(seen: &KillWindow) -> String {
    let mut text = String::new();
    for (at, count) in seen.slots.iter().enumerate() {
        if at > 0 {
            text.push(if (at + 10 - seen.kill_at % 10).is_multiple_of(10) { '\n' } else { ' ' });
        }
        if at == seen.kill_at {
            text.push('†');
        }
        text.push_str(&count.to_string());
    }
    text
}

pub(super) fn verdict_text(looked_up: u64) -> String {
    format!("the units add up; {looked_up} acknowledged holds looked up, none missing")
}

/// Describes a run in one line.
pub(super) fn describe_run(bench: &Bench) -> String {
    let mut text = match bench.mode {
        Workload::Events => "one placement a request, and a reader of events".to_owned(),
        Workload::Unary => "one placement a request".to_owned(),
        Workload::Batch => format!("batches of {}", bench.batch),
        Workload::SoldOut => "sold-out refusals, one a request".to_owned(),
        Workload::NotAdmitted => "not-admitted refusals, one a request".to_owned(),
        Workload::LifeCycle => "place, extend, confirm or release".to_owned(),
        Workload::Tail => format!("{} units sold out, one a request", bench.total),
        Workload::Seats => "seats".to_owned(),
        Workload::Carts => "carts".to_owned(),
        Workload::Shop => "orders placed and confirmed".to_owned(),
        Workload::Empty => "an empty handler".to_owned(),
        Workload::Preload => format!("{} holds placed", bench.holds),
        Workload::Restart => format!("a restart with {} holds", bench.holds),
        Workload::Resize => format!("{} holds, a machine joins, the leader goes", bench.holds),
        Workload::Waiting => format!("a restock for {} waiting holds", bench.holds),
        Workload::Rolling => format!("a rolling restart under {} placements/s", bench.rate),
    };
    if bench.is_spread() {
        text += &format!(", {} regions of {} buckets", bench.regions, bench.buckets);
    }
    text += match bench.goods {
        Goods::Counted => "",
        Goods::NamedSeats(_) => ", named seats",
        Goods::BestSeats(_) => ", best seats",
        Goods::Carts => ", carts",
        Goods::HoldsAndCarts => ", a third of them carts",
        Goods::Orders => ", through /v1/orders, a third of them with three lines",
    };
    if bench.items > 1 {
        text += &format!(", {} items", bench.items);
    }
    if bench.skew > 0 {
        text += &format!(", {} % by one buyer", bench.skew);
    }
    if bench.dashboards > 0 {
        text += &format!(", {} dashboards", bench.dashboards);
    }
    text += if bench.tls { ", TLS" } else { "" };
    text += if bench.token { ", a token" } else { "" };
    let nodes = bench.cluster.map(|nodes| format!(", {nodes} nodes on this machine"));
    let senders = if bench.client_batching {
        "callers of the batching client"
    } else if bench.client_unbatched {
        "callers of the client without batching"
    } else {
        "connections"
    };
    format!("{text}, {} {senders}{}", bench.connections, nodes.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_in_which_others_took_a_tenth_of_a_core_is_marked() {
        let mut report = BenchReport {
            what: "x".into(),
            mode: Workload::Unary,
            tail: None,
            item: "x".into(),
            seconds: 2.0,
            tally: LoadTally::new(0),
            sync_p50: None,
            proposed: None,
            ran_for: Duration::from_secs(2),
            cpu: Some(CpuUse { ours: 1.9, others: 0.05 }),
            empty_per_second: Some(100.0),
            failover: None,
            around: None,
            moved: None,
            verdict: None,
        };
        report.tally.measured(Duration::from_millis(1), 50);
        assert!(!report.disturbed());
        report.cpu = Some(CpuUse { ours: 1.8, others: 0.2 });
        let fields = report.to_json();
        assert_eq!(fields["disturbed"], true);
        assert_eq!(fields["decisions_per_s"], 25.0);
        assert_eq!(fields["of_empty_handler"], 0.005);
        assert!(report.to_table().to_string().contains("DISTURBED"));
        report.tally.granted = 50;
        report.moved = Some(TransferCounts { transfers: 2.0, units: 40.0 });
        let (slots, before_per_s) = (vec![9, 8, 4], 85.0);
        report.around = Some(KillWindow { slots, kill_at: 2, before_per_s, second: 34 });
        let fields = report.to_json();
        assert_eq!(
            (&fields["transfers_per_unit"], &fields["kept_in_the_second_of_the_kill"]),
            (&json!(0.04), &json!(0.4))
        );
        assert!(report.to_table().to_string().contains("†4"));
    }
}
