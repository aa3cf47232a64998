//! A local region can buy, at every moment, the free units that the other floors do not need.
//!
//! The check has no allowance for a verdict's age, and covers single holds and the lines of orders.

use super::sell_out::{Claim, claims, units_left};
use super::{SpreadItem, region_of};
use crate::check::Outcome;
use crate::check::index::HistoryIndex;
use crate::history::{Action, HoldRow, HoldState, Kind, LineRow, Op, Value};
use crate::workload::orders::shop_of;

pub(super) fn check(indexed: &HistoryIndex<'_>, outcome: &mut Outcome) {
    let creations = indexed.ops.iter().filter(|op| op.f() == Action::Create).map(Op::input);
    let is_pooled = |it: &&Value| it.local_regions == Some(true);
    for definition in creations.filter(is_pooled) {
        let Some(name) = definition.item.as_deref() else { continue };
        let ops = indexed.items[name].ops.iter().map(|at| indexed.ops[*at]);
        let item = SpreadItem::new(definition, ops.collect());
        match indexed.items[name].shop {
            Some(shop) => ShopCalls::of(indexed, shop, name).check(&item, outcome),
            None => check_holds(&item, outcome),
        }
    }
}

fn lacks_stock(op: &Op<'_>) -> bool {
    matches!(op.refusal(), Some("sold-out" | "insufficient-stock"))
}

fn expect_too_few(left: u64, wanted: Option<u64>, op: &Op<'_>, outcome: &mut Outcome) {
    let why = || format!("the region could buy {left} units all the time: {}", op.show());
    outcome.expect(left < wanted.unwrap_or(1), why);
}

fn check_holds(item: &SpreadItem<'_>, outcome: &mut Outcome) {
    let claims = claims(item);
    for op in item.calls(Action::Place).filter(|op| lacks_stock(op)) {
        let left = units_left(item, &claims, region_of(op), op.invoke.time..op.ended());
        expect_too_few(left, op.input().quantity, op, outcome);
    }
}

/// The calls of a shop that sells an item with local regions. No call names that item twice.
struct ShopCalls<'a> {
    item: &'a str,
    ops: Vec<Op<'a>>,
}

/// The line of the item that a key asks for.
struct WantedLine<'a> {
    key: &'a str,
    terms: &'a Value,
}

impl<'a> ShopCalls<'a> {
    fn of(indexed: &HistoryIndex<'a>, shop: &str, item: &'a str) -> ShopCalls<'a> {
        let is_own = |op: &&Op<'_>| op.input().buyer.as_deref().map(shop_of) == Some(shop);
        let ops = indexed.ops.iter().filter(|op| op.input().is_order()).filter(is_own);
        ShopCalls { item, ops: ops.copied().collect() }
    }

    /// Judges the refusals until the first write-off, which may lower the total.
    fn check(&self, item: &SpreadItem<'_>, outcome: &mut Outcome) {
        let write_off = self.ops.iter().find(|op| writes_off(op.input()));
        let until = write_off.map_or(u64::MAX, |op| op.invoke.time);
        for op in self.ops.iter().filter(|op| lacks_stock(op) && op.ended() < until) {
            let Some(output) = op.output() else { continue };
            if output.refused_item.as_deref() != Some(self.item) {
                continue;
            }
            let Some(WantedLine { key, terms }) = self.refused_line(op) else { continue };
            // Any earlier attempt may have stored the refusal.
            let first = self.attempts_of(key).next().filter(|_| output.is_stored.is_some());
            let during = first.unwrap_or(op).invoke.time..op.ended();
            let region = terms.region.as_deref().unwrap_or_default();
            let left = units_left(item, &self.claims_beside(key), region, during);
            expect_too_few(left, terms.quantity, op, outcome);
        }
    }

    fn line_of(&self, op: &Op<'a>) -> Option<WantedLine<'a>> {
        let mut lines = op.input().lines.iter().flatten();
        let terms = lines.find(|line| line.item.as_deref() == Some(self.item))?;
        Some(WantedLine { key: op.input().key.as_deref()?, terms })
    }

    /// A late confirm names only its order, whose reference is the placing key.
    fn refused_line(&self, op: &Op<'a>) -> Option<WantedLine<'a>> {
        if op.f() != Action::Confirm {
            return self.line_of(op);
        }
        let mut orders = self.ops.iter().filter_map(Op::row);
        let order = orders.find(|row| op.input().hold.as_ref() == Some(&row.id))?;
        self.attempts_of(order.reference.as_deref()?).find_map(|it| self.line_of(it))
    }

    fn attempts_of(&self, key: &'a str) -> impl Iterator<Item = &Op<'a>> {
        self.ops.iter().filter(move |op| op.input().key.as_deref() == Some(key))
    }

    /// Returns a claim for each other key that has a line or may have one. An expiry ends no claim,
    /// because the order may take its units again.
    fn claims_beside(&self, own_key: &str) -> Vec<Claim<'a>> {
        let (mut claims, mut keys) = (Vec::new(), vec![own_key]);
        let unrefused = self.ops.iter().filter(|op| op.kind() != Kind::Fail);
        for WantedLine { key, terms } in unrefused.filter_map(|op| self.line_of(op)) {
            if keys.contains(&key) {
                continue;
            }
            keys.push(key);
            let begin = self.attempts_of(key).next().map_or(0, |op| op.invoke.time);
            let ends = self.ops.iter().filter(|op| op.row().is_some_and(|it| self.ends(it, key)));
            let during = begin..=ends.map(Op::ended).min().unwrap_or(u64::MAX);
            let region = terms.region.as_deref().unwrap_or_default();
            claims.push(Claim { region, units: terms.quantity.unwrap_or(1), during });
        }
        claims
    }

    /// Returns whether an order shows that a key's line has given back its units for good.
    fn ends(&self, order: &HoldRow, key: &str) -> bool {
        let has_ended = |line: &LineRow| match line.state {
            Some(HoldState::Returned) => true,
            Some(HoldState::Released) => order.state == HoldState::Released,
            Some(HoldState::Waiting | HoldState::Held | HoldState::Sold | HoldState::Expired)
            | None => false,
        };
        let line = order.facts.lines.iter().find(|line| line.item == self.item);
        order.reference.as_deref() == Some(key) && line.is_some_and(has_ended)
    }
}

fn writes_off(input: &Value) -> bool {
    input.taken_back.iter().flatten().chain([input]).any(|it| it.restock == Some(false))
}
