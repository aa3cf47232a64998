//! `holdfast item cancel` and `item return` on real nodes.

mod lasting;
mod returns;
mod unpaid;

use std::fs;

use serde_json::{Value, json};

use crate::backup::{exits, is_refused, report_of, writing_to};
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::{Answer, Fleet, Plan, SOON, wait_for};
use crate::homes::reopen;

/// Repeats a cancellation until it is complete.
async fn cancel(shop: Clerk<'_>, item: &str) {
    let line = format!("POST /v1/items/{item}/cancel");
    let done = wait_for(&line, SOON, async || {
        let answer = shop.send(&line, "cancel", json!({})).await;
        if answer.status == 202 { Err(answer.text) } else { Ok(answer) }
    })
    .await;
    has(&says(done, "200"), json!({"cancelled": true, "state": "closed"}));
}

/// Checks that a call was answered as for a released hold, with this cause.
#[track_caller]
fn is_called_off(answer: Answer, cause: &Value) {
    let problem = says(answer, "409 hold-released");
    has(&problem["hold"], json!({"state": "released", "sold": 0, "cancelled": cause}));
}

/// Sells two orders with `ticket`, and returns an unpaid one whose second line has two.
async fn open_sale(shop: Clerk<'_>) -> Value {
    shop.stock("ticket=20 mug=20").await;
    shop.define("pass", json!({"total": 9, "ships": false, "includes": units("ticket")})).await;
    shop.sell("dates", "ticket=3").await;
    shop.sell("season", "pass mug").await;
    says(shop.place("basket", "mug ticket=2").await, "201")
}

#[tokio::test]
async fn command_cancels_only_with_consent_and_counts_the_paid_orders() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "default");
    let basket = open_sale(shop).await;
    let item = shop.read("/v1/items/ticket").await;

    let plan = report_of(&fleet, "item cancel ticket --dry-run --yes", 0);
    has(&plan, json!({"held": 2, "bundles": ["pass"], "paid_orders": 2, "paid_units": 4}));
    is_refused(&fleet, "item cancel ticket", 2, &["final", "--yes"]);
    is_refused(&fleet, "item cancel tickte --yes", 1, &["not-found"]);
    assert_eq!(shop.read("/v1/items/ticket").await, item);
    has(&shop.reread(&basket).await, json!({"state": "held", "cancelled": null}));

    for _ in 0..2 {
        let done = report_of(&fleet, "item cancel ticket --yes", 0);
        has(&done, json!({"cancelled": true, "paid_orders": 2, "paid_units": 4}));
        has(&shop.figures("ticket").await, json!({"held": 0, "sold": 4}));
    }
    let cause = json!({"item": "ticket", "line": 1});
    has(&shop.reread(&basket).await, json!({"state": "released", "cancelled": cause}));
    is_refused(&fleet, "item resume ticket", 1, &["item-closed"]);
    has(&shop.define("ticket", json!({"total": 20})).await, json!({"cancelled": true}));
    shop.sell("other", "mug=19").await;
}

#[tokio::test]
async fn restore_keeps_the_cancellation_and_takes_the_sales_that_it_has_lost() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    open_sale(Clerk::of(&fleet, "default")).await;
    exits(&fleet, "item cancel ticket --yes", 0);
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    let rows = "item,buyer,key,quantity,as_order\nticket,ann,dates,3,yes\nticket,bob,lost,5,yes\n";
    fs::write(fleet.dir().join("paid.csv"), rows).expect("written");
    exits(&fleet, &writing_to("new", "restore backup"), 0);
    Box::pin(reopen(&mut fleet, "new")).await;

    let shop = Clerk::of(&fleet, "default");
    has(&shop.read("/v1/items/ticket").await, json!({"cancelled": true, "state": "closed"}));
    let cause = json!({"item": "ticket", "line": 1});
    is_called_off(shop.place("basket", "mug ticket=2").await, &cause);
    says(shop.place("new", "pass").await, "409 item-closed");

    let record = "sales record --from paid.csv";
    has(&report_of(&fleet, record, 0), json!({"known": 1, "recorded": 1}));
    has(&report_of(&fleet, record, 0), json!({"known": 2, "recorded": 0}));
    has(&shop.figures("ticket").await, json!({"held": 0, "sold": 9}));
    let sales = shop.read("/v1/items/ticket/sales").await;
    has(&sales["sales"][0], json!({"reference": "dates", "undated": false}));
    has(&sales["sales"][2], json!({"buyer": "bob", "sold": 5, "undated": true}));
}
