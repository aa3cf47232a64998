//! The export's directory after failures, mistakes and a change of cluster.

use std::fs;

use serde_json::json;

use super::{Accountant, sell};
use crate::harness::{Fleet, Plan};

const STATE: &str = ".sales-state.json";

async fn shop() -> (Fleet, Accountant) {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 100).await;
    let books = Accountant::new(&fleet, "books");
    (fleet, books)
}

async fn sell_to(fleet: &Fleet, buyer: &str) {
    sell(fleet, "ticket", json!({"quantity": 1, "buyer": buyer})).await;
}

#[tokio::test]
async fn file_appears_only_after_its_end_is_stored_and_then_keeps_its_rows() {
    let (fleet, mut books) = shop().await;
    books.export("", 0);
    sell_to(&fleet, "ann").await;
    // The next state cannot be written.
    let temporary = books.dir.join(format!("{STATE}.tmp"));
    fs::create_dir(&temporary).expect("an obstacle");
    books.is_refused("", 2, &[STATE]);
    assert!(books.visible().is_empty());
    fs::remove_dir(temporary).expect("removed");
    sell_to(&fleet, "bob").await;
    books.export("", 0);

    // A kill between the state and the rename leaves this draft.
    let [file, draft] = ["sales-000001.csv", ".sales-000001.csv.part"].map(|it| books.dir.join(it));
    let bytes = fs::read(&file).expect("a file");
    fs::rename(&file, &draft).expect("renamed");
    fs::write(&file, "somebody's own").expect("written");
    books.is_refused("", 2, &["sales-000001.csv", "Move that file away"]);
    fs::remove_file(&file).expect("removed");
    sell_to(&fleet, "eve").await;
    assert!(books.export("", 0).stdout.contains("sales-000001.csv: 2 rows"));
    assert_eq!(fs::read(&file).expect("a file"), bytes);
    assert_eq!(books.next("", "buyer"), ["ann", "bob", "eve"]);
    assert_eq!(books.names, ["sales-000001.csv", "sales-000002.csv"]);
}

#[tokio::test]
async fn unusable_state_is_named_and_nothing_is_written() {
    let (fleet, mut books) = shop().await;
    let (state, mut versions) = (books.dir.join(STATE), Vec::new());
    for buyer in ["ann", "bob"] {
        sell_to(&fleet, buyer).await;
        books.export("", 0);
        versions.push(fs::read_to_string(&state).expect("a state"));
    }
    sell_to(&fleet, "eve").await;
    let good = &versions[1];
    for (text, cause) in [
        (String::new(), "damaged"),
        (good[..good.len() / 2].to_owned(), "damaged"),
        (good.replace("\"number\":2", "\"number\":3"), "checksum"),
        (good.replace("\"format\":1", "\"format\":2"), "newer build"),
        (versions[0].clone(), "older than sales-000002.csv"),
    ] {
        fs::write(&state, text).expect("written");
        books.is_refused("--accept-gap", 2, &[STATE, cause, "new directory"]);
    }
    fs::remove_file(&state).expect("removed");
    books.is_refused("", 2, &[STATE, "missing", "sales-000002.csv", "new directory"]);
    assert_eq!(books.visible().len(), 2);
    fs::write(&state, good).expect("written");
    assert_eq!(books.next("", "buyer"), ["ann", "bob", "eve"]);
    books.dir = state;
    books.is_refused("", 2, &["that is a file"]);
}

#[tokio::test]
async fn second_run_is_refused_while_the_directory_is_locked() {
    let (fleet, mut books) = shop().await;
    books.export("", 0);
    sell_to(&fleet, "ann").await;
    let lock = fs::File::open(books.dir.join(".sales-lock")).expect("a lock file");
    lock.lock().expect("locked");
    books.is_refused("", 3, &["another export"]);
    lock.unlock().expect("unlocked");
    assert_eq!(books.next("", "buyer"), ["ann"]);
}

#[tokio::test]
async fn other_cluster_needs_consent_and_the_way_back_repeats_no_row() {
    let (mut fleet, mut books) = shop().await;
    sell_to(&fleet, "ann").await;
    assert_eq!(books.next("--accept-gap", "buyer"), ["ann"]);
    let own = fleet.data_dir(1);
    fleet.kill(1);
    fleet.set_on(1, "node.data_dir", fleet.dir().join("other").display());
    fs::remove_file(fleet.dir().join("plan.json")).ok();
    fleet.unite().await;
    fleet.put_units("ticket", 100).await;
    sell_to(&fleet, "stranger").await;
    books.is_refused("", 4, &[STATE, "another cluster", "last complete export", "--accept-gap"]);
    assert!(books.visible().is_empty());
    assert_eq!(books.next("--accept-gap", "buyer"), ["stranger"]);

    fleet.kill(1);
    fleet.set_on(1, "node.data_dir", own.display());
    fleet.start_node(1);
    fleet.wait_ready().await;
    sell_to(&fleet, "bob").await;
    books.export("", 4);
    assert_eq!(books.next("--accept-gap", "buyer"), ["bob"]);
    let gaps: Vec<_> = books.names.iter().filter(|name| name.ends_with("-gap.txt")).collect();
    assert_eq!(gaps, ["sales-000002-gap.txt", "sales-000004-gap.txt"]);
}
