//! The life of a sale: parcels leave and come back, and buyers cancel, exchange and pass on.

use std::ops::Range;

use serde_json::{Value, json};

use super::checkout::{Purchase, Sale, confirm};
use super::goods::Good;
use super::{DAY, OldCall, Year};
use crate::harness::verb_path;

/// Units that a buyer gives back.
#[derive(Debug, Clone, Copy)]
pub(super) struct Surrender {
    pub(super) units: u64,
    pub(super) after_shipment: bool,
    pub(super) restocks: bool,
}

impl Year {
    /// Picks a sale that the cluster must remember. Half of the picks go to the sales that are
    /// nearest to the end of their retention.
    pub(super) fn pick_sale(&mut self, fits: impl Fn(&Sale) -> bool) -> Option<usize> {
        let is_fit = |at: &usize| self.is_remembered(&self.sales[*at]) && fits(&self.sales[*at]);
        let mut sales: Vec<_> = (0..self.sales.len()).filter(is_fit).collect();
        if self.dice.chance(50) {
            sales.sort_by_key(|at| self.sales[*at].kept_until.abs_diff(self.hour));
            sales.truncate(4);
        }
        self.choose(&sales)
    }

    pub(super) fn is_remembered(&self, sale: &Sale) -> bool {
        let is_needed =
            |it: &Sale| it.kept_until >= self.hour || (it.good.is_tracked() && it.owed > 0);
        let has_it = |order: &&Purchase| self.sales[order.sales.start].hold.cart == sale.hold.cart;
        let mut orders = self.purchases.iter().filter(has_it).filter(|it| self.is_kept_whole(it));
        is_needed(sale) || orders.any(|it| self.lines_of(it).into_iter().any(is_needed))
    }

    /// Picks a cart that has units to send, and whose holds are all remembered.
    fn pick_cart(&mut self, fits: impl Fn(&Sale) -> bool) -> Option<Range<usize>> {
        let is_fit = |at: &usize| {
            let sales = &self.sales[self.purchases[*at].sales.clone()];
            let is_line = |it: &Sale| it.hold.cart_id() == sales[0].hold.id;
            sales.len() > 1
                && sales.iter().any(|it| it.owed > 0)
                && sales.iter().all(|it| is_line(it) && it.kept_until >= self.hour && fits(it))
        };
        let carts: Vec<_> = (0..self.purchases.len()).filter(is_fit).collect();
        self.choose(&carts).map(|at| self.purchases[at].sales.clone())
    }

    /// Changes a sale or one of its parts, alone or in a batch, and notes the call for repetition.
    async fn change(&mut self, at: usize, id: &str, verb: &str, body: Value) {
        self.change_until(self.sales[at].kept_until, id, verb, body).await;
    }

    /// As [`Year::change`], for a hold that is remembered until the hour `kept`.
    pub(super) async fn change_until(&mut self, kept: u64, id: &str, verb: &str, body: Value) {
        let mut ask = self.request("POST", verb_path(id, verb), body);
        if self.dice.chance(30) {
            ask = ask.in_batch(&[("op", verb), ("hold", id)]);
        }
        self.demand(&ask).await;
        let until = kept.max(self.hour + DAY - 1);
        self.old_calls.push(OldCall { ask, until });
    }

    pub(super) async fn ship(&mut self) -> Option<()> {
        let at = self.pick_sale(|it| it.good.ships() && it.owed > 0)?;
        self.ship_some_of(at).await
    }

    /// Sends one unit of a sale, or all of them.
    pub(super) async fn ship_some_of(&mut self, at: usize) -> Option<()> {
        let Sale { good, owed, .. } = self.sales[at];
        let units = if good.is_named() || self.dice.chance(40) { owed } else { 1 };
        self.has_on_shelf(good, units).then(|| self.pack(at, units))?;
        self.report_shipment(at).await;
        Some(())
    }

    /// Reports a sale's running total.
    pub(super) async fn report_shipment(&mut self, at: usize) {
        let Sale { good, hold, parts, shipped, .. } = self.sales[at].clone();
        let has_lines = self.sales.iter().any(|it| it.hold.cart.as_ref() == Some(&hold.id));
        let with_parts = (!parts.is_empty() && !has_lines && self.has_version_7).then_some(true);
        self.change(at, &hold.id, "ship", json!({"shipped": shipped, "lines": with_parts})).await;
        // On a cart, `lines` would also ship the other items.
        for (id, (_, each)) in parts.iter().zip(good.parts()).filter(|_| has_lines) {
            self.change(at, id, "ship", json!({"shipped": shipped * each})).await;
        }
    }

    /// Sends everything that a cart still owes. For a night or a ticket, that is the check-in.
    pub(super) async fn ship_cart(&mut self) -> Option<()> {
        let is_as_paid = |sale: &Sale| sale.owed + sale.shipped == sale.hold.quantity;
        let stocked = self.goods(|good| good != Good::Voucher && self.has_on_shelf(good, 2));
        let cart = self.pick_cart(|sale| stocked.contains(&sale.good) && is_as_paid(sale))?;
        cart.clone().for_each(|at| self.pack(at, self.sales[at].owed));
        let id = self.sales[cart.start].hold.id.clone();
        let first_forgotten = cart.min_by_key(|at| self.sales[*at].kept_until)?;
        self.change(first_forgotten, &id, "ship", json!({"lines": true})).await;
        Some(())
    }

    pub(super) fn has_on_shelf(&self, good: Good, units: u64) -> bool {
        good.contents().all(|(part, each)| self.stock[&part].shelf >= units * each)
    }

    pub(super) fn pack(&mut self, at: usize, units: u64) {
        let sale = &mut self.sales[at];
        sale.changed_at = self.hour;
        sale.owed -= units;
        sale.delivered += units;
        sale.shipped += units;
        for (part, each) in sale.good.contents() {
            self.stock_of(part).shelf -= units * each;
        }
    }

    /// Cancels one unit that has not left.
    pub(super) async fn cancel(&mut self) -> Option<()> {
        let at = self.pick_sale(|sale| sale.owed > 0)?;
        self.refund(at, 1, false).await;
        Some(())
    }

    /// Takes back one delivered unit, or all of them.
    pub(super) async fn take_back(&mut self) -> Option<()> {
        let at = self.pick_sale(|sale| sale.delivered > 0)?;
        let units = if self.dice.chance(50) { self.sales[at].delivered } else { 1 };
        self.refund(at, units, true).await;
        Some(())
    }

    /// Returns units, some of them broken, and refunds them after the 200.
    pub(super) async fn refund(&mut self, at: usize, units: u64, after_shipment: bool) {
        let Sale { good, hold, payment, .. } = self.sales[at].clone();
        let may_break = good.ships() && !good.is_named() && self.has_on_shelf(good, units);
        let restocks = !(may_break && self.dice.chance(25));
        let body = self.surrender(at, Surrender { units, after_shipment, restocks });
        self.change(at, &hold.id, "return", body).await;
        self.payments[payment] -= units;
        self.judge_limit(good, &hold.buyer).await;
    }

    /// Takes units from a buyer in the shop's records. Returns the members that report it.
    pub(super) fn surrender(&mut self, at: usize, surrender: Surrender) -> Value {
        let Surrender { units, after_shipment, restocks } = surrender;
        let sale = &mut self.sales[at];
        sale.changed_at = self.hour;
        let mut body = match &mut sale.hold.units {
            Some(seats) => json!({"units": Vec::from_iter(seats.drain(..units as usize))}),
            None => json!({"quantity": units}),
        };
        *(if after_shipment { &mut sale.delivered } else { &mut sale.owed }) -= units;
        for (part, each) in sale.good.contents() {
            if after_shipment {
                body["after_shipment"] = json!(true);
                self.stock_of(part).shelf += units * each;
            }
            if !restocks {
                body["restock"] = json!(false);
                self.stock_of(part).lose(units * each);
            }
        }
        body
    }

    /// Refunds every unit of a sale that has not left.
    pub(super) fn refund_rest(&mut self, at: usize) {
        let Sale { owed: units, payment, .. } = self.sales[at];
        self.surrender(at, Surrender { units, after_shipment: false, restocks: true });
        self.payments[payment] -= units;
    }

    pub(super) async fn cancel_cart(&mut self) -> Option<()> {
        // With a voucher, the return may be refused.
        let cart = self.pick_cart(|line| line.good != Good::Voucher)?;
        let id = self.sales[cart.start].hold.id.clone();
        self.change(cart.start, &id, "return", json!({"lines": true})).await;
        cart.for_each(|at| self.refund_rest(at));
        Some(())
    }

    /// Picks a sale that is no bundle and has units left.
    pub(super) fn pick_for_exchange(&mut self, fits: impl Fn(&Sale) -> bool) -> Option<usize> {
        self.pick_sale(|sale| sale.parts.is_empty() && sale.units() > 0 && fits(sale))
    }

    pub(super) async fn exchange(&mut self) -> Option<()> {
        let at = self.pick_for_exchange(|_| true)?;
        self.exchange_some_of(at).await;
        Some(())
    }

    /// Exchanges units for others of their item, or passes them on. No money changes hands.
    pub(super) async fn exchange_some_of(&mut self, at: usize) {
        let Sale { good, hold, payment, owed, delivered, .. } = self.sales[at].clone();
        let after_shipment = delivered > 0;
        let all = if after_shipment { delivered } else { owed };
        let units = if self.dice.chance(70) { all } else { 1 };
        let is_broken = after_shipment && good.is_tracked() && self.dice.chance(40);
        let restocks = !is_broken || self.free(good) < units;
        let mut returns = self.surrender(at, Surrender { units, after_shipment, restocks });
        returns["hold"] = json!(hold.id);
        // A ticket stays in its buyer's bucket.
        let buyer = (good == Good::Ticket || self.dice.chance(50)).then_some(hold.buyer);
        let confirms = self.dice.chance(70);
        let seats = good.is_named().then(|| self.pick_free_seats(good, units));
        let body = json!({"buyer": buyer, "units": seats, "returns": returns, "confirm": confirms});
        let basket = self.place(vec![(good, units)], body).await;
        if !confirms || !self.has_version_7 {
            self.demand(&confirm(&basket.placement, &basket.hold.id)).await;
        }
        self.record(basket, payment);
    }
}
