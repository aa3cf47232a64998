//! Damaged, cut, missing and foreign files, and what a restored cluster refuses of the old one.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use crate::backup::{
    Job, checkpoint, exits, is_refused, names_in, report_of, serve, verified_sales,
};
use crate::harness::{Fleet, Plan};
use crate::sales::{Accountant, sell};

/// Turns the bytes of a file into those of a damaged one.
type Damage = fn(Vec<u8>) -> Vec<u8>;

fn flip(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    bytes[at] ^= 0x10;
    bytes
}

const DAMAGES: [(&str, Damage); 8] = [
    ("its first byte", |bytes| flip(bytes, 0)),
    ("a byte in its middle", |bytes| flip(bytes.clone(), bytes.len() / 2)),
    ("a byte of its last mark", |bytes| flip(bytes.clone(), bytes.len() - 10)),
    ("its last byte", |bytes| flip(bytes.clone(), bytes.len() - 1)),
    ("half of it", |bytes| bytes[..bytes.len() / 2].to_vec()),
    ("its end", |bytes| bytes[..bytes.len() - 1].to_vec()),
    ("all of it", |_| Vec::new()),
    ("its format", |_| b"<html>502 Bad Gateway</html>".to_vec()),
];

/// Checks that `verify` and `restore` refuse the backup and name a file, and that nothing appears.
fn both_refuse(fleet: &Fleet, name: &str) {
    let before = names_in(fleet, ".", "");
    is_refused(fleet, "backup verify backup", 1, &[name]);
    is_refused(fleet, "restore backup --to new --accept-loss --no-sales --yes", 2, &[name]);
    assert_eq!(names_in(fleet, ".", ""), before);
}

fn sold_in(report: &serde_json::Value) -> u64 {
    let shards = report["left"]["shards"].as_array().expect("a list");
    shards.iter().filter_map(|shard| shard["sold"].as_u64()).sum()
}

#[tokio::test]
async fn damaged_backup_is_named_and_is_restored_only_up_to_the_damage() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    fleet.put_item("gig", &json!({"total": 1_000, "buckets": 2})).await;
    sell(&fleet, "gig", json!({"quantity": 1})).await;
    checkpoint(&fleet, 2).await;
    let mut job = Job::follow(&fleet, "").await;
    is_refused(&fleet, "backup --to backup --follow", 3, &["another"]);
    let mut logs = Vec::new();
    for quantity in [2, 4, 8] {
        sell(&fleet, "gig", json!({"quantity": quantity})).await;
        logs.push(job.catch_up().await["file"].as_str().expect("a path").to_owned());
    }
    job.stop().await;
    let mut accountant = Accountant::new(&fleet, "books");
    accountant.export("", 0);
    accountant.take();
    let events = fleet.read(1, "/v1/events").await;
    fleet.kill(1);
    assert_eq!(verified_sales(&fleet, "backup"), 15);
    for name in names_in(&fleet, "backup", "") {
        let file = fs::metadata(fleet.dir().join("backup").join(&name)).expect("a file");
        assert_eq!(file.permissions().mode() & 0o777, 0o600, "{name}");
    }

    // The earlier files have three units, and this log may add four.
    let base = format!("backup/{}", names_in(&fleet, "backup", ".base")[0]);
    let all = names_in(&fleet, "backup", ".log");
    let at = 1 + all.iter().position(|name| logs[0].ends_with(name)).expect("it is there");
    let log = format!("backup/{}", all[at]);
    for name in [&base, &log] {
        let path = fleet.dir().join(name);
        let whole = fs::read(&path).expect("a file");
        for (part, damage) in DAMAGES {
            println!("{name} loses {part}");
            fs::write(&path, damage(whole.clone())).expect("written");
            both_refuse(&fleet, name);
            if *name == base {
                is_refused(
                    &fleet,
                    "restore backup --to new --accept-loss --no-sales --yes --damaged-log",
                    2,
                    &[name],
                );
            } else {
                let sold = sold_in(&report_of(&fleet, "restore backup --damaged-log", 4));
                assert!([3, 7].contains(&sold), "{sold} units");
            }
        }
        fs::write(&path, whole).expect("written");
    }
    fs::remove_file(fleet.dir().join(&log)).expect("removed");
    both_refuse(&fleet, &all[at + 1]);
    exits(&fleet, "restore backup --to new --accept-loss --no-sales --yes --damaged-log", 4);
    serve(&mut fleet, 1, "new").await;
    assert_eq!(fleet.audit("gig").await.number_of("sold"), 3);

    // The new cluster reuses log indexes, so nothing may continue from the old one.
    let files = names_in(&fleet, "backup", "");
    for line in ["backup --to backup", "backup --to backup --follow"] {
        is_refused(&fleet, line, 2, &["cluster", "directory"]);
    }
    let mut added = names_in(&fleet, "backup", "");
    added.retain(|name| !files.contains(name) && !name.starts_with('.'));
    assert_eq!(added, [""; 0]);
    let old = fleet.read(1, &format!("/v1/events?after={}", events.text_of("next"))).await;
    assert_eq!((old.status, old.text_of("reason")), (410, "other-cluster"), "{}", old.text);
    accountant.export("", 4);
    let file = report_of(&fleet, "backup --to second", 0)["file"].as_str().unwrap().to_owned();
    assert_eq!(verified_sales(&fleet, "second"), 3);
    fs::copy(fleet.dir().join(file), fleet.dir().join("backup/other.base")).expect("copied");
    is_refused(&fleet, "backup verify backup", 1, &["other.base", "cluster"]);
}
