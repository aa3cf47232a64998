//! Bundles: passes never exceed the capacity of a part, and their parts are sold as far as they
//! are.
//!
//! `carts` checks that a bundle is held whole, and that its lines end as it does.

use std::collections::BTreeMap;

use super::carts::{CartHistory, was_sold};
use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, HoldRow, HoldState, Op, Value};
use crate::workload::Workload;

/// Returns the lines of a placement, with the parts of each bundle in it.
pub(super) fn expanded(indexed: &HistoryIndex<'_>, asked: &Value) -> Vec<Value> {
    let mut lines = asked.lines.clone().unwrap_or_default();
    for bundle in asked.lines.iter().flatten().chain([asked]) {
        let item = bundle.item.as_deref().and_then(|name| indexed.item(name));
        for part in item.map_or(&[][..], |item| item.includes) {
            let quantity = bundle.quantity.zip(part.quantity).map(|(times, units)| times * units);
            lines.push(Value { quantity, ..part.clone() });
        }
    }
    lines
}

/// Returns whether a line of `quantity` units has sold the same share as its cart.
fn is_in_proportion(sold: u64, quantity: u64, head: &HoldRow) -> bool {
    sold * head.quantity == head.sold * quantity
}

/// Returns whether these holds of a bundle and its parts have ended, and owe no returns.
pub(crate) fn are_settled(rows: &[HoldRow]) -> bool {
    rows.iter().all(|row| {
        let head = rows.iter().find(|head| row.facts.cart.as_ref() == Some(&head.id));
        row.state != HoldState::Held
            && head.is_none_or(|head| is_in_proportion(row.sold, row.quantity, head))
    })
}

/// Checks the sold units of each `wanted` line of an order in the final lists.
pub(super) fn parts_follow(cart: &CartHistory<'_>, wanted: &[Value], report: &mut Report) {
    let CartHistory { attempts, head: Some(head), lines } = cart else { return };
    if !was_sold(head) || !Workload::Bundles.owns(attempts[0].input()) {
        return;
    }
    let is_kept = head.sold == head.quantity;
    let property = if is_kept { Property::BundleHasItsParts } else { Property::ReturnFreesParts };
    for part in wanted {
        let rows = lines.iter().filter(|(item, _)| part.item.as_deref() == Some(item));
        let sold = rows.map(|(_, row)| row.sold).sum();
        report
            .of(property)
            .expect(is_in_proportion(sold, part.quantity.unwrap_or(0), head), || {
                format!("{head:?} has {sold} sold units of {:?}: {lines:?}", part.item)
            });
    }
}

/// The units of an item that an order needs, from its acknowledged sale until a return is sent.
struct Admission<'a> {
    units: u64,
    confirm: Op<'a>,
    until: u64,
}

/// Checks the capacity of each item from the orders alone, whatever lines Holdfast added.
pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    for (name, admissions) in admissions(indexed) {
        let Some(total) = indexed.item(&name).map(|item| item.total) else { continue };
        for Admission { confirm, .. } in &admissions {
            let now = confirm.ended();
            let valid = admissions.iter().filter(|it| it.confirm.ended() <= now && now < it.until);
            let units: u64 = valid.map(|it| it.units).sum();
            report.of(Property::PassesFitTheParts).expect(units <= total, || {
                format!(
                    "passes for {units} of {total} units of {name} are sold: {}",
                    confirm.show()
                )
            });
        }
    }
}

fn admissions<'a>(indexed: &HistoryIndex<'a>) -> BTreeMap<String, Vec<Admission<'a>>> {
    let (mut orders, mut confirms, mut returns) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    let items = indexed.items.values().filter(|item| item.has_carts);
    let ops = items.flat_map(|item| indexed.unrefused(item));
    for op in ops.filter(|op| Workload::Bundles.owns(op.input())) {
        match (op.f(), op.row(), &op.input().hold) {
            (Action::Place, Some(row), _) => _ = orders.entry(&row.id).or_insert(op.input()),
            (Action::Confirm, Some(row), _) => _ = confirms.entry(&row.id).or_insert(op),
            (Action::Return, _, Some(id)) => _ = returns.entry(id).or_insert(op.invoke.time),
            _ => {}
        }
    }
    let mut by_item: BTreeMap<String, Vec<Admission<'a>>> = BTreeMap::new();
    for (id, asked) in orders {
        let Some(&confirm) = confirms.get(id) else { continue };
        let until = returns.get(id).copied().unwrap_or(u64::MAX);
        for part in expanded(indexed, asked).iter().chain([asked]) {
            let admission = Admission { units: part.quantity.unwrap_or(0), confirm, until };
            by_item.entry(part.item.clone().unwrap_or_default()).or_default().push(admission);
        }
    }
    by_item
}
