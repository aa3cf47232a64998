//! The bytes that an old shop reads and keeps.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use super::deliveries::{file_adjustments, receive};
use super::{OldShop, paths_in, plan};
use crate::harness::{SOON, wait_for};

const ITEMS: usize = 16;

/// Returns a row for each item.
fn rows(figures: &str) -> String {
    Vec::from_iter((0..ITEMS).map(|item| format!("i{item},{figures}"))).join("\n")
}

/// Adds a unit to each item, so many times.
async fn adjust(shop: &OldShop, times: usize) {
    for item in (0..ITEMS).map(|item| format!("i{item}")) {
        let key = |at| format!("{times}-{at}");
        let found = |at| json!({"item": item, "key": key(at), "delta": 1, "reason": "found"});
        let body = json!({"adjustments": Vec::from_iter((0..times).map(found))});
        shop.clerk(1).grant("POST /v1/adjustments:batch", body).await;
    }
}

/// Files one volume with 100 adjustments of each item. `i0` got note 7 before them.
async fn adjusted_shop() -> Option<OldShop> {
    let mut shop = OldShop::start(plan(1)).await?;
    for item in 0..ITEMS {
        shop.clerk(1).define(&format!("i{item}"), json!({"total": 0})).await;
    }
    receive(&shop, "i0,5\ncap,5", "", 0);
    adjust(&shop, 100).await;
    Box::pin(file_adjustments(&mut shop)).await;
    Some(shop)
}

/// Returns the bytes that lookups have read since the node's start.
fn bytes_read(shop: &OldShop) -> u64 {
    let read = |thread: &PathBuf, file| fs::read_to_string(thread.join(file)).unwrap_or_default();
    let threads = paths_in(shop.fleet.proc_dir(1).join("task"));
    let reader = threads.iter().find(|it| read(it, "comm").contains("history-read"));
    let counts = read(reader.expect("the thread of lookups"), "io");
    counts.split_whitespace().nth(1).and_then(|it| it.parse().ok()).expect("rchar")
}

/// Runs a command that takes a file, and returns the bytes that its lookups have read.
fn cost(shop: &OldShop, line: &str, file: &str) -> u64 {
    fs::write(shop.fleet.dir().join("rows.csv"), file).expect("a file");
    let before = bytes_read(shop);
    shop.exits(&format!("{line} rows.csv"), 0);
    bytes_read(shop) - before
}

#[tokio::test]
async fn dated_note_and_import_read_no_old_volume_and_other_notes_share_its_read() {
    let Some(mut shop) = Box::pin(adjusted_shop()).await else { return };
    adjust(&shop, 70).await;
    shop.pass_days(61).await;
    shop.wait_whole(1).await;
    adjust(&shop, 1).await;
    let page = shop.clerk(1).read("/v1/items/i0/adjustments?limit=1").await;
    let date = format!("--date {}", page["adjustments"][0]["at"].as_str().expect("a time"));

    let fresh = format!("item,total,available\n{}", rows("500,171").replacen("171", "176", 1));
    assert_eq!(cost(&shop, "item import --update --dry-run", &fresh), 0);
    assert_eq!(
        cost(&shop, "item import --update --dry-run", &format!("item,total\n{}", rows("600"))),
        0
    );
    let note = format!("SKU,Qty\n{}", rows("5"));
    assert_eq!(cost(&shop, &format!("item receive --number 8 {date}"), &note), 0);
    // Two pages of each item have hits. The index is read too, and upkeep may empty the cache.
    let volume = fs::metadata(&shop.volumes(1)[0]).expect("a volume").len();
    let read = cost(&shop, "item receive --number 9", &note);
    assert!((volume..8 * volume).contains(&read), "{read} bytes for a volume of {volume}");

    // Despite a late date, a correction or one item's trace leads to the first booking.
    assert!(receive(&shop, "i0,5\ncap,5", &date, 0).contains("already"));
    assert!(receive(&shop, "i0,6", &format!("{date} --complete"), 0).contains("received 1 unit"));
    adjust(&shop, 40).await;
    assert!(receive(&shop, "i0,6", "--date 9999-01-01", 0).contains("already"));
}

#[tokio::test]
async fn ended_history_gives_the_space_of_its_index_back_and_can_begin_again() {
    let Some(mut shop) = OldShop::filed(plan(1), 2).await else { return };
    let tables = shop.fleet.served_dir(1).join("history/shard-0/index-1/tables");
    // A deleted file keeps its space while it is open.
    let has_tables = async |expected| {
        let open = paths_in(shop.fleet.proc_dir(1).join("fd")).into_iter().flat_map(fs::read_link);
        let open = open.filter(|path| path.starts_with(&tables));
        let all = Vec::from_iter(open.chain(paths_in(tables.clone())));
        if all.is_empty() == expected { Err(format!("{all:?}")) } else { Ok(()) }
    };
    wait_for("a flushed index", SOON, async || has_tables(true).await).await;
    shop.finds_all(1).await;
    shop.exits("cluster limits --history off --yes", 0);
    wait_for("an empty index", SOON, async || has_tables(false).await).await;

    shop.exits("cluster limits --history 3660d", 0);
    shop.orders.clear();
    shop.sell(1).await;
    shop.file_after(super::PAST_RETENTION).await;
    shop.finds_all(1).await;
}
