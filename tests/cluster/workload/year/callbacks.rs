//! Payments that arrive late, and the callbacks that a provider repeats after a refund.

use serde_json::json;

use super::checkout::Basket;
use super::goods::{Good, USUAL_RETENTION};
use super::{DAY, Year};
use crate::orders::with;
use crate::workload::link::Ask;
use crate::workload::record::SeenHold;

/// An order whose key has ended, and whose payment the checkout has refunded.
#[derive(Debug, Clone)]
pub(super) struct RefundedOrder {
    pub(super) placement: Ask,
    pub(super) goods: Vec<(Good, u64)>,
    pub(super) hour: u64,
}

impl Year {
    /// Returns an order's placement as the checkout of a paid key sends it.
    fn callback(&self, placement: &Ask) -> Ask {
        let members = if self.has_version_8 { json!({"reacquire": true}) } else { json!({}) };
        Ask { body: placement.body.clone().map(|body| with(body, members)), ..placement.clone() }
    }

    /// Leaves an order that its buyer will pay on the shop's next day. One shard edits it first.
    pub(crate) async fn await_transfer(&mut self) {
        let order = self.fill_order(&[]).await.expect("the shop has stock");
        let order = if self.shards == 1 { Box::pin(self.edit(order)).await } else { order };
        self.unpaid = Some(order);
    }

    /// Sells that order, whose units nobody has taken meanwhile.
    pub(super) async fn receive_transfer(&mut self, mut order: Basket) {
        let answer = self.link.insist(&self.callback(&order.placement)).await;
        assert!(answer.status < 300, "a payment for free goods is refunded: {}", answer.text);
        order.hold = SeenHold::of(&answer.body);
        self.pay(order).await;
    }

    pub(super) async fn refund_late(&mut self) -> Option<()> {
        let order = self.expired_order().await?;
        self.refund_expired(order).await;
        Some(())
    }

    /// Gets the payment of an expired order while others hold the units of its first line.
    pub(super) async fn refund_expired(&mut self, Basket { placement, goods, .. }: Basket) {
        let rivals = self.hold_rest(goods[0].0, 0).await;
        let answer = self.link.insist(&self.callback(&placement)).await;
        assert_eq!(answer.slug(), "hold-expired", "{placement:?}: {}", answer.text);
        self.release(&[SeenHold::of(&answer.body["hold"])]).await;
        self.release(&rivals).await;
        self.note_refund(placement, goods);
    }

    /// Refunds an order whose placement never arrived, after a void of its key.
    pub(super) async fn refund_unplaced(&mut self) -> Option<()> {
        let goods = self.pick_goods(2, &[]);
        goods.first()?;
        let placement = self.order(&goods, json!({}));
        let scope = json!({"order": true, "buyer": placement.body.as_ref()?["buyer"]});
        let path = format!("/v1/receipts/{}/void", placement.key);
        self.demand(&Ask::post(path, &placement.key, scope)).await;
        self.note_refund(placement, goods);
        Some(())
    }

    pub(super) fn note_refund(&mut self, placement: Ask, goods: Vec<(Good, u64)>) {
        self.refunds.push(RefundedOrder { placement, goods, hour: self.hour });
    }

    /// Checks that no refunded key can buy, up to the last day of its retention.
    pub(super) async fn repeat_refunded_callbacks(&mut self) {
        self.refunds.retain(|it| it.hour + USUAL_RETENTION.max(self.history) >= self.hour);
        for RefundedOrder { placement, hour, .. } in &self.refunds {
            let answer = self.link.insist(&self.callback(placement)).await;
            let has_ended = matches!(answer.slug(), "hold-released" | "key-voided");
            assert!(has_ended, "a refunded key can buy: {placement:?}: {}", answer.text);
            self.note(&format!("callback on day {}", (self.hour - hour) / DAY));
        }
    }

    /// Checks that a restored book gives a key no verdict before it has the shop's records.
    pub(super) async fn is_pending(&self, placement: &Ask) {
        let Ask { path, key, body, .. } = self.callback(placement);
        let scope = json!({"order": true, "buyer": body.as_ref().map(|it| &it["buyer"])});
        let void = (format!("/v1/receipts/{key}/void"), scope);
        for (path, body) in [(path, body.unwrap_or_default()), void] {
            let answer = self.fleet.caller(1).post(&path, &key, &body).await.expect("an answer");
            assert_eq!(answer.slug(), "item-paused", "a verdict is early: {path}: {}", answer.text);
        }
    }
}
