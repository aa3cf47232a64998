//! The staff moves and delivers stock, pauses, closes and collapses items, and records paid sales.

use futures_util::future::{join, join_all};
use serde_json::{Value, json};

use super::super::call::Ask;
use super::super::collapse::collapse;
use super::super::side_sale::{attempt, insist, pause};
use super::purchase::{Purchase, WantedLine};
use super::{CAP, ITEMS, JARS, OrderShop, PRINT};

impl OrderShop<'_> {
    /// Sends one adjustment at a time, so that the model knows the only change that a total may
    /// show. Each is `final`, so no late copy may act after its response.
    pub(super) async fn adjust_stock(&self) -> Option<()> {
        let mut delta = -1;
        for number in (0..).take_while(|_| self.is_open()) {
            pause(self.world, 0..400).await;
            let (key, mut jars) = (format!("note-{number}"), JARS);
            jars.rotate_left(self.world.pick(JARS.len()));
            if self.world.pick(3) > 0 {
                self.move_jars(&key, jars).await?;
            } else if self.adjust_in_batch(&key, jars[0], delta).await? {
                delta = -delta;
            }
        }
        Some(())
    }

    /// Returns `None` if the faults end before a response.
    async fn move_jars(&self, key: &str, jars: [&'static str; 3]) -> Option<()> {
        let deltas: &[i64] = [&[1, -1][..], &[-2, 1, 1], &[2, -1, -1]][self.world.pick(3)];
        let changes = jars.into_iter().zip(deltas.iter().copied());
        self.model.lock().items.announce(changes.clone());
        let changes: Value = changes.map(|it| json!({"item": it.0, "delta": it.1})).collect();
        let body = json!({"reason": key, "final": true, "changes": changes});
        let answer = insist(self.world, self.stop, Ask::post("/v1/adjustments", key, body)).await?;
        self.require(self.model.lock().items.conclude(answer.status.into()));
        self.world.ordered(if answer.status == 200 { "joint move" } else { "refused move" }, true);
        Some(())
    }

    /// Returns whether the total has changed, or `None` if the faults end before a response.
    async fn adjust_in_batch(&self, key: &str, item: &'static str, delta: i64) -> Option<bool> {
        self.model.lock().items.announce([(item, delta)]);
        let one = json!({"item": item, "key": key, "delta": delta, "reason": key, "final": true});
        let body = Some(json!({"adjustments": [one]}));
        let ask = Ask { body, ..Ask::new("POST", "/v1/adjustments:batch") };
        loop {
            let answer = insist(self.world, self.stop, ask.clone()).await?;
            let own = answer.body["results"][0]["status"].as_u64();
            if let status @ ..500 = own.unwrap_or(answer.status.into()) {
                self.require(self.model.lock().items.conclude(status));
                self.world.ordered("adjustment in a batch", status == 200);
                return Some(status == 200);
            }
            pause(self.world, 20..100).await;
        }
    }

    /// Pauses one item after another, and records a lost sale of it. Closes [`PRINT`] on the way.
    pub(super) async fn switch_modes(&self) {
        let (buyers, closing) = (["lost".to_owned()], 3 + self.world.pick(8));
        for round in (0..).take_while(|_| self.is_open()) {
            pause(self.world, 100..700).await;
            if round >= closing {
                self.set_mode(PRINT, "close").await;
            }
            let item = ITEMS[round % ITEMS.len()];
            let mut lost = Purchase::new(&format!("lost-{round}"), &buyers[0], Vec::new());
            if self.world.pick(3) == 0 {
                let ask = lost.request(&format!("/v1/items/{item}/sales"), json!({"quantity": 1}));
                self.record(&lost, &[item], ask, async {}).await;
            } else {
                lost.lines.push(WantedLine { items: vec![item], quantity: 2 });
                Box::pin(self.record_order(&lost, self.end_key(&lost, "refund"))).await;
            }
            self.take_back_sales(&buyers).await;
        }
    }

    /// Collapses [`CAP`] while orders of it gather their lines. The orders then expire.
    pub(super) async fn collapse_cap(&self) {
        pause(self.world, 1_500..4_000).await;
        let order = |number: u32| async move {
            let key = format!("rush-{number}");
            let lines = vec![WantedLine { items: vec![CAP], quantity: 1 }];
            pause(self.world, 0..12).await;
            self.place(&Purchase::new(&key, &key, lines), json!({})).await;
        };
        join(collapse(self.world, self.stop, CAP), join_all((0..6).map(order))).await;
    }

    /// Records an order as paid, and runs `rival` among the entries of that call.
    pub(super) async fn record_order<F: Future>(&self, purchase: &Purchase, rival: F) -> F::Output {
        let items: Vec<_> = purchase.lines.iter().flat_map(|line| line.items.clone()).collect();
        self.record(purchase, &items, purchase.request("/v1/sales", json!({})), rival).await
    }

    async fn record<F: Future>(
        &self,
        purchase: &Purchase,
        items: &[&str],
        ask: Ask,
        rival: F,
    ) -> F::Output {
        self.model.lock().store(purchase).is_recorded = true;
        join_all(items.iter().map(|item| self.set_mode(item, "pause"))).await;
        let rival = async {
            pause(self.world, 0..6).await;
            rival.await
        };
        let (_, output) = join(self.send(&purchase.key, ask), rival).await;
        pause(self.world, 0..100).await;
        join_all(items.iter().map(|item| self.set_mode(item, "resume"))).await;
        output
    }

    async fn set_mode(&self, item: &str, verb: &str) {
        attempt(self.world, Ask::new("POST", format!("/v1/items/{item}/{verb}"))).await;
    }
}
