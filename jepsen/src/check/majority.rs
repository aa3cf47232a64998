//! A healthy majority sells: each of its nodes grants a new hold on every shard, again and again.
//!
//! The nemesis records the majority and the period at its end. A period within the time limit
//! counts as a check only where it has a sale. A voter behind a slow link must also catch up.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, Event, HoldState, MS, Op};

/// The longest time without a sale, in ms.
pub(crate) const GAP_MS_MAX: u64 = 10_000;
/// The time limit for 1.6 MB of log over 2 Mbit/s, in ms: four times the bare transfer.
pub(crate) const CATCH_UP_MS_MAX: u64 = 30_000;

/// The longest time without a sale on a healthy majority, during one round of faults.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct SalesGap {
    /// The names of the round's faults, by their ids.
    pub(crate) faults: BTreeMap<u64, String>,
    /// The nodes that had to sell, and for how long.
    pub(crate) nodes: Vec<u64>,
    pub(crate) watched_ms: u64,
    /// The gap, and where it occurred.
    pub(crate) gap_ms: u64,
    pub(crate) node: u64,
    pub(crate) shard: u64,
}

impl SalesGap {
    /// Names the round's faults, as in `kill-one + clock-jump`.
    pub(crate) fn fault_names(&self) -> String {
        Vec::from_iter(self.faults.values().map(String::as_str)).join(" + ")
    }
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let mut faults = BTreeMap::new();
    for event in indexed.events {
        let id = event.value.fault_id.unwrap_or(0);
        if event.f == Action::FaultStart && event.value.effective == Some(true) {
            faults.insert(id, event.value.fault.clone().unwrap_or_default());
        } else if event.f == Action::FaultStop {
            faults.remove(&id);
        } else if event.f == Action::Majority {
            check_period(indexed, event, &faults, report);
        } else if event.f == Action::CaughtUp {
            check_catch_up(indexed, event, report);
        }
    }
}

fn check_catch_up(indexed: &HistoryIndex<'_>, event: &Event, report: &mut Report) {
    let in_time = event.value.recovery_ms.is_some_and(|ms| ms <= CATCH_UP_MS_MAX);
    let waited = event.value.span_ms.unwrap_or(0);
    let starved = indexed.starvation.explains(event.time, waited, CATCH_UP_MS_MAX);
    let outcome = report.of(Property::SlowVoterCatchesUp);
    outcome.expect_in_time(in_time, starved, || serde_json::to_string(event).expect("plain data"));
}

fn check_period(
    indexed: &HistoryIndex<'_>,
    event: &Event,
    faults: &BTreeMap<u64, String>,
    report: &mut Report,
) {
    let nodes = event.value.nodes.clone().unwrap_or_default();
    let watched_ms = event.value.span_ms.unwrap_or(0);
    let period = event.time.saturating_sub(watched_ms * MS)..event.time;
    let sales = sales_within(indexed, &period);
    let mut longest =
        SalesGap { faults: faults.clone(), nodes: nodes.clone(), watched_ms, ..Default::default() };
    let names = longest.fault_names();
    for node in nodes {
        for shard in 0..event.value.shards.unwrap_or(0) {
            let sales = sales.get(&(node, shard)).map_or(&[][..], Vec::as_slice);
            let gaps = gaps_between(sales, &period);
            let gap = gaps.iter().max_by_key(|gap| length_ms(gap)).expect("a period has a gap");
            let gap_ms = length_ms(gap);
            if gap_ms >= longest.gap_ms {
                longest = SalesGap { gap_ms, node, shard, ..longest };
            }
            if sales.is_empty() && gap_ms <= GAP_MS_MAX {
                continue;
            }
            let starved = gaps
                .iter()
                .all(|gap| indexed.starvation.explains(gap.end, length_ms(gap), GAP_MS_MAX));
            let outcome = report.of(Property::HealthyMajoritySells);
            outcome.expect_in_time(gap_ms <= GAP_MS_MAX, starved, || {
                format!(
                    "during {names}, node {node} of the healthy nodes {:?} sold nothing on shard \
                     {shard} for {gap_ms} ms, from {} ms of the run on; its last answer: {}",
                    longest.nodes,
                    gap.start / MS,
                    last_answer(indexed, node, shard, gap),
                )
            });
        }
    }
    report.sales_gaps.push(longest);
}

/// Returns when each node answered a sale of each shard that was also requested in the period.
fn sales_within(indexed: &HistoryIndex<'_>, period: &Range<u64>) -> BTreeMap<(u64, u64), Vec<u64>> {
    let mut sales: BTreeMap<_, Vec<u64>> = BTreeMap::new();
    for op in &indexed.ops {
        if op.invoke.time >= period.start
            && op.ended() <= period.end
            && is_sale(op)
            && let (Some(node), Some(commit)) = (op.invoke.node, op.commit())
        {
            sales.entry((node, commit.shard)).or_default().push(op.ended());
        }
    }
    sales
}

fn is_sale(op: &Op<'_>) -> bool {
    let has_units =
        op.row().is_some_and(|row| [HoldState::Held, HoldState::Sold].contains(&row.state));
    op.f() == Action::Place && op.is_fresh_change() && has_units
}

/// Splits the period at the sales.
fn gaps_between(sales: &[u64], period: &Range<u64>) -> Vec<Range<u64>> {
    let mut times = [&[period.start, period.end], sales].concat();
    times.sort_unstable();
    times.windows(2).map(|pair| pair[0]..pair[1]).collect()
}

fn length_ms(gap: &Range<u64>) -> u64 {
    (gap.end - gap.start) / MS
}

/// Returns the error of the last probe that failed within a gap.
fn last_answer<'a>(indexed: &HistoryIndex<'a>, node: u64, shard: u64, gap: &Range<u64>) -> &'a str {
    let mut probes = indexed.events.iter().rev().filter(|event| {
        event.node == Some(node) && event.value.shard == Some(shard) && gap.contains(&event.time)
    });
    probes.find_map(|event| event.error.as_deref()).unwrap_or("none")
}
