//! Shipments: `shipped` is a running total that never falls and never exceeds `sold`.

use super::index::{HistoryIndex, ItemHistory};
use super::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, Op, Value};

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::ShippedNeverFalls);
    for item in indexed.items.values().filter(|item| item.has_shelf) {
        let ops = indexed.unrefused(item);
        for row in item.last.unwrap_or_default() {
            of_hold(indexed, &ops, row, outcome);
        }
        of_item(indexed, item, &ops, outcome);
    }
}

/// Returns the reads of the stock, with their figures. A node that has not yet learned the schema
/// version leaves out `shipped` and the shelf, so its answers do not count.
pub(super) fn stock_reads<'a>(ops: &[Op<'a>]) -> Vec<(Op<'a>, &'a Value)> {
    let reads = ops.iter().filter(|op| op.f() == Action::Stock);
    reads.filter_map(|op| Some((*op, op.output().filter(|it| it.shipped.is_some())?))).collect()
}

fn shipped(row: &HoldRow) -> u64 {
    row.facts.shipped.unwrap_or(0)
}

/// Checks a hold along its revisions, so that stale sightings count too. `last` is the hold in the
/// final list. A hold inside a problem or a receipt need not show `shipped`.
fn of_hold(indexed: &HistoryIndex<'_>, ops: &[Op<'_>], last: &HoldRow, outcome: &mut Outcome) {
    let is_ship =
        |op: &&Op<'_>| op.f() == Action::Ship && op.input().hold.as_ref() == Some(&last.id);
    let asked = ops.iter().filter(is_ship).map(|op| op.input().shipped.unwrap_or(last.quantity));
    let most = asked.max().unwrap_or(0);
    let sightings = indexed.holds[&*last.id].iter().map(|seen| (seen.row, indexed.ops[seen.op]));
    let mut sightings: Vec<_> = sightings
        .filter(|(_, op)| op.is_ok())
        .filter(|(_, op)| matches!(op.f(), Action::Ship | Action::Return | Action::Holds))
        .collect();
    sightings.sort_by_key(|(row, _)| (row.revision, shipped(row)));
    let mut before = 0;
    for (row, op) in sightings {
        let asked = if op.f() == Action::Ship { op.input().shipped.unwrap_or(row.sold) } else { 0 };
        let allowed = before.max(asked)..=most.min(row.sold);
        outcome.expect(allowed.contains(&shipped(row)), || {
            format!("{row:?} should have shipped {allowed:?} units: {}", op.show())
        });
        before = shipped(row);
    }
}

/// Checks the item's figure against earlier reads, and at the end against its holds.
fn of_item(
    indexed: &HistoryIndex<'_>,
    item: &ItemHistory<'_>,
    ops: &[Op<'_>],
    outcome: &mut Outcome,
) {
    let reads = stock_reads(ops);
    for (op, stock) in &reads {
        let is_earlier =
            |other: &Op<'_>| !op.is_local() && !other.is_local() && other.ended() < op.invoke.time;
        let earlier = reads.iter().filter(|(other, _)| is_earlier(other));
        let least = earlier.filter_map(|(_, stock)| stock.shipped).max().unwrap_or(0);
        let allowed = least..=stock.sold.unwrap_or(0);
        outcome.expect(stock.shipped.is_some_and(|units| allowed.contains(&units)), || {
            format!("the item should have shipped {allowed:?} units: {}", op.show())
        });
    }
    let is_final = |op: &Op<'_>| op.invoke.time >= indexed.final_from && !op.is_local();
    if let (Some(rows), Some((op, stock))) = (item.last, reads.iter().rfind(|it| is_final(&it.0))) {
        let sum: u64 = rows.iter().map(shipped).sum();
        outcome.expect(stock.shipped == Some(sum), || {
            format!("the final holds have shipped {sum} units: {}", op.show())
        });
    }
}
