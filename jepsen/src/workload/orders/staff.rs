//! The calls of a shop's staff: moves of stock, pauses, closings and recorded sales.

use super::features::OrderFeature;
use super::{EXPIRY_WAIT, SHORT_TTL_MS, ShopClient, TTL_MS, on_shop};
use crate::history::{Action, HoldRow, Kind, Value};
use crate::worker::scope_of;
use crate::workload::on_item;

impl ShopClient<'_> {
    /// Moves units between the warehouses: twice at once, and once more, all with one key.
    pub(super) async fn move_stock(&mut self) {
        self.worker.rng.shuffle(&mut self.warehouses);
        let units = self.worker.rng.between(1, 4).cast_signed();
        let changes = self.warehouses.iter().zip([-units, units]).map(|(item, delta)| Value {
            item: item.item.clone(),
            delta: Some(delta),
            ..Value::default()
        });
        let (key, lines) = (Some(self.worker.fresh_key()), Some(changes.collect()));
        let plain = Value { key, lines, ..on_shop(self.item) };
        let is_final = self.tries(OrderFeature::Final, 60).then_some(true);
        let calls = [plain.clone(), Value { is_final, ..plain.clone() }];
        self.race(Box::new(calls.map(|input| (Action::Adjust, input)))).await;
        self.finish(Action::Adjust, &plain).await;
    }

    /// Pauses or closes the first item, and asks for its units in every way.
    pub(super) async fn stop_item(&mut self) {
        let mut calls = vec![(Action::Place, self.plain_basket(TTL_MS))];
        let (late, held) = (self.plain_basket(SHORT_TTL_MS), self.plain_basket(TTL_MS));
        if let Some(order) = self.place(&late).await {
            tokio::time::sleep(EXPIRY_WAIT).await;
            // The read proves that the lines have given up their units.
            self.read(&order.id).await;
            calls.push((Action::Confirm, self.confirm(&order, true)));
            calls.push((Action::Place, self.repeat(&late)));
        }
        calls.extend(Box::pin(self.successor_of(&held)).await.map(|it| (Action::Place, it)));
        let verb = if self.worker.rng.percent(15) { Action::Close } else { Action::Pause };
        self.finish(verb, &on_item(self.item)).await;
        for (action, input) in calls {
            Box::pin(self.worker.call(action, input)).await;
        }
        self.resume(self.item).await;
        self.pay(&held).await;
    }

    /// Places an order, and builds its edit or, after a sale, its exchange.
    async fn successor_of(&mut self, terms: &Value) -> Option<Value> {
        let order = self.place(terms).await?;
        if self.tries(OrderFeature::Exchange, 50) {
            Box::pin(self.decide(terms)).await?;
            return Some(self.exchange(order.facts.lines.first()?, None));
        }
        self.has(OrderFeature::Edit).then(|| self.edit(terms, &order))
    }

    /// Records the sale of a key that is unused, held, expired or ended, and tries to end that key.
    ///
    /// A recorded sale takes several entries. Schema version 7 does not guard the key in between,
    /// so only a cluster with recorded refunds gets a rival call during the sale.
    pub(super) async fn record_sale(&mut self) -> Option<()> {
        let terms = self.plain_basket(SHORT_TTL_MS);
        let mut order = None;
        if self.worker.rng.percent(70) {
            order = Some(self.place(&terms).await?);
            self.worker.idle(EXPIRY_WAIT).await;
        }
        let (end, scope) = self.end_key(&terms);
        if self.worker.rng.percent(10) && self.finish(end, &scope).await.kind != Kind::Ok {
            return None;
        }
        let items = vec![on_item(self.item), on_item(&self.warehouses[0])];
        for item in &items {
            self.finish(Action::Pause, item).await;
        }
        let mut edit = None;
        if self.tries(OrderFeature::RecordedRefund, 35) {
            let rival = self.rival_of_record(&terms, order.as_ref());
            edit = (rival.0 == Action::Place).then(|| Box::new(rival.1.clone()));
            self.race(Box::new([(Action::RecordSale, terms.clone()), rival])).await;
        }
        let outcome = self.finish(Action::RecordSale, &terms).await.kind;
        for item in &items {
            self.resume(item).await;
        }
        if outcome == Kind::Ok {
            self.finish(end, &scope).await;
            self.pay(&terms).await;
        }
        self.pay(&*edit?).await
    }

    /// Draws a call that ends a key. An edit asks for the warehouse that is not paused.
    fn rival_of_record(&mut self, terms: &Value, order: Option<&HoldRow>) -> (Action, Value) {
        let Some(order) = order.filter(|_| self.worker.rng.percent(70)) else {
            return (Action::RecordRefund, scope_of(terms));
        };
        if !self.tries(OrderFeature::Edit, 50) {
            return (Action::Release, self.release(order));
        }
        let line = Value { quantity: Some(1), ..on_item(&self.warehouses[1]) };
        (Action::Place, Value { lines: Some(vec![line]), ..self.edit(terms, order) })
    }

    /// Resumes an item. If it may still be stopped, the clients move on to a new shop.
    async fn resume(&mut self, item: &Value) {
        if self.finish(Action::Resume, &on_item(item)).await.kind != Kind::Ok {
            self.group.retire(self.item);
        }
    }
}
