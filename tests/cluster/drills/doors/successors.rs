//! The guards and limits on a replacement, at each door that takes one.
//!
//! Every rule meets two successors of a hold of two units: one that keeps the units, and one that
//! wants a third. Each is tried with `replaces` and with `returns`, and as a change.

use serde_json::{Value, json};

use super::door::{CHANGES, Door, ORDERS, Way};
use super::guards::secured_shop;
use super::shop::Shop;
use super::shop::Step::{self, Define, HoldsLeft, Limit, Send, Take, TakeRest};
use super::{agrees, because, granted, invalid, merged, problem};
use crate::access::token;
use crate::draw;

struct SuccessorRule {
    /// Also the name of the item.
    name: &'static str,
    ways: &'static [Way],
    /// Changes the predecessors' wishes.
    before: Value,
    /// Runs after the predecessors are placed.
    steps: Vec<Step>,
    /// Changes the successors' wishes, which have the buyers of their predecessors.
    after: Value,
    keeping: Value,
    growing: Value,
}

/// Starts a rule that refuses only further units.
fn rule(name: &'static str, steps: Vec<Step>, growing: Value) -> SuccessorRule {
    let ways = &[
        Way::Single,
        Way::GeneralBatch,
        Way::Order,
        Way::BatchedOrder,
        Way::Change,
        Way::BatchedChange,
    ];
    SuccessorRule {
        name,
        ways,
        before: json!({}),
        steps,
        after: json!({}),
        keeping: granted(),
        growing,
    }
}

impl SuccessorRule {
    /// Makes the rule refuse every successor with these changes.
    fn for_all(self, after: Value) -> SuccessorRule {
        SuccessorRule { after, keeping: self.growing.clone(), ..self }
    }

    /// Places a predecessor, and returns the wish for its successor.
    async fn prepare(&self, shop: &mut Shop, way: Way, is_sold: bool) -> Value {
        let first = shop.wish(self.name, &merged(json!({"quantity": 2}), &self.before));
        let door = Door { way, is_forwarded: false, spare: super::door::SPARE };
        let placed = shop.send(false, &door.knock(std::slice::from_ref(&first)).call).await;
        assert_eq!(placed.status, 201, "{}: {}", self.name, placed.text);
        let id = placed.text_of("id");
        let mut own = json!({"buyer": first["buyer"], "replaces": id});
        if is_sold {
            let confirm = shop.call(&format!("POST /v1/holds/{id}/confirm")).key("pay");
            assert_eq!(shop.send(false, &confirm).await.status, 200);
            own = match way == Way::Order {
                true => json!({"hold": id, "returns": [{"item": self.name, "quantity": 2}]}),
                false => json!({"buyer": first["buyer"], "returns": {"hold": id, "quantity": 2}}),
            };
        }
        merged(shop.wish(self.name, &own), &self.after)
    }

    async fn check(&self, shop: &mut Shop) {
        let mut wishes = Vec::new();
        for door in Door::all().filter(|door| self.ways.contains(&door.way)) {
            if !CHANGES.contains(&door.way) {
                let held = if ORDERS.contains(&door.way) { Way::Order } else { Way::Single };
                wishes.push((door, self.prepare(shop, Way::Single, true).await));
                wishes.push((door, self.prepare(shop, held, false).await));
            } else if self.after.get("buyer").is_none() {
                // A change cannot pass an order to another buyer.
                wishes.push((door, self.prepare(shop, Way::Order, true).await));
            }
        }
        shop.apply(self.name, &self.steps).await;
        for (door, wish) in wishes {
            for (quantity, expected) in [(3, &self.growing), (2, &self.keeping)] {
                let mut wish = merged(wish.clone(), &json!({"quantity": quantity}));
                if CHANGES.contains(&door.way) {
                    // A refused change ends its key.
                    wish["key"] = json!(format!("k{}", shop.next_serial()));
                }
                let verdict = shop.pass(door, std::slice::from_ref(&wish)).await.remove(0);
                shop.require(agrees(&verdict, expected), || format!("{door:?} {wish}: {verdict}"));
            }
        }
    }
}

async fn rules(shop: &Shop) -> Vec<SuccessorRule> {
    let verb = |path| vec![Send("POST", path, json!({}))];
    let over = Define(json!({"sale": {"closes_at": "2000-01-01T00:00:00Z"}}));
    let limit = || Define(json!({"limit_per_buyer": 2}));
    let reader = token(&shop.fleet, Some("shop"), &["read"]).await;
    let attempts = Limit(json!({"buyer_attempts_per_minute": 1}));
    let eve = || json!({"buyer": "eve"});
    vec![
        rule(
            "sold out",
            vec![TakeRest, Take(json!({"wait_ms": 600_000}))],
            problem(409, "sold-out"),
        ),
        rule("closed", verb("/close"), problem(409, "item-closed")),
        rule("after the sale", vec![over], problem(409, "sale-not-open")),
        rule("own limit", vec![limit()], problem(409, "buyer-limit")),
        rule("receiver's limit", vec![limit(), Take(eve())], problem(409, "buyer-limit"))
            .for_all(eve()),
        rule("paused", verb("/pause"), because(503, "item-paused", "operator")).for_all(json!({})),
        rule("buyer required", vec![Define(json!({"buyer_required": true}))], invalid("buyer"))
            .for_all(json!({"buyer": null})),
        rule("token that reads", Vec::new(), because(403, "forbidden", "scope"))
            .for_all(json!({"token": reader})),
        rule("attempts", vec![attempts, Take(eve())], because(429, "too-many-requests", "buyer"))
            .for_all(eve()),
        rule("holds", vec![HoldsLeft(0)], because(429, "too-many-requests", "holds"))
            .for_all(json!({})),
    ]
}

#[tokio::test]
async fn rules_treat_a_successor_alike_at_every_door() {
    for plan in Shop::plans() {
        let mut shop = secured_shop(plan).await;
        shop.apply("ticket", &[Step::draw(2200)]).await;
        let configure = token(&shop.fleet, Some("shop"), &["configure"]).await;
        let (_, buyers) = draw::draw(&shop.fleet, &configure).await;
        let (early, late) = (&buyers[0].1, &buyers[buyers.len() - 1].1);
        shop.apply("ticket", &[Step::draw(2000), Take(json!({"buyer": early}))]).await;
        let drawn = rule("ticket", Vec::new(), problem(409, "not-admitted"));
        // An order with a draw replaces nothing, which `orders.rs` checks.
        let ways = &[Way::Single, Way::GeneralBatch];
        let drawn = SuccessorRule { ways, before: json!({"buyer": early}), ..drawn };
        drawn.for_all(json!({"buyer": late})).check(&mut shop).await;
        for rule in rules(&shop).await {
            shop.apply(rule.name, &Step::counted_item()).await;
            Box::pin(rule.check(&mut shop)).await;
        }
        shop.report().await;
    }
}
