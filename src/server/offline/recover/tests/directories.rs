//! Recoveries of real directories, each of one shard.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::{
    Answer, Batch, Command, ItemName, LeaderId, Ledger, LogIndex, Mode, NodeId, Place, SetMode,
    ShardId, UnixMs,
};

use super::settings;
use crate::clock::WallClock;
use crate::node::files;
use crate::offline::recover::pause::apply_command;
use crate::offline::recover::retirement::retire;
use crate::offline::recover::{ClusterRecovery, RecoverOverrides, RetiredDirectory, write_new};
use crate::raft::fixtures::{define, run};
use crate::routing::{MemberSpec, uuid_hex};
use crate::storage::read_only::RETIRED_FILE;
use crate::storage::{Identity, LogEntry, LogOptions, LogPosition, NodeLog, RealDisk};

const SHARD: ShardId = ShardId(0);
/// A single-node cluster's directory is always a majority.
const OVERRIDES: RecoverOverrides = RecoverOverrides { again: false, despite_majority: true };

/// Writes a node's directory with a checkpoint at `last` and an empty log.
async fn write_node(dir: &Path, node: u8, last: u64) {
    let mut ledgers = vec![Ledger::new(SHARD, settings(1))];
    // The entry that names the only member comes last.
    while ledgers[0].applied().0 + 1 < last {
        apply_command(&mut ledgers, SHARD, Command::Advance);
    }
    write_ledger(dir, node, ledgers).await;
}

async fn write_ledger(dir: &Path, node: u8, ledgers: Vec<Ledger>) {
    let identity = Identity {
        rule: Default::default(),
        cluster_id: [7; 16],
        node: NodeId(node.into()),
        log_uuid: [node; 16],
        settings: settings(1),
        region: String::new(),
        created_at: UnixMs(0),
    };
    let log_uuid = uuid_hex(&identity.log_uuid);
    let spec = MemberSpec { node: identity.node, log_uuid, ..MemberSpec::default() };
    Box::pin(write_new(dir, &identity, &spec, ledgers, 1)).await.expect("the directory is written");
    identity.create(&RealDisk, dir).expect("the identity is written");
}

fn position(index: u64) -> LogPosition {
    LogPosition { leader: LeaderId { term: 1, node: NodeId(1) }, index: LogIndex(index) }
}

/// Replaces a node's log with blank entries at these indexes.
async fn replace_log(dir: &Path, node: u8, entries: std::ops::RangeInclusive<u64>) {
    let at = dir.join("log");
    std::fs::remove_dir_all(&at).expect("it has a log");
    let options =
        LogOptions { segment_bytes: 256 << 10, payload_bytes_max: 64 << 10, ..Default::default() };
    let log = NodeLog::create(Arc::new(RealDisk), &at, [node; 16], options).expect("a new log");
    let payload = Bytes::from_static(&[0]);
    let entry = |index| LogEntry { position: position(index), payload: payload.clone() };
    let (done, durable) = tokio::sync::oneshot::channel();
    let done = Box::new(move |result| drop(done.send(result)));
    let entries = entries.map(entry).collect();
    log.shard(SHARD).append_when_room(entries, done).await.expect("they are taken");
    durable.await.expect("the log answers").expect("they are durable");
    log.close().await.expect("it closes");
}

/// If the old disks are read-only, each failed attempt must not leave another cluster behind.
#[test]
fn no_new_cluster_is_made_before_the_old_directories_are_marked() {
    let files = tempfile::tempdir().expect("a directory");
    let (old, new) = (files.path().join("old"), files.path().join("new"));
    run(async {
        write_node(&old, 1, 10).await;
        let read = || ClusterRecovery::read(std::slice::from_ref(&old), files.path(), false);
        // A directory of that name makes writing the marker fail.
        std::fs::create_dir(old.join(RETIRED_FILE)).expect("made");
        let refused = read().expect("it reads").write(&new, &WallClock::system(), OVERRIDES).await;
        let message = refused.expect_err("it cannot be marked").to_string();
        assert!(message.contains("cannot be marked"), "{message}");
        let names = std::fs::read_dir(files.path()).expect("listed");
        let names: Vec<_> = names.map(|entry| entry.expect("listed").file_name()).collect();
        assert!(!names.iter().any(|name| name.to_string_lossy().starts_with("new")), "{names:?}");

        std::fs::remove_dir(old.join(RETIRED_FILE)).expect("removed");
        let made = read().expect("it reads").write(&new, &WallClock::system(), OVERRIDES).await;
        made.expect("it is made");
        assert!(new.exists() && old.join(RETIRED_FILE).is_file());
    });
}

/// A second cluster would sell the same stock again.
#[test]
fn directory_that_was_given_up_makes_no_second_cluster() {
    let files = tempfile::tempdir().expect("a directory");
    let at = |name: &str| files.path().join(name);
    let (old, new, other) = (at("old"), at("new"), at("other"));
    run(async {
        write_node(&old, 1, 10).await;
        let recover = async |to: &Path, again: bool| {
            let overrides = RecoverOverrides { again, ..OVERRIDES };
            let recovery = ClusterRecovery::read(std::slice::from_ref(&old), files.path(), false);
            recovery.expect("it reads").write(to, &WallClock::system(), overrides).await
        };
        let made = recover(&new, false).await.expect("the first one");
        let given_up = RetiredDirectory::read(&old).expect("it is marked");
        assert_eq!(given_up.cluster_id.as_ref(), Some(&made.cluster_id));
        assert_eq!((given_up.to.as_ref(), given_up.made), (Some(&new), true));
        for to in [&other, &new] {
            let refused = recover(to, false).await.expect_err("a second one").to_string();
            for part in [&made.cluster_id, &new.display().to_string(), "--again"] {
                assert!(refused.contains(part), "{part}: {refused}");
            }
            assert!(!other.exists());
        }
        // Moving the new directory does not allow a second recovery.
        std::fs::rename(&new, at("moved")).expect("moved");
        recover(&new, false).await.expect_err("the same command once more");
        let again = recover(&other, true).await.expect("the operator says that it is gone");
        assert_ne!(again.cluster_id, made.cluster_id);
        assert_eq!(RetiredDirectory::read(&old).expect("marked").to, Some(other));
    });
}

#[test]
fn recovery_that_was_interrupted_is_done_by_the_same_command_and_by_no_other() {
    let files = tempfile::tempdir().expect("a directory");
    let (old, new) = (files.path().join("old"), files.path().join("new"));
    run(async {
        write_node(&old, 1, 10).await;
        let read = || ClusterRecovery::read(std::slice::from_ref(&old), files.path(), false);
        // Simulate an interruption between the markers and the new directory.
        retire(&read().expect("it reads").old.sources, "c1", &new).expect("marked");
        let recovery = read().expect("it reads again");
        assert!(!recovery.left().voters.is_majority, "no node starts there any more");
        let elsewhere = files.path().join("elsewhere");
        let refused = recovery.write(&elsewhere, &WallClock::system(), OVERRIDES).await;
        let message = refused.expect_err("another place").to_string();
        assert!(message.contains(&format!("--to {}", new.display())), "{message}");
        let recovery = read().expect("it reads again");
        let made = recovery.write(&new, &WallClock::system(), OVERRIDES).await;
        assert!(new.exists(), "{made:?}");
    });
}

/// With two of three directories, restarting those nodes loses nothing.
#[test]
fn majority_that_is_here_is_to_be_started_and_not_recovered() {
    let files = tempfile::tempdir().expect("a directory");
    let dirs = [1, 2].map(|node: u8| files.path().join(node.to_string()));
    let spec = |node: u8| MemberSpec {
        node: NodeId(node.into()),
        log_uuid: uuid_hex(&[node; 16]),
        ..MemberSpec::default()
    };
    run(async {
        for (dir, node) in dirs.iter().zip(1..) {
            write_node(dir, node, 10).await;
            files::MEMBERS.write(&RealDisk, dir, &[1, 2, 3].map(spec).into()).expect("written");
        }
        let read =
            |dirs: &[PathBuf]| ClusterRecovery::read(dirs, files.path(), true).expect("it reads");
        assert!(!read(&dirs[..1]).left().voters.is_majority);
        let both = read(&dirs);
        let voters = &both.left().voters;
        assert_eq!((voters.sound.len(), voters.all.len(), voters.is_majority), (2, 3, true));
        let new = files.path().join("new");
        let refused = both.write(&new, &WallClock::system(), RecoverOverrides::default()).await;
        let message = refused.expect_err("nothing is lost").to_string();
        assert!(message.contains("start these nodes") && !new.exists(), "{message}");
        assert_eq!(RetiredDirectory::read(&dirs[0]), None);
    });
}

/// Buyers still have the ids of holds that were lost with the end of the log, or with the cluster
/// of an earlier recovery.
#[test]
fn hold_of_the_new_cluster_never_has_the_id_of_a_lost_one() {
    const MINUTE_MS: i64 = 60_000;
    let files = tempfile::tempdir().expect("a directory");
    let old = files.path().join("old");
    let name = ItemName { tenant: "t".to_owned(), item: "i".to_owned() };
    let place = |ledgers: &mut [Ledger]| {
        let place = Place {
            name: name.clone(),
            region: None,
            buyer: Some("b".to_owned()),
            key: "k".to_owned(),
            quantity: 1,
            ..Place::default()
        };
        match apply_command(ledgers, SHARD, Command::Place(place)) {
            Some(Answer::Placed(placed)) => placed.id,
            answer => panic!("expected a hold, got {answer:?}"),
        }
    };
    let begun = || {
        let mut ledger = Ledger::new(SHARD, settings(1));
        let commands = vec![define(name.clone(), 10)];
        ledger.apply_entry(LogIndex(1), &Batch { stamp: WallClock::system().now(), commands });
        vec![ledger]
    };
    let mut ids = vec![place(&mut begun())];
    run(async {
        write_ledger(&old, 1, begun()).await;
        // Two clocks are ahead of the data, and two behind it.
        for offset_ms in [MINUTE_MS, 2 * MINUTE_MS, -2 * MINUTE_MS, -MINUTE_MS] {
            let new = files.path().join(offset_ms.to_string());
            let wall = WallClock::with_offset(Arc::new(offset_ms.into()));
            let read = |dir: &Path| ClusterRecovery::read(&[dir.to_owned()], files.path(), false);
            let overrides = RecoverOverrides { again: true, ..OVERRIDES };
            read(&old).expect("it reads").write(&new, &wall, overrides).await.expect("it is made");
            let mut ledgers = read(&new).expect("it reads").ledgers;
            let resume = SetMode { name: name.clone(), mode: Mode::Open };
            apply_command(&mut ledgers, SHARD, Command::SetMode(resume));
            let id = place(&mut ledgers);
            assert!(!ids.contains(&id), "with a clock {offset_ms} ms ahead");
            ids.push(id);
        }
    });
}

/// A directory whose damaged log ends early may still have the newest checkpoint.
#[test]
fn database_that_goes_further_than_every_log_is_taken() {
    let files = tempfile::tempdir().expect("a directory");
    let (x, y) = (files.path().join("x"), files.path().join("y"));
    run(async {
        write_node(&x, 2, 50).await;
        replace_log(&x, 2, 0..=34).await;
        write_node(&y, 1, 40).await;
        let recovery =
            ClusterRecovery::read(&[y, x.clone()], files.path(), true).expect("it reads");
        let shard = &recovery.left().shards[0];
        assert_eq!((shard.last, &shard.from), (50, &x.display().to_string()), "{shard:?}");
    });
}

/// Reading past a missing segment would silently skip its entries.
#[test]
fn entries_behind_a_missing_segment_are_not_applied() {
    let files = tempfile::tempdir().expect("a directory");
    let dir = files.path().join("x");
    run(async {
        write_node(&dir, 1, 10).await;
        replace_log(&dir, 1, 15..=20).await;
        let read =
            |damaged| ClusterRecovery::read(std::slice::from_ref(&dir), files.path(), damaged);
        let message = read(false).expect_err("a hole is no end").to_string();
        assert!(message.contains("no entry 11"), "{message}");
        let recovery = read(true).expect("what is before the hole is taken");
        assert_eq!(recovery.left().shards[0].last, 10);
    });
}
