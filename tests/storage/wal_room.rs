//! The age of appends that waited for disk space, and the removal of unused segments.

#![cfg(not(feature = "sim"))]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use crate::wal_world::{UUID, dir, entry, position, small};
use holdfast_ledger::{LogIndex, ShardId};
use holdfast_server::runtime::{self, Rt};
use holdfast_server::storage::SimDisk;
use holdfast_server::storage::log::{NodeLog, ShardLog, SyncCallback};
use openraft_rt::AsyncRuntime;
use tokio::sync::oneshot;

fn create(disk: &SimDisk) -> NodeLog {
    NodeLog::create(disk.mount(), &dir(), UUID, small()).expect("a healthy disk")
}

/// Waits for a condition that another thread or task brings about.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = runtime::now() + Duration::from_secs(60);
    while !condition() {
        assert!(runtime::now() < deadline, "never came: {what}");
        runtime::yield_now().await;
    }
}

async fn append(log: &ShardLog, index: u64) {
    let (sender, synced) = oneshot::channel();
    let done: SyncCallback = Box::new(move |outcome| drop(sender.send(outcome)));
    log.append(vec![entry(1, index, &[7; 100])], done).expect("accepted");
    synced.await.expect("the callback runs").expect("durable");
}

/// Time spent waiting for space must not count towards `log.dead_ms`. Otherwise the node would stop
/// for a hung disk just when space returns.
#[test]
fn an_append_that_waited_for_room_is_as_old_as_the_room() {
    Rt::new(1).block_on(async {
        let disk = SimDisk::new();
        let node = create(&disk);
        let log = node.shard(ShardId(0));
        until("the spare", || node.health().spares == 1).await;
        disk.set_capacity(Some(disk.used_bytes()));
        // The first callback after the wait blocks the log's thread, so the test can inspect the
        // log.
        let is_full = Arc::new(AtomicBool::new(false));
        let (held, is_held) = mpsc::channel();
        let mut holders = Vec::new();
        let mut next = 0;
        while node.health().waits_for_room.is_none() {
            let (release, released) = mpsc::channel::<()>();
            holders.push(release);
            let (is_full, held) = (Arc::clone(&is_full), held.clone());
            let done: SyncCallback = Box::new(move |_| {
                if is_full.load(Ordering::Acquire) {
                    held.send(()).ok();
                    released.recv().ok();
                }
            });
            log.append(vec![entry(1, next, &[7; 100])], done).expect("accepted");
            next += 1;
            until("an answer, or a full disk", || {
                let health = node.health();
                health.oldest_unsynced.is_none() || health.waits_for_room.is_some()
            })
            .await;
        }
        is_full.store(true, Ordering::Release);
        let (sender, mut behind) = oneshot::channel();
        let done: SyncCallback = Box::new(move |outcome| drop(sender.send(outcome)));
        log.append(vec![entry(1, next, b"behind it")], done).expect("accepted");
        until("a long wait", || {
            node.health().oldest_unsynced.is_some_and(|age| age > Duration::from_millis(300))
        })
        .await;

        let room_at = runtime::now();
        disk.set_capacity(None);
        until("room", || is_held.try_recv().is_ok()).await;
        let health = node.health();
        assert_eq!(health.waits_for_room, None);
        let age = health.oldest_unsynced.expect("one is still behind it");
        assert!(age <= runtime::now() - room_at, "{age:?} of which it waited for room");
        assert!(behind.try_recv().is_err(), "not acknowledged yet");
        drop(holders);
        behind.await.expect("the callback runs").expect("durable");
        node.close().await.expect("healthy");
    });
}

/// An idle shard whose long tail was truncated must not keep that tail's segments, or later ones.
#[test]
fn a_segment_is_not_kept_for_entries_that_were_truncated() {
    let open = |disk: &SimDisk| NodeLog::open(disk.mount(), &dir(), UUID, small()).expect("whole");
    for is_opened_anew in [false, true] {
        Rt::new(1).block_on(async {
            let disk = SimDisk::new();
            let mut node = create(&disk);
            let (busy, quiet) = (node.shard(ShardId(0)), node.shard(ShardId(1)));
            for index in 0..5 {
                append(&quiet, index).await;
            }
            for index in 0..100 {
                append(&busy, index).await;
            }
            quiet.truncate_after(Some(LogIndex(1))).await.expect("durable");
            append(&quiet, 2).await;
            busy.purge(position(1, 99)).await.expect("durable");
            assert!(node.health().segments > 5, "the quiet shard still needs the first");
            if is_opened_anew {
                node.close().await.expect("healthy");
                node = open(&disk);
            }
            node.shard(ShardId(1)).purge(position(1, 2)).await.expect("durable");
            until("removal", || node.health().segments == 1).await;
            node.close().await.expect("healthy");

            // The remaining segment refers to truncated entries that no segment holds.
            let node = open(&disk);
            let quiet = node.shard(ShardId(1));
            assert_eq!(quiet.state().last, Some(position(1, 2)));
            append(&quiet, 3).await;
            node.close().await.expect("healthy");
        });
    }
}
