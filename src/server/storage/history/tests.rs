//! Tests of the files, the filter and both indexes.

use std::fs;
use std::path::Path;

use holdfast_ledger::shop::history::RecordPlace;
use holdfast_ledger::{Command, GiveUpVolume};

use super::fixtures::VolumeSource;
use super::index::MemoryIndex;
use super::lsm::{BlockCache, LsmIndex};
use super::upkeep::UpkeepProgress;
use super::*;
use crate::raft::fixtures::{SHARD, run};
use crate::storage::{RealDisk, SimDisk};

const FREE_BYTES_MIN: u64 = 10_000;

fn key(number: u16) -> Vec<u8> {
    [&[1][..], &number.to_be_bytes(), &[7; 20]].concat()
}

fn range(from: u16, until: u16) -> IndexRange {
    IndexRange { from: key(from), until: key(until) }
}

fn open(dir: &Path) -> io::Result<LsmIndex> {
    LsmIndex::open(dir, &BlockCache::default())
}

#[test]
fn both_indexes_are_ordered_sets_with_marks_and_a_flush_outlasts_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let names = [0, 1, 256].map(|number| VolumeName { number, hash: u128::MAX - 9 });
    let check = |index: &dyn HistoryIndex| {
        let keys = |from, until, limit| index.keys(&range(from, until), limit).expect("readable");
        assert_eq!(keys(0, 999, 999), Vec::from_iter((0..600).filter(|it| *it != 301).map(key)));
        assert_eq!(keys(300, 304, 9), [300, 302, 303].map(key));
        assert_eq!(keys(255, 999, 2), [255, 256].map(key));
        assert!([keys(5, 5, 9), keys(6, 5, 9), keys(600, 999, 9)].iter().all(Vec::is_empty));
        let mut marks = Vec::new();
        index.marks(&mut |name, keys, _| marks.push((name, keys.concat()))).expect("readable");
        assert_eq!(marks, [(names[1], vec![]), (names[2], vec![3, 0, 0, 0])]);
    };
    let lsm = Box::new(open(dir.path()).expect("an index"));
    for index in [Box::new(MemoryIndex::default()) as Box<dyn HistoryIndex>, lsm] {
        names.iter().for_each(|name| index.mark(*name, Some(&[3])));
        // So many flushes cause a compaction.
        for first in 0..6 {
            (first..600).step_by(6).rev().for_each(|it| index.set(&key(it), Some(&[])));
            index.flush().expect("writable");
        }
        index.set(&key(301), None);
        index.mark(names[0], None);
        index.mark(names[1], Some(&[]));
        check(&*index);
        index.flush().expect("writable");
        check(&*index);
        index.mark(names[0], Some(&[]));
    }
    let index = open(dir.path()).expect("an index");
    check(&index);
    index.set(&key(301), Some(&[]));
    assert_eq!(index.keys(&range(301, 302), 9).expect("readable"), [key(301)]);
}

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).expect("a directory").map(|it| it.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

fn flip(path: &Path, at: usize, mask: u8) {
    use std::os::unix::fs::FileExt;
    let byte = fs::read(path).expect("a file")[at] ^ mask;
    let file = fs::File::options().write(true).open(path).expect("a file");
    file.write_all_at(&[byte], at as u64).expect("writable");
}

#[test]
fn flipped_bit_in_an_index_never_hides_a_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let index = open(dir.path()).expect("an index");
    (0..300).for_each(|number| index.set(&key(number), Some(&[])));
    index.flush().expect("writable");
    drop(index);
    let read = || open(dir.path())?.keys(&range(0, 999), 999);
    let all = read().expect("undamaged");
    assert_eq!(
        (all.len(), files_in(dir.path()).len()),
        (300, 3),
        "a table and two of the manifest"
    );
    for path in files_in(dir.path()) {
        let (length, mut errors) = (fs::read(&path).expect("a file").len(), 0);
        // The end of a table lists its sections, and lies in no block.
        for at in (0..length).filter(|at| at % 41 == 0 || at + 450 > length) {
            for mask in [0x01, 0x80] {
                flip(&path, at, mask);
                match read() {
                    Ok(keys) => assert!(keys == all, "{path:?} at {at}: {} keys", keys.len()),
                    Err(_) => errors += 1,
                }
                flip(&path, at, mask);
            }
        }
        assert!(errors > 0 && read().is_ok(), "{path:?}");
    }
}

#[test]
fn filter_has_every_key_and_passes_few_others_when_it_is_full() {
    let fingerprint = |key: usize| xxhash_rust::xxh3::xxh3_64(&key.to_le_bytes()) as u32;
    let mut filter = KeyFilter::for_keys(0);
    while !filter.is_full() {
        filter.extend([fingerprint(filter.keys)]);
    }
    assert!((0..filter.keys).all(|key| filter.may_have(fingerprint(key))));
    let passed = (filter.keys..).take(10_000).filter(|key| filter.may_have(fingerprint(*key)));
    assert!(passed.count() < 200);
}

/// A ledger, and its history on one disk.
struct KeptHistory {
    source: VolumeSource,
    history: Arc<ShardHistory>,
}

fn start(disk: Arc<dyn Disk>, dir: &Path, source: &VolumeSource) -> Arc<ShardHistory> {
    let store = HistoryStore::start(disk, dir.to_owned(), FREE_BYTES_MIN);
    store.expect("its threads").shard(SHARD, &source.settings)
}

impl KeptHistory {
    fn new(disk: Arc<dyn Disk>, dir: &Path) -> KeptHistory {
        let source = VolumeSource::new();
        KeptHistory { history: start(disk, dir, &source), source }
    }

    fn simulated(disk: &SimDisk) -> KeptHistory {
        KeptHistory::new(disk.mount(), Path::new("/node"))
    }

    fn restart(&mut self, disk: Arc<dyn Disk>) {
        self.history = start(disk, &self.history.store.data_dir, &self.source);
    }

    fn excludes(&self, key: usize) -> bool {
        self.history.excludes(self.source.sought(key), self.source.ledger.history())
    }

    /// Returns the volume that the index has for a key, and the volumes that it does not cover.
    async fn scan(&self, key: usize) -> (Option<u32>, Vec<u32>) {
        let (listed, sought) = (self.source.ledger.history(), self.source.sought(key));
        let IndexScan { keys, coverage } =
            self.history.scan(listed.terms().range_of(sought), 9).await;
        let place = keys.first().and_then(|key| RecordPlace::of(key));
        let lacking = coverage.gaps.into_iter().chain(coverage.end..listed.end());
        (place.map(|place| place.row.volume), lacking.collect())
    }

    /// Asserts that neither the filter nor the index denies a listed key. Each volume has two.
    async fn check(&self) {
        for VolumeName { number, .. } in self.source.ledger.history().volumes_from(0) {
            let first = 2 * number as usize;
            assert!(!self.excludes(first) && !self.excludes(first + 1), "volume {number}");
            let (found, lacking) = self.scan(first).await;
            assert!(found == Some(number) || lacking.contains(&number), "volume {number}");
        }
    }

    /// Takes one step as an idle node would, and verifies these volumes.
    async fn step(&mut self, checks: &[VolumeName]) -> UpkeepProgress {
        let mut request = UpkeepRequest::of(self.source.ledger.history());
        (request.rescans, request.flushes, request.checks) = (true, true, checks.to_vec());
        let progress = self.history.keep_up(request).await;
        self.source.ledger.drop_saved_volumes(&progress.saved);
        self.check().await;
        progress
    }

    /// Takes steps until a new key needs no lookup, and the index covers every volume.
    async fn settle(&mut self) {
        self.check().await;
        while self.step(&[]).await.has_more {}
        assert!(self.step(&[]).await.is_settled, "{:?}", self.history.health());
        assert!(self.excludes(self.source.keys));
        assert_eq!(self.scan(self.source.keys).await, (None, Vec::new()));
    }

    async fn file(&mut self, volumes: usize) -> Vec<Volume> {
        let volumes = (0..volumes).map(|_| self.source.file(2)).collect();
        self.settle().await;
        volumes
    }
}

#[test]
fn no_filed_key_is_denied_through_growth_a_restart_and_rebuilds() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut node = KeptHistory::new(Arc::new(RealDisk), dir.path());
        node.file(18).await;
        // Stands for the keys of many more volumes.
        node.history.filter.write().extend(0..70_000);
        node.file(1).await;
        assert!(!node.history.filter.read().is_full());

        node.restart(Arc::new(RealDisk));
        assert!(!node.excludes(99), "there is no filter yet");
        assert!(node.step(&[]).await.is_settled, "the index is not rebuilt");

        let index = node.history.files.dir.join(format!("index-{}", IndexTerms::VERSION));
        fs::remove_dir_all(&index).expect("an index");
        node.file(1).await;
        assert_eq!(node.history.health().damages, 1);
        for damaged in [|it: &Path| files_in(&it.join("tables")), files_in] {
            node.restart(Arc::new(RealDisk));
            damaged(&index).iter().for_each(|file| flip(file, 9, 1));
            node.settle().await;
            assert_eq!(node.history.health().damages, 1);
        }
    });
}

#[test]
fn index_of_an_older_build_keeps_serving_and_covers_no_reason_until_it_has_all() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let mut node = KeptHistory::new(Arc::new(RealDisk), dir.path());
        node.file(18).await;
        if let Some(index) = &*node.history.index.read() {
            let (all, mut marks) = (IndexRange { from: vec![0], until: vec![1] }, Vec::new());
            let read = index.visit(&all, &mut |key, value| {
                marks.push((key.to_vec(), value[..value.len() - 1].to_vec()));
                true
            });
            marks.iter().for_each(|(key, value)| index.set(key, Some(value)));
            read.and_then(|()| index.flush()).expect("an index");
        }
        let reasons = IndexRange { from: vec![6], until: vec![7] };
        // A step adds 16 volumes, and a restart keeps them.
        for covered in [0, 18, 18] {
            node.restart(Arc::new(RealDisk));
            node.step(&[]).await;
            assert_eq!(node.scan(0).await, (Some(0), Vec::new()));
            assert_eq!(node.history.scan(reasons.clone(), 9).await.coverage.end, covered);
        }
    });
}

#[test]
fn filter_that_is_rebuilt_in_steps_denies_no_key_meanwhile() {
    run(async {
        let disk = SimDisk::new();
        let mut node = KeptHistory::simulated(&disk);
        node.file(66).await;
        node.restart(disk.mount());
        assert!(node.step(&[]).await.has_more && !node.excludes(999));
        assert!(node.step(&[]).await.has_more && node.excludes(999), "it precedes the index");
    });
}

#[test]
fn index_of_another_volume_with_the_same_number_is_rebuilt() {
    run(async {
        let mut node = KeptHistory::simulated(&SimDisk::new());
        node.source.file(3);
        node.settle().await;
        node.source = VolumeSource::new();
        let volume = node.source.file(2);
        node.step(&[]).await;
        assert_eq!(node.scan(2).await, (None, Vec::new()));
        assert_eq!(node.history.stored().await.expect("readable"), [volume.name()].into());
    });
}

#[test]
fn key_that_a_lookup_did_not_find_is_sought_again_once_it_can_have_been_filed() {
    let mut node = KeptHistory::simulated(&SimDisk::new());
    let first = node.source.file(2).name();
    assert!(node.excludes(2), "the only volume is in memory");
    node.source.ledger.drop_saved_volumes(&[first]);
    assert!(!node.excludes(2));
    node.history.note_absent(node.source.sought(2), node.source.ledger.now());
    assert!(node.excludes(2));
    node.source.file(2);
    assert!(!node.excludes(2));
}

#[test]
fn damaged_or_deleted_volume_is_never_read_and_is_missing_until_a_copy_arrives() {
    let damages: [fn(&SimDisk, &Path); 3] =
        [|disk, path| disk.flip(path, 30, 4), |disk, path| disk.cut(path, 30), SimDisk::lose];
    run(async {
        for damage in damages {
            for finder in ["read", "check", "start"] {
                let disk = SimDisk::new();
                let mut node = KeptHistory::simulated(&disk);
                let volume = node.file(3).await.remove(1);
                let name = volume.name();
                damage(&disk, &node.history.files.path(name));
                if finder == "read" {
                    assert_eq!(node.history.read(name).await, None);
                } else if finder == "start" {
                    node.restart(disk.mount());
                }
                assert!(
                    !node.step((finder == "check").then_some(name).as_slice()).await.is_settled
                );
                assert_eq!(node.history.health().missing, [name], "{finder}");
                node.history.receive(volume.clone()).await.expect("writable");
                node.settle().await;
                assert_eq!((node.history.read(name).await, disk.files().len()), (Some(volume), 3));
            }
        }
    });
}

/// The ledger dropped its good bytes because a file had their name.
#[test]
fn volume_that_a_replay_makes_again_replaces_its_damaged_file() {
    run(async {
        let disk = SimDisk::new();
        let mut node = KeptHistory::simulated(&disk);
        let volume = node.source.file(2);
        node.history.save(volume.clone()).await.expect("writable");
        disk.flip(&node.history.files.path(volume.name()), 30, 4);
        node.restart(disk.mount());
        node.settle().await;
        assert_eq!(node.history.read(volume.name()).await, Some(volume));
    });
}

#[test]
fn full_disk_keeps_a_volume_in_memory_and_still_deletes_those_off_the_list() {
    run(async {
        let disk = SimDisk::new();
        let mut node = KeptHistory::simulated(&disk);
        node.file(1).await;
        disk.set_capacity(Some(FREE_BYTES_MIN - 1));
        let [first, second] = [(); 2].map(|()| node.source.file(2));
        node.source.apply(vec![Command::GiveUpVolume(GiveUpVolume { shard: SHARD, volume: 0 })]);
        assert!(node.step(&[]).await.saved.is_empty() && disk.files().is_empty());
        let HistoryHealth { missing, damages, error, .. } = node.history.health();
        assert_eq!((missing.len(), damages, error.is_some()), (0, 0, true));
        assert!(node.excludes(99) && node.scan(0).await == (None, Vec::new()));

        node.history.save(first.clone()).await.expect("a checkpoint takes the reserve");
        disk.set_capacity(Some(disk.used_bytes()));
        node.history.save(second.clone()).await.expect_err("there is no room");
        assert_eq!(node.step(&[]).await.saved, [first.name()]);
        disk.set_capacity(None);
        node.settle().await;
        assert_eq!(node.history.read(second.name()).await, Some(second));
    });
}

#[test]
fn volume_that_has_left_memory_outlasts_any_power_cut() {
    run(async {
        for operations in 0.. {
            let disk = SimDisk::new();
            let mut node = KeptHistory::simulated(&disk);
            let volumes = [(); 2].map(|()| node.source.file(2).name());
            let check = |saved: &[VolumeName]| {
                for seed in 0..16 {
                    let after = disk.fork();
                    after.power_cut(seed);
                    let files = VolumeFiles::new(after.mount(), Path::new("/node"), SHARD);
                    for name in files.list().expect("readable").iter().chain(saved) {
                        assert!(files.read(*name).is_ok(), "{operations} operations, seed {seed}");
                    }
                }
            };
            disk.power_off_after(operations);
            let progress = node.step(&[]).await;
            check(&progress.saved);
            // The next process finds files whose names are not durable yet.
            disk.process_kill();
            node.restart(disk.mount());
            node.settle().await;
            check(&volumes);
            if progress.is_settled {
                return;
            }
        }
    });
}
