//! The only node loses its power before each sync of a volume and of the index.

use std::collections::BTreeSet;
use std::fs;

use super::trace::{self, FileCall};
use super::{disk, has_strace, last_calls};
use crate::drills::history::{flushed_index, trades};
use crate::harness::{Fleet, SOON, copy_dir};
use crate::history::{NINE_YEARS, OldShop, plan};

/// Starts the node on a copy of the directory `before`. With `-D`, it stays this process's child.
fn start_traced(fleet: &mut Fleet, flags: Vec<String>) {
    fs::remove_dir_all(fleet.data_dir(1)).expect("removed");
    copy_dir(&fleet.dir().join("before"), &fleet.data_dir(1));
    let strace = ["strace", "-D"].map(str::to_owned).to_vec();
    let mut usual = trace::arguments(&fleet.dir().join("trace"));
    usual.retain(|flag| flag != "--seccomp-bpf");
    fleet.start_node_under(1, &[strace, usual, flags].concat(), &[]);
}

#[tokio::test]
async fn filed_orders_survive_a_power_cut_before_each_sync() {
    if !has_strace() {
        return;
    }
    let Some(mut shop) = OldShop::start(plan(1)).await else { return };
    shop.sell(2).await;
    shop.fleet.kill(1);
    shop.clock.set(NINE_YEARS * 86_400);
    copy_dir(&shop.fleet.data_dir(1), &shop.fleet.dir().join("before"));
    let data = shop.fleet.data_dir(1).canonicalize().expect("a directory");
    let root = data.join("history");

    start_traced(&mut shop.fleet, Vec::new());
    let index = flushed_index(&shop.fleet, 1).await.canonicalize().expect("a directory");
    shop.fleet.stop_all().await;
    let calls = last_calls(&shop.fleet);
    disk::cut_power(&calls, &root);
    let volume = fs::read(shop.volumes(1).first().expect("a durable volume")).expect("a file");
    assert!(!volume.is_empty(), "the volume was not synced");

    // Later manifests repeat the steps of the first. Temporary names differ from run to run.
    let until_flush = calls.iter().take_while(|call| **call != FileCall::Create(index.join("v2")));
    let synced = Vec::from_iter(until_flush.filter_map(|call| {
        let FileCall::Sync(path) = call else { return None };
        let is_random = path.file_name()?.to_str()?.starts_with(".tmp");
        (path.starts_with(&root) && !is_random).then(|| format!("--trace-path={}", path.display()))
    }));
    // Only the volume's content is synced by `fdatasync`.
    let others = (1..synced.len()).map(|nth| ("fsync", nth));
    for (call, nth) in [("fdatasync", 1)].into_iter().chain(others) {
        println!("the power fails before {call} {nth}");
        let mut flags = Vec::from_iter(BTreeSet::from_iter(synced.iter().cloned()));
        flags.push(format!("--inject={call}:signal=KILL:when={nth}"));
        start_traced(&mut shop.fleet, flags);
        assert_eq!(shop.fleet.wait_exit(1, SOON).await.code(), None);
        // The disk happens to keep the index's directory, so the node meets a torn index.
        let mut calls = last_calls(&shop.fleet);
        calls.retain(|call| *call != FileCall::Create(index.clone()));
        disk::cut_power(&calls, &root.join("shard-0"));

        shop.fleet.start_node(1);
        shop.fleet.wait_ready().await;
        shop.orders.truncate(2);
        Box::pin(trades(&mut shop, 1, 0)).await;
        shop.wait_whole(1).await;
        assert_eq!(fs::read(&shop.volumes(1)[0]).expect("a file"), volume);
        shop.fleet.kill(1);
    }
}
