//! An item's page: its regions, its parts, its pause and its seats.

use serde_json::json;

use super::{MARKUP, check_view, finds, follow, open, rows_of, type_into};
use crate::access::{call, run, secured, shop, token};
use crate::harness::{Browser, Fleet, Plan};
use crate::sales;

/// Presses the pause button, and confirms.
async fn switch(browser: &Browser) {
    type_into(browser, "#switch", "\n\t\n").await;
}

/// A region that had used up its quota read "Available 0", although it could borrow.
#[tokio::test]
async fn region_shows_what_its_buyers_can_get() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    for line in [
        "item create cam --total 100 --region eu=60:10 --region us=40:15 --local-regions",
        "order place --buyer ann --region us --line cam=45",
        "item create lens --total 2",
        "item create kit --total 50 --region eu=30 --region us=20 --includes lens",
        "order place --buyer ann --region us --line kit=2",
        "item create solo --total 5 --region eu=5",
        "item create shut --total 9 --region eu=5 --region us=4",
        "item regions shut --set eu=9 --set us=0",
    ] {
        run(&fleet, line);
    }
    let regions = rows_of("#spread table:first-of-type", &["Region", "State", "Available", "Free"]);
    for (item, expected) in [
        ("cam", json!(["eu|On sale|55|55", "us|On sale|45|0"])),
        ("kit", json!(["eu|Sold out|0|", "us|Sold out|0|"])),
        ("solo", json!(["eu|On sale|5|5"])),
        ("shut", json!(["eu|On sale|9|9", "us|Closed|0|0"])),
    ] {
        open(&browser, &fleet, &format!("item/{item}")).await;
        finds(&browser, &regions, expected).await;
    }
    run(&fleet, "item collapse shut --yes");
    finds(&browser, &regions, json!(["eu|On sale|9|", "us|Closed|0|"])).await;
    open(&browser, &fleet, "item/kit").await;
    browser.sees("Own limit left").await;
    check_view(&browser).await;
}

/// The page said "Resumed." of a bundle whose orders a paused part still refused.
#[tokio::test]
async fn bundle_names_its_paused_part() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    let part = holdfast::client::path_segment(MARKUP);
    fleet.put_units(&part, 7).await;
    fleet.put_units("day", 9).await;
    let includes = json!([{"item": "day"}, {"item": MARKUP}]);
    fleet.put_item("pass", &json!({"total": 9, "includes": includes})).await;
    call("", &format!("POST /v1/items/{part}/pause")).gets(200, &fleet, 1).await;

    open(&browser, &fleet, "item/pass").await;
    let notice = format!("This bundle cannot sell while its part {MARKUP} is paused.");
    let text = browser.sees(&notice).await;
    assert!(!text.contains("Resume") && !text.contains("its part day"), "{text}");
    check_view(&browser).await;

    run(&fleet, "item pause pass");
    browser.sees("Resume sale…").await;
    follow(&browser, "#switch").await;
    browser.sees("it cannot sell until all its parts can").await;
    browser.press("\t\n").await;
    browser.sees("Pause sale…").await;
    finds(&browser, "return document.getElementById('switched').textContent", json!("")).await;
    browser.sees(&notice).await;

    follow(&browser, "#delays a").await;
    browser.sees("Resume sale…").await;
    switch(&browser).await;
    browser.sees("Resumed.").await;
    browser.send("/back", json!({})).await;
    assert!(!browser.sees("Each unit includes").await.contains("cannot sell"));
}

/// The page promised that held units may come back, and did not name the cause.
#[tokio::test]
async fn bundle_names_its_closed_part() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    for line in [
        "item create day --total 20",
        "item create pass --total 50 --includes day",
        "order place --buyer ann --line pass=2",
        "item close day --yes",
    ] {
        run(&fleet, line);
    }
    open(&browser, &fleet, "item/pass").await;
    let text = browser.sees("This bundle cannot sell while its part day is closed.").await;
    assert!(!text.contains("may come back"), "{text}");
}

#[tokio::test]
async fn reader_learns_which_scope_a_pause_needs() {
    let fleet = secured(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    let owner = shop(&fleet, "own", 5).await;
    let reader = token(&fleet, Some("own"), &["read"]).await;
    open(&browser, &fleet, "item/ticket").await;
    type_into(&browser, "#token", &format!("{reader}\n")).await;
    browser.sees("To pause the sale, you need a token with the scope configure.").await;
    check_view(&browser).await;
    call(&owner, "POST /v1/items/ticket/pause").gets(200, &fleet, 1).await;
    browser.sees("To resume the sale, you need").await;

    follow(&browser, "#to-access").await;
    type_into(&browser, "#token", &format!("{owner}\n")).await;
    browser.sees("5 available").await;
    open(&browser, &fleet, "item/ticket").await;
    assert!(!browser.sees("Resume sale…").await.contains("you need a token"));
}

/// "Resumed." stayed beside the badge "Paused".
#[tokio::test]
async fn message_and_question_end_when_a_command_changes_the_item() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("mug", 5).await;
    run(&fleet, "item pause mug");
    open(&browser, &fleet, "item/mug").await;
    switch(&browser).await;
    browser.sees("Resumed.").await;
    browser.sees("Pause sale…").await;
    run(&fleet, "item pause mug");
    let text = browser.sees("Resume sale…").await;
    assert!(!text.contains("Resumed."), "{text}");

    follow(&browser, "#switch").await;
    browser.sees("Resume the sale of mug?").await;
    run(&fleet, "item resume mug");
    let text = browser.sees("Pause sale…").await;
    assert!(!text.contains("Resume the sale"), "{text}");
}

#[tokio::test]
async fn holder_of_a_seat_follows_the_sale_and_survives_a_reload() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("hall", 0).await;
    let section = json!({"rows": [{"numbers": [1, 4]}]});
    call("", "PUT /v1/items/hall/sections/box").json(section).gets(201, &fleet, 1).await;
    let hold = sales::place(&fleet, "hall", json!({"units": ["box.2"], "buyer": "ann"})).await;
    open(&browser, &fleet, "item/hall").await;
    type_into(&browser, "#seat", "box.2\n").await;
    browser.sees("box.2 is held for ann.").await;
    sales::change(&fleet, &hold, "confirm", json!({})).await;
    browser.sees("box.2 is sold to ann.").await;
    browser.send("/refresh", json!({})).await;
    browser.sees("box.2 is sold to ann.").await;
}
