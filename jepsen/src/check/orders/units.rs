//! Exchanges, returns and moves conserve units: each acts wholly and once, or not at all.

use std::collections::{BTreeMap, BTreeSet};

use super::{ShopHistory, key_of_call};
use crate::check::carts::was_sold;
use crate::check::index::{HistoryIndex, ItemHistory};
use crate::check::replay::signed;
use crate::check::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, Kind, Op, Value};

/// The attempts of each key.
type Calls<'a> = BTreeMap<&'a str, Vec<Op<'a>>>;

pub(super) fn check(indexed: &HistoryIndex<'_>, shop: &ShopHistory<'_>, report: &mut Report) {
    let outcome = report.of(Property::OrdersConserveUnits);
    let mut calls = Calls::new();
    for op in &shop.ops {
        if matches!(op.f(), Action::Return | Action::Change | Action::Adjust)
            || op.input().returns.is_some()
        {
            calls.entry(key_of_call(*op)).or_default().push(*op);
        }
    }
    calls.retain(|_, attempts| attempts.iter().any(|op| op.kind() != Kind::Fail));
    for (_, line) in shop.lines.values().flatten().filter(|(_, line)| was_sold(line)) {
        given_back(shop, &calls, line, outcome);
    }
    let supplies = possible_supplies(shop, &calls, outcome);
    totals(indexed, shop, &supplies, outcome);
}

/// Checks that a sold line has given back the units of its exchanges, changes and returns.
fn given_back(shop: &ShopHistory<'_>, calls: &Calls<'_>, line: &HoldRow, outcome: &mut Outcome) {
    let may_have_shipped =
        shop.ops.iter().any(|op| op.f() == Action::Ship && op.input().hold == line.facts.cart);
    let (mut certain, mut possible, mut is_emptied) = (0, 0, false);
    let mut cancelled = 0;
    for (key, attempts) in calls {
        let (input, is_done) = (attempts[0].input(), attempts.iter().any(Op::is_ok));
        if input.returns.as_ref() == Some(&line.id) && shop.has_order(key) {
            certain += input.returned.unwrap_or(0);
        } else if let Some(parts) = &input.taken_back {
            let own = parts.iter().filter(|part| part.hold.as_ref() == Some(&line.id));
            let sum = if is_done { &mut cancelled } else { &mut possible };
            *sum += own.filter_map(|part| part.quantity).sum::<u64>();
        } else if input.hold.as_ref() == Some(&line.id) {
            let sum = if is_done { &mut certain } else { &mut possible };
            *sum += input.quantity.unwrap_or(0);
        } else if input.hold == line.facts.cart {
            possible += line.quantity;
            is_emptied |= is_done && (input.after_shipment.is_some() || !may_have_shipped);
        }
    }
    if cancelled > 0 {
        let is_kept = line.facts.shipped.unwrap_or(0) + cancelled <= line.quantity;
        outcome.expect(is_kept, || format!("{line:?} has shipped a cancelled unit"));
    }
    certain += cancelled;
    let least = if is_emptied { certain.max(line.quantity) } else { certain };
    let allowed = least..=certain + possible;
    let fits = line.quantity.checked_sub(line.sold).is_some_and(|back| allowed.contains(&back));
    outcome.expect(fits, || format!("{line:?} should have given back {allowed:?} units"));
}

/// Returns the units of the shop's items, for every outcome of the unanswered moves. Also checks
/// that no move acts beside its final refusal.
fn possible_supplies(
    shop: &ShopHistory<'_>,
    calls: &Calls<'_>,
    outcome: &mut Outcome,
) -> BTreeSet<Vec<i64>> {
    let first = shop.items.values().map(|item| signed(item.total)).collect();
    let mut supplies: BTreeSet<Vec<i64>> = BTreeSet::from([first]);
    for (key, attempts) in calls.iter().filter(|(_, it)| it[0].f() == Action::Adjust) {
        let is_done = attempts.iter().any(Op::is_ok);
        let is_ended = attempts
            .iter()
            .any(|op| op.input().is_final.is_some() && op.refusal() == Some("stock-committed"));
        outcome.expect(!(is_done && is_ended), || format!("move {key} acted and was refused"));
        let delta = |item: &str| {
            let mut changes = attempts[0].input().lines.iter().flatten();
            changes.find(|it| it.item.as_deref() == Some(item)).and_then(|it| it.delta).unwrap_or(0)
        };
        let apply = |before: &Vec<i64>| {
            shop.items.keys().zip(before).map(|(item, units)| units + delta(item)).collect()
        };
        let after: BTreeSet<Vec<i64>> = supplies.iter().map(apply).collect();
        if is_done {
            supplies = after;
        } else if !is_ended {
            supplies.extend(after);
        }
    }
    supplies
}

pub(super) fn final_audit<'a>(
    indexed: &HistoryIndex<'a>,
    item: &ItemHistory<'_>,
) -> Option<&'a Value> {
    let is_final = |op: &Op<'_>| op.f() == Action::Audit && op.invoke.time >= indexed.final_from;
    indexed.unrefused(item).into_iter().rfind(is_final)?.output()
}

/// Checks the final totals. A recorded sale adds the units that it lacks to `total` and `excess`.
fn totals(
    indexed: &HistoryIndex<'_>,
    shop: &ShopHistory<'_>,
    supplies: &BTreeSet<Vec<i64>>,
    outcome: &mut Outcome,
) {
    let may_owe = shop.ops.iter().any(|op| op.f() == Action::RecordSale);
    let found = shop.items.values().map(|item| {
        let audit = final_audit(indexed, item)?;
        Some(signed(audit.total?) - audit.excess.filter(|_| may_owe).map_or(0, signed))
    });
    let Some(found) = found.collect::<Option<Vec<_>>>() else { return };
    outcome.expect(supplies.contains(&found), || {
        format!("{:?} end with {found:?} units; the moves allow {supplies:?}", shop.items.keys())
    });
}
