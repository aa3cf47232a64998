//! Orders, judged shop by shop from the answers and the final lists.
//!
//! No check here uses a deadline or a log position. A request with an unknown outcome may take
//! effect at any later time, or never. An order and its lines show their key as their reference.
//! An appended line shows the key of its change.

mod changes;
mod lines;
mod listing;
mod model;
mod sequence;
mod shipping;
mod stops;
mod units;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};

use super::Report;
use super::carts::was_sold;
use super::index::{HistoryIndex, ItemHistory};
use crate::history::{Action, HoldRow, Op, Value};
use crate::workload::orders::{has_other_orders, second_buyer, shop_of};

/// The operations and the final state of one shop.
#[derive(Default)]
struct ShopHistory<'a> {
    items: BTreeMap<&'a str, &'a ItemHistory<'a>>,
    /// The operations that name no single item, in the order of their invocations.
    ops: Vec<Op<'a>>,
    /// The attempts to place or record each key.
    attempts: BTreeMap<&'a str, Vec<Op<'a>>>,
    /// Every order in an answer or a list.
    sightings: Vec<(&'a HoldRow, Op<'a>)>,
    /// The final orders by id. A renewal has removed the order that it renews.
    orders: BTreeMap<&'a str, &'a HoldRow>,
    /// The final lines, each with its item, by the id of their order.
    lines: BTreeMap<&'a str, Vec<(&'a str, &'a HoldRow)>>,
    /// The buyers whose final list of orders was read to its end.
    listed: BTreeSet<&'a str>,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let mut shops: BTreeMap<&str, ShopHistory<'_>> = BTreeMap::new();
    for (name, item) in &indexed.items {
        if let Some(shop) = item.shop {
            shops.entry(shop).or_default().add_item(name, item);
        }
    }
    let is_of_shop = |input: &Value| input.is_order() && !has_other_orders(input);
    for op in indexed.ops.iter().filter(|op| is_of_shop(op.input())) {
        let shop = shops.entry(shop_of(buyer_of_call(*op))).or_default();
        shop.add_op(*op, indexed.final_from);
    }
    let pages = listing::pages(indexed, report);
    let consumed = super::replicas::consumer_tables(indexed);
    for (name, shop) in shops.iter().filter(|(_, shop)| !shop.ops.is_empty()) {
        verdicts::check(shop, report);
        let is_listed = shop.ops.iter().all(|op| shop.listed.contains(buyer_of_call(*op)));
        if !is_listed || shop.items.values().any(|item| item.last.is_none()) {
            report.unread.push(format!("the orders of {name}"));
            continue;
        }
        verdicts::survive(shop, report);
        if !consumed.is_empty() {
            let tables = [*name, &second_buyer(name)]
                .map(|it| consumed.get(it).copied().unwrap_or_default());
            verdicts::reach_consumer(shop, &tables.concat(), report);
        }
        lines::check(shop, report);
        listing::check(indexed, shop, &pages, report);
        if shop.has_changes() {
            changes::check(indexed, shop, report);
            shipping::check(shop, report);
            sequence::check(indexed, shop, report);
        } else {
            units::check(indexed, shop, report);
            stops::check(indexed, shop, report);
        }
    }
}

impl<'a> ShopHistory<'a> {
    fn add_item(&mut self, name: &'a str, item: &'a ItemHistory<'a>) {
        self.items.insert(name, item);
        for line in item.last.into_iter().flatten().filter(|it| it.facts.wait_ms.is_none()) {
            let order = line.facts.cart.as_deref().unwrap_or_default();
            self.lines.entry(order).or_default().push((name, line));
        }
    }

    fn add_op(&mut self, op: Op<'a>, final_from: u64) {
        self.ops.push(op);
        if matches!(op.f(), Action::Place | Action::RecordSale) {
            self.attempts.entry(key_of_call(op)).or_default().push(op);
        }
        let Some(Value { row, rows, note, .. }) = op.output() else { return };
        let orders = row.iter().chain(rows.iter().flatten()).filter(|it| it.facts.order);
        self.sightings.extend(orders.clone().map(|order| (order, op)));
        if rows.is_some() && op.invoke.time >= final_from {
            self.orders.extend(orders.map(|order| (order.id.as_str(), order)));
            self.listed.extend(note.is_none().then(|| buyer_of_call(op)));
        }
    }

    /// Returns whether this is a shop whose paid orders are changed. Only those sell vouchers.
    fn has_changes(&self) -> bool {
        self.items.values().any(|item| item.never_ships)
    }

    /// Returns the successful answers that show a paid order with its lines.
    fn paid_views(&self) -> impl Iterator<Item = (&'a HoldRow, Op<'a>)> {
        let views = self.sightings.iter().copied();
        views.filter(|(order, op)| op.is_ok() && was_sold(order) && !order.facts.lines.is_empty())
    }

    /// Returns the attempts of one kind on an order or a line.
    fn calls_on(&self, id: &str, action: Action) -> impl Iterator<Item = Op<'a>> {
        let calls = self.ops.iter().copied();
        calls.filter(move |op| op.f() == action && op.input().hold.as_deref() == Some(id))
    }

    fn attempts_of(&self, key: &str) -> &[Op<'a>] {
        self.attempts.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the request that has made an order or a line.
    fn terms_of(&self, row: &HoldRow) -> Option<&'a Value> {
        self.attempts_of(key_of(row)).first().map(Op::input)
    }

    fn lines_of(&self, order: &str) -> &[(&'a str, &'a HoldRow)] {
        self.lines.get(order).map_or(&[], Vec::as_slice)
    }

    /// Returns whether a line may be on another shard, where it follows its order later.
    fn has_spread_line(&self, order: &str) -> bool {
        self.lines_of(order).iter().any(|(item, _)| self.items[item].spread)
    }

    /// Returns whether a key has an order at the end.
    fn has_order(&self, key: &str) -> bool {
        self.orders.values().any(|order| key_of(order) == key)
    }
}

fn key_of(row: &HoldRow) -> &str {
    row.reference.as_deref().unwrap_or_default()
}

fn key_of_call(op: Op<'_>) -> &str {
    op.input().key.as_deref().unwrap_or_default()
}

fn buyer_of_call(op: Op<'_>) -> &str {
    op.input().buyer.as_deref().unwrap_or_default()
}

/// Returns whether `lines` are exactly the requested ones.
fn are_as_wanted(lines: &[(&str, &HoldRow)], wanted: &[Value]) -> bool {
    let is_served = |line: &Value| {
        lines.iter().any(|(item, it)| may_take(line, item) && line.quantity == Some(it.quantity))
    };
    lines.len() == wanted.len() && wanted.iter().all(is_served)
}

/// Returns whether a requested line may take units of an item.
fn may_take(line: &Value, item: &str) -> bool {
    line.item.iter().chain(line.locations.iter().flatten()).any(|name| name == item)
}
