//! The lists of orders: an item's held units, an order's state, and the orders to ship.

use serde_json::json;

use super::{MARKUP, check_view, follow, open, order, sell_order};
use crate::access::run;
use crate::harness::{Browser, Fleet, Plan};
use crate::sales;

/// Makes the browser's calls to these addresses fail, and no others.
async fn block(browser: &Browser, patterns: &[&str]) {
    browser.devtools("Network.enable", json!({})).await;
    browser.devtools("Network.setBlockedURLs", json!({"urls": patterns})).await;
}

/// The link led to the held orders of all items.
#[tokio::test]
async fn held_units_of_an_item_lead_to_its_own_orders_and_holds() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    let name = format!("a/b?{MARKUP}");
    let item = holdfast::client::path_segment(&name);
    fleet.put_units(&item, 50).await;
    fleet.put_units("cap", 5).await;
    let held = order(&fleet, "held-one", &name, 2).await;
    sell_order(&fleet, "paid-one", &name).await;
    order(&fleet, "other-item", "cap", 1).await;
    sales::place(&fleet, &item, json!({"quantity": 3, "buyer": "single-one"})).await;

    open(&browser, &fleet, &format!("item/{item}")).await;
    browser.sees("Held for buyers\n5").await;
    follow(&browser, "#totals a").await;
    let text = browser.sees("5 units held in 1 order and 1 hold.").await;
    assert!(text.contains("held-one · Held: 2 units") && text.contains("single-one"), "{text}");
    assert!(!text.contains("other-item") && !text.contains("paid-one"), "{text}");
    check_view(&browser).await;
    sales::change(&fleet, &held, "confirm", json!({})).await;
    browser.sees("3 units held in 0 orders and 1 hold.").await;

    for _ in 0..20 {
        sales::place(&fleet, &item, json!({"quantity": 1})).await;
    }
    browser.sees("22 units held in 0 orders and 20 holds on this page.").await;
    follow(&browser, "#held-pages a").await;
    browser.sees("1 unit held in 0 orders and 1 hold on this page.").await;
}

/// An order without units was listed under "Sold", with the headline "Returned".
#[tokio::test]
async fn headline_of_an_order_begins_with_the_state_of_its_list() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("mug", 9).await;
    fleet.put_units("cap", 9).await;
    sell_order(&fleet, "o1", "mug").await;
    run(&fleet, "order change o1 --return mug=1");
    assert!(run(&fleet, "order list --state sold").output().contains("emptied"));

    let lines = ["mug", "cap"].map(|item| json!({"item": item, "quantity": 1}));
    let body = json!({"buyer": "ann", "reference": "o2", "lines": lines});
    let half_shipped = sales::post(&fleet, "/v1/orders", body).await;
    sales::change(&fleet, &half_shipped, "confirm", json!({})).await;
    sales::change(&fleet, &half_shipped["lines"][0], "ship", json!({})).await;
    sales::change(&fleet, &half_shipped, "return", json!({})).await;

    order(&fleet, "o3", "mug", 1).await;
    run(&fleet, "order edit o3 --line mug=2");

    for (state, headline) in [
        ("sold", "o1 · Sold, then emptied: the buyer has no units left."),
        ("returned", "o2 · Returned, but the buyer still has 1 of 2 units"),
        ("released", "o3 · Released: another order has replaced it."),
    ] {
        open(&browser, &fleet, &format!("orders/{state}")).await;
        let text = browser.sees(&format!("1 {state} order")).await;
        assert!(text.contains(headline), "{text}");
    }
}

/// A shipped order stayed in the list, and so did the error of a failed read.
#[tokio::test]
async fn list_to_ship_follows_the_shipments_and_outlives_a_failure() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("mug", 9).await;
    let first = sell_order(&fleet, "first", "mug").await;
    let second = sell_order(&fleet, "second", "mug").await;
    sell_order(&fleet, "third", "mug").await;
    open(&browser, &fleet, "ship").await;
    browser.sees("3 orders to ship.").await;

    // A packer has selected an order's command, which must not become that of another order.
    browser
        .run("getSelection().selectAllChildren(document.querySelectorAll('.hold code')[1])")
        .await;
    sales::change(&fleet, &first, "ship", json!({})).await;
    assert!(!browser.sees("2 orders to ship.").await.contains("first ·"));
    let selected = browser.run("return getSelection().toString()").await;
    let id = second["id"].as_str().expect("an id");
    assert!(selected.as_str().is_some_and(|command| command.contains(id)), "{selected}");

    block(&browser, &["*/v1/orders*"]).await;
    let text = browser.sees("The orders to ship cannot be listed.").await;
    assert!(text.contains("The list below is as of") && text.contains("second ·"), "{text}");
    sales::change(&fleet, &second, "ship", json!({})).await;
    block(&browser, &[]).await;
    assert!(!browser.sees("1 order to ship.").await.contains("cannot be listed"));
}

#[tokio::test]
async fn searches_follow_their_order_and_repeat_after_a_failure() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("mug", 9).await;
    let held = order(&fleet, "o1", "mug", 1).await;
    open(&browser, &fleet, "order/o1").await;
    browser.sees("o1 · Held").await;
    sales::change(&fleet, &held, "confirm", json!({})).await;
    browser.sees("o1 · Sold").await;
    open(&browser, &fleet, "buyer/ann").await;
    browser.sees("1 order or hold over all items").await;
    sales::change(&fleet, &held, "return", json!({})).await;
    browser.sees("o1 · Returned").await;

    block(&browser, &["*/v1/orders*"]).await;
    open(&browser, &fleet, "orders").await;
    browser.sees("The orders cannot be listed.").await;
    block(&browser, &[]).await;
    browser.sees("1 order, the newest first.").await;
}
