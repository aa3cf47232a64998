//! The reader's place, across Back and a reload.

use serde_json::json;

use super::{finds, follow, open, order, type_into};
use crate::catalog::import;
use crate::harness::{Browser, Fleet, Plan};
use crate::sales;

/// Returns how far below the window's top the card of the order `o5` is, in steps of 5 px.
const TOP_OF_CARD: &str = "const card = [...document.querySelectorAll('#orders-found .hold')]
        .find((card) => card.textContent.startsWith('o5 '));
    return card?.checkVisibility() && Math.round(Math.abs(card.getBoundingClientRect().top) / 5)";

async fn go(browser: &Browser, command: &str) {
    browser.send(command, json!({})).await;
}

#[tokio::test]
async fn list_of_orders_keeps_its_place_across_back_and_reload() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("mug", 30).await;
    for number in 0..15 {
        order(&fleet, &format!("o{number}"), "mug", 1).await;
    }
    open(&browser, &fleet, "orders/held").await;
    browser.sees("15 held orders").await;
    browser.sees("All nodes are up.").await;
    let link = "#orders-found a[href=\"#order/o5\"]";
    browser.run(&format!("document.querySelector('{link}').closest('li').scrollIntoView()")).await;
    finds(&browser, TOP_OF_CARD, json!(0)).await;
    follow(&browser, link).await;
    browser.sees("1 order with this number.").await;

    // Back shows the list as it was. After a reload, the newer order moves every card down.
    order(&fleet, "newer", "mug", 1).await;
    go(&browser, "/back").await;
    browser.sees("15 held orders").await;
    finds(&browser, TOP_OF_CARD, json!(0)).await;
    go(&browser, "/refresh").await;
    browser.sees("16 held orders").await;
    finds(&browser, TOP_OF_CARD, json!(0)).await;
}

#[tokio::test]
async fn catalogue_keeps_its_threshold_order_name_and_page() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    import(&fleet, 45);
    fleet.put_units("other", 1).await;
    open(&browser, &fleet, "sale/low").await;
    browser.sees("Low 1\n").await;
    // Tab selects the text of the field, so the keys replace it.
    browser.type_at("low", "12\tB\tsku").await;
    browser.sees("1 to 20 of 45 items").await;
    follow(&browser, "#next").await;
    let second_page = "21 to 40 of 45 items";
    browser.sees(second_page).await;

    let fields =
        "return ['low', 'sorting', 'prefix'].map((id) => document.getElementById(id).value)";
    let entered = json!(["12", "name", "sku"]);
    go(&browser, "/refresh").await;
    browser.sees(second_page).await;
    assert_eq!(browser.run(fields).await, entered);

    follow(&browser, "#items li:last-child a").await;
    browser.sees("This item").await;
    go(&browser, "/refresh").await;
    go(&browser, "/back").await;
    browser.sees(second_page).await;
    finds(&browser, "return scrollY > 0", json!(true)).await;
    follow(&browser, "#filter-all").await;
    browser.sees("1 to 20 of 45 items").await;
    assert_eq!(browser.run(fields).await, entered);
}

#[tokio::test]
async fn older_movements_and_a_search_by_key_survive_a_reload() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("mug", 100).await;
    fleet.place(1, "mug", "k?1", &json!({"quantity": 2})).await;
    sales::sell_many(&fleet, "mug", 16).await;

    open(&browser, &fleet, "item/mug").await;
    follow(&browser, "#older").await;
    browser.sees("back to the item's creation").await;
    go(&browser, "/refresh").await;
    browser.sees("back to the item's creation").await;

    open(&browser, &fleet, "buyer").await;
    type_into(&browser, "#with-key", "\n\tk?1\tmug\n").await;
    browser.sees("This key made a hold.").await;
    go(&browser, "/refresh").await;
    browser.sees("This key made a hold.").await;

    fleet.place(1, "mug", "..", &json!({"quantity": 1, "reference": "dotted"})).await;
    open(&browser, &fleet, "buyer/?key=..&item=mug").await;
    browser.sees("dotted").await;
}
