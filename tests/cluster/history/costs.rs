//! The bytes that an old shop reads and keeps.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::json;

use super::deliveries::{file_adjustments, receive};
use super::{OldShop, paths_in, plan};
use crate::access::call;
use crate::changes::clerk::{has, says};
use crate::harness::{SOON, wait_for};
use crate::orders::each;
use crate::skip::skip;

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
async fn note_is_found_at_any_age_and_no_note_or_import_reads_the_volumes_since() {
    let Some(mut shop) = Box::pin(adjusted_shop()).await else { return };
    adjust(&shop, 99).await;
    Box::pin(file_adjustments(&mut shop)).await;
    adjust(&shop, 70).await;
    shop.pass_days(61).await;
    shop.wait_whole(1).await;
    adjust(&shop, 1).await;
    let page = shop.clerk(1).read("/v1/items/i0/adjustments?limit=1").await;
    let today = format!("--date {}", page["adjustments"][0]["at"].as_str().expect("a time"));

    let fresh = format!("item,total,available\n{}", rows("500,270").replacen("270", "275", 1));
    for file in [fresh, format!("item,total\n{}", rows("600"))] {
        assert_eq!(cost(&shop, "item import --update --dry-run", &file), 0);
    }
    // All items share the read of their first adjustments, unless upkeep empties the cache.
    let (note, volumes) = (format!("SKU,Qty\n{}", rows("5")), shop.volumes(1));
    let read = cost(&shop, "item receive --number 8 --dry-run", &note);
    let volume = fs::metadata(&volumes[0]).expect("a volume").len();
    assert!(read < 8 * volume, "{read} bytes for a volume of {volume}");

    fs::remove_file(&volumes[1]).expect("a volume that no note needs");
    for flags in ["8", &format!("9 {today}")] {
        cost(&shop, &format!("item receive --number {flags}"), &note);
    }
    for date in ["", &today, "--date 9999-01-01"] {
        assert!(receive(&shop, "i0,5", date, 0).contains("already"), "{date}");
    }
    assert!(receive(&shop, "i0,6", &format!("{today} --complete"), 0).contains("received 1 unit"));
    let list = "/v1/items/i0/adjustments?reason=DELIVERY+7&";
    let bookings = shop.clerk(1).pages(list, "adjustments", 1).await;
    assert_eq!(each(&json!(bookings), "delta"), json!([1, 5]));
}

#[tokio::test]
async fn slow_disk_is_not_called_a_loss() {
    if !Command::new("strace").args(["-o/dev/null", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("strace, and the right to trace a child");
    }
    let Some(mut shop) = OldShop::filed(plan(1), 1).await else { return };
    shop.checkpoint_on(1).await;
    // Each read of the volume outlasts the second for which a lookup waits.
    let slow = "strace -Df --seccomp-bpf -o/dev/null -etrace=pread64 \
                -einject=pread64:delay_enter=2000000 -P";
    let mut wrapper = Vec::from_iter(slow.split(' ').map(str::to_owned));
    wrapper.push(shop.volumes(1)[0].display().to_string());
    shop.fleet.kill(1);
    shop.fleet.start_node_under(1, &wrapper, &[]);
    shop.fleet.wait_ready().await;
    shop.wait_whole(1).await;
    // The second lookup also waits for the index, behind the read of the first.
    for _ in 0..2 {
        let read = call("", "GET /v1/orders?reference=o0");
        let answer = read.on(&mut shop.fleet.caller(1)).await;
        assert!(answer.text.contains("did not answer in time"), "{}", answer.text);
        says(answer, "503 not-serving");
    }
    let history = shop.fleet.read(1, "/admin/v1/history").await;
    has(&history.body["shards"][0], json!({"volumes": 1, "missing": 0}));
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
