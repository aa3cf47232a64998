//! Files that are written, damaged, deleted and replayed.

mod stores;

use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::{Ledger, LogIndex, NodeId, SchemaVersion, Settings, ShardId, Turn, UnixMs};
use tempfile::TempDir;

use super::*;
use crate::backup::{BackupFrame, BackupHead, BackupMark, ShardEnd};
use crate::offline::volumes::OfflineVolumes;
use crate::raft::fixtures::{self, CLUSTER, log_entry};
use crate::raft::replay;

/// The last index of each of two shards.
type Indexes = [u64; 2];
/// Three marks make a log file.
const FOLLOW: BackupJob = BackupJob::Follow(Duration::from_secs(3));

fn settings() -> Settings {
    Settings { shards: 2, ..fixtures::settings() }
}

fn ledger_at(shard: usize, index: u64) -> Ledger {
    let mut ledger = Ledger::new(ShardId(shard as u16), settings());
    replay(&mut ledger, (1..=index).map(log_entry).collect()).expect("sample entries");
    ledger
}

fn end_at(shard: usize, index: u64) -> ShardEnd {
    ShardEnd { position: log_entry(index).position, digest: ledger_at(shard, index).digest() }
}

fn at_second(second: u64) -> UnixMs {
    UnixMs(1_800_000_000_000 + second * 1_000)
}

fn mark(second: u64, at: Indexes) -> BackupMark {
    BackupMark {
        from: Some(UnixMs(at_second(second).0 - 5)),
        to: at_second(second),
        unconfirmed: Vec::new(),
        schema: SchemaVersion::FIRST,
        // Tokens are required from second 9 on.
        access: AccessMark { revision: second, required: Some(second >= 9) },
        shards: vec![end_at(0, at[0]), end_at(1, at[1])],
        missing: Default::default(),
    }
}

fn head(after: Option<Indexes>) -> BackupHead {
    let after = after.map(|after| after.map(LogIndex).to_vec());
    let (node, members) = (NodeId(1), Vec::new());
    BackupHead {
        cluster_id: CLUSTER,
        settings: settings(),
        node,
        members,
        after,
        page_bytes: 0,
        rule: Default::default(),
    }
}

fn entries(after: Indexes, upto: Indexes) -> impl Iterator<Item = BackupFrame> {
    (0..2).filter(move |at| after[*at] < upto[*at]).map(move |at| {
        let entries = (after[at] + 1..=upto[at]).map(log_entry);
        let entries = entries.map(|entry| (entry.position, entry.payload)).collect();
        BackupFrame::Entries { shard: ShardId(at as u16), entries }
    })
}

/// Returns a base in which only shard 0 has a checkpoint.
fn base(second: u64, at: Indexes) -> Vec<BackupFrame> {
    let mut ledger = ledger_at(0, 1);
    ledger.begin_cut(Turn::A, true);
    let mut pages: Vec<_> = ledger.take_cut(usize::MAX);
    pages.sort();
    let pages = pages.into_iter().filter_map(|(key, page)| Some((key.0.into(), page?.into())));
    let pages: Vec<_> = pages.collect();
    let (shard, count) = (ShardId(0), pages.len() as u64);
    let checkpoint = BackupFrame::Checkpoint { shard, end: end_at(0, 1), pages: count };
    let opening = [BackupFrame::Head(head(None)), checkpoint, BackupFrame::Pages(pages)];
    let rest = entries([1, 0], at).chain([BackupFrame::End(mark(second, at))]);
    opening.into_iter().chain(rest).collect()
}

/// The state of the sample cluster at a second.
fn state_at(second: u64) -> Indexes {
    [second + 1, 2 * second + 1]
}

/// Returns the frames that a following stream sends in these seconds.
fn log(seconds: std::ops::RangeInclusive<u64>) -> impl Iterator<Item = BackupFrame> {
    seconds.flat_map(|second| {
        let mark = BackupFrame::Mark(mark(second, state_at(second)));
        entries(state_at(second - 1), state_at(second)).chain([mark])
    })
}

fn store(
    dir: &Path,
    job: BackupJob,
    frames: impl IntoIterator<Item = BackupFrame>,
) -> Vec<PathBuf> {
    let mut writer = BackupWriter::open(&BackupStore::local(dir), job).expect("a directory");
    let stored = frames.into_iter().filter_map(|frame| writer.push(&frame).expect("written"));
    let mut stored: Vec<_> = stored.collect();
    stored.extend(writer.finish().expect("written"));
    stored.into_iter().map(|file| file.path).collect()
}

/// Returns a base of second 0, and logs that end at the seconds 3, 6 and 9.
fn followed() -> (TempDir, Vec<PathBuf>) {
    let dir = tempfile::tempdir().expect("a directory");
    let files = store(dir.path(), FOLLOW, base(0, state_at(0)).into_iter().chain(log(1..=9)));
    assert_eq!(files.len(), 4);
    (dir, files)
}

fn listed(dir: &Path) -> BackupDirectory {
    BackupDirectory::read(dir).expect("one cluster's files")
}

fn read(
    dir: &Path,
    until: Option<u64>,
    accepts_damage: bool,
) -> Result<BackupState, BackupFileError> {
    let options = ReplayOptions { until: until.map(at_second), accepts_damage };
    BackupState::read(
        &BackupDirectory::read(dir)?,
        options,
        OfflineVolumes::bound_for(None),
        &|_, _| (),
    )
}

/// Returns the second of a state, after comparing both ledgers with the cluster's at that second.
fn second_of(state: Result<BackupState, BackupFileError>) -> u64 {
    let state = state.expect("a state");
    let second = (state.mark.to.0 - at_second(0).0) / 1_000;
    for (shard, (ledger, index)) in state.ledgers.iter().zip(state_at(second)).enumerate() {
        assert_eq!(ledger.digest(), ledger_at(shard, index).digest(), "shard {shard} at {second}");
    }
    second
}

fn faults(dir: &Path) -> Vec<BackupFileError> {
    let files = BackupDirectory::list(&BackupStore::local(dir), WantedLogs::AllChecked);
    files.expect("one cluster's files").check(&|_| ())
}

#[test]
fn every_mark_restores_and_knows_the_newest_access_mode() {
    let (dir, _) = followed();
    for second in 0..=9 {
        let state = read(dir.path(), Some(second), false);
        assert!(state.as_ref().is_ok_and(|state| state.access.is_required()), "{second}");
        assert_eq!(second_of(state), second);
    }
    assert_eq!(second_of(read(dir.path(), None, false)), 9);
    assert_eq!(faults(dir.path()), []);
    let early = ReplayOptions { until: Some(UnixMs(1)), accepts_damage: false };
    let error =
        BackupState::read(&listed(dir.path()), early, OfflineVolumes::bound_for(None), &|_, _| ())
            .expect_err("too early");
    assert!(error.to_string().contains("the oldest ends at 2027-01-15T08:00:00.000Z"), "{error}");
}

/// The base of another node is ahead of the log's mark in one shard, and behind it in the other.
#[test]
fn log_continues_a_base_that_lies_between_its_marks() {
    let (dir, files) = followed();
    let [first, second] = state_at(4);
    let newer = store(dir.path(), BackupJob::Base, base(4, [first + 1, second - 1]));
    std::fs::remove_file(&files[0]).expect("the old base");
    assert_eq!(read(dir.path(), None, false).expect("a state").base, newer[0]);
    assert_eq!(second_of(read(dir.path(), None, false)), 9);
    assert_eq!(second_of(read(dir.path(), Some(5), false)), 5);
    let alone = read(dir.path(), Some(4), false).expect("the base");
    assert_eq!(alone.mark.indexes(), [first + 1, second - 1].map(LogIndex));
    assert_eq!(faults(dir.path()), []);
}

#[test]
fn every_flipped_byte_and_every_cut_is_found_and_stops_all_shards_at_one_mark() {
    let (dir, files) = followed();
    for (file, before) in [(&files[0], None), (&files[2], Some(3))] {
        let whole = std::fs::read(file).expect("a file");
        for at in (0..whole.len()).step_by(23).chain(whole.len() - 4..whole.len()) {
            let mut flipped = whole.clone();
            flipped[at] ^= 0x40;
            for damaged in [&flipped[..], &whole[..at]] {
                std::fs::write(file, damaged).expect("written");
                let found: Vec<_> = faults(dir.path()).into_iter().map(|it| it.path).collect();
                assert_eq!(found, std::slice::from_ref(file), "byte {at}");
                assert_eq!(&read(dir.path(), None, false).expect_err("damaged").path, file);
                match (read(dir.path(), None, true), before) {
                    (Err(error), None) => assert_eq!(&error.path, file),
                    (state, Some(before)) => assert!((before..6).contains(&second_of(state))),
                    (Ok(_), None) => panic!("byte {at} of the only base"),
                }
            }
        }
        std::fs::write(file, whole).expect("written");
    }
}

#[test]
fn missing_log_is_found_and_never_skipped() {
    let (dir, files) = followed();
    std::fs::remove_file(&files[2]).expect("a log");
    let gap = FileFault::Gap.at(&files[3]);
    assert_eq!(faults(dir.path()), std::slice::from_ref(&gap));
    for until in [None, Some(5), Some(8)] {
        assert_eq!(read(dir.path(), until, false).expect_err("a gap"), gap);
        assert_eq!(second_of(read(dir.path(), until, true)), 3);
    }
    assert_eq!(second_of(read(dir.path(), Some(2), false)), 2);
    assert_eq!(listed(dir.path()).resume_point(), None, "only a base mends it");
}

#[test]
fn pause_of_the_following_job_is_no_fault() {
    let (dir, _) = followed();
    store(dir.path(), BackupJob::Base, base(20, state_at(20)));
    assert_eq!(listed(dir.path()).resume_point(), Some(state_at(20).map(LogIndex).to_vec()));
    let resumed = BackupFrame::Head(head(Some(state_at(20))));
    store(dir.path(), FOLLOW, [resumed].into_iter().chain(log(21..=22)));
    assert_eq!(faults(dir.path()), []);
    assert_eq!(listed(dir.path()).resume_point(), Some(state_at(22).map(LogIndex).to_vec()));
    for (until, second) in [(Some(15), 9), (Some(21), 21), (None, 22)] {
        assert_eq!(second_of(read(dir.path(), until, false)), second);
    }
}

#[test]
fn cut_base_is_not_passed_over_in_silence() {
    let (dir, _) = followed();
    let newer = store(dir.path(), BackupJob::Base, base(7, state_at(7))).remove(0);
    let whole = std::fs::read(&newer).expect("a base");
    std::fs::write(&newer, &whole[..whole.len() / 2]).expect("written");
    assert_eq!(read(dir.path(), None, false).expect_err("cut").path, newer);
    assert_eq!(second_of(read(dir.path(), None, true)), 9, "the older base has all logs");
    assert_eq!(second_of(read(dir.path(), Some(5), false)), 5);
}

/// A node that was cut off for an hour still sends a base.
#[test]
fn base_of_a_lagging_node_does_not_replace_a_more_advanced_one() {
    let dir = tempfile::tempdir().expect("a directory");
    store(dir.path(), BackupJob::Base, base(5, state_at(5)));
    store(dir.path(), BackupJob::Base, base(3_600, state_at(2)));
    assert_eq!(second_of(read(dir.path(), None, false)), 5);
}

#[test]
fn broken_stream_is_stored_up_to_its_last_mark() {
    let dir = tempfile::tempdir().expect("a directory");
    let unfinished = base(0, state_at(0)).into_iter().take(3);
    assert!(store(dir.path(), BackupJob::Base, unfinished).is_empty());
    let frames = base(0, state_at(0)).into_iter().chain(log(1..=4));
    let files = store(dir.path(), FOLLOW, frames.chain(entries(state_at(4), state_at(5))));
    assert_eq!((files.len(), faults(dir.path())), (3, Vec::new()));
    assert_eq!(second_of(read(dir.path(), None, false)), 4);
    assert_eq!(std::fs::read_dir(dir.path()).expect("a directory").count(), 3 + 2, "and two locks");
}

#[test]
fn entries_that_do_not_make_the_marks_digest_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut wrong = mark(1, state_at(1));
    wrong.shards[1].digest ^= 1;
    let rest = entries(state_at(0), state_at(1)).chain([BackupFrame::Mark(wrong)]);
    store(dir.path(), FOLLOW, base(0, state_at(0)).into_iter().chain(rest));
    let error = read(dir.path(), None, true).expect_err("the state is wrong").to_string();
    assert!(error.contains("shard 1 differs"), "{error}");
}

#[test]
fn directory_takes_one_cluster_and_one_job_of_each_kind() {
    let (dir, files) = followed();
    let mut writer =
        BackupWriter::open(&BackupStore::local(dir.path()), BackupJob::Base).expect("a directory");
    let second =
        BackupWriter::open(&BackupStore::local(dir.path()), BackupJob::Base).expect_err("locked");
    assert_eq!(second.fault, FileFault::Locked);
    assert!(BackupWriter::open(&BackupStore::local(dir.path()), FOLLOW).is_ok());
    let foreign = BackupFrame::Head(BackupHead { cluster_id: [8; 16], ..head(None) });
    let refused = writer.push(&foreign).expect_err("another cluster");
    assert!(matches!(refused.fault, FileFault::OtherCluster { .. }), "{refused}");
    let other = tempfile::tempdir().expect("a directory");
    let frames = [foreign].into_iter().chain(base(30, state_at(2)).into_iter().skip(1));
    let stray = store(other.path(), BackupJob::Base, frames).remove(0);
    std::fs::copy(stray, dir.path().join("nightly.base")).expect("copied");
    let mixed = read(dir.path(), None, true).expect_err("two clusters").to_string();
    assert!(
        mixed.contains("nightly.base")
            && mixed.contains(&*files[0].file_name().expect("a name").to_string_lossy()),
        "{mixed}"
    );
}

#[test]
fn other_files_are_ignored_or_named() {
    let (dir, files) = followed();
    for name in ["backup.log", "notes.txt", "._x.base", "old.base.gz"] {
        std::fs::write(dir.path().join(name), b"\x1f\x8b text").expect("written");
    }
    assert_eq!((listed(dir.path()).counts(), faults(dir.path())), ((1, 3), Vec::new()));
    let cause = |path: &Path| read(path, None, false).expect_err("no backup").to_string();
    assert!(cause(&dir.path().join("old.base.gz")).contains("unpack it first"));
    assert!(cause(&files[1]).contains("a log file needs a base"));
    assert_eq!(second_of(read(&files[0], None, false)), 0, "a base restores alone");
    std::fs::remove_file(&files[0]).expect("the base");
    assert!(cause(dir.path()).contains("unpack \"old.base.gz\""));
}

#[test]
fn compressed_file_at_the_end_is_not_passed_over_in_silence() {
    let (dir, files) = followed();
    let packed = files[3].with_extension("log.gz");
    std::fs::copy(&files[3], &packed).expect("copied");
    assert_eq!(faults(dir.path()), [], "beside its original it does no harm");
    std::fs::remove_file(&files[3]).expect("a log");
    let fault = FileFault::Renamed.at(&packed);
    assert_eq!(faults(dir.path()), std::slice::from_ref(&fault));
    assert_eq!(read(dir.path(), None, false).expect_err("a newer file"), fault);
    assert_eq!(second_of(read(dir.path(), None, true)), 6);
}

#[test]
fn deletion_keeps_every_mark_of_its_span_and_the_last_base() {
    for since in [0, 3, 4, 6, 8, 1_000_000] {
        let (dir, _) = followed();
        store(dir.path(), BackupJob::Base, base(4, state_at(4)));
        store(dir.path(), BackupJob::Base, base(7, state_at(7)));
        let deleted = listed(dir.path()).delete_older(at_second(since)).expect("deleted");
        let expected = [(7, 4), (4, 2), (0, 0)].into_iter().find(|(from, _)| since >= *from);
        assert_eq!(Some(deleted), expected.map(|(_, count)| count), "since {since}");
        assert_eq!(faults(dir.path()), []);
        for second in since.min(9)..=9 {
            assert_eq!(second_of(read(dir.path(), Some(second), false)), second);
        }
    }
}

#[test]
fn nothing_is_deleted_in_favour_of_a_damaged_base() {
    let (dir, _) = followed();
    let newer = store(dir.path(), BackupJob::Base, base(7, state_at(7))).remove(0);
    let mut bytes = std::fs::read(&newer).expect("a base");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&newer, bytes).expect("written");
    assert_eq!(listed(dir.path()).delete_older(at_second(8)).expect_err("damaged").path, newer);
    assert_eq!(listed(dir.path()).counts(), (2, 3));
}
