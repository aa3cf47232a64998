//! Stock: never oversold, every unit accounted for, no buyer beyond the limit, at every read and at
//! the end.

use std::collections::BTreeMap;

use super::index::{HistoryIndex, ItemHistory};
use super::{Property, Report};
use crate::history::{Action, HoldState, Op, Value};

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    for op in &indexed.ops {
        let reads = matches!(op.f(), Action::Stock | Action::Audit);
        let (Some(output), true) = (op.output(), reads && op.is_ok()) else { continue };
        let item = op.input().item.as_deref().and_then(|name| indexed.item(name));
        let Some(item) = item else { continue };
        // Shards are read one after another, so their sums are exact only at rest.
        let still = op.invoke.time >= indexed.final_from;
        if !item.spread || still {
            read(item, *op, output, report);
        }
    }
    for (name, item) in &indexed.items {
        last(indexed, name, item, report);
    }
}

fn read(item: &ItemHistory<'_>, op: Op<'_>, output: &Value, report: &mut Report) {
    let figure = |value: Option<u64>| value.unwrap_or(0);
    let (held, sold) = (figure(output.held), figure(output.sold));
    let (total, transit) = (figure(output.total), figure(output.in_transit));
    let fits = held + sold + transit <= total;
    report
        .of(Property::NeverOversold)
        .expect(fits, || format!("{held} held + {sold} sold of {total}: {}", op.show()));
    let sum = figure(output.available) + held + sold + transit;
    let outcome = report.of(Property::Conservation);
    // A short shelf, a deficit or a bundle's parts, may keep free units off sale.
    let may_withhold = item.has_shelf || item.shop.is_some() || !item.includes.is_empty();
    let adds_up = sum == total || (may_withhold && sum < total);
    outcome.expect(adds_up, || format!("{sum} units of {total}: {}", op.show()));
    if op.f() == Action::Audit {
        let sound = output.conserved == Some(true);
        outcome.expect(sound, || format!("the audit reports a broken invariant: {}", op.show()));
    }
}

/// The last read of the item's figures.
fn last_figures<'a>(indexed: &HistoryIndex<'a>, item: &ItemHistory<'a>) -> Option<&'a Value> {
    let reads = |op: &&Op<'_>| {
        let is_read = matches!(op.f(), Action::Stock | Action::Audit) && !op.is_local();
        is_read && op.is_ok() && op.invoke.time >= indexed.final_from
    };
    let ops = item.ops.iter().map(|at| &indexed.ops[*at]);
    ops.filter(reads).filter_map(|op| op.output()).next_back()
}

fn last(indexed: &HistoryIndex<'_>, name: &str, item: &ItemHistory<'_>, report: &mut Report) {
    let (Some(rows), Some(output)) = (item.last, last_figures(indexed, item)) else { return };
    let held: u64 = rows.iter().filter(|r| r.state == HoldState::Held).map(|r| r.quantity).sum();
    let sold: u64 = rows.iter().map(|row| row.sold).sum();
    let total = output.total.unwrap_or(0);
    report.of(Property::NeverOversold).expect(held + sold <= total, || {
        format!("the holds of {name} at the end are {held} held and {sold} sold of {total}")
    });
    let outcome = report.of(Property::Conservation);
    outcome.expect(Some(sold) == output.sold, || {
        format!("the holds of {name} say {sold} sold, its stock says {:?}", output.sold)
    });
    if !item.timed {
        outcome.expect(Some(held) == output.held, || {
            format!("the holds of {name} say {held} held, its stock says {:?}", output.held)
        });
    }
    let Some(limit) = item.limit else { return };
    let mut has: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for row in rows {
        let held = if row.state == HoldState::Held { row.quantity } else { 0 };
        let buyer = row.buyer.as_deref().unwrap_or_default();
        *has.entry((buyer, &row.region)).or_default() += held + row.sold;
    }
    for ((buyer, region), units) in has {
        report.of(Property::BuyerLimit).expect(units <= limit, || {
            format!("{buyer} has {units} units of {name} in {region}, the limit is {limit}")
        });
    }
}
