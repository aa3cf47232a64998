//! Shoppers fill baskets, and race the calls for one basket against each other. After a sale they
//! ship, exchange and finally return everything, so that the scarce units sell again.

use futures_util::future::join;
use serde_json::json;

use super::super::call::Ask;
use super::super::side_sale::pause;
use super::checkout::ShownOrder;
use super::order_model::KeyVerdict;
use super::purchase::{ExchangedUnit, Purchase, WantedLine};
use super::{ITEMS, JARS, OrderShop, TTL_MS};

/// The most baskets of a shopper, which bounds the model's work for an entry.
const ROUNDS: usize = 30;
/// The most races on one basket, and the number of steps after a sale.
const STEPS: usize = 3;

/// A version of a basket, and its order as the shopper last saw it.
type Version = (Purchase, ShownOrder);

impl OrderShop<'_> {
    pub(super) async fn shop(&self, number: usize) {
        let mut buyers = Vec::new();
        for round in (0..ROUNDS).take_while(|_| self.is_open()) {
            let buyer = format!("o{number}-{round}");
            let purchase = Purchase::new(&buyer, &buyer, self.draw_lines(&[]));
            if let Some(order) = self.place_or_void(&purchase).await {
                Box::pin(self.follow((purchase, order))).await;
            }
            // A late request may have sold an earlier basket.
            buyers.push(buyer);
            Box::pin(self.take_back_sales(&buyers)).await;
            pause(self.world, 0..200).await;
        }
    }

    /// Draws one to three lines, which mostly keep the items of the `old` ones.
    fn draw_lines(&self, old: &[ShownOrder]) -> Vec<WantedLine> {
        let is_kept = |item: &&str| old.iter().any(|it| it.item == *item) && self.world.pick(4) > 0;
        let mut items: Vec<_> = ITEMS.into_iter().filter(is_kept).take(2).collect();
        let further = if items.is_empty() { 2 } else { self.world.pick(2) };
        items.extend((0..further).map(|_| ITEMS[self.world.pick(ITEMS.len())]));
        items.sort_unstable();
        items.dedup();
        let line = |&item| {
            let mut choices = vec![item];
            let is_first_jar = items.iter().find(|it| JARS.contains(it)) == Some(&item);
            if is_first_jar && self.has_one_home() && self.world.pick(2) == 0 {
                choices.extend(JARS.iter().filter(|jar| !items.contains(jar)));
            }
            WantedLine { items: choices, quantity: self.world.draw(1..3) }
        };
        items.iter().map(line).collect()
    }

    async fn follow(&self, mut version: Version) {
        for step in (0..STEPS).take_while(|_| self.is_open()) {
            // Half of the races begin around the order's deadline.
            let is_late = self.world.pick(2) == 0;
            pause(self.world, if is_late { TTL_MS - 30..TTL_MS + 150 } else { 0..60 }).await;
            let race = Box::pin(self.race(&version, step));
            let successor = match self.world.pick(if is_late { 4 } else { 20 }) {
                0 => Box::pin(self.record_order(&version.0, race)).await,
                _ => race.await,
            };
            version = successor.unwrap_or(version);
            let verdict = self.model.lock().verdict(&version.0.key);
            match verdict {
                Some(KeyVerdict::Sold) => return Box::pin(self.after_sale(&version.0)).await,
                Some(KeyVerdict::Ended) => return,
                None => {}
            }
        }
    }

    /// Runs two actions on one version at about the same time. Returns its successor, if any.
    async fn race(&self, version: &Version, step: usize) -> Option<Version> {
        use BasketAction::{Confirm, Edit, Pay};
        let actions = [(); 2].map(|()| self.draw_action());
        let run = |at: usize| {
            let key = format!("{}-v{step}{at}", version.0.basket);
            Box::pin(self.run_action(actions[at], version, key))
        };
        let (one, other) = join(run(0), run(1)).await;
        let successor = one.or(other);
        if matches!(actions, [Edit, Pay | Confirm] | [Pay | Confirm, Edit]) {
            let is_sold = self.model.lock().verdict(&version.0.key) == Some(KeyVerdict::Sold);
            self.world.ordered("payment that beats an edit", is_sold);
            self.world.ordered("edit that beats a payment", successor.is_some());
        }
        successor
    }

    fn draw_action(&self) -> BasketAction {
        match self.world.pick(if self.has_one_home() { 24 } else { 16 }) {
            0..3 => BasketAction::Pay,
            3..7 => BasketAction::Confirm,
            7..10 => BasketAction::BeginPayment,
            10 => BasketAction::Extend,
            11 | 12 => BasketAction::Release,
            13 => BasketAction::EndKey,
            14 | 15 => BasketAction::RepeatCallback,
            _ => BasketAction::Edit,
        }
    }

    /// Returns the successor of an edit, which gets `key`.
    async fn run_action(
        &self,
        action: BasketAction,
        (purchase, order): &Version,
        key: String,
    ) -> Option<Version> {
        match action {
            BasketAction::Edit => {
                let (lines, replaces) = (self.draw_lines(&order.lines), Some(order.id()));
                let edit = Purchase { key, lines, replaces, ..purchase.clone() };
                return self.place_or_void(&edit).await.map(|order| (edit, order));
            }
            BasketAction::Pay => self.pay(purchase).await,
            BasketAction::Confirm => {
                self.paid.lock().push(purchase.clone());
                self.act(order, "confirm", json!({"reacquire": true})).await;
            }
            BasketAction::BeginPayment => self.begin_payment(purchase, order).await,
            BasketAction::Extend => _ = self.act(order, "extend", json!({})).await,
            BasketAction::Release => _ = self.act(order, "release", json!({})).await,
            BasketAction::EndKey => {
                self.end_key(purchase, ["void", "refund"][self.world.pick(2)]).await;
            }
            BasketAction::RepeatCallback => {
                let count = self.paid.lock().len();
                let earlier = self.paid.lock().get(self.world.pick(count + 1)).cloned()?;
                self.call_back(&earlier).await;
            }
        }
        None
    }

    async fn after_sale(&self, purchase: &Purchase) {
        let Some(order) = self.read_sale(&purchase.key).await else { return };
        for step in (0..STEPS).take_while(|_| self.is_open() && !order.lines.is_empty()) {
            let run = |at: usize| {
                Box::pin(self.change_sale(
                    purchase,
                    &order,
                    format!("{}-x{step}{at}", purchase.key),
                ))
            };
            join(run(0), run(1)).await;
        }
    }

    /// Ships, returns or exchanges a part of a sold order.
    async fn change_sale(&self, purchase: &Purchase, order: &ShownOrder, key: String) {
        let line = &order.lines[self.world.pick(order.lines.len())];
        let after_shipment = self.world.pick(2) == 0;
        match self.world.pick(if self.has_one_home() { 6 } else { 4 }) {
            0 => _ = self.act(order, "ship", json!({})).await,
            1 => _ = self.act(line, "ship", json!({"shipped": 1})).await,
            2 | 3 => {
                self.model.lock().returns_of(line.id()).sent += 1;
                let body = json!({"quantity": 1, "after_shipment": after_shipment});
                if self.act(line, "return", body).await {
                    self.world.ordered("return of a unit", true);
                    self.require(self.model.lock().acknowledge_return(line.id()));
                }
            }
            _ => {
                let confirm = self.world.pick(3) > 0;
                let returns = Some(ExchangedUnit { line: line.id(), after_shipment, confirm });
                let lines = self.draw_lines(std::slice::from_ref(line));
                let exchange = Purchase { returns, ..Purchase::new(&key, &purchase.buyer, lines) };
                if self.place_or_void(&exchange).await.is_some() && self.world.pick(2) == 0 {
                    self.pay(&exchange).await;
                }
            }
        }
    }

    async fn read_sale(&self, key: &str) -> Option<ShownOrder> {
        let id = self.model.lock().sale_of(key)?;
        ShownOrder::of(&self.send(key, Ask::get(format!("/v1/holds/{id}"))).await?, key)
    }

    /// Returns every sale of these buyers that still has units.
    pub(super) async fn take_back_sales(&self, buyers: &[String]) {
        let keys = self.model.lock().give_up_sales(buyers);
        for key in keys {
            if let Some(sale) = self.read_sale(&key).await {
                let body = json!({"after_shipment": !sale.lines.is_empty()});
                self.world.ordered("whole return", self.act(&sale, "return", body).await);
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum BasketAction {
    Edit,
    /// The checkout's callback, which renews an expired order.
    Pay,
    /// A confirm of the known id, which may be late.
    Confirm,
    BeginPayment,
    Extend,
    Release,
    /// A void or a recorded refund.
    EndKey,
    /// The callback of any earlier payment comes again.
    RepeatCallback,
}
