//! A ship reaches only the lines that its sender knew, and never a voucher.

use super::ShopHistory;
use crate::check::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, Kind, Op};

pub(super) fn check(shop: &ShopHistory<'_>, report: &mut Report) {
    let outcome = report.of(Property::VoucherNeverShips);
    for (item, line) in shop.lines.values().flatten() {
        let (is_voucher, line) = (shop.items[item].never_ships, line.as_line(item));
        if is_voucher || line.never_ships() {
            outcome.expect(is_voucher && line.never_ships() && line.shipped.is_none(), || {
                format!("a line does not follow its item's `ships`: {line:?}")
            });
        }
    }
    let views = shop.paid_views().filter(|(order, _)| !shop.has_spread_line(&order.id));
    for (order, op) in views.filter(|(order, _)| order.facts.changes.is_some()) {
        spares_lines(shop, order, op, report.of(Property::LateShipSparesLines));
    }
}

/// Checks one answer that shows a changed order. `sequence` also judges ships that overlap.
fn spares_lines(shop: &ShopHistory<'_>, order: &HoldRow, op: Op<'_>, outcome: &mut Outcome) {
    let ships: Vec<_> = shop
        .calls_on(&order.id, Action::Ship)
        .filter(|ship| ship.kind() != Kind::Fail && ship.invoke.time < op.ended())
        .collect();
    let Some(first_end) = ships.iter().map(Op::ended).min() else { return };
    // Only an order's first ship may do without `line_count`.
    let reach =
        |it: &Op<'_>| it.input().line_count.or((it.invoke.time < first_end).then_some(usize::MAX));
    let lines = &order.facts.lines;
    for line in lines.iter().skip(ships.iter().filter_map(reach).max().unwrap_or(0)) {
        outcome.expect(line.shipped.is_none(), || format!("no ship knew {line:?}: {}", op.show()));
    }
    if lines.iter().any(|line| line.due() > 0) {
        let is_admitted = op.f() != Action::Ship || order.facts.lines_not_shipped;
        outcome.expect(is_admitted && order.facts.shipped.is_none(), || {
            format!("an order passes for shipped while a line waits: {}", op.show())
        });
    }
}
