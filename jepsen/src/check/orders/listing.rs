//! An order is on the list of orders to ship exactly while one of its lines has units to ship.
//!
//! A sold line's units to ship never rise, so the answers before and after a page bound them. The
//! list is sorted by placement, so each page answers for one range of placement times.

use std::collections::BTreeMap;
use std::ops::Range;

use super::ShopHistory;
use crate::check::carts::was_sold;
use crate::check::index::HistoryIndex;
use crate::check::{Property, Report};
use crate::history::{Action, HoldRow, LineRow, Op, Value};

/// One page of the list.
pub(super) struct Page<'a> {
    op: Op<'a>,
    orders: &'a [HoldRow],
    /// The placement times, in ms, of which no other page can have an order.
    covers: Range<u64>,
}

/// Collects the pages, and checks the sequence of their orders.
pub(super) fn pages<'a>(indexed: &HistoryIndex<'a>, report: &mut Report) -> Vec<Page<'a>> {
    let (mut pages, mut before_cursor) = (Vec::new(), BTreeMap::new());
    for op in indexed.ops.iter().filter(|op| op.f() == Action::OrdersToShip) {
        let Some(Value { rows: Some(orders), cursor, note, .. }) = op.output() else { continue };
        let before = cursor.as_ref().and_then(|cursor| before_cursor.get(cursor).copied());
        let all: Vec<&HoldRow> = before.into_iter().chain(orders).collect();
        let is_sorted = all.is_sorted_by(|a, b| a.placed_at <= b.placed_at && a.id != b.id);
        let outcome = report.of(Property::ListMatchesLines);
        outcome.expect(is_sorted, || format!("a page is out of sequence: {}", op.show()));
        before_cursor.extend(note.as_ref().zip(all.last().copied()));
        let from = cursor.as_ref().map_or(0, |_| before.map_or(u64::MAX, |it| it.placed_at + 1));
        let until = note.as_ref().map_or(u64::MAX, |_| all.last().map_or(0, |it| it.placed_at));
        pages.push(Page { op: *op, orders, covers: from..until });
    }
    pages
}

pub(super) fn check(
    indexed: &HistoryIndex<'_>,
    shop: &ShopHistory<'_>,
    pages: &[Page<'_>],
    report: &mut Report,
) {
    let outcome = report.of(Property::ListMatchesLines);
    let times = || shop.orders.values().map(|order| order.placed_at);
    let Some((first, last)) = times().min().zip(times().max()) else { return };
    let is_near = |it: &&Page<'_>| it.covers.start <= last + 1 && first <= it.covers.end;
    let pages: Vec<_> = pages.iter().filter(is_near).collect();
    for (id, order) in &shop.orders {
        let lines = shop.lines_of(id);
        // A page may show such a line as still held.
        if shop.has_spread_line(id) {
            continue;
        }
        let views = shop
            .sightings
            .iter()
            .copied()
            .filter(|(it, op)| it.id == *id && was_sold(it) && op.is_ok());
        let known = KnownOrder { views: views.collect(), lines, final_from: indexed.final_from };
        for page in &pages {
            if let Some(listed) = page.orders.iter().find(|it| it.id == *id) {
                outcome.expect(known.explains(listed, page.op), || {
                    format!("order {id} is listed against its lines: {}", page.op.show())
                });
            } else if page.covers.contains(&order.placed_at)
                && known.lines_before(page.op).next().is_some()
            {
                let due =
                    known.lines_before(page.op).find(|line| known.least_due(line, page.op) > 0);
                outcome.expect(due.is_none(), || {
                    format!("order {id} is not listed despite {due:?}: {}", page.op.show())
                });
            }
        }
    }
}

/// The evidence on one order outside the list.
struct KnownOrder<'a> {
    /// The answers that show it as paid.
    views: Vec<(&'a HoldRow, Op<'a>)>,
    /// The final lines, each with its item.
    lines: &'a [(&'a str, &'a HoldRow)],
    final_from: u64,
}

impl KnownOrder<'_> {
    /// Returns the final state of the lines that were certainly sold before a page was requested.
    fn lines_before(&self, page: Op<'_>) -> impl Iterator<Item = LineRow> {
        let earlier = self.views.iter().filter(|(_, op)| op.ended() < page.invoke.time);
        let changes = earlier.map(|(order, _)| order.facts.changes).max();
        let lines = self.lines.iter().filter(move |(_, line)| Some(line.facts.change) <= changes);
        lines.map(|(item, line)| line.as_line(item))
    }

    /// Returns a line's units to ship in each of the selected answers.
    fn dues(
        &self,
        line: &LineRow,
        is_selected: impl Fn(&Op<'_>) -> bool,
    ) -> impl Iterator<Item = u64> {
        let views = self.views.iter().filter(move |(_, op)| is_selected(op));
        let lines = views.flat_map(|(order, _)| &order.facts.lines);
        lines.filter(|it| it.id == line.id).map(LineRow::due)
    }

    /// Bounds a line's units to ship during a page from below. `last` is its final state.
    fn least_due(&self, last: &LineRow, page: Op<'_>) -> u64 {
        self.dues(last, |op| page.ended() < op.invoke.time).fold(last.due(), u64::max)
    }

    /// As [`Self::least_due`], from above.
    fn most_due(&self, last: &LineRow, page: Op<'_>) -> u64 {
        let most = if page.invoke.time < self.final_from { last.quantity } else { last.due() };
        self.dues(last, |op| op.ended() < page.invoke.time).fold(most, u64::min)
    }

    /// Returns whether the order can have been as a page shows it, and belongs there.
    fn explains(&self, listed: &HoldRow, page: Op<'_>) -> bool {
        let shown = &listed.facts.lines;
        let is_current = |last: LineRow| {
            let allowed = self.least_due(&last, page)..=self.most_due(&last, page);
            shown.iter().any(|line| line.id == last.id && allowed.contains(&line.due()))
        };
        !self.views.is_empty()
            && shown.iter().any(|line| line.due() > 0)
            && shown.iter().all(|line| line.to_ship == Some(line.due()))
            && self.lines_before(page).all(is_current)
    }
}
