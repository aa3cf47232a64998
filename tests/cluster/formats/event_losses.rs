//! This build reads the file that says whose events were deleted.
//!
//! In `v12-event-losses`, a busy tenant has pushed a sale of the tenant `behind` out of the events.
//! The tenant `quiet` has lost nothing. `HOLDFAST_MAKE_EVENT_LOSSES=1` creates the sample, once.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::{Value, json};

use super::{formats, kept, migrate, pack};
use crate::backup::checkpoint;
use crate::changes::clerk::{Clerk, says};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::orders::cursor_now;
use crate::sales::sell_many;

const SAMPLE: &str = "v12-event-losses";

async fn make() {
    let plan = Plan::new(1, 1).set("events.bytes_max", 65_536);
    let plan = plan.set("log.segment_bytes", 1 << 20).set("peer.append_bytes_max", 1 << 18);
    let mut fleet = Fleet::start(plan).await;
    for tenant in ["quiet", "behind"] {
        Clerk::of(&fleet, tenant).stock("mug=9").await;
    }
    let cursor = cursor_now(&fleet).await;
    Clerk::of(&fleet, "behind").sell("lost", "mug").await;
    fleet.put_units("ticket", 1_000_000).await;
    let applied = fleet.view(1).await.expect("a view").shards[0].applied as f64;
    wait_for("the oldest events are deleted, and not in the log", SOON, async || {
        sell_many(&fleet, "ticket", 40).await;
        checkpoint(&fleet, 1).await;
        let purged = fleet.metrics(1).await.sum("holdfast_shard_purged_index", &[]);
        let line = format!("GET /v1/events?limit=1&after={cursor}");
        let read = Clerk::of(&fleet, "behind").send(&line, "k", Value::Null).await;
        (purged >= applied && read.status == 410).ok_or(read.text)
    })
    .await;
    fleet.stop_all().await;
    fs::remove_file(fleet.data_dir(1).join("operator-token")).expect("removed");
    let (file, known) = (formats().join(SAMPLE), json!({"cursor": cursor}));
    fs::write(file.with_extension("bin"), pack(&fleet.data_dir(1))).expect("written");
    fs::write(file.with_extension("json"), format!("{known:#}\n")).expect("written");
}

#[tokio::test]
async fn stored_losses_leave_a_gap_only_for_the_tenant_whose_events_are_gone() {
    if std::env::var_os("HOLDFAST_MAKE_EVENT_LOSSES").is_some() {
        Box::pin(make()).await;
    }
    let ((sample, known), mut fleet) = (kept(SAMPLE), Fleet::prepare(Plan::new(1, 1)));
    symlink(sample.path().join("data"), fleet.dir().join("old")).expect("a link");
    migrate(&mut fleet, "old").await;
    let line = format!("GET /v1/events?after={}", known["cursor"].as_str().expect("a cursor"));
    for (tenant, status) in [("quiet", "200"), ("behind", "410")] {
        says(Clerk::of(&fleet, tenant).send(&line, "k", Value::Null).await, status);
    }
}
