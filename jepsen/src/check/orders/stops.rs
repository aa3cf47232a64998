//! A paused or closed item grants an order no further unit. Recorded sales are exempt.
//!
//! A call is judged only if the item was certainly stopped from its request to its answer.

use super::{ShopHistory, key_of_call, may_take};
use crate::check::index::HistoryIndex;
use crate::check::verbs::{is_applied_stop, may_lie_between};
use crate::check::{Property, Report};
use crate::history::{Action, HoldState, Kind, Op};

pub(super) fn check(indexed: &HistoryIndex<'_>, shop: &ShopHistory<'_>, report: &mut Report) {
    let outcome = report.of(Property::StoppedGrantsNoLine);
    for (name, item) in &shop.items {
        let verbs = indexed.unrefused(item);
        let covers = |stop: &Op<'_>, op: &Op<'_>| {
            let resumes = |it: &Op<'_>| it.f() == Action::Resume && may_lie_between(it, stop, op);
            is_applied_stop(stop)
                && stop.ended() < op.invoke.time
                && (stop.f() == Action::Close || !verbs.iter().any(resumes))
        };
        for op in shop.ops.iter().filter(|op| op.kind() != Kind::Info) {
            let Some(stop) = verbs.iter().find(|stop| covers(stop, op)) else { continue };
            let granted = placed(shop, name, *op, *stop).or_else(|| reacquired(shop, name, *op));
            let Some(units) = granted else { continue };
            outcome.expect(units == 0, || {
                format!("{name} granted {units} units after: {}; to {}", stop.show(), op.show())
            });
        }
    }
}

/// Returns the units of an item that a placement got beyond those of its predecessor. `None` means
/// that the call proves nothing.
fn placed(shop: &ShopHistory<'_>, item: &str, op: Op<'_>, stop: Op<'_>) -> Option<u64> {
    let input = op.input();
    let asks = op.f() == Action::Place && input.lines.iter().flatten().any(|it| may_take(it, item));
    // On several shards, a retry completes an order whose line is older than the stop.
    let spans_stop = |it: &Op<'_>| it.invoke.time <= stop.ended() && stop.ended() <= it.ended();
    if !asks || shop.attempts_of(key_of_call(op)).iter().any(spans_stop) {
        return None;
    }
    let Some(order) = op.row().filter(|_| op.is_fresh_change()) else { return Some(0) };
    let units_of = |order: &str| -> u64 {
        shop.lines_of(order).iter().filter(|it| it.0 == item).map(|it| it.1.quantity).sum()
    };
    let mut lines = shop.items[item].last.into_iter().flatten();
    let credit = if order.facts.renews.is_some() {
        0
    } else if lines.any(|line| input.returns.as_ref() == Some(&line.id)) {
        input.returned.unwrap_or(0)
    } else {
        input.replaces.as_deref().map_or(0, units_of)
    };
    Some(units_of(&order.id).saturating_sub(credit))
}

/// As [`placed`], for a confirm. A line keeps its units for a moment after its order has expired,
/// so only a line that was seen expired counts.
fn reacquired(shop: &ShopHistory<'_>, item: &str, op: Op<'_>) -> Option<u64> {
    let id = op.input().hold.as_ref().filter(|_| op.f() == Action::Confirm)?;
    let may_have_sold = |it: &Op<'_>| {
        it.f() == Action::Confirm && it.kind() != Kind::Fail && it.input().hold.as_ref() == Some(id)
    };
    if shop.ops.iter().any(|it| it.invoke.index != op.invoke.index && may_have_sold(it)) {
        return None;
    }
    let seen = shop.sightings.iter().filter(|(order, _)| order.id == *id);
    let mut lines = seen.flat_map(|(order, _)| &order.facts.lines);
    let line = lines.find(|line| line.item == item && line.state == Some(HoldState::Expired))?;
    Some(if op.is_fresh_change() { line.quantity } else { 0 })
}
