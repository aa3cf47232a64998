//! One shard's history on this node: the files of its volumes, and their index.
//!
//! The ledger's list says which volumes exist (`ledger/shop/history/`). The files never change, and
//! any member's copy is as good as another. The index and the filter are derived from them, and may
//! be lost at any time; each says which volumes it covers, so that no lookup is silently
//! incomplete.
//!
//! Nothing here can reach the ledger's state. A node with damaged history keeps voting and selling.

mod files;
mod filter;
#[cfg(all(test, not(feature = "sim")))]
mod fixtures;
mod index;
mod lsm;
#[cfg(all(test, not(feature = "sim")))]
mod tests;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_ledger::shop::history::{
    HistoryView, IndexRange, IndexTerms, KeyLevel, Sought, Volume, VolumeName,
};
use holdfast_ledger::{Settings, ShardId, UnixMs};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

pub(crate) use self::files::{HISTORY_DIR, VolumeFiles};
use self::filter::KeyFilter;
use self::index::HistoryIndex;
pub(crate) use self::index::{IndexCoverage, IndexScan};
pub(crate) use self::upkeep::UpkeepRequest;
use self::upkeep::UpkeepState;
use super::{Disk, PageWorker};

/// The most results of lookups that wait for the second attempt of their statements.
const ABSENT_MAX: usize = 16_384;
/// The size of the cache of volumes, in bytes. It holds those of a month of nightly adjustments.
const CACHE_BYTES_MAX: usize = 64 * Volume::BYTES_MAX;

/// Verified volumes with adjustments. One volume has a night's adjustments of many items, whose
/// lists are read together. Upkeep empties the cache each minute.
#[derive(Debug, Default)]
struct VolumeCache {
    volumes: BTreeMap<VolumeName, Volume>,
    bytes: usize,
}

/// The resources that the histories of a node's shards share.
#[derive(Debug, Clone)]
pub(crate) struct HistoryStore {
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    /// Below this much free space, only a checkpoint writes.
    free_bytes_min: u64,
    writer: PageWorker,
    /// Lookups do not wait for a flush or a compaction.
    reader: PageWorker,
    cache: lsm::BlockCache,
    recent: Arc<Mutex<VolumeCache>>,
}

impl HistoryStore {
    /// Starts the threads. Nothing is read or created before a ledger lists a volume.
    pub(crate) fn start(
        disk: Arc<dyn Disk>,
        data_dir: PathBuf,
        free_bytes_min: u64,
    ) -> io::Result<HistoryStore> {
        let writer = PageWorker::named("history-write")?;
        let reader = PageWorker::named("history-read")?;
        Ok(HistoryStore {
            disk,
            data_dir,
            free_bytes_min,
            writer,
            reader,
            cache: lsm::BlockCache::default(),
            recent: Arc::default(),
        })
    }

    pub(crate) fn shard(&self, shard: ShardId, settings: &Settings) -> Arc<ShardHistory> {
        Arc::new(ShardHistory {
            files: VolumeFiles::new(Arc::clone(&self.disk), &self.data_dir, shard),
            store: self.clone(),
            terms: IndexTerms::of(settings),
            upkeep: Mutex::default(),
            index: RwLock::default(),
            filter: RwLock::default(),
            absent: Mutex::default(),
            faults: Mutex::default(),
            health: Mutex::default(),
            has_work: Notify::new(),
        })
    }
}

/// The state of a shard's history on this node, as of its last upkeep.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HistoryHealth {
    /// The listed volumes that this node lacks.
    pub(crate) missing: Vec<VolumeName>,
    /// The missing volumes that no member has given at the last attempt.
    pub(crate) unobtainable: BTreeSet<VolumeName>,
    pub(crate) coverage: IndexCoverage,
    /// The keys for which the coverage holds.
    level: KeyLevel,
    /// The volumes and indexes that were found damaged or deleted since the start.
    pub(crate) damages: u64,
    /// The reason why the last upkeep could not write.
    pub(crate) error: Option<String>,
}

/// The failures that readers leave for the next upkeep.
#[derive(Debug, Default)]
struct ReadFaults {
    volumes: BTreeSet<VolumeName>,
    index: Option<io::Error>,
}

#[derive(Debug)]
pub(crate) struct ShardHistory {
    store: HistoryStore,
    files: VolumeFiles,
    terms: IndexTerms,
    /// Only the writer's jobs lock it.
    upkeep: Mutex<UpkeepState>,
    /// Only jobs lock it. The writer empties the coverage before it replaces the index.
    index: RwLock<Option<Box<dyn HistoryIndex>>>,
    filter: RwLock<KeyFilter>,
    /// The ledger times at which ids and keys were neither in memory nor filed.
    absent: Mutex<BTreeMap<Sought, UnixMs>>,
    faults: Mutex<ReadFaults>,
    health: Mutex<HistoryHealth>,
    /// Notified when an upkeep is due.
    pub(crate) has_work: Notify,
}

impl ShardHistory {
    /// Returns true only if no volume of the ledger has the record. Reads no file.
    pub(crate) fn excludes(&self, sought: Sought, listed: HistoryView<'_>) -> bool {
        let is_filtered = sought.fingerprint().is_some_and(|key| {
            let filter = self.filter.read();
            !filter.may_have(key) && listed.newest_lack(filter.end, key)
        });
        let is_still_absent = |then: &UnixMs| !listed.may_have_got(sought, *then);
        is_filtered || self.absent.lock().get(&sought).is_some_and(is_still_absent)
    }

    /// Notes the result of a complete lookup at the ledger time `now`.
    pub(crate) fn note_absent(&self, sought: Sought, now: UnixMs) {
        let mut absent = self.absent.lock();
        if absent.len() >= ABSENT_MAX {
            absent.clear();
        }
        absent.insert(sought, now);
    }

    /// Returns the first keys of a range. An index that fails covers nothing, and is rebuilt.
    pub(crate) async fn scan(self: &Arc<Self>, range: IndexRange, limit: usize) -> IndexScan {
        let own = Arc::clone(self);
        let scan = self.store.reader.run(move || {
            let index = own.index.read();
            // Read first: the index may gain volumes during the scan.
            let health = own.health.lock();
            let is_complete = range.level() <= health.level;
            let coverage = is_complete.then(|| health.coverage.clone())?;
            drop(health);
            let keys = index.as_ref()?.keys(&range, limit).map_err(|error| {
                own.faults.lock().index = Some(error);
                own.has_work.notify_one();
            });
            Some(IndexScan { keys: keys.ok()?, coverage })
        });
        scan.await.ok().flatten().unwrap_or_default()
    }

    /// Returns the keys that an index would have for a volume within a range.
    pub(crate) async fn scan_volume(
        &self,
        volume: Volume,
        range: IndexRange,
    ) -> Option<Vec<Vec<u8>>> {
        let terms = self.terms;
        let scan =
            move || terms.keys_of(&volume).into_iter().filter(|it| range.contains(it)).collect();
        self.store.reader.run(scan).await.ok()
    }

    /// Returns `None` if this node has no good copy. The next upkeep looks into that.
    pub(crate) async fn read(self: &Arc<Self>, name: VolumeName) -> Option<Volume> {
        let own = Arc::clone(self);
        let volume = self.store.reader.run(move || own.files.read(name)).await.flatten().ok();
        if volume.is_none() && self.health.lock().missing.binary_search(&name).is_err() {
            self.faults.lock().volumes.insert(name);
            self.has_work.notify_one();
        }
        volume
    }

    /// Takes a volume from the cache, or adds it. Concurrent lookups share one read, because both
    /// steps run on the reader's thread. Only [`ShardHistory::read`] reports a failure to upkeep.
    pub(crate) async fn read_cached(self: &Arc<Self>, name: VolumeName) -> Option<Volume> {
        let own = Arc::clone(self);
        let read = self.store.reader.run(move || {
            if let Some(volume) = own.store.recent.lock().volumes.get(&name) {
                return Some(volume.clone());
            }
            let volume = own.files.read(name).ok()?;
            let mut cache = own.store.recent.lock();
            if cache.bytes >= CACHE_BYTES_MAX {
                *cache = VolumeCache::default();
            }
            cache.bytes += volume.bytes().len();
            cache.volumes.insert(name, volume.clone());
            Some(volume)
        });
        read.await.ok()?
    }

    /// Lists the files as they are now, without reading them.
    pub(crate) async fn stored(self: &Arc<Self>) -> io::Result<BTreeSet<VolumeName>> {
        let own = Arc::clone(self);
        self.store.reader.run(move || own.files.list()).await?
    }

    /// Makes a volume durable, even in the space that is kept for a full disk.
    pub(crate) async fn save(self: &Arc<Self>, volume: Volume) -> io::Result<()> {
        let own = Arc::clone(self);
        self.store.writer.run(move || own.write(&volume, &mut own.upkeep.lock())).await?
    }

    /// Stores the copy of a missing volume, if the disk has room.
    pub(crate) async fn receive(self: &Arc<Self>, volume: Volume) -> io::Result<()> {
        let own = Arc::clone(self);
        let write =
            move || own.require_room().and_then(|()| own.write(&volume, &mut own.upkeep.lock()));
        self.store.writer.run(write).await?.inspect(|()| self.has_work.notify_one())
    }

    pub(crate) fn health(&self) -> HistoryHealth {
        self.health.lock().clone()
    }

    /// Notes that no member has given a missing volume.
    pub(crate) fn note_unobtainable(&self, name: VolumeName) {
        let mut health = self.health.lock();
        if health.missing.binary_search(&name).is_ok() {
            health.unobtainable.insert(name);
        }
    }

    /// Notes that a member has given a volume. If it could not before, it may have the others too.
    pub(crate) fn note_obtained(&self, name: VolumeName) {
        let unobtainable = &mut self.health.lock().unobtainable;
        if unobtainable.contains(&name) {
            unobtainable.clear();
        }
    }

    fn require_room(&self) -> io::Result<()> {
        let HistoryStore { disk, data_dir, free_bytes_min, .. } = &self.store;
        let has_room = disk.free_bytes(data_dir)? >= *free_bytes_min;
        if has_room { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }
}
