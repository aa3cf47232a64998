//! The checkout of `docs/reference/retries.md`, and the shop's records of its sales.

use serde_json::{Value, json};

use super::Year;
use super::goods::{Good, USUAL_RETENTION, WAIT_MS};
use crate::harness::verb_path;
use crate::workload::link::Ask;
use crate::workload::record::{HoldPhase, SeenHold};

/// A placement that was paid, or an exchange.
#[derive(Debug, Clone)]
pub(super) struct Purchase {
    pub(super) placement: Ask,
    pub(super) buyer: String,
    /// Its places in [`Year::sales`], the cart's own first.
    pub(super) sales: std::ops::Range<usize>,
    /// The places of the lines that changes have added.
    pub(super) appended: Vec<usize>,
    /// The shop's number for an order. A cart or a single hold has none.
    pub(super) number: Option<String>,
    /// The hour of its payment.
    pub(super) hour: u64,
    /// The last hour at which the cluster must remember its key.
    pub(super) kept_until: u64,
}

impl Purchase {
    /// Returns the places of all its sales.
    pub(super) fn lines(&self) -> Vec<usize> {
        self.sales.clone().chain(self.appended.iter().copied()).collect()
    }

    pub(super) fn is_exchange(&self) -> bool {
        self.placement.body.as_ref().is_some_and(|body| body["returns"].is_object())
    }
}

/// One item of a purchase. A bundle's parts have no record of their own.
#[derive(Debug, Clone)]
pub(super) struct Sale {
    pub(super) good: Good,
    /// The hold as it was sold, with the seats that it still has.
    pub(super) hold: SeenHold,
    /// The ids of a bundle's parts.
    pub(super) parts: Vec<String>,
    /// Its place in [`Year::payments`]. An exchange keeps the payment.
    pub(super) payment: usize,
    /// The last hour at which the cluster must remember it.
    pub(super) kept_until: u64,
    /// The hour of its last parcel or return.
    pub(super) changed_at: u64,
    /// The units that the shop still owes, and those that are with the buyer.
    pub(super) owed: u64,
    pub(super) delivered: u64,
    /// The running total of its parcels.
    pub(super) shipped: u64,
}

impl Sale {
    /// Starts the record of a sale. [`Sale::identify`] completes it.
    pub(super) fn new(
        (good, owed): (Good, u64),
        hold: SeenHold,
        payment: usize,
        kept_until: u64,
    ) -> Sale {
        Sale {
            good,
            hold,
            parts: Vec::new(),
            payment,
            kept_until,
            changed_at: 0,
            owed,
            delivered: 0,
            shipped: 0,
        }
    }

    pub(super) fn units(&self) -> u64 {
        self.owed + self.delivered
    }

    /// Returns whether it has counted units that have not left.
    pub(super) fn awaits_parcel(&self) -> bool {
        self.owed > 0 && self.good.contents().any(|it| it.0.is_tracked())
    }

    /// Takes the ids of the sale and its parts from the holds of its purchase.
    pub(super) fn identify(&mut self, holds: &[SeenHold]) {
        let find = |good: Good, is_part: bool| {
            let found = holds.iter().find(|it| it.item == good.name() && it.included == is_part);
            found.unwrap_or_else(|| panic!("a paid {good:?} has no hold: {holds:?}"))
        };
        self.parts = self.good.parts().iter().map(|it| find(it.0, true).id.clone()).collect();
        self.hold = find(self.good, false).clone();
    }
}

/// A placement that is not paid yet.
pub(super) struct Basket {
    pub(super) placement: Ask,
    pub(super) hold: SeenHold,
    pub(super) goods: Vec<(Good, u64)>,
}

impl Year {
    pub(super) async fn sell(&mut self, items_max: usize) -> Option<()> {
        let basket = self.fill_basket(items_max).await?;
        self.pay(basket).await;
        Some(())
    }

    /// Holds free units of up to `items_max` items that share no stock.
    pub(super) async fn fill_basket(&mut self, items_max: usize) -> Option<Basket> {
        self.fill_basket_beside(items_max, &[]).await
    }

    /// Places a hold or a cart that shares no stock with `others`.
    pub(super) async fn fill_basket_beside(
        &mut self,
        items_max: usize,
        others: &[(Good, u64)],
    ) -> Option<Basket> {
        let goods = self.pick_goods(items_max, others);
        let lines: Vec<_> = goods.get(1..)?.iter().map(line).collect();
        Some(self.place(goods, json!({"lines": (!lines.is_empty()).then_some(lines)})).await)
    }

    /// Picks free units of items that share no stock with each other or with `held`.
    pub(super) fn pick_goods(
        &mut self,
        items_max: usize,
        held: &[(Good, u64)],
    ) -> Vec<(Good, u64)> {
        let mut goods: Vec<(Good, u64)> = Vec::new();
        for _ in 0..items_max {
            let taken: Vec<_> = goods.iter().chain(held).flat_map(|it| it.0.contents()).collect();
            let is_new = |(good, _)| taken.iter().all(|it| it.0 != good);
            let mut offer = self.goods(|it| self.free(it) > 0 && it.contents().all(is_new));
            // Bundles have the most ways to go wrong, so they sell twice as often.
            offer.extend(offer.clone().into_iter().filter(|it| !it.parts().is_empty()));
            let Some(good) = self.choose(&offer) else { break };
            let wanted = if items_max == 1 { 3 } else { 1 + self.dice.below(2) };
            goods.push((good, wanted.min(self.free(good))));
        }
        goods
    }

    /// Places the first of `goods` with these further members, by default for a new buyer.
    pub(super) async fn place(&mut self, goods: Vec<(Good, u64)>, mut body: Value) -> Basket {
        body["quantity"] = json!(goods[0].1);
        if body["buyer"].is_null() {
            body["buyer"] = json!(format!("buyer-{:x}", self.dice.roll()));
        }
        let placement = self.request("POST", goods[0].0.path("/holds"), body);
        let hold = SeenHold::of(&self.demand(&placement).await.body);
        Basket { placement, hold, goods }
    }

    /// Lets a buyer wait for one lamp more than there are.
    pub(super) async fn join_list(&mut self) -> Option<Basket> {
        let units = self.free(Good::Lamp) + 1;
        let total = self.stock[&Good::Lamp].shelf + self.units_of(Good::Lamp, |it| it.delivered);
        if Some(units) > Good::Lamp.limit() || units > total {
            return None;
        }
        let basket = self.place(vec![(Good::Lamp, units)], json!({"wait_ms": WAIT_MS})).await;
        assert_eq!(basket.hold.state, HoldPhase::Waiting, "a lamp is promised twice");
        Some(basket)
    }

    /// Returns the delivery that serves the buyer of [`Year::join_list`], and leaves two lamps.
    pub(super) fn lamps_needed(&self) -> u64 {
        3 + self.spare(Good::Lamp).min(0).unsigned_abs()
    }

    pub(super) async fn sell_after_wait(&mut self) -> Option<()> {
        let basket = self.join_list().await?;
        self.deliver(Good::Lamp, self.lamps_needed()).await;
        self.pay(basket).await;
        Some(())
    }

    pub(super) async fn pay(&mut self, basket: Basket) {
        self.payments.push(basket.goods.iter().map(|it| it.1).sum());
        self.demand(&confirm(&basket.placement, &basket.hold.id)).await;
        self.record(basket, self.payments.len() - 1);
    }

    /// Records a basket as sold.
    pub(super) fn record(&mut self, basket: Basket, payment: usize) {
        let Basket { placement, mut hold, goods } = basket;
        let (first, mut holds) = (self.sales.len(), std::mem::take(&mut hold.lines));
        holds.push(hold.clone());
        for bought in goods {
            let kept_until = self.kept_until(bought.0.retention());
            let mut sale = Sale::new(bought, hold.clone(), payment, kept_until);
            sale.identify(&holds);
            self.sales.push(sale);
        }
        let sales = first..self.sales.len();
        let number = hold.order.then_some(hold.reference);
        let kept_until = if hold.order {
            self.kept_until(USUAL_RETENTION)
        } else {
            self.sales[first].kept_until
        };
        let (buyer, hour, appended) = (hold.buyer, self.hour, Vec::new());
        self.purchases.push(Purchase {
            placement,
            buyer,
            sales,
            appended,
            number,
            hour,
            kept_until,
        });
    }

    pub(super) fn lines_of(&self, purchase: &Purchase) -> Vec<&Sale> {
        purchase.lines().into_iter().map(|at| &self.sales[at]).collect()
    }

    /// Repeats a placement as a background job does, and its confirm as a payment's webhook does.
    /// Refunds the payment if an answer means "not sold" in the manual's tables.
    pub(super) async fn repeat_checkout(&mut self, purchase: usize) {
        let purchase @ Purchase { placement, sales, .. } = &self.purchases[purchase];
        let own = &self.sales[sales.start];
        if !self.knows_key(purchase) {
            return;
        }
        for ask in [placement, &confirm(placement, own.hold.cart_id())] {
            let answer = self.link.insist(ask).await;
            match (answer.status, answer.slug()) {
                (200, _) if ask.key != placement.key => {}
                (409, "hold-confirmed") => {}
                // The successor of a sale has no payment of its own.
                (409, "hold-released") if purchase.is_exchange() && own.units() == 0 => {}
                (409, "hold-released") | (410, "hold-expired") => {
                    if std::mem::take(&mut self.payments[own.payment]) > 0 {
                        println!("a refund follows {ask:?}: {}", answer.text);
                    }
                }
                _ => panic!("a paid order is not recognised: {ask:?}: {}", answer.text),
            }
        }
        self.judge_payment(own.payment);
    }
}

pub(super) fn line((good, units): &(Good, u64)) -> Value {
    json!({"item": good.name(), "quantity": units})
}

pub(super) fn confirm(placement: &Ask, id: &str) -> Ask {
    Ask::post(verb_path(id, "confirm"), &format!("{}-confirm", placement.key), json!({}))
}
