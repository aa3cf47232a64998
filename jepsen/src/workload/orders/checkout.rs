//! A basket until its verdict: payments, edits and cancellations race, and callbacks come late.

use super::features::OrderFeature;
use super::{EXPIRY_WAIT, SHORT_TTL_MS, ShopClient, TTL_MS, second_buyer};
use crate::history::{Action, HoldRow, HoldState, Value};
use crate::worker::scope_of;

impl ShopClient<'_> {
    /// Lets two calls race for a basket, and then pays for every version of it.
    pub(super) async fn sell_basket(&mut self) -> Option<()> {
        let is_late = self.worker.rng.percent(55);
        let mut versions = vec![self.first_basket(if is_late { SHORT_TTL_MS } else { TTL_MS })];
        let order = self.place(&versions[0]).await?;
        if is_late {
            tokio::time::sleep(EXPIRY_WAIT).await;
        }
        let first = match self.worker.rng.below(100) {
            0..20 => self.rival(&mut versions, &order),
            20..60 => (Action::Place, self.repeat(&versions[0])),
            _ => (Action::Confirm, self.confirm(&order, is_late)),
        };
        let second = self.rival(&mut versions, &order);
        self.race(Box::new([first, second])).await;
        self.worker.rng.shuffle(&mut versions);
        for terms in &versions {
            self.pay(terms).await;
        }
        // A callback may still have the first id, which an edit or a renewal has outdated.
        if is_late {
            let confirm = self.confirm(&order, is_late);
            self.finish(Action::Confirm, &confirm).await;
        }
        Some(())
    }

    /// Ends a key while its first placement is under way, and then pays for it.
    pub(super) async fn cancel_placement(&mut self) {
        let terms = self.first_basket(TTL_MS);
        let end = self.end_key(&terms);
        self.race(Box::new([(Action::Place, terms.clone()), end])).await;
        self.pay(&terms).await;
    }

    /// Pays for a key, and delivers its sale.
    pub(super) async fn pay(&mut self, terms: &Value) -> Option<()> {
        let sale = Box::pin(self.decide(terms)).await?;
        Box::pin(self.deliver(&sale, terms)).await
    }

    /// Acts like the callback of a payment: repeats the placement, and confirms the order that it
    /// shows. Returns the id of a sale, and releases any other order.
    pub(super) async fn decide(&mut self, terms: &Value) -> Option<String> {
        let repeat = self.repeat(terms);
        let mut order = self.finish(Action::Place, &repeat).await.value.row?;
        if matches!(order.state, HoldState::Held | HoldState::Expired) {
            let confirm = self.confirm(&order, order.state == HoldState::Expired);
            order = self.finish(Action::Confirm, &confirm).await.value.row.unwrap_or(order);
        }
        if matches!(order.state, HoldState::Held | HoldState::Expired) {
            let release = self.release(&order);
            order = self.finish(Action::Release, &release).await.value.row?;
        }
        (order.state == HoldState::Sold).then_some(order.id)
    }

    /// Draws a call that competes with the payment of the first version. An edit adds a version.
    fn rival(&mut self, versions: &mut Vec<Value>, order: &HoldRow) -> (Action, Value) {
        if self.tries(OrderFeature::Edit, 55) {
            let edit = self.edit(&versions[0], order);
            versions.push(edit.clone());
            return (Action::Place, edit);
        }
        match self.worker.rng.below(3) {
            0 => (Action::Release, self.release(order)),
            1 => self.end_key(&versions[0]),
            _ => (Action::Place, self.repeat(&versions[0])),
        }
    }

    pub(super) fn edit(&mut self, terms: &Value, order: &HoldRow) -> Value {
        let (basket, replaces) = (terms.basket.clone(), Some(order.id.clone()));
        let mut edit = Value { basket, replaces, ..self.basket(TTL_MS) };
        if self.tries(OrderFeature::OtherBuyer, 50) {
            edit.buyer = edit.buyer.as_deref().map(second_buyer);
        }
        edit
    }

    /// Builds the repeat of a placement, which may begin the payment or ask for a renewal.
    pub(super) fn repeat(&mut self, terms: &Value) -> Value {
        let pay_within_ms = self.tries(OrderFeature::Renewal, 60).then_some(TTL_MS);
        let reacquire = self.tries(OrderFeature::Renewal, 50).then_some(true);
        Value { pay_within_ms, reacquire, ..terms.clone() }
    }

    pub(super) fn confirm(&mut self, order: &HoldRow, is_late: bool) -> Value {
        let reacquire = (is_late && self.has(OrderFeature::LateConfirm)).then_some(true);
        Value { reacquire, ..self.on_hold(&order.id) }
    }

    pub(super) fn release(&mut self, order: &HoldRow) -> Value {
        let is_final = self.tries(OrderFeature::Final, 50).then_some(true);
        Value { is_final, ..self.on_hold(&order.id) }
    }

    /// Draws a void or a recorded refund.
    pub(super) fn end_key(&mut self, terms: &Value) -> (Action, Value) {
        if self.tries(OrderFeature::RecordedRefund, 40) {
            return (Action::RecordRefund, scope_of(terms));
        }
        let is_final = self.tries(OrderFeature::Final, 50).then_some(true);
        (Action::Void, Value { is_final, ..scope_of(terms) })
    }
}
