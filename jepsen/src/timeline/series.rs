//! The charts' data, derived from a history.

use std::collections::BTreeMap;

use crate::history::{Action, History, Kind};
use crate::starvation::Starvation;
use crate::workload::Workload;

/// The greatest number of time slices.
const SLICES: u64 = 240;

/// An interval in the lane of a node or shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Interval {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) label: String,
    pub(super) caption: String,
    /// The node that leads.
    pub(super) node: u64,
}

/// The operations that completed in one time slice.
#[derive(Debug, Clone, Default)]
pub(super) struct Slice {
    pub(super) ok: u64,
    pub(super) refused: u64,
    pub(super) unavailable: u64,
    pub(super) unknown: u64,
    /// Latencies of answered operations, in µs.
    pub(super) latencies: Vec<u64>,
}

/// A shard's decided and undecided writes in one slice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Served {
    pub(super) decided: u64,
    pub(super) undecided: u64,
}

/// Everything that is drawn.
#[derive(Debug, Default)]
pub(super) struct Series {
    pub(super) end: u64,
    /// The length of a slice, in ns.
    pub(super) slice: u64,
    pub(super) slices: Vec<Slice>,
    /// By node.
    pub(super) hits: BTreeMap<u64, Vec<Interval>>,
    /// By shard.
    pub(super) leaders: BTreeMap<u64, Vec<Interval>>,
    pub(super) served: BTreeMap<u64, Vec<Served>>,
    /// When the final reads began.
    pub(super) final_from: Option<u64>,
    pub(super) starvation: Starvation,
}

impl Series {
    pub(super) fn read(history: &History) -> Series {
        let end = history.events.last().map_or(1, |event| event.time).max(1);
        let slice = (end / SLICES).max(250_000_000);
        let count = usize::try_from(end / slice + 1).expect("a few hundred");
        let mut series =
            Series { end, slice, slices: vec![Slice::default(); count], ..Series::default() };
        series.count(history, count);
        series.hit(history);
        series.starvation = Starvation::of(history);
        series.change(history);
        series.lead(history);
        let is_final = |value: &str| value == crate::check::index::FINAL;
        series.final_from = history
            .seen(Action::Note)
            .find(|event| event.value.note.as_deref().is_some_and(is_final))
            .map(|event| event.time);
        series
    }

    pub(super) fn seconds(&self) -> u64 {
        self.end / 1_000_000_000
    }

    fn at(&self, time: u64) -> usize {
        usize::try_from(time / self.slice).expect("a few hundred").min(self.slices.len() - 1)
    }

    fn count(&mut self, history: &History, count: usize) {
        let mut home: BTreeMap<String, u64> = BTreeMap::new();
        for op in history.ops() {
            if let (Some(item), Some(shard)) =
                (op.input().item.clone(), op.output().and_then(|output| output.home_shard))
            {
                home.insert(item, shard);
            }
            let Some(done) = op.done else { continue };
            let at = self.at(done.time);
            // An operator's pause has the same status and slug as a lost quorum.
            let paused_on_purpose = op.refusal() == Some("item-paused")
                && op.input().workload.as_deref() == Some(Workload::Operator.name());
            let unavailable = done.kind == Kind::Fail
                && !paused_on_purpose
                && done.value.status.is_none_or(|status| status == 503 || status == 501);
            let slice = &mut self.slices[at];
            match done.kind {
                Kind::Ok => slice.ok += 1,
                Kind::Fail if unavailable => slice.unavailable += 1,
                Kind::Fail => slice.refused += 1,
                Kind::Info | Kind::Invoke => slice.unknown += 1,
            }
            if done.kind != Kind::Info {
                slice.latencies.push((done.time - op.invoke.time) / 1_000);
            }
            let shard = op
                .commit()
                .map(|commit| commit.shard)
                .or_else(|| home.get(op.input().item.as_deref().unwrap_or_default()).copied());
            // A failed connection concerns a node, not the shard.
            let reached = done.kind != Kind::Fail || done.value.status.is_some();
            let Some(shard) = shard.filter(|_| op.f().changes() && reached && !paused_on_purpose)
            else {
                continue;
            };
            let served = self.served.entry(shard).or_insert_with(|| vec![Served::default(); count]);
            if unavailable || done.kind == Kind::Info {
                served[at].undecided += 1;
            } else {
                served[at].decided += 1;
            }
        }
        for slice in &mut self.slices {
            slice.latencies.sort_unstable();
        }
    }

    fn hit(&mut self, history: &History) {
        let nodes: Vec<u64> = {
            let mut nodes: Vec<u64> = history.events.iter().filter_map(|e| e.node).collect();
            nodes.sort_unstable();
            nodes.dedup();
            nodes
        };
        for node in &nodes {
            self.hits.entry(*node).or_default();
        }
        let end = self.end;
        let ends: Vec<_> = history.seen(Action::FaultStop).collect();
        for begun in history.seen(Action::FaultStart).filter(|e| e.value.effective == Some(true)) {
            let value = &begun.value;
            let over = ends.iter().find(|e| e.value.fault_id == value.fault_id);
            let interval = Interval {
                from: begun.time,
                to: over.map_or(end, |over| over.time),
                label: value.fault.clone().unwrap_or_default(),
                caption: value.proof.clone().unwrap_or_default(),
                node: 0,
            };
            let hit = value.nodes.clone().unwrap_or_default();
            for node in if hit.is_empty() { &nodes } else { &hit } {
                self.hits.entry(*node).or_default().push(interval.clone());
            }
        }
    }

    /// Adds membership operations, which are recorded at their end with their duration.
    fn change(&mut self, history: &History) {
        for ended in history.seen(Action::Operation) {
            let Some(node) = ended.node else { continue };
            let took = ended.value.recovery_ms;
            let caption = took.map_or_else(|| "unfinished".to_owned(), |ms| format!("{ms} ms"));
            let interval = Interval {
                from: ended.time.saturating_sub(took.unwrap_or(45_000) * 1_000_000),
                to: ended.time,
                label: ended.value.operation.clone().unwrap_or_default(),
                caption,
                node: 0,
            };
            self.hits.entry(node).or_default().push(interval);
        }
    }

    /// Derives leaderships from responses and from the observer's events.
    fn lead(&mut self, history: &History) {
        let mut seen: BTreeMap<u64, Vec<(u64, u64, u64)>> = BTreeMap::new();
        for event in &history.events {
            let value = &event.value;
            let leader = match (event.f, event.commit) {
                (Action::Leader, _) => value.shard.zip(value.term).zip(value.leader),
                (_, Some(c)) => Some(((c.shard, c.term), c.node)),
                (_, None) => None,
            };
            if let Some(((shard, term), node)) = leader {
                seen.entry(shard).or_default().push((event.time, term, node));
            }
        }
        let end = self.end;
        for (shard, observations) in seen {
            let mut intervals: Vec<Interval> = Vec::new();
            let mut highest = (0, 0);
            for (time, term, node) in observations {
                if (term, node) <= highest {
                    continue;
                }
                highest = (term, node);
                if let Some(last) = intervals.last_mut() {
                    last.to = time;
                }
                intervals.push(Interval {
                    from: time,
                    to: end,
                    label: format!("n{node}"),
                    caption: format!("node {node} leads in term {term}"),
                    node,
                });
            }
            self.leaders.insert(shard, intervals);
        }
    }
}
