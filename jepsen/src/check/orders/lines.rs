//! An order has all its lines or none, and all belong to its buyer. `changes` checks appended ones.
//!
//! On several shards, an order that was never granted may have gathered some lines. They must have
//! ended unsold, like those of an order that a renewal has removed.

use std::collections::BTreeMap;

use super::{ShopHistory, are_as_wanted};
use crate::check::carts::was_sold;
use crate::check::{Property, Report};
use crate::history::{Action, HoldState};

pub(super) fn check(shop: &ShopHistory<'_>, report: &mut Report) {
    let outcome = report.of(Property::OrderIsWhole);
    let granted = shop
        .sightings
        .iter()
        .filter(|(order, op)| was_sold(order) || (op.f() == Action::Place && op.is_ok()));
    let granted: BTreeMap<_, _> = granted.map(|(order, _)| (&order.id, order)).collect();
    for (id, order) in granted {
        let wanted = shop.terms_of(order).and_then(|terms| terms.lines.as_deref());
        let (wanted, mut lines) = (wanted.unwrap_or_default(), shop.lines_of(id).to_vec());
        let buyer = shop.terms_of(order).and_then(|terms| terms.buyer.as_ref());
        let is_own =
            order.buyer.as_ref() == buyer && lines.iter().all(|it| it.1.buyer == order.buyer);
        outcome.expect(is_own, || format!("{buyer:?} does not own {order:?} with {lines:?}"));
        lines.retain(|(_, line)| line.facts.change.is_none());
        outcome.expect(are_as_wanted(&lines, wanted), || {
            format!("order {id} asked for {} and has {lines:?}", serde_json::json!(wanted))
        });
    }
    for (id, lines) in &shop.lines {
        let order = shop.orders.get(id).copied();
        let is_sold = order.is_some_and(was_sold);
        let follow =
            lines.iter().all(|(_, it)| it.state != HoldState::Held && was_sold(it) == is_sold);
        outcome.expect(follow, || format!("{lines:?} did not all end as their order: {order:?}"));
    }
}
