//! The orders of `docs/guides/orders.md`. Each line is a sale, so `parcels.rs` also changes single
//! lines.

use std::cmp::Reverse;

use serde_json::{Value, json};

use super::checkout::{Basket, Purchase, Sale, confirm, line};
use super::goods::Good;
use super::parcels::Surrender;
use super::{BACKUP_AGE, DAY, Year};
use crate::harness::{SOON, hold_path, wait_for};
use crate::workload::laws::agrees;
use crate::workload::link::Ask;
use crate::workload::record::{HoldPhase, SeenHold};

impl Year {
    /// Completes the body of an order with a new buyer, a new number and the lines of `goods`.
    pub(super) fn order(&mut self, goods: &[(Good, u64)], body: Value) -> Ask {
        let serial = self.dice.roll();
        let usual = json!({
            "buyer": format!("buyer-{serial:x}"),
            "reference": body["replaces"].is_null().then(|| format!("order-{serial:x}")),
            "lines": Vec::from_iter(goods.iter().map(line)),
        });
        self.request("POST", "/v1/orders".to_owned(), crate::orders::with(usual, body))
    }

    /// Places an order, alone or in a batch, and checks that it has exactly `goods`.
    pub(super) async fn place_order(&mut self, goods: Vec<(Good, u64)>, body: Value) -> Basket {
        let placement = self.order(&goods, body);
        let batch = self.dice.chance(30).then(|| placement.in_batch(&[("op", "order")]));
        let hold = SeenHold::of(&self.demand(batch.as_ref().unwrap_or(&placement)).await.body);
        let lines = hold.lines.iter().filter(|it| !it.included);
        let wanted = goods.iter().map(|(good, units)| (good.name(), *units));
        let is_right = hold.order && lines.map(|it| (it.item.clone(), it.quantity)).eq(wanted);
        assert!(is_right, "an order of {goods:?} has other lines: {hold:?}");
        Basket { placement, hold, goods }
    }

    /// Holds up to three items that share no stock with `held`.
    pub(super) async fn fill_order(&mut self, held: &[(Good, u64)]) -> Option<Basket> {
        let goods = self.pick_goods(3, held);
        goods.first()?;
        Some(self.place_order(goods, json!({})).await)
    }

    /// Checks that a retry with its lines reversed shows the same order.
    async fn retry(&mut self, order: &Basket) {
        let mut ask = order.placement.clone();
        ask.body.as_mut().and_then(|it| it["lines"].as_array_mut()).expect("lines").reverse();
        let again = SeenHold::of(&self.demand(&ask).await.body);
        let ids = |hold: &SeenHold| Vec::from_iter(hold.lines.iter().map(|it| it.id.clone()));
        assert_eq!(ids(&again), ids(&order.hold), "a retry has other lines: {ask:?}");
    }

    /// Checks that a request is refused because of one line, or of one of that bundle's parts.
    pub(super) async fn is_refused(&mut self, ask: &Ask, line: usize, good: Good) {
        let answer = self.link.insist(ask).await;
        let is_named = good.contents().any(|it| answer.body["item"] == it.0.name())
            && (answer.body["line"] == line || !good.parts().is_empty());
        assert!(answer.status == 409 && is_named, "no {good:?} is left: {ask:?}: {}", answer.text);
    }

    /// Returns a line that names free seats, if its item has any.
    pub(super) fn naming_line(&mut self, (good, units): (Good, u64)) -> Value {
        let mut line = line(&(good, units));
        if good.is_named() {
            line["units"] = json!(self.pick_free_seats(good, units));
        }
        line
    }

    pub(super) async fn sell_order(&mut self) -> Option<()> {
        let order = self.fill_order(&[]).await?;
        self.retry(&order).await;
        self.pay(order).await;
        Some(())
    }

    /// Sells two cups while the first warehouse has one or two left, and retries when it has more.
    pub(super) async fn sell_from_either(&mut self) -> Option<()> {
        let from = *self.dice.pick(&[[Good::Cup, Good::FarCup], [Good::FarCup, Good::Cup]]);
        let left = self.free(from[0]).min(*self.dice.pick(&[1, 1, 2]));
        let chosen = Some(from[usize::from(left < 2)]).filter(|good| self.free(*good) >= 2)?;
        let rivals = self.hold_rest(from[0], left).await;
        let body = json!({"lines": [{"from": from.map(Good::name), "quantity": 2}]});
        let order = self.place_order(vec![(chosen, 2)], body).await;
        self.release(&rivals).await;
        self.retry(&order).await;
        self.pay(order).await;
        Some(())
    }

    pub(super) async fn edit_order(&mut self) -> Option<()> {
        let old = self.fill_order(&[]).await?;
        let new = Box::pin(self.edit(old)).await;
        self.pay(new).await;
        Some(())
    }

    /// Keeps the first line of an order while its item is sold out, and chooses the others anew.
    pub(super) async fn edit(&mut self, old: Basket) -> Basket {
        let kept @ (good, units) = old.goods[0];
        let rivals = self.hold_rest(good, units).await;
        let mut body = json!({"buyer": old.hold.buyer, "replaces": old.hold.id});
        if !good.is_named() {
            let greedy = self.order(&[(good, units + 1)], body.clone());
            self.is_refused(&greedy, 0, good).await;
            self.retry(&old).await;
        }
        let others = self.pick_goods(2, &[kept]);
        body["lines"] =
            others.iter().map(|it| self.naming_line(*it)).chain([line(&kept)]).collect();
        let new = self.place_order([&others[..], &[kept]].concat(), body).await;
        assert_eq!(new.hold.lines[others.len()].units, old.hold.lines[0].units, "seats have moved");
        assert_eq!(new.hold.reference, old.hold.reference, "an edit has lost its number");
        let stale = self.link.insist(&confirm(&old.placement, &old.hold.id)).await;
        assert_eq!(stale.slug(), "hold-released", "a replaced order is paid: {}", stale.text);
        self.release(&rivals).await;
        self.note_refund(old.placement, old.goods);
        new
    }

    pub(super) async fn pay_late(&mut self) -> Option<()> {
        let order = self.expired_order().await?;
        Box::pin(self.reacquire(order)).await;
        Some(())
    }

    pub(super) async fn expired_order(&mut self) -> Option<Basket> {
        let goods = self.pick_goods(3, &[]);
        goods.first()?;
        let placement = self.order(&goods, json!({"ttl_ms": 1}));
        let hold = wait_for("the order expires", SOON, async || {
            let answer = self.link.insist(&placement).await;
            agrees(answer.status == 410, || answer.text.clone())?;
            Ok(SeenHold::of(&answer.body["hold"]))
        })
        .await;
        self.judge_figures("the expiry of an order").await;
        Some(Basket { placement, hold, goods })
    }

    /// Confirms an expired order while others hold the units of its last line, and then again.
    pub(super) async fn reacquire(&mut self, mut order: Basket) {
        let (last, path) = (order.goods.len() - 1, hold_path(&order.hold.id));
        let late = self.request("POST", format!("{path}/confirm"), json!({"reacquire": true}));
        self.judge_figures("the expiry of an order").await;
        let rivals = self.hold_rest(order.goods[last].0, 0).await;
        self.is_refused(&late, last, order.goods[last].0).await;
        self.release(&rivals).await;
        self.judge_figures("a refused late confirm").await;
        assert_eq!(self.link.read(&path).await.text_of("state"), "expired");
        order.hold = SeenHold::of(&self.demand(&late).await.body);
        self.pay(order).await;
    }

    pub(super) async fn exchange_items(&mut self) -> Option<()> {
        let at = self.pick_sale(|sale| sale.units() > 0)?;
        self.exchange_for_any_item(at).await
    }

    /// Exchanges units of a hold, a line or a bundle, or passes them on. No money changes hands.
    pub(super) async fn exchange_for_any_item(&mut self, at: usize) -> Option<()> {
        let Sale { good: old, hold, payment, owed, delivered, .. } = self.sales[at].clone();
        let after_shipment = delivered > 0;
        let units = if after_shipment { delivered } else { owed }.min(1 + self.dice.below(3));
        let other = self.choose(&self.goods(|good| good != old && self.free(good) >= units))?;
        let good = if self.free(old) > 0 && self.dice.chance(30) { old } else { other };
        let is_broken = after_shipment && old.is_tracked() && good != old && self.dice.chance(40);
        // Without free units, the new order depends on those that come back.
        let is_sold_out = good == old && !good.is_named();
        let rivals = if is_sold_out { self.hold_rest(old, 0).await } else { Vec::new() };
        let surrender = Surrender { units, after_shipment, restocks: !is_broken };
        let mut returns = self.surrender(at, surrender);
        returns["hold"] = json!(hold.id);
        let (lines, confirms) = ([self.naming_line((good, units))], self.dice.chance(70));
        let mut body = json!({"lines": lines, "returns": returns, "confirm": confirms});
        let owned = self.units_of(good, |it| it.units() * u64::from(it.hold.buyer == hold.buyer));
        if good.limit().is_none_or(|limit| owned + units <= limit) && self.dice.chance(60) {
            body["buyer"] = json!(hold.buyer);
        }
        let order = self.place_order(vec![(good, units)], body).await;
        if !confirms {
            self.demand(&confirm(&order.placement, &order.hold.id)).await;
        }
        self.record(order, payment);
        self.release(&rivals).await;
        self.judge_limit(old, &hold.buyer).await;
        Some(())
    }

    /// Returns the id of an order, unless a restore has turned its lines into separate sales.
    pub(super) fn id_of(&self, order: &Purchase) -> Option<String> {
        order.number.as_ref().and(self.sales[order.sales.start].hold.cart.clone())
    }

    /// Returns whether a purchase is an order that is forgotten only together with its lines.
    pub(super) fn is_kept_whole(&self, order: &Purchase) -> bool {
        self.shards == 1 && self.id_of(order).is_some()
    }

    /// Returns whether the cluster must still know the key and the id of a purchase.
    pub(super) fn knows_key(&self, purchase: &Purchase) -> bool {
        let first = &self.sales[purchase.sales.start];
        purchase.kept_until >= self.hour
            || (self.is_kept_whole(purchase) && self.is_remembered(first))
    }

    /// Returns whether the book must have forgotten an order. A restore dates a lost order anew,
    /// a late parcel keeps its line, and an exchange waits for the sale that it has returned.
    fn is_overdue(&self, order: &Purchase) -> bool {
        let is_over = |kept_until| kept_until + 2 * DAY + BACKUP_AGE < self.hour;
        let is_due = |it: &Sale| is_over(it.kept_until.max(it.changed_at)) && !it.awaits_parcel();
        !order.is_exchange()
            && is_over(order.kept_until)
            && self.lines_of(order).into_iter().all(is_due)
    }

    /// Picks a remembered order whose lines pass a test.
    pub(super) fn pick_order(&mut self, fits: impl Fn(&[&Sale]) -> bool) -> Option<usize> {
        let is_fit = |at: &usize| {
            let order = &self.purchases[*at];
            self.id_of(order).is_some() && self.knows_key(order) && fits(&self.lines_of(order))
        };
        let mut orders = Vec::from_iter((0..self.purchases.len()).filter(is_fit));
        // Half of the picks go to the orders that have changed the most.
        if self.shards == 1 && self.dice.chance(50) {
            orders.sort_by_key(|at| Reverse(self.purchases[*at].appended.len()));
            orders.truncate(4);
        }
        self.choose(&orders)
    }

    /// Sends a verb to a whole order. Returns the order's lines.
    async fn act_on_order(&mut self, purchase: usize, verb: &str, body: Value) -> Vec<usize> {
        let order = self.purchases[purchase].clone();
        let id = self.id_of(&order).expect("an order");
        self.change_until(order.kept_until, &id, verb, body).await;
        order.lines()
    }

    pub(super) async fn ship_order(&mut self) -> Option<()> {
        let shelves = Vec::from_iter(self.stock.iter().map(|(good, stock)| (*good, stock.shelf)));
        let order = self.pick_order(|lines| {
            let needed =
                |good| lines.iter().map(|it| it.good.share_of(good) * it.owed).sum::<u64>();
            is_owed(lines) && shelves.iter().all(|&(good, shelf)| shelf >= needed(good))
        })?;
        // The shop repeats this call, also after later changes.
        let id = self.id_of(&self.purchases[order]).expect("an order");
        let now = self.link.read(&hold_path(&id)).await.body;
        let counts = json!({"line_count": now["line_count"], "unit_count": now["unit_count"]});
        let body = if self.has_version_8 { counts } else { json!({}) };
        for at in self.act_on_order(order, "ship", body).await {
            self.pack(at, self.sales[at].to_ship());
        }
        Some(())
    }

    pub(super) async fn cancel_order(&mut self) -> Option<()> {
        let order = self.pick_order(|lines| is_owed(lines) && !has_voucher(lines))?;
        for at in self.act_on_order(order, "return", json!({})).await {
            self.refund_rest(at);
        }
        Some(())
    }

    /// Takes back all parcels of an order, and cancels the rest of it.
    pub(super) async fn take_back_order(&mut self) -> Option<()> {
        let has_parcel = |lines: &[&Sale]| lines.iter().any(|it| it.delivered > 0);
        let order = self.pick_order(|lines| has_parcel(lines) && !has_voucher(lines))?;
        for at in self.act_on_order(order, "return", json!({"after_shipment": true})).await {
            let Sale { delivered: units, payment, .. } = self.sales[at];
            self.surrender(at, Surrender { units, after_shipment: true, restocks: true });
            self.payments[payment] -= units;
            self.refund_rest(at);
        }
        Some(())
    }

    /// Checks that each number finds its paid order first, with the units that its buyer has, and
    /// nothing once the book has forgotten it.
    pub(super) async fn judge_search(&mut self) {
        for order in &self.purchases {
            let (Some(id), Some(number)) = (self.id_of(order), &order.number) else { continue };
            if self.is_overdue(order) {
                wait_for("the search forgets an order", SOON, async || {
                    let found = self.link.orders(number).await;
                    agrees(found.is_empty(), || format!("{found:?}"))
                })
                .await;
            } else if self.knows_key(order) {
                let found = self.link.orders(number).await;
                assert_eq!(found.first().map(|it| &it.id), Some(&id), "{number} finds {found:?}");
                // An order that has expired in a backup stays beside its recorded sale.
                let is_restored = !self.opening_balance.is_empty();
                let is_earlier = |it: &SeenHold| {
                    it.state == HoldPhase::Released
                        || (is_restored && it.state == HoldPhase::Expired)
                };
                assert!(found[1..].iter().all(is_earlier), "{found:?}");
                assert!(found[0].lines.iter().all(|it| it.reference == *number), "{found:?}");
                let lines = found[0].lines.iter().filter(|it| !it.included);
                let paid = self.lines_of(order).into_iter();
                let shown = Vec::from_iter(lines.map(|it| (&it.id, it.sold)));
                assert_eq!(shown, Vec::from_iter(paid.map(|it| (&it.hold.id, it.units()))));
            }
        }
    }
}

/// Such an order comes back by changes, because its whole return may be refused.
fn has_voucher(lines: &[&Sale]) -> bool {
    lines.iter().any(|it| it.good == Good::Voucher && it.units() > 0)
}

fn is_owed(lines: &[&Sale]) -> bool {
    lines.iter().any(|line| line.to_ship() > 0)
}
