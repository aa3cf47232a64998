//! The lists of sales by item and time, and the report of some days, over memory and history.

use std::fs;

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::backup::{exits, is_refused, report_of};
use crate::changes::clerk::{Clerk, has, lines_of, says, units};
use crate::formats::{kept, migrate};
use crate::harness::{Clock, Fleet, Plan, SOON, wait_for};
use crate::history::{OldShop, paths_in, plan};
use crate::orders::each;

const SINCE_EVER: &str = "sold_from=1970-01-01T00:00:00Z";
const ALL_DAYS: &str = "day=2000-01-01&last_day=2999-12-31&zone=UTC";

/// All that a tenant's lists and report say.
#[derive(Debug, PartialEq)]
struct SalesByTime {
    /// The sales of `mug`.
    sales: Vec<Value>,
    orders: Vec<Value>,
    orders_with_mug: Vec<Value>,
    /// Each row as `item sold/returned/undated`.
    report: String,
}

impl SalesByTime {
    async fn read(shop: Clerk<'_>, limit: usize) -> SalesByTime {
        let orders = async |query: &str| {
            let all = shop.pages(&format!("/v1/orders?{query}&"), "orders", limit).await;
            let facts = |it: &Value| {
                json!({"id": it["id"], "reference": it["reference"], "sold_at": it["sold_at"],
                       "undated": it["undated"], "lines": lines_of(it)})
            };
            Vec::from_iter(all.iter().map(facts))
        };
        let rows = shop.pages(&format!("/v1/sales-report?{ALL_DAYS}&"), "items", limit).await;
        SalesByTime {
            sales: shop.pages("/v1/items/mug/sales?", "sales", limit).await,
            orders: orders(SINCE_EVER).await,
            orders_with_mug: orders("item=mug").await,
            report: rows_of(&json!(rows)),
        }
    }

    /// Reads in pages of several sizes, which must agree.
    async fn of(shop: Clerk<'_>) -> SalesByTime {
        let whole = Box::pin(SalesByTime::read(shop, 100)).await;
        for limit in [1, 3] {
            assert_eq!(Box::pin(SalesByTime::read(shop, limit)).await, whole, "pages of {limit}");
        }
        whole
    }
}

fn rows_of(rows: &Value) -> String {
    let show = |row: &Value| {
        let item = row["item"].as_str().expect("an item");
        format!("{item} {}/{}/{}", row["sold"], row["returned"], row["undated"])
    };
    Vec::from_iter(rows.as_array().expect("a list").iter().map(show)).join(", ")
}

fn references(list: &[Value]) -> String {
    Vec::from_iter(list.iter().map(|it| it["reference"].as_str().unwrap_or("-"))).join(" ")
}

/// Sells and ships plain orders, a bundle and a single hold. Leaves one order unpaid.
async fn trade(shop: &mut OldShop) {
    shop.sell(4).await;
    let clerk = shop.clerk(1);
    clerk.define("set", json!({"total": 9, "includes": units("mug=2")})).await;
    for (number, lines) in [("twice", "mug set"), ("caps", "cap=5")] {
        clerk.ships(&clerk.sell(number, lines).await).await;
    }
    let single = json!({"quantity": 3, "buyer": "bob", "reference": "single"});
    let single = clerk.grant("POST /v1/items/mug/holds", single).await;
    clerk.does(&single, "confirm", json!({})).await;
    clerk.does(&single, "ship", json!({})).await;
    clerk.does(&shop.orders[1], "return", json!({"after_shipment": true})).await;
    says(clerk.place("unpaid", "mug").await, "201");
}

async fn delete_index(shop: &mut OldShop) {
    let dir = shop.fleet.data_dir(1).join("history/shard-0");
    let index = wait_for("an index on disk", SOON, async || {
        paths_in(dir.clone()).into_iter().find(|path| path.is_dir()).ok_or_else(String::new)
    })
    .await;
    shop.fleet.kill(1);
    fs::remove_dir_all(index).expect("removed");
    shop.fleet.start_node(1);
    shop.fleet.wait_ready().await;
}

#[tokio::test]
async fn filed_sales_are_listed_and_summed_as_they_were_in_memory() {
    let Some(mut shop) = OldShop::start(plan(1)).await else { return };
    Box::pin(trade(&mut shop)).await;
    let in_memory = SalesByTime::of(shop.clerk(1)).await;
    assert_eq!(references(&in_memory.sales), "o0 o1 o2 o3 twice twice single");
    assert_eq!(references(&in_memory.orders), "o0 o1 o2 o3 twice caps");
    assert_eq!(references(&in_memory.orders_with_mug), "o0 o1 o2 o3 twice");
    assert_eq!(in_memory.report, "cap 9/1/0, mug 10/1/0, set 1/0/0");
    let first_page = shop.clerk(1).read("/v1/items/mug/sales?limit=2").await;

    shop.pass_days(100).await;
    // The unpaid order expires now, and is forgotten a day later.
    shop.file_after(2).await;
    assert_eq!(SalesByTime::of(shop.clerk(1)).await, in_memory);
    let [from, until] = [1, 3].map(|at| in_memory.orders[at]["sold_at"].as_str().expect("a time"));
    for (list, member) in [("order list", "orders"), ("item sales mug", "sales")] {
        let line = format!("{list} --sold-from {from} --sold-until {until}");
        let found = report_of(&shop.fleet, &line, 0);
        assert_eq!(each(&found[member], "reference"), json!(["o1", "o2"]), "{line}");
    }
    assert_eq!(shop.records(1).await, 0, "a list has recalled a sale");

    // The return brings a sale back into memory, between filed ones.
    shop.clerk(1).does(&shop.orders[2], "return", json!({"after_shipment": true})).await;
    shop.sell(1).await;
    let mixed = SalesByTime::of(shop.clerk(1)).await;
    assert_eq!(references(&mixed.sales), "o0 o1 o2 o3 twice twice single o4");
    assert_eq!(references(&mixed.orders), "o0 o1 o2 o3 twice caps o4");
    assert_eq!(mixed.report, "cap 10/2/0, mug 11/2/0, set 1/0/0");
    has(&mixed.sales[2], json!({"sold": 0, "sold_at": in_memory.sales[2]["sold_at"]}));
    let cursor = first_page["next_cursor"].as_str().expect("a cursor");
    let rest = shop.clerk(1).read(&format!("/v1/items/mug/sales?cursor={cursor}")).await;
    assert_eq!(rest["sales"], json!(mixed.sales[2..]));

    // That sale now has a stale row in the first volume, and another in the second.
    shop.file_after(100).await;
    assert_eq!(SalesByTime::of(shop.clerk(1)).await, mixed);
    Box::pin(delete_index(&mut shop)).await;
    assert_eq!(SalesByTime::of(shop.clerk(1)).await, mixed);
}

fn offset_to(time: &str) -> i64 {
    time.parse::<Timestamp>().expect("a time").as_second() - Timestamp::now().as_second()
}

#[tokio::test]
async fn day_has_23_or_25_hours_when_the_clocks_of_its_zone_change() {
    let mut fleet = Fleet::prepare(plan(1));
    let Some(clock) = Clock::new(fleet.dir().join("clock")) else { return };
    clock.set(offset_to("2026-03-28T23:50:00+01:00"));
    clock.drive(&mut fleet, 1);
    Box::pin(fleet.unite()).await;
    let shop = Clerk::of(&fleet, "default");
    shop.stock("ticket=999").await;
    shop.sell("eve", "ticket").await;
    let slow = json!({"buyer": "ann", "ttl_ms": 3_600_000, "lines": units("ticket=2")});
    let slow = shop.grant("POST /v1/orders", slow).await;
    // An order counts when it is paid.
    Box::pin(clock.restart_at(&mut fleet, offset_to("2026-03-29T00:05:00+01:00"))).await;
    Clerk::of(&fleet, "default").does(&slow, "confirm", json!({})).await;
    for (time, lines) in [
        ("2026-03-29T23:50:00+02:00", "ticket=4"),
        ("2026-03-30T00:05:00+02:00", "ticket=8"),
        ("2026-10-25T23:50:00+01:00", "ticket=16"),
        ("2026-10-26T00:05:00+01:00", "ticket=32"),
    ] {
        Box::pin(clock.restart_at(&mut fleet, offset_to(time))).await;
        Clerk::of(&fleet, "default").sell(lines, lines).await;
    }
    Clerk::of(&fleet, "default").does(&slow, "return", json!({})).await;

    let berlin = |days| report_of(&fleet, &format!("sales report --zone Europe/Berlin {days}"), 0);
    for (days, from, until, rows) in [
        ("--day 2026-03-28", "03-27T23", "03-28T23", "ticket 1/0/0"),
        ("--day 2026-03-29", "03-28T23", "03-29T22", "ticket 6/2/0"),
        ("--day 2026-03-30", "03-29T22", "03-30T22", "ticket 8/0/0"),
        ("--day 2026-10-24", "10-23T22", "10-24T22", ""),
        ("--day 2026-10-25", "10-24T22", "10-25T23", "ticket 16/0/0"),
        ("--day 2026-03-29 --last-day 2026-10-25", "03-28T23", "10-25T23", "ticket 30/2/0"),
    ] {
        let report = berlin(days);
        let [from, until] = [from, until].map(|hour| format!("2026-{hour}:00:00.000Z"));
        has(&report, json!({"sold_from": from, "sold_until": until}));
        assert_eq!(rows_of(&report["items"]), rows, "{days}");
    }
    let sheet = exits(&fleet, "sales report --day 2026-03-29 --zone UTC --csv", 0).stdout;
    assert_eq!(sheet.replace('"', ""), "\u{feff}item,sold,returned,undated\nticket,12,0,0\n");
    for (flags, field) in [
        ("--day 2026-03-29 --zone Berlin", "zone"),
        ("--day 2026-02-30 --zone UTC", "day"),
        ("--day 2026-03-29 --last-day 2026-03-28 --zone UTC", "last_day"),
    ] {
        is_refused(&fleet, &format!("sales report {flags}"), 1, &[&format!("`{field}`")]);
    }
}

/// Starts a node on a sample of an earlier release, and upgrades it.
async fn serve_sample(sample: &tempfile::TempDir) -> Fleet {
    let mut fleet = Fleet::prepare(Plan::new(1, 1));
    let data = sample.path().join("data").display().to_string();
    Box::pin(migrate(&mut fleet, &data)).await;
    fleet
}

#[tokio::test]
async fn sale_of_schema_11_is_undated_and_counts_at_its_placement() {
    let (sample, known) = kept("v11");
    let fleet = serve_sample(&sample).await;
    let shop = Clerk::of(&fleet, "default");
    let old = shop.pages("/v1/items/ticket/sales?", "sales", 3).await;
    for id in known["sold"].as_array().expect("a list") {
        assert!(old.iter().any(|sale| sale["id"] == *id), "{id} in {old:?}");
    }
    for sale in &old {
        has(sale, json!({"undated": true, "sold_at": shop.reread(sale).await["placed_at"]}));
    }
    let orders = shop.pages(&format!("/v1/orders?{SINCE_EVER}&"), "orders", 3).await;
    assert!(!orders.is_empty());
    for order in &orders {
        has(order, json!({"undated": true, "sold_at": order["placed_at"]}));
    }

    shop.sell("new", "ticket=2").await;
    let all = shop.pages("/v1/items/ticket/sales?", "sales", 3).await;
    has(&all[old.len()], json!({"reference": "new", "undated": false}));
    let undated: u64 = old.iter().filter_map(|sale| sale["quantity"].as_u64()).sum();
    let rows = shop.pages(&format!("/v1/sales-report?{ALL_DAYS}&"), "items", 100).await;
    let row = rows.iter().find(|row| row["item"] == "ticket").expect("a row");
    has(row, json!({"sold": undated + 2, "undated": undated}));
}

/// `formats/history.rs` describes the sample. Its order `a0` was recalled and returned.
#[tokio::test]
async fn volumes_of_an_earlier_release_give_their_sales_to_the_index() {
    let (sample, _) = kept("v8-history");
    let fleet = serve_sample(&sample).await;
    let found = SalesByTime::of(Clerk::of(&fleet, "default")).await;
    for list in [&found.sales, &found.orders, &found.orders_with_mug] {
        assert_eq!(references(list), "a0 b0 a1 b1");
        assert!(list.iter().all(|it| it["undated"] == true), "{list:?}");
    }
    has(&found.orders[1], json!({"sold_at": "2026-06-14T09:04:24.655Z"}));
    for (day, rows) in [
        ("2026-06-14", "cap 5/1/5, card 2/1/2, mug 4/2/4"),
        ("2026-09-22", "cap 5/0/5, card 2/0/2, mug 4/0/4"),
    ] {
        let report = report_of(&fleet, &format!("sales report --day {day} --zone UTC"), 0);
        assert_eq!(rows_of(&report["items"]), rows);
    }
}
