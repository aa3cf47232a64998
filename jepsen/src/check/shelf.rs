//! The shelf of a tracked item: counts are exact, and no grant exceeds the shelf and the allowance.
//!
//! The model has two figures. The *supply* is `on_hand + shipped`, which no sale or shipment
//! changes: a count sets it, a delivery raises it, and a write-off lowers it. The other is the
//! allowance. The model bounds both by the suite's clock. An unanswered request may take effect at
//! any later time, or never, and only widens the bounds. At rest they are one number.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::index::HistoryIndex;
use super::replay::signed;
use super::shipments::stock_reads;
use super::{Outcome, Property, Report};
use crate::history::{Action, Op, Value};

/// The unrefused attempts of one key, and their effect on a figure.
#[derive(Debug, Clone, Copy, Default)]
struct ShelfChange {
    /// The new figure, or the difference.
    units: i64,
    /// The `If-Match` of a count. Revisions never fall, so counts take effect in this order.
    revision: u64,
    sent: u64,
    /// The first success, or `u64::MAX`.
    acknowledged: u64,
    /// The last response, or `u64::MAX` if one is missing. Before schema version 7, an equal count
    /// has no receipt, so its unanswered attempt can take effect even after an acknowledged one.
    settled: u64,
}

/// Returns one change for each key whose request has an `effect`.
fn changes(ops: &[Op<'_>], effect: impl Fn(Action, &Value) -> Option<i64>) -> Vec<ShelfChange> {
    let mut by_key = BTreeMap::new();
    for op in ops {
        let Some(units) = effect(op.f(), op.input()) else { continue };
        let (revision, sent) = (op.input().revision.unwrap_or(0), op.invoke.time);
        let first = ShelfChange { units, revision, sent, acknowledged: u64::MAX, settled: 0 };
        let change = by_key.entry(&op.input().key).or_insert(first);
        change.acknowledged = change.acknowledged.min(op.ended());
        change.settled = change.settled.max(op.ended());
    }
    by_key.into_values().collect()
}

/// One figure of the model.
struct ShelfFigure {
    counts: Vec<ShelfChange>,
    deltas: Vec<ShelfChange>,
}

impl ShelfFigure {
    fn new(at_first: i64, mut counts: Vec<ShelfChange>, deltas: Vec<ShelfChange>) -> ShelfFigure {
        counts.push(ShelfChange { units: at_first, ..ShelfChange::default() });
        ShelfFigure { counts, deltas }
    }

    /// Bounds the figure between two times, once for each count that may then be the last.
    fn during(&self, from: u64, to: u64) -> Vec<RangeInclusive<i64>> {
        let is_overwritten = |count: &ShelfChange| {
            let mut done = self.counts.iter().filter(|later| later.acknowledged < from);
            done.any(|later| count.settled < later.sent || count.revision < later.revision)
        };
        let bounds = |count: &ShelfChange| {
            let (mut least, mut most) = (count.units, count.units);
            for delta in &self.deltas {
                if count.settled < delta.sent && delta.acknowledged < from {
                    (least, most) = (least + delta.units, most + delta.units);
                } else if count.sent <= delta.acknowledged && delta.sent <= to {
                    (least, most) = (least + delta.units.min(0), most + delta.units.max(0));
                }
            }
            least..=most
        };
        self.counts.iter().filter(|it| it.sent <= to && !is_overwritten(it)).map(bounds).collect()
    }

    fn most(&self, from: u64, to: u64) -> i64 {
        self.during(from, to).iter().map(|bounds| *bounds.end()).max().unwrap_or(0)
    }

    /// Checks the figure that a linearizable read shows.
    fn explains(&self, read: &Op<'_>, name: &str, shown: i64, outcome: &mut Outcome) {
        let allowed = self.during(read.invoke.time, read.ended());
        outcome.expect(allowed.iter().any(|bounds| bounds.contains(&shown)), || {
            format!("{name} is {shown}, not within {allowed:?}: {}", read.show())
        });
    }
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    for item in indexed.items.values().filter(|item| item.has_shelf) {
        let ops = indexed.unrefused(item);
        let counts =
            changes(&ops, |action, input| supply_of(input).filter(|_| action == Action::Count));
        let deltas = changes(&ops, |action, input| {
            let is_write_off = action == Action::Return && input.restock == Some(false);
            if is_write_off { input.quantity.map(|units| -signed(units)) } else { input.delta }
        });
        let supply = ShelfFigure::new(signed(item.total), counts, deltas);
        let counts =
            changes(&ops, |action, input| input.allowance.filter(|_| action == Action::Count));
        let allowance = ShelfFigure::new(0, counts, Vec::new());
        for (op, stock) in &stock_reads(&ops) {
            formulas(op, stock, report.of(Property::ShelfFormulasHold));
            if !op.is_local() {
                // Until the first count, the total is the supply.
                let shown = supply_of(stock).unwrap_or(signed(stock.total.unwrap_or(0)));
                let outcome = report.of(Property::CountIsExact);
                supply.explains(op, "on_hand + shipped", shown, outcome);
                allowance.explains(op, "the allowance", stock.allowance.unwrap_or(0), outcome);
            }
        }
        let limit = |from, to| supply.most(from, to) + allowance.most(from, to);
        grants(&ops, limit, report.of(Property::GrantsFitTheShelf));
    }
}

fn supply_of(figures: &Value) -> Option<i64> {
    Some(figures.on_hand? + signed(figures.shipped?))
}

/// Checks the figures of one read against each other. This holds for a stale read too.
fn formulas(read: &Op<'_>, stock: &Value, outcome: &mut Outcome) {
    let figure = |units: Option<u64>| signed(units.unwrap_or(0));
    let promised = figure(stock.held) + figure(stock.sold) - figure(stock.shipped);
    let on_hand = stock.on_hand.unwrap_or(figure(stock.total) - figure(stock.shipped));
    let available = (on_hand + stock.allowance.unwrap_or(0) - promised).max(0);
    let short = (promised - on_hand).max(0);
    outcome.expect((figure(stock.available), figure(stock.short)) == (available, short), || {
        format!("{available} units should be available and {short} short: {}", read.show())
    });
}

/// A hold, with the first request and the first success of its key.
struct ShelfGrant<'a> {
    id: &'a str,
    units: u64,
    sent: u64,
    op: Op<'a>,
}

/// Checks each grant, with the units that were certainly taken throughout it, against the greatest
/// `limit` of that time.
fn grants(ops: &[Op<'_>], limit: impl Fn(u64, u64) -> i64, outcome: &mut Outcome) {
    let (mut first_sent, mut grants) = (BTreeMap::new(), BTreeMap::new());
    for op in ops.iter().filter(|op| op.f() == Action::Place) {
        let sent = *first_sent.entry(&op.input().key).or_insert(op.invoke.time);
        if let Some(row) = op.row() {
            let grant = ShelfGrant { id: &row.id, units: row.quantity, sent, op: *op };
            grants.entry(&op.input().key).or_insert(grant);
        }
    }
    let frees = ops.iter().filter(|op| matches!(op.f(), Action::Release | Action::Return));
    let frees: Vec<_> = frees.collect();
    for grant in grants.values() {
        let (from, to) = (grant.sent, grant.op.ended());
        let kept = |other: &ShelfGrant<'_>| {
            let frees = frees.iter().filter(|op| op.input().hold.as_deref() == Some(other.id));
            let sent = frees.filter(|op| op.invoke.time <= to);
            let freed = sent.map(|op| op.input().quantity.unwrap_or(other.units));
            other.units.saturating_sub(freed.sum())
        };
        let others: u64 = grants.values().filter(|other| other.op.ended() < from).map(kept).sum();
        let (taken, limit) = (signed(others + grant.units), limit(from, to));
        outcome.expect(taken <= limit, || {
            format!("{taken} units are held or sold, of at most {limit}: {}", grant.op.show())
        });
    }
}
