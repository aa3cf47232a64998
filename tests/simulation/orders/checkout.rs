//! The calls that give a key its verdict, by `docs/reference/retries.md`. The model hears every
//! verdict that a response tells the shop.

use holdfast_ledger::HoldId;
use serde::Deserialize;
use serde_json::{Value, json};

use super::super::call::{Answer, Ask, CallResult};
use super::super::plan::NODES;
use super::super::side_sale::pause;
use super::order_model::KeyVerdict;
use super::purchase::Purchase;
use super::{OrderShop, TTL_MS};

/// The most callbacks that a healed cluster may need for a verdict. One machine may be lost.
const CALLBACKS_MAX: usize = 20;

/// An order or a line, as a response has shown it.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct ShownOrder {
    id: String,
    pub(super) item: String,
    pub(super) state: String,
    #[serde(default)]
    pub(super) lines: Vec<ShownOrder>,
    reference: String,
}

impl ShownOrder {
    /// Returns the key's own hold. A refusal may show its predecessor instead.
    pub(super) fn of(answer: &Answer, key: &str) -> Option<ShownOrder> {
        let hold = answer.body.get("hold").unwrap_or(&answer.body);
        ShownOrder::deserialize(hold).ok().filter(|hold| hold.reference == key)
    }

    pub(super) fn id(&self) -> HoldId {
        self.id.parse().expect("the server's own id")
    }

    pub(super) fn request(&self, verb: &str, key: &str, body: Value) -> Ask {
        Ask::post(format!("/v1/holds/{}/{verb}", self.id), key, body)
    }
}

impl OrderShop<'_> {
    /// Tries up to three nodes, some with a short deadline. Returns the first status below 500.
    pub(super) async fn send(&self, key: &str, ask: Ask) -> Option<Answer> {
        for _ in 0..3 {
            let ask =
                Ask { deadline_ms: [8, 30, 400, 400, 900][self.world.pick(5)], ..ask.clone() };
            let result = self.world.call(self.world.pick(NODES), ask.clone()).await;
            if let CallResult::Answer(answer) = result {
                let heard = self.hear(key, &ask, &answer);
                self.require(heard.map_err(|law| format!("{law}: {ask:?}: {}", answer.body)));
                if answer.status < 500 {
                    return Some(answer);
                }
            }
            pause(self.world, 1..60).await;
        }
        None
    }

    fn hear(&self, key: &str, ask: &Ask, answer: &Answer) -> Result<(), String> {
        let slug = answer.slug();
        self.world.ordered("paused line", slug == "item-paused");
        self.world.ordered("closed line", slug == "item-closed");
        self.world.ordered("short line", matches!(slug, "sold-out" | "insufficient-stock"));
        self.world.ordered("refused renewal", answer.body.get("renewal_refused").is_some());
        let verb = ask.path.rsplit('/').next().unwrap_or_default();
        // Another task may have resumed the items of a sale, or taken the units of a return.
        let returns = ask.body.as_ref().is_some_and(|body| body.get("returns").is_some());
        let may_be_stale = returns || matches!(verb, "sales" | "return" | "ship");
        // An edit and an order with `from` take no spread item.
        let is_spread =
            self.world.plan.is_shop && answer.body.to_string().contains("several buckets");
        if answer.status == 400
            || (answer.status == 422
                && !may_be_stale
                && !is_spread
                && slug != "extend-budget-spent")
        {
            return Err("a valid call is refused".to_owned());
        }
        let mut model = self.model.lock();
        if slug == "key-voided" || answer.body["state"] == "voided" {
            self.world.ordered("voided key", true);
            return model.decide(key, KeyVerdict::Ended);
        }
        let state = ShownOrder::of(answer, key).map(|order| order.state);
        match (verb, answer.status, state.as_deref()) {
            ("confirm" | "sales", ..300, _) => model.check_told(key, KeyVerdict::Sold),
            ("release", 200, _) | (_, _, Some("released")) => {
                model.check_told(key, KeyVerdict::Ended)
            }
            (_, _, Some("sold" | "returned")) => model.check_told(key, KeyVerdict::Sold),
            _ => Ok(()),
        }
    }

    /// Sends a placement, with the further `members`. Returns the key's order, in any state.
    pub(super) async fn place(&self, purchase: &Purchase, members: Value) -> Option<ShownOrder> {
        self.model.lock().store(purchase);
        let answer = self.send(&purchase.key, purchase.request("/v1/orders", members)).await?;
        ShownOrder::of(&answer, &purchase.key)
    }

    /// Places a new key. Without an order, half of the buyers void the key.
    pub(super) async fn place_or_void(&self, purchase: &Purchase) -> Option<ShownOrder> {
        match self.place(purchase, json!({})).await {
            None if self.world.pick(2) == 0 => self.end_key(purchase, "void").await,
            placed => placed,
        }
    }

    /// Sends a `void` or a recorded `refund`. Returns the key's order, if it has one.
    pub(super) async fn end_key(&self, purchase: &Purchase, verb: &str) -> Option<ShownOrder> {
        let Purchase { key, buyer, .. } = purchase;
        let scope = json!({"order": true, "buyer": buyer});
        let ask = Ask::post(format!("/v1/receipts/{key}/{verb}"), key, scope);
        let answer = self.send(key, ask).await?;
        self.world.ordered("recorded refund", verb == "refund" && answer.status == 200);
        ShownOrder::of(&answer, key)
    }

    /// Returns whether a call on an order has succeeded.
    pub(super) async fn act(&self, order: &ShownOrder, verb: &str, body: Value) -> bool {
        let key = format!("{verb}-{}", self.world.draw(0..u64::MAX));
        let answer = self.send(&order.reference, order.request(verb, &key, body)).await;
        answer.is_some_and(|answer| answer.status == 200)
    }

    /// Begins the payment, which renews an expired order once.
    pub(super) async fn begin_payment(&self, purchase: &Purchase, old: &ShownOrder) {
        let members = json!({"pay_within_ms": self.world.draw(0..3) * TTL_MS});
        let order = self.place(purchase, members).await;
        let is_renewed = order.is_some_and(|it| it.state == "held" && it.id != old.id);
        self.world.ordered("renewal by a payment's start", is_renewed);
    }

    /// Pays for a purchase, whose callback then comes for the first time.
    pub(super) async fn pay(&self, purchase: &Purchase) {
        self.paid.lock().push(purchase.clone());
        self.call_back(purchase).await;
    }

    /// Buys with a paid key, or ends it for a refund. Returns whether the shop knows the verdict.
    pub(super) async fn call_back(&self, purchase: &Purchase) -> bool {
        let known = self.model.lock().verdict(&purchase.key);
        let members = json!({"reacquire": true, "pay_within_ms": TTL_MS});
        let Some(order) = self.place(purchase, members).await else { return false };
        if self.is_open() {
            self.world.ordered("callback of a sold key", known == Some(KeyVerdict::Sold));
            self.world.ordered("callback of an ended key", known == Some(KeyVerdict::Ended));
        }
        match order.state.as_str() {
            "held" => self.act(&order, "confirm", json!({})).await,
            "expired" => self.act(&order, "release", json!({})).await,
            _ => true,
        }
    }

    /// Repeats a callback until the shop knows the verdict.
    pub(super) async fn conclude(&self, purchase: &Purchase) -> Result<(), String> {
        for _ in 0..CALLBACKS_MAX {
            if self.call_back(purchase).await {
                return Ok(());
            }
        }
        Err(format!("a paid key gets no verdict: {purchase:?}"))
    }
}
