//! This build reads the volumes of history, in a data directory and in a backup.
//!
//! `v8-history` and `backup-v8-history` have a volume in their checkpoint, and a second one and a
//! recall in their log. `v8-history-lacking.base.age` is an encrypted base that lacks the first.
//! `HOLDFAST_MAKE_HISTORY=1` creates all three, once.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::{Value, json};

use super::backup::{SAMPLE_KEY, SAMPLE_PUBLIC_KEY, keep_files};
use super::{formats, kept, pack};
use crate::backup::{Job, checkpoint, exits, is_refused, names_in};
use crate::changes::clerk::{Clerk, lines_of, says};
use crate::harness::{Clock, Fleet, Plan, SOON, wait_for};

const SAMPLE: &str = "v8-history";
const BACKUP: &str = "backup-v8-history";
const LACKING: &str = "v8-history-lacking.base.age";
const VOLUMES: &str = "n1/data/history/shard-0";
const NUMBERS: [&str; 4] = ["a0", "b0", "a1", "b1"];

async fn make() {
    let plan = Plan::new(1, 1).set("checkpoint.interval_ms", 600_000);
    let plan = plan.set("log.segment_bytes", 1 << 20).set("peer.append_bytes_max", 1 << 18);
    let mut fleet = Fleet::prepare(plan);
    let clock = Clock::new(fleet.dir().join("clock")).expect("a new sample needs libfaketime");
    clock.set(-200 * 86_400);
    clock.drive(&mut fleet, 1);
    Box::pin(fleet.unite()).await;
    exits(&fleet, "cluster limits --history 36600d", 0);
    Clerk::of(&fleet, "default").stock("mug=100 cap=100 card=100").await;
    let mut orders = Vec::new();
    for (round, days) in [-100, 0].into_iter().enumerate() {
        let clerk = Clerk::of(&fleet, "default");
        for number in &NUMBERS[2 * round..][..2] {
            let sold = clerk.sell(number, "mug=2 cap card").await;
            orders.push(clerk.does(&sold, "ship", json!({})).await);
        }
        let single = json!({"buyer": "ann", "quantity": 3});
        let single = clerk.grant("POST /v1/items/cap/holds", single).await;
        clerk.does(&single, "confirm", json!({})).await;
        clerk.deliver("mug", 7).await;
        clock.restart_at(&mut fleet, days * 86_400).await;
        wait_for("a new volume", SOON, async || {
            let files = names_in(&fleet, VOLUMES, ".volume");
            if files.len() > round { Ok(()) } else { Err(format!("{files:?}")) }
        })
        .await;
        if round == 0 {
            checkpoint(&fleet, 1).await;
            exits(&fleet, "backup --to backup", 0);
        }
    }
    Clerk::of(&fleet, "default").does(&orders[0], "return", json!({"after_shipment": true})).await;
    let known = serde_json::to_string_pretty(&read_back(&fleet).await).expect("JSON") + "\n";
    fs::write(formats().join(format!("{SAMPLE}.json")), known).expect("written");
    Job::follow(&fleet, "").await.stop().await;
    keep_files(&fleet, BACKUP);

    let volumes = fleet.dir().join(VOLUMES);
    let first = volumes.join(&names_in(&fleet, VOLUMES, ".volume")[0]);
    fs::rename(&first, fleet.dir().join("away")).expect("moved");
    exits(&fleet, &format!("backup --to lacking --encrypt-to {SAMPLE_PUBLIC_KEY}"), 4);
    let base = fleet.dir().join("lacking").join(&names_in(&fleet, "lacking", ".age")[0]);
    fs::copy(base, formats().join(LACKING)).expect("copied");
    fleet.kill(1);
    fs::rename(fleet.dir().join("away"), first).expect("moved");
    // The index is no promised format.
    for name in names_in(&fleet, VOLUMES, "").iter().filter(|name| name.starts_with("index")) {
        fs::remove_dir_all(volumes.join(name)).expect("removed");
    }
    fs::remove_file(fleet.data_dir(1).join("operator-token")).expect("removed");
    fs::write(formats().join(format!("{SAMPLE}.bin")), pack(&fleet.data_dir(1))).expect("written");
}

async fn read_back(fleet: &Fleet) -> Value {
    let (clerk, mut lines) = (Clerk::of(fleet, "default"), Vec::new());
    for number in NUMBERS {
        let order = &clerk.read(&format!("/v1/orders?reference={number}")).await["orders"][0];
        lines.push(format!("{number}: {}", lines_of(&clerk.reread(order).await)));
    }
    for hold in clerk.holds_of("ann", 100).await {
        let members = ["id", "item", "state", "sold", "reference", "placed_at"];
        lines.push(json!(members.map(|name| &hold[name])).to_string());
    }
    for row in clerk.pages("/v1/items/mug/adjustments?", "adjustments", 100).await {
        lines.push(json!([row["delta"], row["reason"]]).to_string());
    }
    json!(lines)
}

#[tokio::test]
async fn volumes_of_a_directory_and_of_a_backup_are_read_to_their_known_contents() {
    if std::env::var_os("HOLDFAST_MAKE_HISTORY").is_some() {
        Box::pin(make()).await;
    }
    let ((sample, known), mut fleet) = (kept(SAMPLE), Fleet::prepare(Plan::new(1, 1)));
    symlink(sample.path().join("data"), fleet.dir().join("old")).expect("a link");
    symlink(formats(), fleet.dir().join("formats")).expect("a link");
    exits(&fleet, "doctor old", 0);
    exits(&fleet, &format!("restore formats/{BACKUP} --to new --closed"), 0);
    for dir in ["old", "new"] {
        super::migrate(&mut fleet, dir).await;
        assert_eq!(Box::pin(read_back(&fleet)).await, known, "{dir}");
        let clerk = Clerk::of(&fleet, "default");
        says(clerk.place("b0", "mug=2 cap card").await, "409 hold-confirmed");
        clerk.has_sold("mug=6").await;
        fleet.kill(1);
    }
    fs::write(fleet.dir().join("key"), format!("AGE-SECRET-KEY-{SAMPLE_KEY}")).expect("written");
    for flag in ["--no-decrypt", "--identity key"] {
        let verify = format!("backup verify formats/{LACKING} {flag}");
        is_refused(&fleet, &verify, 4, &["volume 0 of shard 0"]);
    }
}
