//! Replicas: equal digests at equal indices, equal final lists, no unexpected exits, and timely
//! recovery.

use std::collections::{BTreeMap, BTreeSet};

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, HoldRow, HoldState, millis};
use crate::{cluster, consumer, prober};

/// The time limit from healing to a shard's next commit.
const RECOVERY_MS_MAX: u64 = 10_000;
/// Log phrases of a node that exits because its disk or its Raft core made no progress.
const WATCHDOG_MESSAGES: [&str; 2] = ["disk hangs", "Raft core does not respond"];
/// Starvation that explains such an exit: half of the node's `log.dead_ms`.
const WATCHDOG_STARVED_MS: u64 = 5_000;
/// How far back that starvation may lie. Exits are noticed only between faults.
const EXIT_NOTICED_MS: u64 = 45_000;

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    digests(indexed, report);
    lists(indexed, report);
    consumed(indexed, report);
    recoveries(indexed, report);
    ends(indexed, report);
    damage(indexed, report);
}

fn digests(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::DigestsEqual);
    let mut known: BTreeMap<(u64, u64), (&str, u64)> = BTreeMap::new();
    for event in indexed.events.iter().filter(|event| event.f == Action::Digest) {
        let value = &event.value;
        let (Some(shard), Some(applied), Some(digest), Some(node)) =
            (value.shard, value.applied, value.digest.as_deref(), event.node)
        else {
            continue;
        };
        match known.get(&(shard, applied)) {
            // A node is not compared with itself.
            Some((_, first)) if *first == node => {}
            Some((other, first)) => outcome.expect(*other == digest, || {
                format!(
                    "shard {shard} at {applied}: node {first} has {other}, node {node} has {digest}"
                )
            }),
            None => {
                known.insert((shard, applied), (digest, node));
            }
        }
    }
}

/// Returns the fields that must be equal on all replicas. Expiry depends on the time of the read,
/// and a hold that waits in the leader's list `last` may get its units before a replica is read.
fn shape<'a>(row: &'a HoldRow, last: &[HoldRow]) -> (&'a str, HoldState, [u64; 3], u64) {
    let units = [row.quantity, row.sold, row.facts.shipped.unwrap_or(0)];
    let waits = |other: &HoldRow| other.state == HoldState::Waiting && other.id == row.id;
    if row.facts.wait_ms.is_some() && last.iter().any(waits) {
        return (&row.id, HoldState::Waiting, units, 0);
    }
    let state = if row.state == HoldState::Expired { HoldState::Held } else { row.state };
    (&row.id, state, units, row.revision)
}

fn lists(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::ReplicasAgree);
    for (name, item) in &indexed.items {
        let Some(last) = item.last else { continue };
        let mut wanted: Vec<_> = last.iter().map(|row| shape(row, last)).collect();
        wanted.sort_unstable();
        for (node, rows) in &item.replicas {
            let mut found: Vec<_> = rows.iter().map(|row| shape(row, last)).collect();
            found.sort_unstable();
            outcome.expect(found == wanted, || {
                let missing: Vec<_> = wanted.iter().filter(|row| !found.contains(row)).collect();
                let more: Vec<_> = found.iter().filter(|row| !wanted.contains(row)).collect();
                format!("node {node} differs on {name}: lacks {missing:?}, has {more:?}")
            });
        }
    }
}

/// Returns the consumer's holds by item, and its orders by buyer.
pub(super) fn consumer_tables<'a>(indexed: &HistoryIndex<'a>) -> BTreeMap<&'a str, &'a [HoldRow]> {
    let values = indexed.events.iter().map(|event| &event.value);
    values
        .filter(|value| value.note.as_deref() == Some(consumer::TABLE))
        .filter_map(|value| value.item.as_deref().zip(value.rows.as_deref()))
        .collect()
}

/// Compares the consumer's tables with the final lists. An expiry has a revision only as an event.
fn consumed(indexed: &HistoryIndex<'_>, report: &mut Report) {
    fn shapes<'a>(
        rows: &'a [HoldRow],
        last: &[HoldRow],
    ) -> BTreeSet<(&'a str, HoldState, [u64; 3])> {
        let shapes = rows.iter().map(|row| shape(row, last));
        shapes.map(|(id, state, units, _)| (id, state, units)).collect()
    }
    let tables = consumer_tables(indexed);
    for (name, item) in indexed.items.iter().filter(|_| !tables.is_empty()) {
        let Some(last) = item.last else { continue };
        let table = tables.get(name).copied().unwrap_or_default();
        let (found, wanted) = (shapes(table, last), shapes(last, last));
        report.of(Property::ReplicasAgree).expect(found == wanted, || {
            let differing: Vec<_> = found.symmetric_difference(&wanted).collect();
            format!("the consumer of events differs on {name}: {differing:?}")
        });
    }
}

fn recoveries(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::Recovers);
    for event in indexed.events.iter().filter(|event| event.f == Action::Recovered) {
        let within = match event.value.shard {
            Some(_) => event.value.recovery_ms.is_some_and(|ms| ms <= RECOVERY_MS_MAX),
            None => event.value.recovery_ms.is_some(),
        };
        let timeout = if event.value.shard.is_some() {
            prober::COMMIT_TIMEOUT
        } else {
            // A longer wait was a catch-up, of which only the end can show starvation.
            cluster::NODE_TIMEOUT
        };
        let waited = event.value.recovery_ms.unwrap_or(millis(timeout));
        let exited = event.value.note.as_deref().is_some_and(|note| note.contains("has ended"));
        let starved = !exited && indexed.starvation.explains(event.time, waited, RECOVERY_MS_MAX);
        outcome
            .expect_in_time(within, starved, || serde_json::to_string(event).expect("plain data"));
    }
}

/// Checks that no node was found to have exited unexpectedly.
fn ends(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::StaysUp);
    for event in indexed.events {
        let looked_after = event.f == Action::Recovered && event.value.shard.is_none();
        if looked_after || event.f == Action::Ended {
            let runs = event.f != Action::Ended;
            let log = event.value.note.as_deref().unwrap_or_default();
            let starved = WATCHDOG_MESSAGES.iter().any(|message| log.contains(message))
                && indexed.starvation.ms_before(event.time, EXIT_NOTICED_MS) >= WATCHDOG_STARVED_MS;
            outcome.expect_in_time(runs, starved, || {
                serde_json::to_string(event).expect("plain data")
            });
        }
    }
}

fn damage(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::DamageStaysOut);
    for event in indexed.events.iter().filter(|event| event.f == Action::FaultStart) {
        if let Some(out) = event.value.stayed_out {
            outcome.expect(out, || serde_json::to_string(event).expect("plain data"));
        }
    }
}
