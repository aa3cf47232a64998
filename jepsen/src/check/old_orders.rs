//! Old orders answer alike in memory and in a volume, so these checks never ask where one is.
//!
//! A call's `basket` names its order. A change, and a return with a quantity, take back one unit of
//! the first line. A change also appends one line. An unanswered call may act at any later time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, HoldRow, HoldState, Kind, LineRow, Op};
use crate::workload::Workload;

/// One order as its placement showed it, and the calls since its shipment.
struct OldSale<'a> {
    placed: &'a HoldRow,
    ops: Vec<Op<'a>>,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let ops: Vec<_> =
        indexed.ops.iter().copied().filter(|op| Workload::OldOrders.owns(op.input())).collect();
    let mut unshipped = BTreeMap::new();
    let mut sales: BTreeMap<&str, OldSale<'_>> = BTreeMap::new();
    for op in ops.iter().filter(|op| op.f() != Action::Holds) {
        let Some(basket) = op.input().basket.as_deref() else { continue };
        if let Some(sale) = sales.get_mut(basket) {
            sale.ops.push(*op);
        } else if let Some(row) = op.row().filter(|_| op.is_ok()) {
            let placed = *unshipped.entry(basket).or_insert(row);
            if op.f() == Action::Ship {
                sales.insert(basket, OldSale { placed, ops: Vec::new() });
            }
        }
    }
    for sale in sales.values() {
        for op in sale.ops.iter().copied().filter(is_decided) {
            sale.check_answer(op, report);
        }
    }
    for op in ops.iter().filter(|op| op.f() == Action::Holds && is_decided(op)) {
        for sale in sales.values().filter(|sale| sale.placed.buyer == op.input().buyer) {
            sale.check_list(*op, report);
        }
    }
    let last: Option<Vec<_>> = sales.values().map(|it| it.last(indexed.final_from)).collect();
    report.unread.extend(last.is_none().then(|| "the old orders".to_owned()));
    for created in ops.iter().filter(|op| op.f() == Action::Create && op.is_ok()) {
        check_stock(*created, &ops, last.as_deref(), indexed.final_from, report);
    }
}

/// Returns whether the cluster has judged a request, and did not ask for a retry.
pub(super) fn is_decided(op: &Op<'_>) -> bool {
    op.output().and_then(|it| it.status).is_some_and(|status| status < 500 && status != 429)
}

fn is_change(op: &Op<'_>) -> bool {
    op.f() == Action::Change
}

fn takes_one(op: &Op<'_>) -> bool {
    is_change(op) || (op.f() == Action::Return && op.input().quantity.is_some())
}

fn takes_all(op: &Op<'_>) -> bool {
    op.f() == Action::Return && op.input().quantity.is_none()
}

pub(super) fn rows_of(op: Op<'_>) -> impl Iterator<Item = &HoldRow> {
    op.output().into_iter().flat_map(|it| it.row.iter().chain(it.rows.iter().flatten()))
}

impl<'a> OldSale<'a> {
    fn lines(&self) -> &[LineRow] {
        &self.placed.facts.lines
    }

    fn last(&self, final_from: u64) -> Option<&'a HoldRow> {
        self.ops.iter().rfind(|op| op.is_ok() && op.invoke.time >= final_from)?.row()
    }

    /// Bounds the number of the selected keys that had acted when `at` was answered.
    fn acted(&self, at: Op<'_>, is_selected: impl Fn(&Op<'_>) -> bool) -> RangeInclusive<u64> {
        let (mut surely, mut maybe) = (BTreeSet::new(), BTreeSet::new());
        for op in self.ops.iter().filter(|op| op.kind() != Kind::Fail && is_selected(op)) {
            let is_before = op.ended() < at.invoke.time || op.invoke.index == at.invoke.index;
            surely.extend(is_before.then_some(&op.input().key));
            maybe.extend((op.invoke.time < at.ended()).then_some(&op.input().key));
        }
        surely.len() as u64..=maybe.len() as u64
    }

    fn check_answer(&self, op: Op<'_>, report: &mut Report) {
        let is_own = |row: &HoldRow| row.id == self.placed.id;
        if matches!(op.f(), Action::Hold | Action::Find) {
            let is_found = op.is_ok() && rows_of(op).map(is_own).eq([true]);
            report.of(Property::OldOrderIsFound).expect(is_found, || op.show());
        } else if takes_one(&op) || takes_all(&op) {
            report.of(Property::OldUnitReturnsOnce).expect(self.explains_return(op), || op.show());
        } else {
            let returns = self.acted(op, takes_all);
            let has_verdict = op.row().filter(|row| is_own(row)).is_some_and(|row| {
                (row.state == HoldState::Sold && returns.contains(&0))
                    || (row.state == HoldState::Returned && returns.contains(&1))
            });
            report.of(Property::OldKeyNeverBuys).expect(has_verdict, || op.show());
        }
        // A receipt, and most results of a batch, show an order without its lines.
        for row in rows_of(op).filter(|_| op.is_ok()) {
            if !is_own(row) {
                self.check_units(&row.as_line(""), op, report);
            } else if !op.f().changes() || !row.facts.lines.is_empty() {
                self.check_lines(&row.facts.lines, op, report);
            }
        }
    }

    /// A key succeeds once, and is refused only if other keys may have left it no unit.
    fn explains_return(&self, op: Op<'_>) -> bool {
        let is_copy = |other: &Op<'_>| other.input().key == op.input().key;
        if op.is_ok() {
            return self.ops.iter().filter(|it| is_copy(it) && it.is_fresh_change()).count() <= 1;
        }
        let others = *self.acted(op, |it| takes_one(it) && !is_copy(it)).end();
        let may_be_empty = self.lines().first().is_some_and(|line| others >= line.quantity)
            || self.acted(op, takes_all).contains(&1);
        let is_known = op.output().is_some_and(|it| it.status != Some(404));
        is_known && takes_one(&op) && may_be_empty && self.acted(op, is_copy).contains(&0)
    }

    /// A buyer's list fits into one page, and has the order and each line as rows of their own.
    fn check_list(&self, op: Op<'_>, report: &mut Report) {
        let id = &self.placed.id;
        let times = rows_of(op).filter(|row| row.id == *id).count();
        let outcome = report.of(Property::OldOrderIsFound);
        outcome.expect(times == 1, || format!("{id} is listed {times} times: {}", op.show()));
        let lines = rows_of(op).filter(|row| row.facts.cart.as_ref() == Some(id));
        self.check_lines(&Vec::from_iter(lines.map(|row| row.as_line(""))), op, report);
    }

    fn check_lines(&self, shown: &[LineRow], op: Op<'_>, report: &mut Report) {
        let is_shown = |line: &LineRow| {
            let copies = shown.iter().filter(|it| it.id == line.id);
            copies.map(|it| (it.quantity, it.shipped)).eq([(line.quantity, Some(line.quantity))])
        };
        let appended = shown.len().saturating_sub(self.lines().len()) as u64;
        let is_whole =
            self.lines().iter().all(is_shown) && self.acted(op, is_change).contains(&appended);
        let outcome = report.of(Property::OldOrderIsFound);
        outcome.expect(is_whole, || format!("{} has other lines: {}", self.placed.id, op.show()));
        for line in shown {
            self.check_units(line, op, report);
        }
    }

    fn check_units(&self, line: &LineRow, op: Op<'_>, report: &mut Report) {
        let is_first = self.lines().first().is_some_and(|first| first.id == line.id);
        let singles = self.acted(op, |it| is_first && takes_one(it));
        let whole = self.acted(op, takes_all);
        let is_partial = line.quantity.checked_sub(line.sold).is_some_and(|n| singles.contains(&n));
        let is_emptied = line.sold == 0 && *singles.start() <= line.quantity;
        let fits = (whole.contains(&0) && is_partial) || (whole.contains(&1) && is_emptied);
        report.of(Property::OldUnitReturnsOnce).expect(fits, || {
            format!("{line:?} after {singles:?} single and {whole:?} whole returns: {}", op.show())
        });
    }
}

/// Checks an item's audits. The final one must have the units of the `last` reads of the orders.
fn check_stock(
    created: Op<'_>,
    ops: &[Op<'_>],
    last: Option<&[&HoldRow]>,
    final_from: u64,
    report: &mut Report,
) {
    let (item, total) = (created.input().item.as_ref(), created.input().total);
    let in_orders = last.map(|orders| {
        let lines = orders.iter().flat_map(|order| &order.facts.lines);
        lines.filter(|line| Some(&line.item) == item).map(|line| line.sold).sum::<u64>()
    });
    let mut is_final = false;
    for op in ops.iter().filter(|op| op.f() == Action::Audit && op.input().item.as_ref() == item) {
        let Some(audit) = op.output().filter(|_| op.is_ok()) else { continue };
        is_final = op.invoke.time >= final_from;
        let adds_up = audit.conserved == Some(true)
            && audit.available.zip(audit.sold).map(|(free, sold)| free + sold) == total
            && in_orders.is_none_or(|units| !is_final || audit.sold == Some(units));
        report.of(Property::OldStockAddsUp).expect(adds_up, || {
            format!("of {total:?} units, the orders end with {in_orders:?}: {}", op.show())
        });
    }
    report.unread.extend(item.filter(|_| !is_final).cloned());
}
