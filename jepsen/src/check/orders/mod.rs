//! Orders, judged shop by shop from the answers and the final lists.
//!
//! No check here uses a deadline or a log position. A request with an unknown outcome may take
//! effect at any later time, or never. An order and its lines show their key as their reference.

mod lines;
mod stops;
mod units;
mod verdicts;

use std::collections::BTreeMap;

use super::Report;
use super::index::{HistoryIndex, ItemHistory};
use crate::history::{Action, HoldRow, Op, Value};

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
    /// Whether the final list of orders was read to its end.
    is_listed: bool,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let mut shops: BTreeMap<&str, ShopHistory<'_>> = BTreeMap::new();
    for (name, item) in &indexed.items {
        if let Some(shop) = item.shop {
            shops.entry(shop).or_default().add_item(name, item);
        }
    }
    for op in indexed.ops.iter().filter(|op| op.input().is_order()) {
        let shop = shops.entry(op.input().buyer.as_deref().unwrap_or_default()).or_default();
        shop.add_op(*op, indexed.final_from);
    }
    let consumed = super::replicas::consumer_tables(indexed);
    for (name, shop) in shops.iter().filter(|(_, shop)| !shop.ops.is_empty()) {
        verdicts::check(shop, report);
        if !shop.is_listed || shop.items.values().any(|item| item.last.is_none()) {
            report.unread.push(format!("the orders of {name}"));
            continue;
        }
        verdicts::survive(shop, report);
        if !consumed.is_empty() {
            verdicts::reach_consumer(shop, consumed.get(name).copied().unwrap_or_default(), report);
        }
        lines::check(shop, report);
        units::check(indexed, shop, report);
        stops::check(indexed, shop, report);
    }
}

impl<'a> ShopHistory<'a> {
    fn add_item(&mut self, name: &'a str, item: &'a ItemHistory<'a>) {
        self.items.insert(name, item);
        for line in item.last.unwrap_or_default() {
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
            self.is_listed |= note.is_none();
        }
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

/// Returns whether a requested line may take units of an item.
fn may_take(line: &Value, item: &str) -> bool {
    line.item.iter().chain(line.locations.iter().flatten()).any(|name| name == item)
}
