//! The files of `sales export` have every sale once, whatever happens to the command or the nodes.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use serde_json::json;

use super::disk::SmallDisk;
use crate::harness::{Dice, Fleet, Plan, SOON, command, pass, rounds, seed, wait_for};
use crate::sales::{Accountant, post, sell, sell_many};
use crate::skip::skip;

const ITEMS: [&str; 2] = ["spread", "plain"];

/// Starts two exports of small files, and kills both soon after the first file. Returns how many
/// were still running.
async fn export_and_kill(books: &Accountant, dice: &mut Dice) -> usize {
    let flags = format!("--rows-max {}", 1 + dice.below(5));
    let mut runs = [(); 2].map(|()| {
        let mut run = tokio::process::Command::from(command(&books.arguments(&flags)));
        run.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().expect("runs")
    });
    wait_for("a file appears or the runs end", SOON, async || {
        let have_ended = runs.iter_mut().all(|run| run.try_wait().expect("a child").is_some());
        (have_ended || !books.visible().is_empty()).ok_or_else(String::new)
    })
    .await;
    pass(Duration::from_micros(dice.below(10_000))).await;
    let mut killed = 0;
    for run in &mut runs {
        run.start_kill().ok();
        let code = run.wait().await.expect("a child").code();
        assert!(matches!(code, None | Some(0 | 3)), "{code:?}");
        killed += usize::from(code.is_none());
    }
    killed
}

#[tokio::test]
async fn units_sum_to_the_audit_although_the_export_and_leaders_are_killed() {
    let mut fleet = Fleet::start(Plan::new(3, 2).by_item()).await;
    let (mut books, mut dice, mut killed) = (Accountant::new(&fleet, "books"), Dice(seed()), 0);
    fleet.put_item("spread", &json!({"total": 1_000_000, "buckets": 2})).await;
    fleet.put_units("plain", 1_000_000).await;
    let count = rounds(40);
    for round in 0..count {
        sell_many(&fleet, ITEMS[round % 2], 60).await;
        let leader = if round % 20 == 10 { Some(fleet.leader_of("plain").await) } else { None };
        leader.into_iter().for_each(|id| fleet.kill(id));
        killed += export_and_kill(&books, &mut dice).await;
        books.take();
        if let Some(id) = leader {
            fleet.start_node(id);
            fleet.wait_ready().await;
        }
    }
    fleet.settle().await;
    books.next("", "event");
    println!("{killed} runs were killed; {} files", books.names.len());
    assert!(killed >= count / 4, "only {killed} runs were killed");
    assert_eq!(books.rows.len(), count * 75);
    for item in ITEMS {
        books.agrees_with_audit(&fleet, item).await;
    }
}

#[tokio::test]
async fn events_that_are_gone_stop_the_first_run_and_a_later_one_until_the_gap_is_accepted() {
    let plan = Plan::new(1, 1).set("events.bytes_max", 65_536).set("checkpoint.interval_ms", 200);
    let fleet = Fleet::start(plan).await;
    fleet.put_units("ticket", 1_000_000).await;
    let (mut early, late) = (Accountant::new(&fleet, "early"), Accountant::new(&fleet, "late"));
    sell_many(&fleet, "ticket", 4).await;
    assert_eq!(early.next("", "event").len(), 5);
    let cursor = fleet.read(1, "/v1/events?after=now").await.text_of("next").to_owned();
    for _ in 0..20 {
        sell_many(&fleet, "ticket", 40).await;
    }
    let applied = fleet.view(1).await.expect("a view").shards[0].applied as f64;
    wait_for("the events are written, and the oldest deleted", SOON, async || {
        // The last entry may only advance time, and then causes no checkpoint by itself.
        fleet.order("POST", "/admin/v1/shards/0/checkpoint", &json!({})).await;
        let purged = fleet.metrics(1).await.sum("holdfast_shard_purged_index", &[]);
        let read = fleet.read(1, &format!("/v1/events?limit=1&after={cursor}")).await;
        (purged >= applied && read.status == 410).ok_or(read.text)
    })
    .await;
    let kept = fleet.read(1, "/v1/events?limit=9999&type=hold.confirmed,hold.returned").await;
    let kept = kept.body["events"].as_array().expect("events").len();
    assert!(kept > 0);
    for (mut books, since) in [(early, "last complete export"), (late, "start of the cluster")] {
        books.is_refused("", 4, &[since, "No file will show", "--accept-gap"]);
        assert!(books.visible().is_empty());
        books.export("--accept-gap", 0);
        let note = fs::read_to_string(books.dir.join(&books.visible()[0])).expect("a note");
        assert!(note.contains(since) && note.contains("No file will show"), "{note}");
        assert_eq!(books.next("", "event").len(), kept);
    }
}

#[tokio::test]
async fn export_goes_on_after_a_recovery_without_repeating_a_sale() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    let mut books = Accountant::new(&fleet, "books");
    fleet.put_units("ticket", 100).await;
    sell(&fleet, "ticket", json!({"quantity": 1, "buyer": "exported"})).await;
    assert_eq!(books.next("", "buyer"), ["exported"]);
    sell(&fleet, "ticket", json!({"quantity": 1, "buyer": "in the gap"})).await;
    fleet.kill(1);
    let [from, to] =
        [fleet.data_dir(1), fleet.dir().join("new")].map(|it| it.display().to_string());
    let recovered = fleet.recover(&[
        &from,
        "--to",
        &to,
        "--accept-loss",
        "--no-sales",
        "--yes",
        "--despite-majority",
    ]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.output());
    fleet.set_on(1, "node.data_dir", &to);
    fleet.start_node(1);
    fleet.wait_ready().await;
    post(&fleet, "/v1/items/ticket/resume", json!({})).await;
    sell(&fleet, "ticket", json!({"quantity": 1, "buyer": "later"})).await;
    books.is_refused("", 4, &["restore or recovery", "--accept-gap"]);
    assert_eq!(books.next("--accept-gap", "buyer"), ["later"]);
    Accountant::new(&fleet, "first").is_refused("", 4, &["no longer has all events"]);
}

#[tokio::test]
async fn export_onto_a_full_disk_names_the_cause_and_loses_no_row() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 9).await;
    let mut books = Accountant::new(&fleet, "small/books");
    let Some(disk) = SmallDisk::mount(&fleet.dir().join("small"), 1) else {
        return skip("the right to mount a tmpfs");
    };
    books.export("", 0);
    sell(&fleet, "ticket", json!({"quantity": 1, "buyer": "ann"})).await;
    disk.fill(0);
    books.is_refused("", 2, &["the disk is full"]);
    assert!(books.visible().is_empty());
    disk.free();
    books.export("", 0);
    assert_eq!(books.take().len(), 1);
}
