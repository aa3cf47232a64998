//! Searches a sequence of each paid order's changes, ships and returns that explains every answer
//! and the final lines. The write-offs of those sequences must explain the items' totals.
//!
//! A call acts once, in one step: after its first unrefused attempt was sent, and before its first
//! success arrived. Without a success it may also never act. The model has no stock, so it demands
//! of a refusal only that it changes nothing. An order has about ten calls, so the search is whole.

use std::collections::{BTreeMap, BTreeSet};

use super::changes::is_final_refusal;
use super::model::{OrderModel, OrderView};
use super::units::final_audit;
use super::{ShopHistory, key_of_call};
use crate::check::carts::was_sold;
use crate::check::index::HistoryIndex;
use crate::check::{Property, Report};
use crate::history::{Action, HoldRow, Kind, Op};

/// A call, or an answer that shows the order.
struct Step<'a> {
    /// The first unrefused attempt, or the answered one.
    op: Op<'a>,
    /// The time by which the step has happened, or `u64::MAX` if it need not happen.
    until: u64,
    /// Present for an answer.
    view: Option<OrderView>,
    /// The position of the call whose effect an answer must include.
    after: Option<usize>,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, shop: &ShopHistory<'_>, report: &mut Report) {
    let mut ends = Vec::new();
    for order in shop.orders.values().filter(|order| was_sold(order)) {
        let steps = steps(shop, order);
        let found = search(&steps, order, shop.lines_of(&order.id));
        let outcome = report.of(Property::CallsExplainOrder);
        outcome.checked += steps.iter().filter(|step| step.view.is_some()).count() as u64;
        outcome.expect(found.is_ok(), || {
            let stuck = steps.iter().find(|it| it.until < u64::MAX && found == Err(it.until));
            let shown = stuck.map_or("its final lines".to_owned(), |step| step.op.show());
            format!("no sequence of the calls on order {} explains {shown}", order.id)
        });
        ends.push(found.ok());
    }
    let Some(ends) = ends.into_iter().collect::<Option<Vec<_>>>() else { return };
    for (name, item) in &shop.items {
        let Some(total) = final_audit(indexed, item).and_then(|it| it.total) else { continue };
        let losses = || ends.iter().map(|ends| ends.iter().map(|end| end.written_off(name)));
        let allowed = losses().filter_map(Iterator::min).sum::<u64>()
            ..=losses().filter_map(Iterator::max).sum();
        let property = if item.never_ships {
            Property::VoucherNeverShips
        } else {
            Property::OrdersConserveUnits
        };
        let fits = item.total.checked_sub(total).is_some_and(|lost| allowed.contains(&lost));
        report.of(property).expect(fits, || {
            format!("{name} ends with {total} of {} units after {allowed:?} write-offs", item.total)
        });
    }
}

/// Returns an order's calls, and then its answers. The copies of a ship share a key in the history.
fn steps<'a>(shop: &ShopHistory<'a>, order: &HoldRow) -> Vec<Step<'a>> {
    let mut calls: BTreeMap<&str, Vec<Op<'a>>> = BTreeMap::new();
    for hold in shop.lines_of(&order.id).iter().map(|it| it.1).chain([order]) {
        for action in [Action::Change, Action::Ship, Action::Return] {
            for op in shop.calls_on(&hold.id, action) {
                calls.entry(key_of_call(op)).or_default().push(op);
            }
        }
    }
    let mut steps = Vec::new();
    for attempts in calls.values().filter(|attempts| !attempts.iter().any(is_final_refusal)) {
        let mut unrefused = attempts.iter().filter(|op| op.kind() != Kind::Fail);
        let Some(&op) = unrefused.next() else { continue };
        let until = unrefused.map(Op::ended).fold(op.ended(), u64::min);
        steps.push(Step { op, until, view: None, after: None });
    }
    let call_count = steps.len();
    for (shown, op) in shop.paid_views().filter(|(shown, _)| shown.id == order.id) {
        let calls = &steps[..call_count];
        if shop.has_spread_line(&order.id) && !is_settled(calls, op) {
            continue;
        }
        let after = calls.iter().position(|it| key_of_call(it.op) == key_of_call(op));
        let view = Some(OrderView::of(shown, &shown.facts.lines));
        steps.push(Step { op, until: op.ended(), view, after });
    }
    steps
}

/// Returns whether an answer must show one state of an order whose lines are read one by one. Only
/// the success of a change or a ship proves that the payment and the call have reached every line.
fn is_settled(calls: &[Step<'_>], answer: Op<'_>) -> bool {
    let mut begun = calls.iter().filter(|it| it.op.invoke.time <= answer.ended()).peekable();
    begun.peek().is_some()
        && begun.all(|it| {
            let is_own = key_of_call(it.op) == key_of_call(answer);
            it.op.f() != Action::Return && (is_own || it.until < answer.invoke.time)
        })
}

/// Returns the last state of every sequence that leads to the final `order` and `lines`.
///
/// # Errors
///
/// Without such a sequence, returns the `until` of the first step that none gets past.
fn search<'a>(
    steps: &[Step<'_>],
    order: &HoldRow,
    lines: &[(&'a str, &'a HoldRow)],
) -> Result<Vec<OrderModel<'a>>, u64> {
    let last: Vec<_> = lines.iter().map(|(item, line)| line.as_line(item)).collect();
    let last = OrderView::of(order, &last);
    let mut open = vec![(BTreeSet::from_iter(0..steps.len()), OrderModel::paid(lines))];
    let (mut seen, mut ends, mut furthest) = (BTreeSet::new(), Vec::new(), 0);
    while let Some((left, state)) = open.pop() {
        if !seen.insert((left.clone(), state.clone())) {
            continue;
        }
        let deadline = left.iter().map(|at| steps[*at].until).min().unwrap_or(u64::MAX);
        furthest = furthest.max(deadline);
        let view = state.view();
        let without = |at: usize| &left - &BTreeSet::from([at]);
        let ready = left.iter().map(|at| (*at, &steps[*at])).filter(|(_, step)| {
            step.op.invoke.time <= deadline && step.after.is_none_or(|call| !left.contains(&call))
        });
        if deadline == u64::MAX && view == last {
            ends.push(state);
        } else if let Some((at, _)) = ready.clone().find(|it| it.1.view.as_ref() == Some(&view)) {
            // An answer changes nothing, so no sequence gains by putting it off.
            open.push((without(at), state));
        } else {
            let calls = ready.filter(|(_, step)| step.view.is_none());
            open.extend(
                calls.filter_map(|(at, it)| Some((without(at), state.after(it.op, lines)?))),
            );
        }
    }
    if ends.is_empty() { Err(furthest) } else { Ok(ends) }
}
