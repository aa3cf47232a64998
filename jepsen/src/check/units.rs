//! Units over real time: the units certainly taken never exceed the greatest possible total.
//!
//! This needs neither log positions nor a model, so it covers items of several buckets and regions,
//! and finds a transient oversell. A hold counts from its first observation until a request or a
//! deadline may have ended it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::index::{HistoryIndex, ItemHistory, Observation};
use super::replay::signed;
use super::time::LedgerTimes;
use super::{Property, Report};
use crate::history::{Action, HoldState, Kind, Op};

/// A change of an item's headroom.
#[derive(Debug, Clone, Copy)]
struct Change {
    time: u64,
    /// The change of the greatest possible total minus the units certainly taken.
    headroom: i64,
    /// The operation that is the evidence.
    op: usize,
}

/// From `time` on, a hold may have as few as `units`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LowerBound {
    time: u64,
    units: i64,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, times: &LedgerTimes, report: &mut Report) {
    let mut changes: BTreeMap<&str, Vec<Change>> = BTreeMap::new();
    let requests = freeing_requests(indexed);
    for (id, observations) in &indexed.holds {
        let Some(name) = indexed.item_of.get(id) else { continue };
        if indexed.items[name].has_lines() {
            continue;
        }
        // A waiting hold has no units, and its deadline is not that of its offer.
        let mut observations = observations.clone();
        observations.retain(|observation| observation.row.state != HoldState::Waiting);
        let requests = requests.get(id).map_or(&[][..], Vec::as_slice);
        changes.entry(name).or_default().extend(taken(
            indexed,
            times,
            name,
            &observations,
            requests,
        ));
    }
    // Counts change the total of a tracked item. `shelf` checks its grants.
    for (name, item) in indexed.items.iter().filter(|(_, item)| !item.has_shelf) {
        let mut changes = changes.remove(name).unwrap_or_default();
        changes.extend(adjusted(indexed, item));
        // At equal times, freed units count first, so that no hold counts for too long.
        changes.sort_by_key(|change| (change.time, Reverse(change.headroom)));
        let mut headroom = signed(item.total);
        for change in changes {
            headroom = headroom.saturating_add(change.headroom);
            if change.headroom < 0 {
                report.of(Property::NeverOversold).expect(headroom >= 0, || {
                    let shown = indexed.ops[change.op].show();
                    format!("{} units of {name} too many are taken at once: {shown}", -headroom)
                });
            }
        }
    }
}

/// Returns the requests that may have freed units of each hold, whatever their outcome.
fn freeing_requests<'a>(indexed: &HistoryIndex<'a>) -> BTreeMap<&'a str, Vec<LowerBound>> {
    let mut found: BTreeMap<&str, Vec<LowerBound>> = BTreeMap::new();
    for op in &indexed.ops {
        let replaced = op.input().predecessor().filter(|_| op.kind() != Kind::Fail);
        let Some(id) = op.input().hold.as_deref().or(replaced) else { continue };
        let units = match (op.f(), op.input().quantity) {
            (Action::Release | Action::Return | Action::Place, _) => 0,
            (Action::Confirm, Some(part)) => signed(part),
            _ => continue,
        };
        found.entry(id).or_default().push(LowerBound { time: op.invoke.time, units });
    }
    found
}

/// Returns when a hold certainly takes units, and when it may free them.
fn taken(
    indexed: &HistoryIndex<'_>,
    times: &LedgerTimes,
    name: &str,
    observations: &[Observation<'_>],
    requests: &[LowerBound],
) -> Vec<Change> {
    let observed_at = |observation: &&Observation<'_>| indexed.ops[observation.op].ended();
    let Some(first) = observations.iter().min_by_key(observed_at) else { return Vec::new() };
    let (row, op, from) = (first.row, first.op, observed_at(&first));
    let mut least = requests.to_vec();
    let mut units = match row.state {
        HoldState::Held => {
            least.push(LowerBound {
                time: earliest_expiry(indexed, times, name, observations),
                units: 0,
            });
            signed(row.quantity)
        }
        HoldState::Sold => signed(row.sold),
        HoldState::Waiting | HoldState::Released | HoldState::Expired | HoldState::Returned => {
            return Vec::new();
        }
    };
    least.sort_unstable();
    for known in least.iter().filter(|known| known.time <= from) {
        units = units.min(known.units);
    }
    let mut changes = vec![Change { time: from, headroom: -units, op }];
    for later in least.iter().filter(|known| known.time > from) {
        let fewer = units.min(later.units);
        changes.push(Change { time: later.time, headroom: units - fewer, op });
        units = fewer;
    }
    changes.retain(|change| change.headroom != 0);
    changes
}

/// Returns the earliest time at which a hold may have expired.
fn earliest_expiry(
    indexed: &HistoryIndex<'_>,
    times: &LedgerTimes,
    name: &str,
    observations: &[Observation<'_>],
) -> u64 {
    let Some(first) = observations.first() else { return 0 };
    let key = first.row.reference.as_deref().and_then(|key| indexed.keys.get(&(name, key)));
    let places = key.into_iter().flat_map(|key| &key.places).map(|at| indexed.ops[*at]);
    let fresh = places.clone().find(|op| op.is_fresh_change());
    let shard = fresh.and_then(|op| op.commit()).map(|commit| commit.shard);
    let invoked_at = places.map(|op| op.invoke.time).min().unwrap_or(0);
    times.earliest_expiry(shard, invoked_at, first.row)
}

/// Counts an increase from its request, and a decrease from its acknowledgement.
fn adjusted(indexed: &HistoryIndex<'_>, item: &ItemHistory<'_>) -> Vec<Change> {
    let mut by_key: BTreeMap<&str, Change> = BTreeMap::new();
    for at in &item.ops {
        let op: Op<'_> = indexed.ops[*at];
        let headroom = op.input().delta.unwrap_or(0);
        let counts = if headroom < 0 { op.is_ok() } else { op.kind() != Kind::Fail };
        if op.f() != Action::Adjust || !counts {
            continue;
        }
        let time = if headroom < 0 { op.ended() } else { op.invoke.time };
        let change = Change { time, headroom, op: *at };
        let known = by_key.entry(op.input().key.as_deref().unwrap_or_default()).or_insert(change);
        if time < known.time {
            *known = change;
        }
    }
    by_key.into_values().collect()
}
