//! A cancelled item sells nothing more, and its bulk return takes each sale back once (law 20).
//!
//! One buyer has all orders around one cancelled item. A call's `basket` and an order's `reference`
//! are the placing key. The cancellation is *complete* from its first 200 on.

use std::collections::{BTreeMap, BTreeSet};

use super::bundles::expanded;
use super::carts::was_sold;
use super::index::HistoryIndex;
use super::old_orders::{is_decided, rows_of};
use super::{Outcome, Property, Report};
use crate::history::{Action, HoldRow, HoldState, Kind, Op, SaleRow, Value};
use crate::workload::Workload;
use crate::workload::cancel::is_show;

/// The calls around one cancelled item.
struct CancelledSale<'a> {
    indexed: &'a HistoryIndex<'a>,
    show: &'a str,
    /// The operations on the show itself.
    ops: Vec<Op<'a>>,
    completed_at: u64,
    baskets: BTreeMap<&'a str, BasketHistory<'a>>,
}

/// One placing key.
#[derive(Default)]
struct BasketHistory<'a> {
    /// Its calls. The first is a placement.
    ops: Vec<Op<'a>>,
    /// Every answer that shows its order.
    sightings: Vec<(&'a HoldRow, Op<'a>)>,
    /// Whether the final list has it as sold.
    is_paid: bool,
}

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let mut by_buyer: BTreeMap<&str, Vec<Op<'_>>> = BTreeMap::new();
    for op in indexed.ops.iter().filter(|op| Workload::Cancel.owns(op.input())) {
        if let Some(buyer) = &op.input().buyer {
            by_buyer.entry(buyer).or_default().push(*op);
        }
    }
    let last_fault = indexed.events.iter().rfind(|event| event.f == Action::FaultStop);
    let healed_at = last_fault.map_or(0, |event| event.time);
    for (buyer, ops) in &by_buyer {
        // A generation whose creation has failed has no orders.
        let Some(sale) = CancelledSale::of(indexed, ops) else { continue };
        for basket in sale.baskets.values() {
            basket.check_verdict(report.of(Property::PaidOrderStaysPaid));
            if sale.units_of(basket, sale.show) > 0 {
                sale.check_unpaid(basket, report.of(Property::CancelledSellsNothing));
            } else {
                sale.check_unaffected(basket, report.of(Property::OtherItemsSellOn));
            }
        }
        report.cancellations += u64::from(sale.completed_at < healed_at);
        sale.check_held(report.of(Property::CancelledSellsNothing));
        let is_last_page =
            |op: &Op<'_>| op.f() == Action::Holds && op.is_ok() && next_cursor(*op).is_none();
        let is_listed =
            ops.iter().any(|op| op.invoke.time >= indexed.final_from && is_last_page(op));
        if !is_listed || !sale.check_pages(report.of(Property::SaleReturnsOnce)) {
            report.unread.push(format!("the orders and sales of {buyer}"));
            continue;
        }
        for basket in sale.baskets.values() {
            basket.check_survival(report.of(Property::PaidOrderStaysPaid));
        }
        for created in ops.iter().filter(|op| op.f() == Action::Create) {
            sale.check_final_units(created.input(), report);
        }
    }
}

impl<'a> CancelledSale<'a> {
    /// Sorts the calls of one buyer. Returns `None` if there is no order.
    fn of(indexed: &'a HistoryIndex<'a>, calls: &[Op<'a>]) -> Option<CancelledSale<'a>> {
        let show = calls.iter().map(Op::input).find(|it| is_show(it))?.item.as_deref()?;
        let ops: Vec<_> = indexed.item(show)?.ops.iter().map(|at| indexed.ops[*at]).collect();
        let completes = |op: &&Op<'_>| {
            op.f() == Action::Cancel && op.output().is_some_and(|it| it.status == Some(200))
        };
        let completed_at = ops.iter().filter(completes).map(Op::ended).min().unwrap_or(u64::MAX);
        let mut baskets: BTreeMap<&str, BasketHistory<'_>> = BTreeMap::new();
        for op in calls {
            if let Some(key) = &op.input().basket {
                baskets.entry(key).or_default().ops.push(*op);
            }
        }
        for op in calls {
            for row in rows_of(*op) {
                let key = row.reference.as_deref().unwrap_or_default();
                let Some(basket) = baskets.get_mut(key) else { continue };
                basket.sightings.push((row, *op));
                basket.is_paid |=
                    op.invoke.time >= indexed.final_from && row.state == HoldState::Sold;
            }
        }
        (!baskets.is_empty()).then_some(CancelledSale { indexed, show, ops, completed_at, baskets })
    }

    fn is_late(&self, op: Op<'_>) -> bool {
        op.invoke.time > self.completed_at
    }

    /// Counts the units of an item in a basket, also those that a pass includes.
    fn units_of(&self, basket: &BasketHistory<'_>, item: &str) -> u64 {
        self.units_in(basket.terms(), item)
    }

    fn units_in(&self, terms: &Value, item: &str) -> u64 {
        let lines = expanded(self.indexed, terms);
        let lines = lines.iter().filter(|line| line.item.as_deref() == Some(item));
        lines.filter_map(|line| line.quantity).sum()
    }

    /// Checks an order with the show: only an early confirm sells it, and no late call gets units.
    fn check_unpaid(&self, basket: &BasketHistory<'_>, outcome: &mut Outcome) {
        let may_have_sold = basket
            .ops
            .iter()
            .any(|op| op.f() == Action::Confirm && op.kind() != Kind::Fail && !self.is_late(*op));
        for (row, op) in basket.sightings.iter().filter(|(_, op)| self.is_late(*op)) {
            // A void or a list may show an order that has yet to gather its lines.
            let is_granted = op.f() == Action::Place && row.state == HoldState::Held;
            let fits = !is_granted && (may_have_sold || !was_sold(row));
            outcome.expect(fits, || format!("{} is {:?}: {}", row.id, row.state, op.show()));
        }
        for (row, op) in &basket.sightings {
            let Some(cause) = &row.facts.cancelled else { continue };
            let line = cause.line.and_then(|at| basket.terms().lines.as_ref()?.get(at));
            let fits = row.state == HoldState::Released
                && cause.item == self.show
                && line.is_some_and(|line| self.units_in(line, self.show) > 0 || is_show(line));
            outcome.expect(fits, || format!("{} names {cause:?}: {}", row.id, op.show()));
        }
    }

    fn check_held(&self, outcome: &mut Outcome) {
        let reads = self.ops.iter().filter(|op| op.f() == Action::Stock && op.is_ok());
        for op in reads.filter(|op| self.is_late(**op)) {
            outcome.expect(op.output().is_some_and(|it| it.held == Some(0)), || op.show());
        }
    }

    /// Checks an order without the show: only its own calls and its deadline end it.
    fn check_unaffected(&self, basket: &BasketHistory<'_>, outcome: &mut Outcome) {
        for op in basket.ops.iter().filter(|op| self.is_late(**op) && is_decided(op)) {
            outcome.expect(op.refusal() != Some("item-closed"), || op.show());
        }
        if let Some((_, op)) = basket.sightings.iter().find(|it| it.0.facts.cancelled.is_some()) {
            outcome.expect(false, || format!("another item's order is released: {}", op.show()));
        }
    }

    /// Checks each page of the bulk return, and each pass from the first page to the last. Returns
    /// whether there was such a pass.
    fn check_pages(&self, outcome: &mut Outcome) -> bool {
        let paid = self.baskets.iter().filter(|(_, basket)| basket.is_paid);
        let mut wanted: BTreeMap<_, _> =
            paid.map(|(key, basket)| (*key, self.units_of(basket, self.show))).collect();
        wanted.retain(|_, units| *units > 0);
        let mut before_cursor: BTreeMap<&str, Vec<&SaleRow>> = BTreeMap::new();
        let mut has_pass = false;
        for op in self.ops.iter().filter(|op| op.f() == Action::ReturnSales && is_decided(op)) {
            let page = op.output().and_then(|it| it.sales.as_deref()).filter(|_| op.is_ok());
            let is_back = |sale: &SaleRow| sale.sold == 0 && sale.returned_in_bulk == sale.quantity;
            outcome.expect(page.is_some_and(|page| page.iter().all(is_back)), || op.show());
            let Some(page) = page else { continue };
            let before = op.input().cursor.as_deref().and_then(|it| before_cursor.get(it));
            let mut sales = before.cloned().unwrap_or_default();
            sales.extend(page);
            if let Some(cursor) = next_cursor(*op) {
                before_cursor.insert(cursor, sales);
                continue;
            }
            has_pass = true;
            let mut listed = BTreeMap::new();
            for sale in &sales {
                *listed.entry(sale.reference.as_str()).or_default() += sale.returned_in_bulk;
            }
            let ids: BTreeSet<_> = sales.iter().map(|sale| &sale.id).collect();
            outcome.expect(listed == wanted && ids.len() == sales.len(), || {
                format!("{wanted:?} were paid for, and {listed:?} came back: {}", op.show())
            });
        }
        has_pass
    }

    /// The show ends with nothing sold, and every other item with the units of the paid orders.
    fn check_final_units(&self, definition: &Value, report: &mut Report) {
        let name = definition.item.as_deref().unwrap_or_default();
        let Some(rows) = self.indexed.item(name).and_then(|item| item.last) else { return };
        let sold: u64 = rows.iter().map(|row| row.sold).sum();
        if name == self.show {
            let outcome = report.of(Property::SaleReturnsOnce);
            outcome.expect(sold == 0, || format!("{name} ends with {sold} units sold"));
            return;
        }
        let paid = self.baskets.values().filter(|basket| basket.is_paid);
        let wanted: u64 = paid.map(|basket| self.units_of(basket, name)).sum();
        report.of(Property::OtherItemsSellOn).expect(sold == wanted, || {
            format!("{name} ends with {sold} units sold, and its paid orders have {wanted}")
        });
    }
}

impl<'a> BasketHistory<'a> {
    fn terms(&self) -> &'a Value {
        self.ops[0].input()
    }

    /// A sold key is never released, stays sold, and answers every repeat with its sale.
    fn check_verdict(&self, outcome: &mut Outcome) {
        let sales = self.sightings.iter().filter(|(row, _)| was_sold(row));
        let Some((sale, first)) = sales.min_by_key(|(_, op)| op.ended()) else { return };
        let is_sale = |row: &HoldRow| row.id == sale.id && row.state == HoldState::Sold;
        let is_later = |op: &Op<'_>| op.invoke.time > first.ended();
        for (row, op) in &self.sightings {
            let fits = if is_later(op) { is_sale(row) } else { row.state != HoldState::Released };
            outcome.expect(fits, || format!("{row:?} in {}, and {}", op.show(), first.show()));
        }
        // The id before a renewal is unknown.
        let is_repeat = |op: &&Op<'_>| {
            op.f() == Action::Place
                || (op.f() == Action::Confirm && op.input().hold.as_ref() == Some(&sale.id))
        };
        for op in self.ops.iter().filter(is_repeat).filter(|op| is_later(op) && is_decided(op)) {
            let is_bought = op.f() == Action::Place && op.refusal() == Some("hold-confirmed");
            let succeeds = (op.is_ok() || is_bought) && op.row().is_some_and(is_sale);
            outcome.expect(succeeds, || format!("{}, after {}", op.show(), first.show()));
        }
    }

    fn check_survival(&self, outcome: &mut Outcome) {
        if let Some((sale, op)) = self.sightings.iter().find(|(row, _)| was_sold(row)) {
            outcome.expect(self.is_paid, || format!("{} ends unsold: {}", sale.id, op.show()));
        }
    }
}

fn next_cursor(op: Op<'_>) -> Option<&str> {
    op.output()?.note.as_deref()
}
