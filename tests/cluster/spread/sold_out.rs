//! A node refuses an order on a verdict that it keeps, and only where the steps would refuse it.
//!
//! The cluster keeps its verdicts for as long as it may. Such a refusal names the leader of the
//! order's shard in `Holdfast-Leader`, and a probe's refusal that of the buyer's bucket.

use serde_json::{Value, json};

use super::{basket_of, plan, run_cases};
use crate::changes::clerk::{Clerk, has, says};
use crate::changes::{OrderCase, cases};
use crate::harness::{Answer, Fleet, Plan, SOON, wait_for};
use crate::orders::with;

const CASES: &[(&str, OrderCase)] = cases![
    refusal_keeps_its_bytes,
    known_key_and_limit_keep_their_answers,
    pause_and_delivery_count_at_once,
    paid_order_gets_new_readings,
];

fn keeping_plan() -> Plan {
    plan().shop().set("stock.sold_out_age_ms_max", 10_000)
}

#[tokio::test]
async fn kept_verdict_refuses_only_what_the_steps_refuse() {
    run_cases(keeping_plan(), &[(CASES, 1, false), (CASES, 2, false), (CASES, 3, false)]).await;
}

/// The item `shoe`, whose two units are held.
struct SoldOutShoe<'a> {
    shop: Clerk<'a>,
    /// The buyers who hold them, each under the key `won`: one at home, and one on the other shard.
    near: String,
    far: String,
    /// The leader of the tenant's orders.
    home_leader: String,
}

impl<'a> SoldOutShoe<'a> {
    async fn of(shop: Clerk<'a>, rules: Value) -> SoldOutShoe<'a> {
        shop.stock("cap=9").await;
        let [near, far] = shop.spread("shoe", with(json!({"total": 2}), rules)).await;
        for buyer in [&near, &far] {
            says(shop.order("won", basket_of(buyer, "shoe")).await, "201");
        }
        let home_leader = leader_of(&shop.order("cap", basket_of("bob", "cap")).await).to_owned();
        SoldOutShoe { shop, near, far, home_leader }
    }

    /// Repeats an order of a far buyer until a kept verdict refuses it.
    async fn refused_on_verdict(&self, order: &Value) -> Answer {
        Box::pin(wait_for("a kept verdict refuses", SOON, async || {
            let answer = self.shop.order("vain", order.clone()).await;
            assert_eq!(answer.slug(), "sold-out", "{answer:?}");
            if leader_of(&answer) == self.home_leader { Ok(answer) } else { Err(answer.text) }
        }))
        .await
    }

    /// Returns a buyer on the other shard who holds nothing.
    async fn far_loser(&self) -> String {
        for buyer in (0..).map(|number| format!("loser-{number}")) {
            let hold = self.shop.take("shoe", "vain", json!({"buyer": buyer})).await;
            if leader_of(&hold) != self.home_leader {
                return buyer;
            }
        }
        unreachable!("the numbers do not end")
    }
}

fn leader_of(answer: &Answer) -> &str {
    answer.header("holdfast-leader").unwrap_or_else(|| panic!("no leader: {answer:?}"))
}

async fn refusal_keeps_its_bytes(shop: Clerk<'_>) {
    let shoe = SoldOutShoe::of(shop, json!({})).await;
    for lines in ["shoe", "shoe=2", "shoe=3", "cap shoe", "shoe cap=99", "shoe shoe shoe"] {
        let order = basket_of(&shoe.far, lines);
        let probed = shop.order("vain", with(order.clone(), json!({"reacquire": true}))).await;
        assert_ne!(leader_of(&probed), shoe.home_leader);
        assert_eq!(shoe.refused_on_verdict(&order).await.text, probed.text, "{lines}");
        let batched = Clerk { is_batched: true, ..shop }.order("vain", order).await;
        assert_eq!(batched.body, probed.body, "{lines}");
    }
    let earlier = says(shop.order("vain", basket_of(&shoe.far, "cap=99 shoe")).await, "409");
    has(&earlier, json!({"line": 0, "item": "cap"}));
    says(shop.order("vain", basket_of(&shoe.far, "shoe unknown")).await, "404");
}

async fn known_key_and_limit_keep_their_answers(shop: Clerk<'_>) {
    let shoe = SoldOutShoe::of(shop, json!({"limit_per_buyer": 1})).await;
    let loser = shoe.far_loser().await;
    says(shop.order("own", basket_of(&loser, "cap")).await, "201");
    shoe.refused_on_verdict(&basket_of(&loser, "shoe")).await;
    for winner in [&shoe.near, &shoe.far] {
        says(shop.order("won", basket_of(winner, "shoe")).await, "200");
        says(shop.order("more", basket_of(winner, "shoe")).await, "409 buyer-limit");
    }
    let reused = shop.order("own", basket_of(&loser, "shoe")).await;
    assert_eq!(reused.slug(), "idempotency-key-reused", "{reused:?}");
}

async fn pause_and_delivery_count_at_once(shop: Clerk<'_>) {
    let shoe = SoldOutShoe::of(shop, json!({})).await;
    let operator = Clerk { node: shoe.home_leader.parse().expect("a node"), ..shop };
    let order = basket_of(&shoe.far, "shoe");
    shoe.refused_on_verdict(&order).await;
    says(shop.order("won", order.clone()).await, "200");
    operator.grant("POST /v1/items/shoe/pause", json!({})).await;
    says(shop.order("vain", order.clone()).await, "503 item-paused");
    operator.grant("POST /v1/items/shoe/resume", json!({})).await;
    shoe.refused_on_verdict(&order).await;
    operator.deliver("shoe", 1).await;
    let after_delivery = shop.order("vain", basket_of(&shoe.far, "shoe=2")).await;
    assert_ne!(leader_of(&after_delivery), shoe.home_leader, "{after_delivery:?}");
    says(shop.order("lucky", basket_of(&shoe.near, "shoe")).await, "201");
}

async fn paid_order_gets_new_readings(shop: Clerk<'_>) {
    let shoe = SoldOutShoe::of(shop, json!({})).await;
    let won = says(shop.order("won", basket_of(&shoe.far, "shoe")).await, "200");
    shoe.refused_on_verdict(&basket_of(&shoe.far, "shoe")).await;
    shop.does(&won, "release", json!({})).await;
    let paid = with(basket_of(&shoe.near, "shoe"), json!({"reacquire": true}));
    says(shop.order("paid", paid).await, "201");
}

/// The key's first order waits for a quorum, so no replica knows the key yet.
#[tokio::test]
async fn key_in_flight_is_never_refused_as_sold_out() {
    let fleet = run_cases(keeping_plan(), &[]).await;
    let shop = Clerk::of(&fleet, "default");
    let shoe = SoldOutShoe::of(shop, json!({})).await;
    shop.stock("hat=1").await;
    says(shop.order("hat", basket_of("bob", "hat")).await, "201");
    for sold_out in ["shoe", "hat"] {
        shoe.refused_on_verdict(&basket_of(&shoe.far, "shoe")).await;
        let hurried =
            async |lines| order_briefly(&fleet, sold_out, &basket_of(&shoe.far, lines)).await;
        [2, 3].into_iter().for_each(|follower| fleet.freeze(follower));
        let statuses = [hurried("cap").await, hurried(sold_out).await];
        [2, 3].into_iter().for_each(|follower| fleet.thaw(follower));
        assert!(statuses[0] == 504 && statuses[1] >= 503, "{sold_out}: {statuses:?}");
        let decided = shop.order(sold_out, basket_of(&shoe.far, sold_out)).await;
        assert_eq!(decided.slug(), "idempotency-key-reused", "{decided:?}");
    }
}

/// Returns the status of one attempt at the leader, with a short deadline.
async fn order_briefly(fleet: &Fleet, key: &str, order: &Value) -> u16 {
    let headers = [("Idempotency-Key", key), ("Holdfast-Deadline-Ms", "300")];
    let sent = fleet.caller(1).send("POST", "/v1/orders", &headers, Some(order)).await;
    sent.expect("an answer").status
}
