//! The paid sales of a cancelled item come back in bulk, each exactly once.

use std::fs;

use futures_util::future::join;
use serde_json::{Value, json};

use super::cancel;
use crate::backup::{exits, is_refused, report_of};
use crate::changes::clerk::{Clerk, has, lines_of, says, units};
use crate::harness::{Fleet, Plan};
use crate::history::{OldShop, PAST_RETENTION, plan};
use crate::orders::{cursor_now, each, events_after};
use crate::sales::{read_rows, sell_many};

const RETURNS: &str = "POST /v1/items/ticket/returns";

/// Returns the sales of the first pages of a bulk return.
async fn return_pages(shop: Clerk<'_>, limit: usize, pages: usize) -> Vec<Value> {
    let mut sales = Vec::new();
    let mut cursor = String::new();
    for _ in 0..pages {
        let page = shop.grant(&format!("{RETURNS}?limit={limit}{cursor}"), json!({})).await;
        sales.extend_from_slice(page["sales"].as_array().expect("a list"));
        let Some(next) = page["next_cursor"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    sales
}

#[tokio::test]
async fn each_sale_comes_back_once_across_pages_rivals_and_repeats() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "default");
    shop.stock("ticket=1000").await;
    sell_many(&fleet, "ticket", 240).await;
    let sold = 240 * 3 - 60;
    says(shop.send(RETURNS, "k", json!({})).await, "422 item");
    is_refused(&fleet, "item return ticket --yes", 1, &["not cancelled"]);
    cancel(shop, "ticket").await;
    is_refused(&fleet, "item return ticket", 2, &["--yes"]);
    let plan = report_of(&fleet, "item return ticket --dry-run --yes", 0);
    has(&plan, json!({"dry_run": true, "units": sold, "kept": 0}));
    has(&shop.figures("ticket").await, json!({"sold": sold}));

    // Two runs race, and both stop early.
    let mut cursor = cursor_now(&fleet).await;
    let rivals = join(return_pages(shop, 7, 10), return_pages(shop, 35, 2));
    let (begun, rival) = Box::pin(rivals).await;
    assert_eq!(begun, rival);
    let done = report_of(&fleet, "item return ticket --yes", 0);
    has(&done, json!({"units": sold, "kept": 0}));
    assert_eq!(done["sales"].as_array().expect("a list")[..70], begun);
    assert_eq!(each(&done["sales"], "id"), each(&plan["sales"], "id"));
    assert_eq!(each(&done["sales"], "returned_in_bulk"), each(&plan["sales"], "sold"));
    assert_eq!(report_of(&fleet, "item return ticket --yes", 0), done);

    let file = fleet.dir().join("refunds.csv");
    fs::write(&file, exits(&fleet, "item return ticket --yes --csv", 0).stdout).expect("written");
    let rows = read_rows(&file, b',');
    assert_eq!(
        json!(Vec::from_iter(rows.iter().map(|row| &row["id"]))),
        each(&done["sales"], "id")
    );
    fleet.settle().await;
    let events = events_after(&fleet, 1, &mut cursor).await;
    assert_eq!(events.iter().filter(|event| event["type"] == "hold.returned").count(), 240);
    has(&fleet.audit("ticket").await.body, json!({"sold": 0, "available": 1000}));
}

/// Runs a bulk return, and shows each listed sale as its reference and its returned units.
fn refunds(fleet: &Fleet, arguments: &str, code: i32) -> String {
    let done = report_of(fleet, &format!("item return {arguments} --yes"), code);
    let show = |sale: &Value| {
        format!("{}={}", sale["reference"].as_str().expect("a number"), sale["returned_in_bulk"])
    };
    Vec::from_iter(done["sales"].as_array().expect("a list").iter().map(show)).join(" ")
}

#[tokio::test]
async fn shipped_units_stay_sold_until_the_operator_writes_them_off() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "default");
    shop.stock("mug=20 cap=20").await;
    let waiting = shop.sell("waiting", "mug=2 cap").await;
    let begun = shop.sell("begun", "mug=3").await;
    shop.does(&begun["lines"][0], "ship", json!({"shipped": 1})).await;
    shop.ships(&shop.sell("shipped", "mug=4").await).await;
    cancel(shop, "mug").await;

    for _ in 0..2 {
        assert_eq!(refunds(&fleet, "mug", 4), "waiting=2 begun=2");
        has(&shop.figures("mug").await, json!({"sold": 5, "total": 20}));
    }
    is_refused(&fleet, "item return mug --yes", 4, &["5 shipped units", "--shipped"]);
    assert_eq!(shop.lines(&waiting).await, "mug 0/0, cap 1/1");
    for _ in 0..2 {
        assert_eq!(refunds(&fleet, "mug --shipped", 0), "waiting=2 begun=3 shipped=4");
        has(&shop.figures("mug").await, json!({"sold": 0, "total": 15}));
    }
}

#[tokio::test]
async fn one_date_of_a_season_ticket_comes_back_alone() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "default");
    for date in ["may", "june"] {
        shop.define(date, json!({"total": 9, "ships": false})).await;
    }
    shop.define("pass", json!({"total": 9, "ships": false, "includes": units("may june")})).await;
    let first = shop.sell("first", "pass").await;
    let second = shop.sell("second", "pass=2").await;
    let [_, may, june] = [0, 1, 2].map(|line| &first["lines"][line]);
    shop.fails(may, "return", json!({}), "409").await;
    cancel(shop, "may").await;

    shop.fails(june, "return", json!({}), "409").await;
    shop.does(may, "return", json!({})).await;
    assert_eq!(lines_of(&shop.reread(&first).await), "pass 1/0, +may 0/0, +june 1/0");
    shop.has_sold("pass=3 may=2 june=3").await;
    assert_eq!(refunds(&fleet, "may", 0), "second=2");
    assert_eq!(lines_of(&shop.reread(&second).await), "pass 2/0, +may 0/0, +june 2/0");
    let sales = shop.read("/v1/items/may/sales").await;
    assert_eq!(each(&sales["sales"], "included"), json!([true, true]));

    // The rest of a season ticket comes back without that date.
    shop.does(&second, "return", json!({})).await;
    shop.has_sold("pass=1 may=0 june=1").await;
    has(&fleet.audit("may").await.body, json!({"available": 9}));
}

#[tokio::test]
async fn filed_sales_come_back_once_and_count_as_shipped_unless_their_item_never_ships() {
    let Some(mut shop) = OldShop::start(plan(1)).await else { return };
    shop.clerk(1).stock("ticket=9").await;
    shop.sell(2).await;
    shop.clerk(1).sell("early", "ticket=2").await;
    shop.file_after(PAST_RETENTION).await;
    shop.clerk(1).sell("late", "ticket=3").await;
    for item in ["ticket", "mug"] {
        cancel(shop.clerk(1), item).await;
    }

    let in_memory = shop.records(1).await;
    assert_eq!(refunds(&shop.fleet, "mug", 4), "");
    assert_eq!(shop.records(1).await, in_memory, "a sale with nothing to give back was recalled");
    assert_eq!(refunds(&shop.fleet, "ticket", 0), "early=2 late=3");
    assert_eq!(refunds(&shop.fleet, "mug --shipped", 0), "o0=1 o1=1");

    // The returned sales are filed again, with their totals.
    shop.file_after(PAST_RETENTION).await;
    assert_eq!(refunds(&shop.fleet, "ticket", 0), "early=2 late=3");
    assert_eq!(refunds(&shop.fleet, "mug --shipped", 0), "o0=1 o1=1");
    shop.clerk(1).has_sold("ticket=0 mug=0 cap=2").await;
}
