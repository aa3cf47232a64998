//! A key is sold or ended, never both, and a basket sells at most once. Expiry is no verdict.

use std::collections::{BTreeMap, BTreeSet};

use super::{ShopHistory, key_of, key_of_call};
use crate::check::carts::was_sold;
use crate::check::index::may_become;
use crate::check::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, HoldState, Op};

pub(super) fn check(shop: &ShopHistory<'_>, report: &mut Report) {
    let sales = shop.sightings.iter().map(|(order, _)| *order).filter(|order| was_sold(order));
    let sales: BTreeMap<&str, &HoldRow> = sales.map(|order| (order.id.as_str(), order)).collect();
    let ends = ends(shop);
    let decided = sales.values().map(|order| key_of(order)).chain(ends.keys().copied());
    for key in BTreeSet::from_iter(decided) {
        let both = sales.values().find(|order| key_of(order) == key).zip(ends.get(key));
        report.of(Property::OneVerdictPerKey).expect(both.is_none(), || {
            let evidence = both.map(|(sale, end)| (&sale.id, end.f(), end.invoke.index));
            format!("key {key} is sold and ended; its sale, end and event are {evidence:?}")
        });
    }
    let mut baskets: BTreeMap<&str, Vec<(&str, &str)>> = BTreeMap::new();
    for (id, order) in sales {
        let basket = shop.terms_of(order).and_then(|terms| terms.basket.as_deref());
        baskets.entry(basket.unwrap_or_default()).or_default().push((key_of(order), id));
    }
    for (basket, sales) in baskets {
        let outcome = report.of(Property::OneVersionSells);
        outcome.expect(sales.len() == 1, || format!("basket {basket} was sold as {sales:?}"));
    }
    edits_end_their_predecessors(shop, report.of(Property::OneVersionSells));
}

/// Checks that no call after an edit finds the earlier version still able to buy.
fn edits_end_their_predecessors(shop: &ShopHistory<'_>, outcome: &mut Outcome) {
    let answers = || shop.sightings.iter().filter(|(_, op)| op.f() != Action::Holds);
    for edit in shop.ops.iter().filter(|op| op.is_ok()) {
        let Some(id) = &edit.input().replaces else { continue };
        let Some((old, _)) = answers().find(|(order, _)| order.id == *id) else { continue };
        let later = answers().filter(|(_, op)| edit.ended() < op.invoke.time);
        for (order, op) in later.filter(|(order, _)| key_of(order) == key_of(old)) {
            outcome.expect(order.state == HoldState::Released, || {
                format!("a version has outlived its edit: {}; then {}", edit.show(), op.show())
            });
        }
    }
}

/// Returns each ended key, with the first operation that shows its end.
fn ends<'a>(shop: &ShopHistory<'a>) -> BTreeMap<&'a str, Op<'a>> {
    let mut ends = BTreeMap::new();
    for op in &shop.ops {
        let receipt = op.output().and_then(|output| output.receipt.as_deref());
        if receipt == Some("voided") || op.refusal() == Some("key-voided") {
            ends.entry(key_of_call(*op)).or_insert(*op);
        }
    }
    for (order, op) in shop.sightings.iter().filter(|it| it.0.state == HoldState::Released) {
        // A list also shows the interrupted attempts of a recorded sale, which end nothing.
        let mut attempts = shop.attempts_of(key_of(order)).iter();
        if op.f() != Action::Holds || attempts.all(|it| it.f() != Action::RecordSale) {
            ends.entry(key_of(order)).or_insert(*op);
        }
    }
    ends
}

fn is_decided(order: &HoldRow) -> bool {
    was_sold(order) || order.state == HoldState::Released
}

/// Checks that every acknowledged order exists at the end. An undecided one may have a new id.
pub(super) fn survive(shop: &ShopHistory<'_>, report: &mut Report) {
    for (order, op) in shop.sightings.iter().filter(|(_, op)| op.f() != Action::Holds) {
        let last = shop.orders.get(order.id.as_str());
        let survives = match last {
            // A change makes an order sold again after its rest was cancelled.
            Some(last) if was_sold(order) && last.facts.changes > order.facts.changes => {
                was_sold(last)
            }
            Some(last) => may_become(order.state, last.state),
            None => !is_decided(order) && shop.has_order(key_of(order)),
        };
        let outcome = report.of(Property::NothingLost);
        outcome.expect(survives, || format!("an order ends as {last:?} after: {}", op.show()));
    }
}

/// Checks that the events have told the consumer every verdict and change, and no other.
pub(super) fn reach_consumer(shop: &ShopHistory<'_>, table: &[HoldRow], report: &mut Report) {
    fn verdict(order: &HoldRow) -> Option<(&str, HoldState, Option<u64>)> {
        is_decided(order).then_some((&order.id, order.state, order.facts.changes))
    }
    let found: BTreeSet<_> = table.iter().filter_map(verdict).collect();
    let wanted: BTreeSet<_> = shop.orders.values().copied().filter_map(verdict).collect();
    report.of(Property::ReplicasAgree).expect(found == wanted, || {
        let differing: Vec<_> = found.symmetric_difference(&wanted).collect();
        format!("the consumer of events differs on the orders {differing:?}")
    });
}
