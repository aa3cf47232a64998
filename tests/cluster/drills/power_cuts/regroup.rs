//! `holdfast regroup` is killed at each write, and meets a full disk.
//!
//! A repeat discards the new log and pages unread, so their writes count only with
//! `HOLDFAST_CLUSTER_ROUNDS=2`.

use std::collections::BTreeSet;
use std::fs;

use holdfast_server::storage::read_only::RETIRED_FILE;
use serde_json::json;

use super::trace::FileCall;
use super::{has_strace, last_calls, survives, under_strace};
use crate::backup::{exits, is_refused, serve};
use crate::drills::disk::SmallDisk;
use crate::harness::{Fleet, Plan, finish, rounds};
use crate::sales::sell;
use crate::skip::skip;

/// `strace` counts each of these on its own. Some machines lack those with `?`.
const WRITES: [&str; 4] = ["?mkdir,mkdirat", "write", "pwrite64", "?rename,?renameat,renameat2"];

async fn sell_and_stop(fleet: &mut Fleet) {
    fleet.unite().await;
    fleet.put_units("mug", 10).await;
    sell(fleet, "mug", json!({"quantity": 3})).await;
    fleet.kill_all(&[1, 2]);
}

/// Checks whether a node starts on its directory.
async fn assert_starts(fleet: &mut Fleet, node: usize, starts: bool) {
    if starts {
        fleet.start_node(node);
        fleet.wait_up(node).await;
        fleet.kill(node);
    } else {
        let (status, output) = fleet.start_refused(node).await;
        assert!(!status.success(), "{output}");
    }
}

#[tokio::test]
async fn killed_regroup_never_leaves_two_clusters_and_its_repeat_finishes() {
    if !has_strace() {
        return;
    }
    let mut fleet = Fleet::prepare(Plan::new(2, 1).calm().spares(1));
    sell_and_stop(&mut fleet).await;
    let root = fleet.dir().canonicalize().expect("a directory");
    let line =
        format!("regroup {0}/n1/data {0}/n2/data --shards 1 --to {0}/new --yes", root.display());
    survives(&fleet, &line, &["identity", "resume.csv", "books.csv"]);
    let written = last_calls(&fleet).into_iter().filter_map(|call| {
        let (FileCall::Create(path) | FileCall::Write(path)) = call else { return None };
        let is_inner = path.strip_prefix(root.join("new")).is_ok_and(|it| it.iter().count() > 1);
        let counts = path.starts_with(&root) && (!is_inner || rounds(1) > 1);
        counts.then(|| format!("--trace-path={}", path.display()))
    });
    let (paths, new) = (BTreeSet::from_iter(written), root.join("new"));
    let markers = [1, 2].map(|node| fleet.data_dir(node).join(RETIRED_FILE));
    fleet.set_on(3, "node.data_dir", new.display());
    let mut states = BTreeSet::new();
    for calls in WRITES {
        for nth in 1..u16::MAX {
            markers.iter().for_each(|file| fs::remove_file(file).expect("it was retired"));
            fs::remove_dir_all(&new).expect("it was written");
            fs::remove_file(root.join("new.resume.csv")).expect("it was written");
            let flags =
                format!("-f -o trace --trace={calls} --inject={calls}:signal=KILL:when={nth}");
            let flags = flags.split(' ').map(str::to_owned).chain(paths.clone());
            let run = finish(&mut under_strace(&fleet, flags.collect(), &line));
            if run.code.is_some() {
                assert!(run.code == Some(0) && nth > 1, "{calls} {nth}: {}", run.output());
                println!("{calls}: {} kills", nth - 1);
                break;
            }
            let starts =
                [!markers[0].exists(), !markers[1].exists(), new.join("identity").exists()];
            assert!(!starts[2] || starts[..2] == [false; 2], "{calls} {nth}: {starts:?}");
            // A node on a directory without data would start empty.
            let is_new_state = new.join("log").exists() && states.insert(starts);
            for (node, starts) in fleet.ids().zip(starts).filter(|_| is_new_state) {
                assert_starts(&mut fleet, node, starts).await;
            }
            if starts[2] {
                is_refused(&fleet, &line, 2, &["that run has finished"]);
            } else {
                exits(&fleet, &line, 0);
            }
            assert!(new.join("identity").exists() && markers.iter().all(|it| it.exists()));
            if is_new_state {
                serve(&mut fleet, 3, "new").await;
                assert_eq!(fleet.audit("mug").await.number_of("sold"), 3, "{calls} {nth}");
                fleet.kill(3);
            }
        }
    }
    assert_eq!(states.len(), 4, "{states:?}");
}

#[tokio::test]
async fn regroup_on_a_full_disk_is_refused_and_the_old_cluster_sells_on() {
    let mut fleet = Fleet::prepare(Plan::new(2, 1).calm());
    let disks = [("small", 1), ("n2", 32)]
        .map(|(dir, size)| SmallDisk::mount(&fleet.dir().join(dir), size));
    let [Some(_target), Some(source)] = disks else { return skip("the right to mount a tmpfs") };
    sell_and_stop(&mut fleet).await;
    source.fill(0);
    // In the second case, node 1 is retired before the marker of node 2 fails.
    for (to, cause) in [("small/new", "small/new"), ("new", "n2/data cannot be marked")] {
        is_refused(
            &fleet,
            &format!("regroup n1/data n2/data --to {to} --yes"),
            2,
            &["No space left", cause],
        );
        assert!(!fleet.dir().join(to).exists());
    }
    source.free();
    fleet.ids().for_each(|node| fleet.start_node(node));
    fleet.wait_ready().await;
    sell(&fleet, "mug", json!({"quantity": 1})).await;
    fleet.kill_all(&[1, 2]);
    exits(&fleet, "regroup n1/data n2/data --to new --yes", 0);
    serve(&mut fleet, 1, "new").await;
    assert_eq!(fleet.audit("mug").await.number_of("sold"), 4);
}
