//! Time changes no answer on real nodes, through restarts and under each leader.

use serde_json::{Value, json};

use super::{OldShop, PAST_RETENTION, plan, report};
use crate::backup::is_refused;
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::{Answer, Plan, SOON, wait_for};
use crate::orders::each;
use crate::shipments::hand_over;

const DELIVER: &str = "POST /v1/items/mug/adjustments";

async fn hold(clerk: Clerk<'_>, key: &str, item: &str, quantity: u64) -> Answer {
    let body = json!({"buyer": "ann", "quantity": quantity});
    clerk.send(&format!("POST /v1/items/{item}/holds"), key, body).await
}

/// Places an order that expires at once.
async fn brief_order(clerk: Clerk<'_>) -> Answer {
    let body = json!({"buyer": "ann", "ttl_ms": 1_000, "lines": units("mug")});
    clerk.send("POST /v1/orders", "brief", body).await
}

#[tokio::test]
async fn old_keys_of_deliveries_moves_and_unsold_holds_act_no_second_time() {
    let Some(mut shop) = OldShop::start(plan(3)).await else { return };
    let delivery = json!({"delta": 10, "reason": "van"});
    let changes = [json!({"item": "mug", "delta": -3}), json!({"item": "cap", "delta": 3})];
    let moving = json!({"reason": "van", "changes": changes});
    let clerk = shop.clerk(1);
    says(clerk.send(DELIVER, "note", delivery.clone()).await, "200");
    says(clerk.send("POST /v1/adjustments", "van", moving.clone()).await, "200");
    clerk.does(&says(hold(clerk, "released", "mug", 1).await, "201"), "release", json!({})).await;
    says(brief_order(clerk).await, "201");

    for (round, days) in [3, PAST_RETENTION].into_iter().enumerate() {
        shop.pass_days(days).await;
        if days == PAST_RETENTION {
            shop.wait_filed(0).await;
        }
        hand_over(&shop.fleet, 0, round + 2).await;
        // Each new adjustment cleans up the earlier ones.
        shop.clerk(1).deliver("mug", 1).await;
        for clerk in shop.fleet.running().into_iter().map(|node| shop.clerk(node)) {
            says(clerk.send(DELIVER, "note", delivery.clone()).await, "200");
            says(clerk.send("POST /v1/adjustments", "van", moving.clone()).await, "200");
            let other = json!({"delta": 9, "reason": "van"});
            assert_eq!(clerk.send(DELIVER, "note", other).await.slug(), "idempotency-key-reused");
            says(hold(clerk, "released", "mug", 1).await, "409 hold-released");
            says(brief_order(clerk).await, "410 hold-expired");
        }
        has(&shop.clerk(1).figures("mug").await, json!({"available": 1_008 + round}));
        has(&shop.clerk(1).figures("cap").await, json!({"available": 1_003}));
    }
}

#[tokio::test]
async fn limit_and_list_to_ship_outlast_the_retention() {
    let Some(mut shop) = OldShop::start(plan(3)).await else { return };
    shop.exits("item create ticket --total 99 --no-shipping --limit-per-buyer 4", 0);
    shop.exits(
        "item create card --total 99 --no-shipping --limit-per-buyer 1 --limit-period 7d",
        0,
    );
    shop.sell(1).await;
    let tickets = shop.clerk(1).sell("tickets", "ticket=4 card").await;
    let unshipped = shop.clerk(1).sell("unshipped", "mug").await;
    says(shop.clerk(2).place("early", "card").await, "409 buyer-limit");
    shop.pass_days(8).await;
    says(hold(shop.clerk(2), "week", "card", 1).await, "201");
    shop.pass_days(PAST_RETENTION).await;
    // Only the unshipped order and its line stay.
    shop.wait_filed(2).await;
    shop.checkpoint_on(2).await;
    shop.pass_days(1).await;

    let clerk = shop.clerk(3);
    has(&says(clerk.place("more", "ticket").await, "409 buyer-limit"), json!({"sold": 4}));
    says(hold(clerk, "more", "ticket", 1).await, "409 buyer-limit");
    clerk.does(&tickets, "change", json!({"returns": units("ticket")})).await;
    says(hold(clerk, "two", "ticket", 2).await, "409 buyer-limit");
    says(hold(clerk, "one", "ticket", 1).await, "201");

    assert_eq!(each(&Value::from(clerk.to_ship(9).await), "id"), json!([unshipped["id"]]));
    clerk.does(&unshipped, "return", json!({})).await;
    has(&clerk.figures("mug").await, json!({"sold": 1}));

    let kept = clerk.define("card", json!({"limit_per_buyer": 1})).await;
    let ended = clerk.define("card", json!({"limit_per_buyer": 1, "limit_period_ms": null})).await;
    assert_eq!(each(&json!([kept, ended]), "limit_period_ms"), json!([7 * 86_400_000, null]));
}

#[tokio::test]
async fn cluster_without_history_keeps_its_sales_until_an_operator_chooses() {
    let Some(mut shop) = OldShop::start(Plan::new(1, 4).by_item()).await else { return };
    shop.clerk(1).sell("o0", "mug cap").await;
    shop.pass_days(400).await;
    wait_for("the sales are past their retention", SOON, async || {
        let plan = report(&shop, "cluster limits --history off --dry-run", 0);
        if plan["sales_to_forget"] == 3 { Ok(()) } else { Err(plan.to_string()) }
    })
    .await;
    says(shop.clerk(1).place("o0", "mug cap").await, "409 hold-confirmed");
    let status = shop.exits("status", 0).stdout;
    assert!(status.contains("keeps every sale") && !status.contains("as shipped"), "{status}");
    has(&report(&shop, "cluster limits", 0), json!({"keeps_every_sale": true}));

    is_refused(&shop.fleet, "cluster limits --history off", 2, &["forgotten: 3", "--yes"]);
    shop.exits("cluster limits --history off --yes", 0);
    shop.wait_records(1, 0).await;
    has(&report(&shop, "cluster limits", 0), json!({"keeps_every_sale": null}));
}
