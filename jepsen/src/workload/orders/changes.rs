//! A paid order: changes race with shipments, returns and a waiting list, and copies come late.
//!
//! These shops sell shirts, vouchers that never ship, and one lamp with a waiting list. The
//! checkers rely on what they leave out: no exchange, adjustment, pause or ship of a single line.
//! Every return of a part, and every wait, is for one unit. An order with a spread ticket gets no
//! return by a line's own id, which could overtake a call that the order has yet to deliver.

use super::{ShopClient, TTL_MS, is_local, is_ticket, on_shop, page_to_ship};
use crate::history::{Action, HoldRow, Kind, LineRow, Value};
use crate::worker::Placed;
use crate::workload::{new_placement, on_hold_request, read_stock, shared_hold};

/// The races on one order. They stay far below its 40 receipts, and keep its search small.
const ROUNDS: u64 = 3;
/// The units of each item but the lamp. Write-offs use them up in some dozen turns.
pub(super) const TOTAL: u64 = 30;
/// A wait for the lamp, in ms. It usually outlasts the races on one order.
const WAIT_MS: u64 = 5_000;
/// Clients stop listing the orders that are this much older than their own, in ms. Abandoned orders
/// would otherwise make each reading longer.
const LISTED_AGE_MS: u64 = 5_000;
/// The most pages of one reading.
const PAGES_MAX: u64 = 4;

/// Positions in [`items`].
const LAMP: usize = 0;
const VOUCHER: usize = 1;
const SHIRT: usize = 2;

type Call = (Action, Value);

/// Returns the definitions of a shop's lamp, voucher and shirt.
pub(crate) fn items(first: &Value) -> Vec<Value> {
    let named = |suffix: &str, total| {
        let item = first.item.as_ref().map(|name| format!("{name}{suffix}"));
        Value { item, total: Some(total), ..first.clone() }
    };
    vec![
        Value { limit: Some(TOTAL), waiting_max: Some(8), ..named("-lamp", 1) },
        Value { ships: Some(false), ..named("-voucher", TOTAL) },
        named("", TOTAL),
    ]
}

impl ShopClient<'_> {
    /// Sells an order, changes and ships it, and usually takes it back.
    pub(super) async fn serve_paid_order(&mut self) -> Option<()> {
        let lamp = Box::new(items(self.item).swap_remove(LAMP));
        if let Some(abandoned) = self.group.take_shared_hold(self.item, self.worker)
            && !Box::pin(self.take_back(&abandoned.id)).await
        {
            self.group.share_hold(self.item, abandoned);
            return None;
        }
        let mut order = Box::pin(self.place_paid_order()).await?;
        let wait = Box::pin(self.join_list(&lamp)).await;
        // This change usually competes with the waiting buyer.
        let lines = Some(vec![self.new_line(LAMP)]);
        let is_final = self.worker.rng.percent(50).then_some(true);
        let mut sent = vec![(Action::Change, Value { lines, is_final, ..self.on_hold(&order.id) })];
        Box::pin(self.send_copy(&sent, Action::Change)).await;
        for _ in 0..ROUNDS {
            let Some(read) = self.read(&order.id).await else { break };
            order = read;
            if Box::pin(self.race_change(&order, &mut sent)).await.is_none() {
                break;
            }
            if let Some(wait) = &wait {
                self.finish(Action::Hold, wait).await;
            }
            self.worker.idle(self.group.pace.idle).await;
        }
        Box::pin(read_stock(self.worker, &lamp)).await;
        if let Some(wait) = &wait {
            self.finish(Action::Release, wait).await;
        }
        // The cause of a refusal may be gone by now.
        Box::pin(self.send_copy(&sent, Action::Change)).await;
        if !Box::pin(self.take_back(&order.id)).await {
            self.group.share_hold(self.item, shared_hold(&order));
        }
        let late = if self.worker.rng.percent(50) { self.ship(&order) } else { sent.pop()? };
        self.finish(late.0, &late.1).await;
        Some(())
    }

    /// Places and confirms an order, with the lamp if that is free.
    async fn place_paid_order(&mut self) -> Option<HoldRow> {
        let mut lines = Vec::from_iter(self.ticket_line());
        lines.extend([SHIRT, VOUCHER, LAMP].map(|at| self.new_line(at)));
        for count in [lines.len(), lines.len() - 1] {
            let (key, lines) = (Some(self.worker.fresh_key()), Some(lines[..count].to_vec()));
            let terms = Value {
                basket: key.clone(),
                key,
                lines,
                ttl_ms: Some(TTL_MS),
                ..on_shop(self.item)
            };
            match Box::pin(self.worker.place(terms)).await {
                Placed::Hold(order) => {
                    let confirm = self.confirm(&order, true);
                    self.finish(Action::Confirm, &confirm).await;
                    return Some(*order);
                }
                Placed::Nothing(it) if it.is("sold-out") || it.is("insufficient-stock") => {}
                Placed::Nothing(_) | Placed::Unknown => return None,
            }
        }
        self.group.retire(self.item);
        None
    }

    /// Lets another buyer wait for the lamp. Returns a request that names the hold.
    async fn join_list(&mut self, lamp: &Value) -> Option<Value> {
        let wait = Value { wait_ms: Some(WAIT_MS), ..new_placement(self.worker, lamp, 1) };
        Some(on_hold_request(lamp, &self.place(&wait).await?.id, "back"))
    }

    /// Lets a change race with another call, and repeats it. Adds the calls to `sent`. Returns
    /// `None` if the order has no sold unit.
    async fn race_change(&mut self, order: &HoldRow, sent: &mut Vec<Call>) -> Option<()> {
        let mut change = self.change(order)?;
        let rival = match self.worker.rng.below(100) {
            0..50 => self.ship(order),
            50..65 => (Action::Change, Value { is_final: Some(true), ..change.clone() }),
            65..75 => (Action::Change, self.change(order)?),
            75..85 if !order.facts.lines.iter().any(is_ticket) => {
                let line = self.sold_line(order)?;
                let Value { quantity, after_shipment, restock, .. } = self.unit_of(line);
                let call = self.on_hold(line.id.as_ref()?);
                (Action::Return, Value { quantity, after_shipment, restock, ..call })
            }
            _ => (Action::Return, self.on_hold(&order.id)),
        };
        let mut calls = Box::new([(Action::Change, change.clone()), rival]);
        sent.extend_from_slice(&*calls);
        if self.worker.rng.percent(30) {
            self.worker.rng.shuffle(&mut *calls);
            Box::pin(self.worker.batch(&*calls)).await;
        } else {
            self.race(calls).await;
        }
        change.is_final = self.worker.rng.percent(70).then_some(true);
        self.finish(Action::Change, &change).await;
        Box::pin(self.send_copy(sent, Action::Ship)).await;
        if self.worker.rng.percent(30) {
            Box::pin(self.list_to_ship(order)).await;
        }
        Some(())
    }

    /// Sends a copy of one of the calls of a kind.
    async fn send_copy(&mut self, sent: &[Call], action: Action) {
        let earlier: Vec<_> = sent.iter().filter(|call| call.0 == action).collect();
        if let Some((_, input)) = self.worker.rng.pick(&earlier) {
            self.finish(action, input).await;
        }
    }

    async fn list_to_ship(&mut self, own: &HoldRow) -> Option<()> {
        let mut input = page_to_ship(self.worker.rng.between(1, 6), self.group.bookmark());
        for _ in 0..PAGES_MAX {
            let Value { rows, note, .. } = self.finish(Action::OrdersToShip, &input).await.value;
            if rows?.last().is_some_and(|last| last.placed_at + LISTED_AGE_MS < own.placed_at) {
                self.group.set_bookmark(note.clone()?);
            }
            input.cursor = Some(note?);
        }
        Some(())
    }

    /// Restocks a whole order. One without the lamp may instead be written off, or stay for the
    /// final list. Returns `false` if a later turn must try again.
    async fn take_back(&mut self, id: &str) -> bool {
        // A failed read also keeps unanswered returns from piling up on the order.
        let Some(order) = self.read(id).await else { return false };
        let has_lamp = order.facts.lines.iter().any(|line| is_lamp(line) && line.sold > 0);
        if !has_lamp && self.worker.rng.percent(10) {
            return true;
        }
        let restock = (!has_lamp && self.worker.rng.percent(75)).then_some(false);
        let has_shipped = order.facts.lines.iter().any(|line| line.shipped.is_some());
        let all =
            Value { after_shipment: has_shipped.then_some(true), restock, ..self.on_hold(id) };
        let done = self.finish(Action::Return, &all).await;
        let has_shipped_since = done.is("hold-shipped") || done.is("choice-required");
        done.kind != Kind::Info && !done.was_unavailable() && !has_shipped_since
    }

    /// Draws a change: a swap within one item, or returns and new lines of up to two items each.
    fn change(&mut self, order: &HoldRow) -> Option<Value> {
        let mut old = vec![self.sold_line(order)?, self.sold_line(order)?];
        old.dedup_by(|one, other| one.item == other.item);
        let mut lines = vec![self.new_line(SHIRT)];
        match self.worker.rng.below(100) {
            0..25 if is_local(old[0]) => {
                (lines[0].item, lines[0].quantity) = (Some(old[0].item.clone()), Some(1));
                lines[0].region = Some(self.any_region());
            }
            // A change cannot add any other spread line.
            0..25 if is_ticket(old[0]) => {}
            0..25 => (lines[0].item, lines[0].quantity) = (Some(old[0].item.clone()), Some(1)),
            25..35 => lines.clear(),
            35..50 => old.clear(),
            50..75 => lines.push(self.new_line(LAMP)),
            75..85 => lines.push(self.new_line(VOUCHER)),
            _ => {}
        }
        let returns = old.into_iter().map(|line| {
            let mut unit = self.unit_of(line);
            if line.never_ships() && self.worker.rng.percent(30) {
                unit.after_shipment = Some(true);
            }
            if self.worker.rng.percent(30) {
                (unit.hold, unit.item) = (None, Some(line.item.clone()));
            }
            unit
        });
        let taken_back = Some(returns.collect());
        Some(Value { taken_back, lines: Some(lines), ..self.on_hold(&order.id) })
    }

    /// Draws a ship of the lines that were read. Some omit one count, or both.
    fn ship(&mut self, order: &HoldRow) -> Call {
        let parcel = self.parcel(order);
        let input = match self.worker.rng.below(100) {
            0..60 => parcel,
            60..75 => Value { unit_count: None, ..parcel },
            _ => Value { line_count: None, unit_count: None, ..parcel },
        };
        (Action::Ship, input)
    }

    /// Returns the ship of an order as it was read.
    pub(super) fn parcel(&mut self, order: &HoldRow) -> Value {
        let line_count = order.facts.line_count;
        let goods = order.facts.lines.iter().filter(|line| !line.never_ships());
        let units = goods.map(|line| line.sold + line.came_back.unwrap_or(0)).sum();
        Value { line_count, unit_count: line_count.and(Some(units)), ..self.on_hold(&order.id) }
    }

    fn new_line(&mut self, at: usize) -> Value {
        let quantity = Some(if at == LAMP { 1 } else { self.worker.rng.between(1, 2) });
        Value { item: items(self.item).swap_remove(at).item, quantity, ..Value::default() }
    }

    fn sold_line<'a>(&mut self, order: &'a HoldRow) -> Option<&'a LineRow> {
        let sold: Vec<_> = order.facts.lines.iter().filter(|line| line.sold > 0).collect();
        self.worker.rng.pick(&sold).copied()
    }

    /// Draws the return of one unit. It never writes off the only lamp.
    fn unit_of(&mut self, line: &LineRow) -> Value {
        Value {
            hold: line.id.clone(),
            quantity: Some(1),
            after_shipment: (line.with_buyer() > 0).then_some(true),
            restock: (!is_lamp(line) && self.worker.rng.percent(10)).then_some(false),
            ..Value::default()
        }
    }
}

fn is_lamp(line: &LineRow) -> bool {
    line.item.ends_with("-lamp")
}
