//! The report of a run, as JSON and as a table.

use std::time::Duration;

use super::goods::Goods;
use super::machine::CpuUse;
use super::readout::Readout;
use super::tally::LoadTally;
use super::timeline::KillWindow;
use super::verdict::BenchVerdict;
use super::{Bench, Workload};
use crate::output::format::{counted, failover_text, grouped, millis};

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
    /// The log entries and commands proposed.
    pub(super) entries: Option<f64>,
    pub(super) commands: Option<f64>,
    /// Length of the whole run, including the warm-up.
    pub(super) ran_for: Duration,
    pub(super) cpu: Option<CpuUse>,
    pub(super) empty_per_second: Option<f64>,
    pub(super) failover: Option<Option<Duration>>,
    /// The grants around the kill.
    pub(super) around: Option<KillWindow>,
    /// Transfers between a spread item's buckets during the measurement.
    pub(super) transfers: Option<f64>,
    pub(super) units_moved: Option<f64>,
    /// In `tail`, the time to sell the last 1% of the units; `Some(None)` if units were left.
    pub(super) tail: Option<Option<Duration>>,
    /// In `rush`, the time until the last unit was paid, and each node's growth once it rests.
    pub(super) sold_out_after: Option<Duration>,
    pub(super) left_bytes: Option<Vec<f64>>,
    pub(super) verdict: Option<BenchVerdict>,
}

impl BenchReport {
    pub(super) fn per_second(&self, count: u64) -> f64 {
        count as f64 / self.seconds.max(1e-9)
    }

    /// Returns whether other processes used too much CPU during the run.
    pub(super) fn disturbed(&self) -> bool {
        self.cpu.as_ref().is_some_and(|cpu| cpu.others > OTHERS_MAX)
    }

    pub(super) fn figures(&self) -> Readout {
        let tally = &self.tally;
        let verdict = self.verdict.as_ref();
        let around = self.around.as_ref();
        let requests = self.per_second(tally.requests);
        let empty = self.empty_per_second;
        let made = verdict.map(|verdict| verdict.unknown_made);
        let kept = around.map(KillWindow::kept);
        let is_rush = self.mode == Workload::Rush;
        let has_stock = self.tail == Some(None) || (is_rush && self.sold_out_after.is_none());
        let figures = Readout::of(&self.what)
            .field("item", &*self.item)
            .with("measured_s", "measured", self.seconds, " s")
            .field("decisions", tally.decisions)
            .with("decisions_per_s", "decisions", self.per_second(tally.decisions), "/s")
            .with("requests_per_s", "requests", requests, "/s")
            .latency("latency_ms", "latency", &tally.latency)
            .with("granted", "granted", tally.granted, "")
            .part("refused", "refused", tally.refusals())
            .with("unknown", "unknown outcomes", tally.unknown_keys() + tally.unknown_changes, "")
            .with("unknown_made_a_hold", "holds that they created", made, "")
            .with("empty_handler_per_s", "empty handler", empty, "/s")
            .with("of_empty_handler", "ratio to it", empty.map(|it| requests / it.max(1e-9)), "")
            .field("failover_ms", self.failover.flatten().map(millis))
            .row("leader killed", self.failover.map(failover_text))
            .field("grants_per_100_ms_around_the_kill", around.map(|seen| &*seen.slots))
            .row("grants per 100 ms", around.map(slots_text))
            .row("rate before the kill", around.map(|seen| grouped(seen.before_per_s) + "/s"))
            .with("kept_in_the_second_of_the_kill", "in the next second", kept, " of that rate")
            .time("tail_ms", "last 1% of units sold within", self.tail.flatten())
            .time("sold_out_after_ms", "last unit sold after", self.sold_out_after)
            .row("last unit", has_stock.then(|| "was not sold".to_owned()))
            .with("memory_left_bytes", "growth of each node", self.left_bytes.clone(), " bytes");
        self.add_costs(figures)
            .sync_time(self.sync_p50)
            .disturbed(self.disturbed())
            .field("audit", verdict.map(|verdict| verdict.audit.clone()))
            .audited(verdict.map(|verdict| verdict.looked_up))
    }

    /// Adds transfers, log entries and processor time. The last two include the warm-up.
    fn add_costs(&self, figures: Readout) -> Readout {
        let transfers = self.transfers;
        let entries = self.entries;
        let cpu = self.cpu.as_ref();
        let each = |sum: Option<f64>, n: u64| sum.filter(|_| n > 0).map(|sum| sum / n as f64);
        let us = |seconds| each(seconds, self.tally.placed).map(|seconds| seconds * 1e6);
        let thread = us(cpu.map(|cpu| cpu.busiest_shard_thread_seconds));
        let node = us(cpu.and_then(|cpu| cpu.node_seconds.iter().copied().reduce(f64::max)));
        let all = us(cpu.map(|cpu| cpu.node_seconds.iter().sum()));
        let entry_rate = entries.map(|entries| entries / self.ran_for.as_secs_f64());
        let commands = self.commands.zip(entries).map(|(commands, entries)| commands / entries);
        figures
            .with("transfers", "transfers", transfers, "")
            .with("transfers_per_unit", "", each(transfers, self.tally.granted), " a unit")
            .row("units transferred", self.units_moved.map(grouped))
            .with("entries", "log entries", entries, "")
            .with("entries_per_s", "", entry_rate, "/s")
            .with("entries_per_unit", "", each(entries, self.tally.placed), " a unit")
            .with("commands_per_entry", "commands", commands, " an entry")
            .with("cpu_us_a_unit_busiest_thread", "CPU, busiest shard thread", thread, " µs a unit")
            .with("cpu_us_a_unit_busiest_node", "CPU, busiest node", node, " µs a unit")
            .with("cpu_us_a_unit_all_nodes", "CPU, all nodes", all, " µs a unit")
            .with("cpu_ours_cores", "CPU, nodes and load", cpu.map(|cpu| cpu.ours), " cores")
            .with("cpu_others_cores", "CPU, other processes", cpu.map(|cpu| cpu.others), " cores")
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
        Workload::Shop => "orders placed and confirmed".to_owned(),
        Workload::Rush => format!("a rush of {} buyers for {} units", bench.buyers, bench.total),
        Workload::Overload => "buyers who arrive by the clock, pay and retry".to_owned(),
        Workload::Preload => format!("{} holds placed", bench.holds),
        Workload::Restart => format!("a restart with {} holds", bench.holds),
        Workload::Resize => format!("{} holds, a machine joins, the leader goes", bench.holds),
        // These have reports of their own.
        Workload::Seats
        | Workload::Carts
        | Workload::Empty
        | Workload::Waiting
        | Workload::Rolling => String::new(),
    };
    if bench.is_spread() {
        text += &format!(
            ", {} of {}",
            counted(
                bench.regions.into(),
                if bench.local_regions { "local region" } else { "region" }
            ),
            counted(bench.buckets.into(), "bucket")
        );
    }
    text += match bench.goods {
        Goods::Counted => "",
        Goods::NamedSeats(_) => ", named seats",
        Goods::BestSeats(_) => ", best seats",
        Goods::Carts => ", carts",
        Goods::HoldsAndCarts => ", a third of them carts",
        Goods::OneLine => ", through /v1/orders",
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
    use serde_json::json;

    use super::*;

    #[test]
    fn a_run_in_which_others_took_a_tenth_of_a_core_is_marked() {
        let mut report = BenchReport {
            seconds: 2.0,
            cpu: Some(CpuUse { others: 0.05, ..CpuUse::default() }),
            empty_per_second: Some(100.0),
            ..BenchReport::default()
        };
        report.tally.measured(Duration::from_millis(1), 50);
        assert!(!report.disturbed());
        report.cpu = Some(CpuUse { others: 0.2, ..CpuUse::default() });
        let fields = report.figures().json;
        assert_eq!(fields["disturbed"], true);
        assert_eq!(fields["decisions_per_s"], 25.0);
        assert_eq!(fields["of_empty_handler"], 0.005);
        assert!(report.figures().rows.concat().concat().contains("DISTURBED"));
        report.tally.granted = 50;
        report.transfers = Some(2.0);
        let (slots, before_per_s) = (vec![9, 8, 4], 85.0);
        report.around = Some(KillWindow { slots, kill_at: 2, before_per_s, second: 34 });
        let fields = report.figures().json;
        assert_eq!(
            (&fields["transfers_per_unit"], &fields["kept_in_the_second_of_the_kill"]),
            (&json!(0.04), &json!(0.4))
        );
        assert!(report.figures().rows.concat().concat().contains("†4"));
    }
}
