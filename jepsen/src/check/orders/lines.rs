//! An order has all its lines or none.
//!
//! On several shards, an order that was never granted may have gathered some lines. They must have
//! ended unsold, like those of an order that a renewal has removed.

use std::collections::BTreeMap;

use super::{ShopHistory, may_take};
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
        let (wanted, lines) = (wanted.unwrap_or_default(), shop.lines_of(id));
        let has_all = wanted.iter().all(|line| {
            lines
                .iter()
                .any(|(item, it)| may_take(line, item) && line.quantity == Some(it.quantity))
        });
        outcome.expect(has_all && lines.len() == wanted.len(), || {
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
