//! Brings the files, the filter and the index in line with the ledger's list, in bounded steps.
//!
//! The filter comes first. It takes seconds where the index takes minutes, and with it nearly every
//! new order is placed without a lookup.
//!
//! A file is deleted as soon as its volume is off the list. An older checkpoint may still list it,
//! but whoever loads that one also replays the entry that has removed it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use holdfast_ledger::shop::history::{HistoryView, IndexTerms, KeyLevel, Volume, VolumeName};

use super::filter::KeyFilter;
use super::index::{HistoryIndex, IndexCoverage, MemoryIndex};
use super::lsm::LsmIndex;
use super::{ReadFaults, ShardHistory, VolumeCache};
use crate::storage::disk::if_exists;
use crate::storage::is_full;

/// The volumes that the index gains or loses between two flushes. Each takes about 1 MB till then.
const UNFLUSHED_MAX: usize = 16;
/// The volumes that one step writes, or reads for the filter.
const FILES_MAX: usize = 64;

/// The input of one step.
#[derive(Debug)]
pub(crate) struct UpkeepRequest {
    /// Sorted.
    listed: Vec<VolumeName>,
    end: u32,
    rows: usize,
    /// Sorted.
    unsaved: Vec<Volume>,
    /// Whether the directory is listed again, for files that were deleted or copied into it.
    pub(crate) rescans: bool,
    /// The volumes to read and verify.
    pub(crate) checks: Vec<VolumeName>,
    /// Whether the index is flushed however little it has gained.
    pub(crate) flushes: bool,
}

impl UpkeepRequest {
    pub(crate) fn of(history: HistoryView<'_>) -> UpkeepRequest {
        UpkeepRequest {
            listed: history.volumes_from(0).collect(),
            end: history.end(),
            rows: history.figures().rows as usize,
            unsaved: history.unsaved().cloned().collect(),
            rescans: false,
            checks: Vec::new(),
            flushes: false,
        }
    }

    fn unsaved(&self, name: VolumeName) -> Option<&Volume> {
        self.unsaved.get(self.unsaved.binary_search_by_key(&name, Volume::name).ok()?)
    }

    /// Iterates over the listed volumes that are not among these.
    fn beyond<'a>(&'a self, known: &'a BTreeSet<VolumeName>) -> impl Iterator<Item = VolumeName> {
        difference(&self.listed, known)
    }

    /// Iterates over those of these volumes that are off the list. A later one may be on its way.
    fn unlisted<'a>(&'a self, known: &'a BTreeSet<VolumeName>) -> impl Iterator<Item = VolumeName> {
        difference(known, &self.listed).take_while(|name| name.number < self.end)
    }
}

/// Iterates over the names of one sorted sequence that another lacks.
fn difference<'a>(
    names: impl IntoIterator<Item = &'a VolumeName>,
    others: impl IntoIterator<Item = &'a VolumeName>,
) -> impl Iterator<Item = VolumeName> {
    let mut others = others.into_iter().peekable();
    names.into_iter().copied().filter(move |name| {
        while others.next_if(|other| *other < name).is_some() {}
        others.peek() != Some(&name)
    })
}

/// The result of one step.
#[derive(Debug, Default)]
pub(crate) struct UpkeepProgress {
    /// The volumes that the ledger need not keep in memory any more.
    pub(crate) saved: Vec<VolumeName>,
    /// Whether the next step should follow at once.
    pub(crate) has_more: bool,
    /// Whether nothing is left to flush, to repeat or to wait for.
    pub(crate) is_settled: bool,
}

#[derive(Debug, Default)]
pub(super) struct UpkeepState {
    is_scanned: bool,
    /// The durable files that are not known to be damaged.
    stored: BTreeSet<VolumeName>,
    filtered: BTreeSet<VolumeName>,
    indexed: BTreeSet<VolumeName>,
    /// The indexed volumes of which an older build has left out some keys.
    outdated: BTreeMap<VolumeName, KeyLevel>,
    unflushed: usize,
}

/// Returns whether an error shows that the machine lacks something, and nothing about a file.
fn is_shortage(error: &io::Error) -> bool {
    use rustix::io::Errno;
    is_full(error)
        || error.kind() == io::ErrorKind::PermissionDenied
        || matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

impl ShardHistory {
    /// Takes one step. Its failures go into the health.
    pub(crate) async fn keep_up(self: &Arc<Self>, request: UpkeepRequest) -> UpkeepProgress {
        let own = Arc::clone(self);
        let step = self.store.writer.run(move || own.step(&request, &mut own.upkeep.lock()));
        step.await.unwrap_or_else(|error| {
            self.health.lock().error = Some(error.to_string());
            UpkeepProgress::default()
        })
    }

    fn step(&self, request: &UpkeepRequest, state: &mut UpkeepState) -> UpkeepProgress {
        let faults = std::mem::take(&mut *self.faults.lock());
        let checked = self.check(request, faults, state);
        if request.rescans {
            *self.store.recent.lock() = VolumeCache::default();
        }
        let mut saved = Vec::new();
        let written = request.unsaved.iter().take(FILES_MAX).try_for_each(|volume| {
            if !state.stored.contains(&volume.name()) {
                self.require_room()?;
            }
            self.write(volume, state).map(|()| saved.push(volume.name()))
        });
        let has_volumes = !(request.listed.is_empty() && state.stored.is_empty());
        let opened = if has_volumes { self.open_index(request, state) } else { self.clear(state) };
        let filtered = self.fill_filter(request, state);
        let changed = opened.and_then(|()| match filtered {
            Ok(FILES_MAX) => Ok(true),
            Ok(_) | Err(_) => self.change_index(request, state),
        });
        let has_more = saved.len() == FILES_MAX || matches!(changed, Ok(true));
        let error = checked.and(written).and(filtered).and(changed).err().map(|it| it.to_string());

        let lacking = request.beyond(&state.stored);
        let missing = Vec::from_iter(lacking.filter(|name| request.unsaved(*name).is_none()));
        let gaps = Vec::from_iter(request.beyond(&state.indexed).map(|name| name.number));
        let is_settled = missing.is_empty() && gaps.is_empty() && error.is_none();
        let mut health = self.health.lock();
        if let Some(error) = error.as_ref().filter(|_| error != health.error) {
            crate::warn!(dir = %self.files.dir.display(), error, "cannot update the history");
        }
        health.unobtainable.retain(|name| missing.binary_search(name).is_ok());
        health.coverage = IndexCoverage { end: request.end, gaps };
        health.level = state.outdated.values().copied().min().unwrap_or(KeyLevel::NEWEST);
        health.missing = missing;
        health.error = error;
        UpkeepProgress { saved, has_more, is_settled: is_settled && state.unflushed == 0 }
    }

    pub(super) fn write(&self, volume: &Volume, state: &mut UpkeepState) -> io::Result<()> {
        if !state.is_scanned {
            self.scan_directory(state)?;
        }
        // A file of an earlier process may be damaged, and these bytes are known to be good.
        if !state.stored.contains(&volume.name()) || self.files.read(volume.name()).is_err() {
            self.files.write(volume)?;
            state.stored.insert(volume.name());
        }
        Ok(())
    }

    fn scan_directory(&self, state: &mut UpkeepState) -> io::Result<()> {
        let found = self.files.list()?;
        if !state.is_scanned || !found.is_subset(&state.stored) {
            self.files.create_dir()?;
        }
        if let deleted @ 1.. = state.stored.difference(&found).count() {
            crate::error!(dir = %self.files.dir.display(), deleted, "volumes were deleted");
            self.health.lock().damages += deleted as u64;
        }
        state.stored = found;
        state.is_scanned = true;
        Ok(())
    }

    /// Looks for lost files and a lost index.
    fn check(
        &self,
        request: &UpkeepRequest,
        faults: ReadFaults,
        state: &mut UpkeepState,
    ) -> io::Result<()> {
        let is_deleted =
            || self.index.read().is_some() && self.index_dir().is_some_and(|it| !it.exists());
        let rescans = request.rescans || !faults.volumes.is_empty();
        if let Some(error) = faults.index {
            self.drop_if_damaged(&error, state)?;
        } else if rescans && is_deleted() {
            self.drop_if_damaged(&io::ErrorKind::NotFound.into(), state)?;
        }
        if rescans || !state.is_scanned {
            self.scan_directory(state)?;
        }
        let mut names = faults.volumes.iter().chain(&request.checks);
        names.try_for_each(|name| self.load(*name, state).map(drop))
    }

    /// Leaves a history without volumes no filter and no index. Removed keys would keep their space
    /// until a compaction, which only further volumes cause.
    fn clear(&self, state: &mut UpkeepState) -> io::Result<()> {
        (*self.filter.write(), state.filtered) = (KeyFilter::default(), BTreeSet::new());
        self.delete_index(state)
    }

    /// Reads a stored volume, and sets it aside if it is damaged.
    fn load(&self, name: VolumeName, state: &mut UpkeepState) -> io::Result<Option<Volume>> {
        match state.stored.contains(&name).then(|| self.files.read(name)).transpose() {
            Err(error) if !is_shortage(&error) => {
                let file = self.files.path(name);
                crate::error!(file = %file.display(), %error, "a volume is damaged");
                self.health.lock().damages += 1;
                state.stored.remove(&name);
                self.files.set_aside(name).map(|()| None)
            }
            read => read,
        }
    }

    /// Passes up to `limit` of these volumes to `take`, as far as this node has them. Returns how
    /// many it has tried.
    fn for_volumes(
        &self,
        (mut names, limit): (Vec<VolumeName>, usize),
        (request, state): (&UpkeepRequest, &mut UpkeepState),
        take: impl Fn(&Volume, &mut UpkeepState),
    ) -> io::Result<usize> {
        names.retain(|name| state.stored.contains(name) || request.unsaved(*name).is_some());
        // The newest come first, while they are still in memory.
        for name in names.iter().rev().take(limit) {
            if let Some(volume) = request.unsaved(*name) {
                take(volume, state);
            } else if let Some(volume) = self.load(*name, state)? {
                take(&volume, state);
            }
        }
        Ok(names.len().min(limit))
    }

    fn index_dir(&self) -> Option<PathBuf> {
        let dir = || self.files.dir.join(format!("index-{}", IndexTerms::VERSION));
        self.store.disk.has_real_paths().then(dir)
    }

    /// Opens the index if need be, and makes a filter from its marks if there is no good one.
    fn open_index(&self, request: &UpkeepRequest, state: &mut UpkeepState) -> io::Result<()> {
        self.try_open_index(request, state).or_else(|error| {
            self.drop_if_damaged(&error, state)?;
            self.try_open_index(request, state)
        })
    }

    fn try_open_index(&self, request: &UpkeepRequest, state: &mut UpkeepState) -> io::Result<()> {
        if self.index.read().is_none() {
            let index: Box<dyn HistoryIndex> = match self.index_dir() {
                Some(dir) => Box::new(LsmIndex::open(&dir, &self.store.cache)?),
                None => Box::new(MemoryIndex::default()),
            };
            self.read_marks(&*index, request, state)?;
            *self.index.write() = Some(index);
        } else if self.filter.read().is_full()
            && state.filtered.is_subset(&state.indexed)
            && let Some(index) = &*self.index.read()
        {
            self.read_marks(&**index, request, state)?;
        }
        // Only a replica that had diverged lists another volume under a known number.
        let is_listed =
            |number| request.listed.binary_search_by_key(&number, |it| it.number).is_ok();
        match request.unlisted(&state.indexed).any(|name| is_listed(name.number)) {
            true => Err(io::Error::other("it has a volume that differs from the listed one")),
            false => Ok(()),
        }
    }

    fn read_marks(
        &self,
        index: &dyn HistoryIndex,
        request: &UpkeepRequest,
        state: &mut UpkeepState,
    ) -> io::Result<()> {
        // Recalled rows stay in the marks, so there may be more keys than rows.
        let mut filter = KeyFilter::for_keys(request.rows.max(self.filter.read().keys));
        let mut marked = BTreeSet::new();
        index.marks(&mut |name, keys, level| {
            filter.extend(keys.iter().copied().map(u32::from_le_bytes));
            marked.insert(name);
            state.outdated.extend((level < KeyLevel::NEWEST).then_some((name, level)));
        })?;
        // The filter of a lost index stays good.
        if state.filtered.is_subset(&marked) {
            filter.end = request.beyond(&marked).next().map_or(request.end, |name| name.number);
            filter = std::mem::replace(&mut *self.filter.write(), filter);
            state.filtered.clone_from(&marked);
        }
        drop(filter);
        state.indexed = marked;
        Ok(())
    }

    /// Returns the number of volumes that the filter has gained.
    fn fill_filter(&self, request: &UpkeepRequest, state: &mut UpkeepState) -> io::Result<usize> {
        if state.filtered.is_empty() && self.filter.read().is_full() {
            *self.filter.write() = KeyFilter::for_keys(request.rows);
        }
        let names = request.beyond(&state.filtered).collect();
        let added = self.for_volumes((names, FILES_MAX), (request, state), |volume, state| {
            let keys = self.terms.fingerprints_of(volume);
            self.filter.write().extend(keys);
            state.filtered.insert(volume.name());
        });
        let end = request.beyond(&state.filtered).next().map_or(request.end, |name| name.number);
        self.filter.write().end = end;
        added
    }

    /// Adds and removes some volumes, and flushes. Returns whether more may be waiting.
    fn change_index(&self, request: &UpkeepRequest, state: &mut UpkeepState) -> io::Result<bool> {
        let guard = self.index.read();
        let Some(index) = guard.as_deref() else { return Ok(false) };
        let mut gone = BTreeSet::from_iter(request.unlisted(&state.stored).take(UNFLUSHED_MAX));
        gone.extend(request.unlisted(&state.indexed).take(UNFLUSHED_MAX));
        gone.iter().try_for_each(|name| self.discard(*name, index, (request, state)))?;
        let room = UNFLUSHED_MAX.saturating_sub(state.unflushed);
        let names = state.outdated.keys().copied().chain(request.beyond(&state.indexed)).collect();
        self.for_volumes((names, room), (request, state), |volume, state| {
            let mut keys = self.terms.keys_of(volume);
            if let Some(level) = state.outdated.remove(&volume.name()) {
                keys.retain(|key| KeyLevel::of(key) > level);
            }
            keys.sort_unstable();
            keys.iter().for_each(|key| index.set(key, Some(&[])));
            index.mark(volume.name(), Some(&self.terms.fingerprints_of(volume)));
            state.indexed.insert(volume.name());
            state.unflushed += 1;
        })?;
        let is_due = state.unflushed >= UNFLUSHED_MAX;
        if is_due || (request.flushes && state.unflushed > 0) {
            if let Err(error) = self.require_room().and_then(|()| index.flush()) {
                drop(guard);
                return self.drop_if_damaged(&error, state).and(Err(error));
            }
            state.unflushed = 0;
        }
        Ok(is_due || !gone.is_empty())
    }

    /// Removes a volume that is off the list. Keys that stay behind name no row, and do no harm.
    fn discard(
        &self,
        name: VolumeName,
        index: &dyn HistoryIndex,
        (request, state): (&UpkeepRequest, &mut UpkeepState),
    ) -> io::Result<()> {
        state.filtered.remove(&name);
        state.outdated.remove(&name);
        if state.indexed.remove(&name) {
            index.mark(name, None);
            // A full disk stops the flushes, and then needs the space more than a clean index.
            let cleans = state.unflushed < 2 * UNFLUSHED_MAX && !request.listed.is_empty();
            let volume = cleans.then(|| self.files.read(name).ok()).flatten();
            volume.iter().flat_map(|it| self.terms.keys_of(it)).for_each(|it| index.set(&it, None));
            state.unflushed += 1;
        }
        self.files.remove(name)?;
        state.stored.remove(&name);
        Ok(())
    }

    /// Deletes the index after one of its errors, so that it is rebuilt.
    fn drop_if_damaged(&self, error: &io::Error, state: &mut UpkeepState) -> io::Result<()> {
        if is_shortage(error) {
            return Ok(());
        }
        crate::error!(dir = %self.files.dir.display(), %error, "the index of history is rebuilt");
        self.health.lock().damages += 1;
        self.delete_index(state)
    }

    fn delete_index(&self, state: &mut UpkeepState) -> io::Result<()> {
        self.health.lock().coverage = IndexCoverage::default();
        *self.index.write() = None;
        self.faults.lock().index = None;
        state.indexed.clear();
        state.outdated.clear();
        state.unflushed = 0;
        let Some(dir) = self.index_dir() else { return Ok(()) };
        // Without this file, the next start discards whatever an interrupted removal leaves.
        if_exists(fs::remove_file(dir.join("current")))?;
        if_exists(fs::remove_dir_all(dir)).map(drop)
    }
}
