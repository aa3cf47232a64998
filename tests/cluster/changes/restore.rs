//! Changes around a backup come back exactly once, when the shop repeats them before it reopens.
//!
//! The lost cluster really makes them, so its orders and figures are the expected ones.

use std::fs;

use serde_json::{Value, json};

use super::clerk::{Clerk, has, says, swap, units};
use crate::access::{OPERATOR, secured, token};
use crate::backup::{exits, report_of, serve, writing_to};
use crate::harness::{Fleet, Plan};
use crate::orders::with;

/// Each order was paid with two mugs and a pen. The backup has a change of the first two, the
/// cancelled rest of the second and third, and nothing of the last.
const NUMBERS: [&str; 4] = ["changed", "revived", "cancelled", "lost"];
const PAID: &str = "mug=2 pen";
const SOLD: &str = "mug=7 pen=2 cap=4 rare=2 hall=1";
const AS_OPERATOR: &str = "--token-file operator";

fn operator(fleet: &Fleet) -> Clerk<'_> {
    Clerk { token: OPERATOR, ..Clerk::of(fleet, "default") }
}

async fn find(shop: Clerk<'_>, number: &str) -> Value {
    let mut found = shop.read(&format!("/v1/orders?reference={number}")).await;
    assert_eq!(found["orders"].as_array().map(Vec::len), Some(1), "{found}");
    found["orders"][0].take()
}

async fn all_lines(shop: Clerk<'_>) -> Vec<String> {
    let mut all = Vec::new();
    for number in NUMBERS {
        all.push(shop.lines(&find(shop, number).await).await);
    }
    all
}

/// Makes the calls of the shop's journal, which begins a little before the backup.
async fn follow_journal(shop: Clerk<'_>) {
    let parcel = json!({
        "returns": [{"item": "mug", "quantity": 1, "after_shipment": true}],
        "lines": [{"item": "cap", "quantity": 1}, {"item": "hall", "units": ["a.2"]}],
    });
    for (number, verb, key, body) in [
        ("revived", "return", "rest", json!({})),
        ("changed", "change", "c1", swap("mug=2", "cap mug")),
        ("changed", "change", "c2", swap("", "rare=2 mug")),
        ("cancelled", "change", "c1", swap("", "cap")),
        ("lost", "ship", "-", json!({"line_count": 2})),
        ("lost", "change", "c1", parcel),
    ] {
        says(shop.act(&find(shop, number).await, verb, key, body).await, "200");
    }
}

async fn trade(shop: Clerk<'_>) {
    shop.stock("mug=20 pen=20 cap=20").await;
    shop.define("rare", json!({"total": 0, "limit_per_buyer": 1})).await;
    shop.build_hall(4).await;
    let changed = shop.sell("changed", PAID).await;
    says(shop.act(&changed, "change", "c1", swap("mug=2", "cap mug")).await, "200");
    for number in ["revived", "cancelled"] {
        let order = shop.sell(number, PAID).await;
        shop.does(&order["lines"][0], "ship", json!({})).await;
        says(shop.act(&order, "return", "rest", json!({})).await, "200");
    }
    shop.does(&find(shop, "revived").await, "change", swap("", "cap")).await;
    exits(shop.fleet, &format!("backup --to backup {AS_OPERATOR}"), 0);
    // The backup has neither the units nor the limit that a change needs.
    shop.define("rare", json!({"limit_per_buyer": 2})).await;
    shop.deliver("rare", 2).await;
    shop.sell("lost", PAID).await;
    follow_journal(shop).await;
}

async fn repeat_while_paused(shop: Clerk<'_>) {
    let seller = token(shop.fleet, Some("default"), &["sell"]).await;
    let (seller, order) = (Clerk { token: &seller, ..shop }, find(shop, "cancelled").await);
    let last_try = with(swap("", "cap"), json!({"final": true}));
    says(seller.act(&order, "change", "c1", last_try).await, "503 item-paused");
    let only_back = json!({"returns": units("pen")});
    seller.fails(&find(shop, "changed").await, "change", only_back, "503 item-paused").await;

    let keeper = token(shop.fleet, Some("default"), &["sell", "configure"]).await;
    let keeper = Clerk { token: &keeper, ..shop };
    keeper.fails(&order, "change", swap("", "hall"), "503 item-paused").await;
    for _ in 0..2 {
        follow_journal(keeper).await;
    }
    has(&shop.figures("rare").await, json!({"sold": 2, "short": 2}));
    shop.deliver("rare", 2).await;
    has(&shop.figures("rare").await, json!({"total": 2, "available": 0}));
}

#[tokio::test]
async fn changes_come_back_once_beside_the_rows_as_paid_and_a_cancelled_rest() {
    Box::pin(come_back_once(&[("file", "restore backup --sales paid.csv", 8)])).await;
}

/// Replaces the cluster in each way: a new directory, the command that writes it, and the number of
/// paid rows that it then has. If it lacks some, the shop repeats its calls in batches.
pub(crate) async fn come_back_once(ways: &[(&str, &str, u64)]) {
    let mut fleet = secured(Plan::new(1, 1)).await;
    Box::pin(trade(operator(&fleet))).await;
    let expected = all_lines(operator(&fleet)).await;
    let rows = NUMBERS.map(|it| format!("mug,ann,{it},2,yes,{it}\npen,ann,{it},1,yes,{it}\n"));
    let file = format!("item,buyer,key,quantity,as_order,order_reference\n{}", rows.concat());
    fs::write(fleet.dir().join("paid.csv"), file).expect("written");
    let record = format!("sales record --from paid.csv {AS_OPERATOR}");
    for &(dir, source, known) in ways {
        fleet.kill(1);
        exits(&fleet, &writing_to(dir, source), 0);
        serve(&mut fleet, 1, dir).await;
        assert_eq!(report_of(&fleet, &record, 0)["known"], known, "{dir}");
        let shop = Clerk { is_batched: known < 8, ..operator(&fleet) };
        if source.starts_with("restore") {
            Box::pin(repeat_while_paused(shop)).await;
        }
        assert_eq!(report_of(&fleet, &record, 0)["known"], 8, "{dir}");
        exits(&fleet, &format!("reopen --from {dir}.resume.csv {AS_OPERATOR}"), 0);
        follow_journal(shop).await;
        for number in NUMBERS {
            says(shop.place(number, PAID).await, "409 hold-confirmed");
        }
        assert_eq!(all_lines(shop).await, expected, "{dir}");
        shop.has_sold(SOLD).await;
        // The exemptions end with the pause.
        shop.fails(&find(shop, "lost").await, "change", swap("", "rare"), "409").await;
    }
}
