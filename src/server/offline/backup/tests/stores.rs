//! Encrypted files, and a bucket in memory. `tests/offsite` uses a real server and `age` itself.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use age::secrecy::ExposeSecret;
use bytes::Bytes;
use parking_lot::Mutex;

use super::*;

#[derive(Debug, Default)]
struct MemoryBucket {
    objects: Mutex<BTreeMap<PathBuf, Bytes>>,
    reads: Mutex<usize>,
    refuses_lists: Mutex<bool>,
}

impl RemoteFiles for MemoryBucket {
    fn list(&self, _: &Path, _: usize) -> Result<Vec<String>, FileFault> {
        if *self.refuses_lists.lock() {
            return Err(FileFault::Io("refused".to_owned()));
        }
        let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
        Ok(self.objects.lock().keys().filter_map(name).collect())
    }

    fn read(&self, path: &Path, range: Range<u64>) -> Result<(Bytes, u64), FileFault> {
        *self.reads.lock() += 1;
        let all = self.objects.lock().get(path).cloned().ok_or(FileFault::Absent)?;
        Ok((all.slice(range.start as usize..all.len().min(range.end as usize)), all.len() as u64))
    }

    fn create(
        &self,
        path: &Path,
        _: u64,
        content: ObjectContent<'_>,
    ) -> Result<Option<u64>, FileFault> {
        let (mut objects, mut bytes) = (self.objects.lock(), Vec::new());
        content(&mut bytes)?;
        let size = (!objects.contains_key(path)).then_some(bytes.len() as u64);
        objects.entry(path.to_path_buf()).or_insert(bytes.into());
        Ok(size)
    }

    fn delete(&self, path: &Path) -> Result<(), FileFault> {
        self.objects.lock().remove(path).map(drop).ok_or(FileFault::Absent)
    }
}

fn bucket() -> (Arc<MemoryBucket>, BackupStore) {
    let bucket = Arc::new(MemoryBucket::default());
    (
        bucket.clone(),
        BackupStore { bucket: Some(bucket), ..BackupStore::local(Path::new("s3://b/x")) },
    )
}

/// Returns a store with a new public key, and the same with its private key.
#[expect(deprecated, reason = "a classic key is quicker")]
fn with_keys(store: &BackupStore) -> [BackupStore; 2] {
    let (key, mut private) = (age::x25519::Identity::generate(), BackupKeys::default());
    private.add_identities(key.to_string().expose_secret()).expect("a key");
    let public = BackupKeys::encrypting_to(vec![key.to_public().to_string().parse().unwrap()]);
    [public.expect("one key"), private].map(|keys| BackupStore { keys, ..store.clone() })
}

fn open(store: &BackupStore) -> BackupWriter {
    BackupWriter::open(store, FOLLOW).expect("one cluster's files")
}

fn cut(frames: impl IntoIterator<Item = BackupFrame>) -> Vec<CutFile> {
    let mut cutter = FileCutter::default();
    frames.into_iter().filter_map(|it| cutter.push(&it, FOLLOW, spool_file).unwrap()).collect()
}

/// Stores a base of one second, and the logs up to another.
fn follow(store: &BackupStore, from: u64, to: u64) -> Vec<PathBuf> {
    let (mut writer, frames) = (open(store), base(from, state_at(from)).into_iter());
    cut(frames.chain(log(from + 1..=to))).iter().map(|it| writer.add(it).unwrap().path).collect()
}

fn newest(store: &BackupStore) -> Result<BackupState, BackupFileError> {
    let files = BackupDirectory::list(store, WantedLogs::Newest)?;
    BackupState::read(&files, ReplayOptions::default(), OfflineVolumes::bound_for(None), &|_, _| ())
}

#[test]
fn public_key_continues_and_prunes_what_only_the_private_key_reads() {
    let dir = tempfile::tempdir().expect("a directory");
    for plain in [BackupStore::local(dir.path()), bucket().1] {
        let ([public, private], [other, wrong]) = (with_keys(&plain), with_keys(&plain));
        follow(&public, 0, 9);
        assert_eq!(open(&public).resume_point(), Some(&state_at(9).map(LogIndex)[..]));
        assert_eq!(open(&other).resume_point(), None, "a new key begins with a base");
        BackupWriter::open(&plain, FOLLOW).expect_err("the key was forgotten");
        follow(&public, 6, 6);
        let files = BackupDirectory::list(&public, WantedLogs::ExpiredAt(at_second(8)));
        assert_eq!(files.expect("listed").delete_older(at_second(8)), Ok(3));
        assert_eq!(second_of(newest(&private)), 9);
        assert!(matches!(newest(&public).expect_err("no key").fault, FileFault::NoKey(_)));
        let fault = newest(&wrong).expect_err("another key").fault;
        assert!(!fault.is_damage() && fault.to_string().contains("to age1"), "{fault}");
    }
}

#[test]
fn every_change_of_an_encrypted_log_is_found_and_a_cut_even_without_the_key() {
    let (bucket, plain) = bucket();
    let [public, private] = with_keys(&plain);
    let log = follow(&public, 0, 3).remove(1);
    let whole = bucket.objects.lock()[&log].clone();
    for at in (0..whole.len()).step_by(whole.len() / 24).chain([whole.len() - 1]) {
        let mut flipped = whole.to_vec();
        flipped[at] ^= 0x40;
        for (damaged, reader) in [(flipped.into(), &private), (whole.slice(..at), &public)] {
            bucket.objects.lock().insert(log.clone(), damaged);
            let faults =
                BackupDirectory::list(reader, WantedLogs::AllChecked).unwrap().check(&|_| ());
            assert_eq!(Vec::from_iter(faults.iter().map(|it| &it.path)), [&log], "byte {at}");
            assert_eq!(newest(&private).expect_err("damaged").path, log, "byte {at}");
        }
    }
}

#[test]
fn newest_state_of_a_bucket_needs_few_of_the_older_logs() {
    let (bucket, store) = bucket();
    let files = follow(&store, 0, 57);
    let old = bucket.objects.lock()[&files[1]].clone();
    let name = |ms| store.path.join(listing::file_name(UnixMs(at_second(1).0 + ms), false, false));
    bucket.objects.lock().extend((0..500).map(|ms| (name(ms), old.clone())));
    follow(&store, 4, 4);
    *bucket.reads.lock() = 0;
    assert_eq!(second_of(newest(&store)), 57);
    assert!(*bucket.reads.lock() < 100);
}

#[test]
fn two_jobs_share_a_prefix_unless_their_clusters_differ() {
    let (bucket, store) = bucket();
    let (mut twin, mut stranger) = (open(&store), open(&store));
    follow(&store, 0, 6);
    for file in cut(base(0, state_at(0)).into_iter().chain(log(1..=9))) {
        twin.add(&file).expect("another name");
    }
    let mut foreign = base(5, state_at(5));
    foreign[0] = BackupFrame::Head(BackupHead { cluster_id: [0xEE; 16], ..head(None) });
    stranger.add(&cut(foreign)[0]).expect_err("another cluster");
    assert_eq!(bucket.objects.lock().len(), 7);
    assert_eq!(second_of(newest(&store)), 9);
}

/// `--keep` trusted an encrypted base by its label and size, and deleted the only whole one.
#[test]
fn encrypted_base_replaces_others_only_if_one_that_stays_matches_its_checksum() {
    let dir = tempfile::tempdir().expect("a directory");
    let [public, _] = with_keys(&BackupStore::local(dir.path()));
    let files = || BackupDirectory::list(&public, WantedLogs::All).expect("listed");
    let [_, newer] = [0, 2].map(|second| follow(&public, second, second).remove(0));
    let (whole, since) = (std::fs::read(&newer).expect("a base"), at_second(3));
    let mut flipped = whole.clone();
    flipped[whole.len() - 40] ^= 1;
    std::fs::write(&newer, flipped).expect("written");
    assert_eq!(files().damaged_bases(), [files().delete_older(since).expect_err("damaged")]);
    assert_eq!(files().make_room(since), Ok(0));

    std::fs::write(&newer, whole).expect("written");
    std::fs::remove_file(checksum::path_of(&newer).unwrap()).expect("a checksum");
    assert_eq!(files().check(&|_| ()), []);
    assert_eq!(files().delete_older(since), Err(FileFault::NoChecksum.at(&newer)));
    follow(&public, 4, 4);
    assert_eq!(files().delete_older(since), Ok(1));
    assert_eq!(public.names().unwrap().len(), 3, "two bases and one checksum");
}

#[test]
fn repeated_step_stores_no_second_base() {
    let (bucket, plain) = bucket();
    let [public, _] = with_keys(&plain);
    let (mut writer, file) = (open(&public), cut(base(0, state_at(0))).remove(0));
    for refuses in [true, true, false] {
        *bucket.refuses_lists.lock() = refuses;
        assert_eq!(writer.add(&file).is_err(), refuses);
    }
    let [base, _] = &public.names().unwrap()[..] else { panic!("a base and its checksum") };
    assert_eq!(checksum::check(&public, &public.path.join(base), &|_| ()), Ok(true));
}
