//! A sold order: it ships, is exchanged, and comes back, so that its units sell again.

use super::features::OrderFeature;
use super::{ShopClient, TTL_MS};
use crate::history::{Action, HoldRow, LineRow, Value};

impl ShopClient<'_> {
    pub(super) async fn deliver(&mut self, id: &str, terms: &Value) -> Option<()> {
        let after_shipment = self.worker.rng.percent(50).then_some(true);
        let mut lines = terms.lines.iter().flatten();
        let spread = lines.find(|line| line.buckets.is_some() || line.region.is_some());
        if let Some(spread) = spread.filter(|_| self.has(OrderFeature::SpreadChange)) {
            Box::pin(self.cancel_unit(id, spread, after_shipment.is_some())).await;
        }
        if after_shipment.is_some() {
            let order = self.read(id).await?;
            let ship = self.parcel(&order);
            self.finish(Action::Ship, &ship).await;
        }
        if self.tries(OrderFeature::Exchange, 50) {
            let line = self.read(id).await?.facts.lines.pop()?;
            Box::pin(self.race_exchange(&line, after_shipment)).await;
        }
        match self.worker.rng.below(100) {
            0..3 => {}
            3..35 => {
                let all = Value { after_shipment, ..self.on_hold(id) };
                self.finish(Action::Return, &all).await;
            }
            _ => {
                for line in self.read(id).await?.facts.lines.iter().filter(|line| line.sold > 0) {
                    let rest = self.line_return(line, line.sold, after_shipment);
                    self.finish(Action::Return, &rest).await;
                }
            }
        }
        Some(())
    }

    /// Cancels one unit of a line by a change, which races the order's ship or its own copy.
    async fn cancel_unit(&mut self, id: &str, wanted: &Value, ships: bool) -> Option<()> {
        let mut lines = self.read(id).await?.facts.lines.into_iter();
        let line = lines.find(|line| wanted.item.as_ref() == Some(&line.item))?;
        let unit = Value { hold: Some(line.id?), quantity: Some(1), ..Value::default() };
        let change = Value { taken_back: Some(vec![unit]), ..self.on_hold(id) };
        let rival =
            if ships { (Action::Ship, self.on_hold(id)) } else { (Action::Change, change.clone()) };
        self.race(Box::new([(Action::Change, change.clone()), rival])).await;
        self.finish(Action::Change, &change).await;
        Some(())
    }

    /// Reads an order with its lines.
    pub(super) async fn read(&mut self, id: &str) -> Option<HoldRow> {
        let read = Value { key: None, ..self.on_hold(id) };
        self.finish(Action::Hold, &read).await.value.row
    }

    /// Lets an exchange compete for a line's units, and then repeats both calls.
    async fn race_exchange(&mut self, line: &LineRow, after_shipment: Option<bool>) {
        let first = self.exchange(line, after_shipment);
        let rival = match self.worker.rng.below(4) {
            0 => (Action::Place, self.exchange(line, after_shipment)),
            1 => self.end_key(&first),
            _ => (Action::Return, self.line_return(line, 1, after_shipment)),
        };
        let calls = Box::new([(Action::Place, first), rival]);
        self.race(calls.clone()).await;
        for (action, input) in calls.iter() {
            if *action != Action::Place {
                self.finish(*action, input).await;
            } else if let Some(sale) = Box::pin(self.decide(input)).await {
                let all = self.on_hold(&sale);
                self.finish(Action::Return, &all).await;
            }
        }
    }

    pub(super) fn exchange(&mut self, line: &LineRow, after_shipment: Option<bool>) -> Value {
        Value {
            returns: line.id.clone(),
            returned: Some(self.worker.rng.between(1, 3).min(line.quantity)),
            confirm: self.worker.rng.percent(70).then_some(true),
            after_shipment,
            ..self.basket(TTL_MS)
        }
    }

    fn line_return(&mut self, line: &LineRow, units: u64, after_shipment: Option<bool>) -> Value {
        let call = self.on_hold(line.id.as_deref().unwrap_or_default());
        Value { quantity: Some(units), after_shipment, ..call }
    }
}
