//! An in-memory disk that models power cuts.
//!
//! Each file separates durable from unsynced data, in sectors of 512 bytes. Creations, renames and
//! removals are pending until their directory is synced. A power cut keeps any subset of the
//! pending sector versions, lengths and names. It never invents bytes or loses synced ones.
//!
//! Tests can also inject failed writes and syncs, a full disk, slow or hung syncs, bit flips, and
//! truncated or missing files. Only the caller and its seed make choices, so runs are
//! deterministic.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::disk::{Disk, DiskFile};

mod mounted;
mod sectors;

pub use sectors::SECTOR_BYTES;
use sectors::{FileState, survive};

/// A fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    /// A device error (EIO).
    Io,
    /// A full disk (ENOSPC).
    Full,
}

impl DiskFault {
    fn error(self) -> io::Error {
        match self {
            DiskFault::Io => rustix::io::Errno::IO.into(),
            DiskFault::Full => rustix::io::Errno::NOSPC.into(),
        }
    }
}

/// A change that a power cut may lose. See [`SimDisk::after_power_cut`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnsyncedChange {
    /// A creation, rename or removal.
    Name(PathBuf),
    /// A file's new length.
    Length(PathBuf),
    /// A written sector, which may have several versions.
    Sector(PathBuf, u64),
}

/// A test's handle to a simulated disk. Clones share the disk, and the handle survives crashes.
/// Give a node a [`SimDisk::mount`], which does not.
#[derive(Clone, Default)]
pub struct SimDisk {
    shared: Arc<SimDiskShared>,
    /// The only epoch in which a mount works. `None` for the test's handle.
    epoch: Option<u64>,
}

#[derive(Default)]
struct SimDiskShared {
    state: Mutex<SimDiskState>,
    resumed: Condvar,
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").finish_non_exhaustive()
    }
}

#[derive(Clone, Default)]
struct SimDiskState {
    /// Counts crashes. Handles from an earlier epoch fail.
    epoch: u64,
    /// Names as a running process sees them.
    names: BTreeMap<PathBuf, Inode>,
    /// Names after a power cut that loses every pending change.
    durable_names: BTreeMap<PathBuf, Inode>,
    /// Name changes since the last sync of their directory, in order.
    pending: Vec<NameChange>,
    files: BTreeMap<u64, FileState>,
    next_file: u64,
    capacity_bytes: Option<u64>,
    inodes_max: Option<u64>,
    sync_delay: Duration,
    hung: bool,
    write_faults: BTreeMap<u64, DiskFault>,
    sync_faults: BTreeMap<u64, DiskFault>,
    power_off_after: Option<u64>,
    counts: OperationCounts,
}

#[derive(Clone, Copy, Default)]
struct OperationCounts {
    operations: u64,
    writes: u64,
    syncs: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Inode {
    Dir,
    File(u64),
}

#[derive(Clone)]
enum NameChange {
    Created { path: PathBuf, node: Inode },
    Renamed { from: PathBuf, to: PathBuf },
    Removed { path: PathBuf },
}

impl NameChange {
    fn path(&self) -> &Path {
        match self {
            NameChange::Created { path, .. } | NameChange::Removed { path } => path,
            NameChange::Renamed { to, .. } => to,
        }
    }
}

impl SimDisk {
    /// Returns an empty disk without faults, with instant syncs and no limit.
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    fn with_state(state: SimDiskState) -> SimDisk {
        let shared = SimDiskShared { state: Mutex::new(state), resumed: Condvar::new() };
        SimDisk { shared: Arc::new(shared), epoch: None }
    }

    /// Mounts the disk for one run of a process. The mount and its open files fail after the next
    /// [`SimDisk::power_cut`] or [`SimDisk::process_kill`].
    pub fn mount(&self) -> Arc<dyn Disk> {
        let epoch = Some(self.shared.state.lock().epoch);
        Arc::new(SimDisk { shared: self.shared.clone(), epoch })
    }

    /// Locks the state, or fails if this mount predates a crash.
    fn alive(&self) -> io::Result<MutexGuard<'_, SimDiskState>> {
        let state = self.shared.state.lock();
        if self.epoch.is_some_and(|epoch| epoch != state.epoch) {
            return Err(io::Error::other("this disk was mounted before the crash"));
        }
        Ok(state)
    }

    /// Cuts the power. `seed` selects the pending changes that survive. Open handles become
    /// invalid, and injected faults are cleared.
    pub fn power_cut(&self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed);
        // Vary the survival rate between cuts, including none and all.
        let odds: f64 = [0.0, 1.0, 0.5, 0.1, 0.9][rng.random_range(0..5)];
        let after = self.after_power_cut(&mut |_, versions| {
            rng.random_bool(odds).then(|| {
                if rng.random_bool(0.8) { versions - 1 } else { rng.random_range(0..versions) }
            })
        });
        let mut state = self.shared.state.lock();
        let epoch = state.epoch + 1;
        let next = after.shared.state.lock().clone();
        *state = SimDiskState { epoch, ..next };
        drop(state);
        self.shared.resumed.notify_all();
    }

    /// Kills the process but not the machine, so unsynced writes remain. Open handles become
    /// invalid, and injected faults are cleared.
    pub fn process_kill(&self) {
        let mut state = self.shared.state.lock();
        state.epoch += 1;
        state.clear_faults();
        drop(state);
        self.shared.resumed.notify_all();
    }

    /// Returns a copy of this disk as it would be after a power cut.
    ///
    /// `choose` receives each pending change and its number of versions, in a fixed order. It
    /// returns `None` to lose the change, or `Some(i)` to keep version `i`.
    pub fn after_power_cut(
        &self,
        choose: &mut dyn FnMut(&UnsyncedChange, usize) -> Option<usize>,
    ) -> SimDisk {
        let mut state = self.shared.state.lock().clone();
        for change in std::mem::take(&mut state.pending) {
            if choose(&UnsyncedChange::Name(change.path().to_path_buf()), 1).is_some() {
                apply_change(&mut state.durable_names, &change);
            }
        }
        let names = state.durable_names.clone();
        let rooted = |path: &Path| path.ancestors().skip(1).all(|dir| is_dir(&names, dir));
        state.durable_names.retain(|path, _| rooted(path));
        state.names = state.durable_names.clone();
        let mut survivors = BTreeMap::new();
        for (path, node) in &state.names {
            let Inode::File(id) = node else { continue };
            let file = state.files.get(id).expect("a named file exists");
            survivors.insert(*id, survive(path, file.clone(), choose));
        }
        state.files = survivors;
        state.clear_faults();
        SimDisk::with_state(state)
    }

    /// Returns each pending change and its number of versions.
    pub fn pending(&self) -> Vec<(UnsyncedChange, usize)> {
        let mut all = Vec::new();
        self.after_power_cut(&mut |choice, versions| {
            all.push((choice.clone(), versions));
            Some(versions - 1)
        });
        all
    }

    /// Returns an independent copy of this disk, including pending changes.
    pub fn fork(&self) -> SimDisk {
        SimDisk::with_state(self.shared.state.lock().clone())
    }

    /// Replaces everything by a [`SimDisk::fork`], like a restored snapshot. Open handles become
    /// invalid.
    pub fn put_back(&self, copy: &SimDisk) {
        let copied = copy.shared.state.lock().clone();
        let mut state = self.shared.state.lock();
        *state = SimDiskState { epoch: state.epoch + 1, ..copied };
    }

    /// Lets `count` more modifying operations succeed, then fails all later ones.
    pub fn power_off_after(&self, count: u64) {
        let mut state = self.shared.state.lock();
        state.power_off_after = Some(state.counts.operations + count);
    }

    /// Makes the `nth` write from now (1 is the next) fail, once.
    pub fn fail_write(&self, nth: u64, fault: DiskFault) {
        let mut state = self.shared.state.lock();
        let at = state.counts.writes + nth;
        state.write_faults.insert(at, fault);
    }

    /// Fails the `nth` data sync from now (1 is the next), once. As on Linux, the unsynced data
    /// stays readable, but a later successful sync does not persist it unless it is rewritten.
    pub fn fail_sync(&self, nth: u64, fault: DiskFault) {
        let mut state = self.shared.state.lock();
        let at = state.counts.syncs + nth;
        state.sync_faults.insert(at, fault);
    }

    /// Limits the total length of all files. Growth beyond the limit fails with ENOSPC.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.shared.state.lock().capacity_bytes = bytes;
    }

    /// Limits the number of files and directories. A further file fails with ENOSPC.
    pub fn set_inodes(&self, most: Option<u64>) {
        self.shared.state.lock().inodes_max = most;
    }

    /// Sets how long each sync takes, in virtual time.
    pub fn set_sync_delay(&self, delay: Duration) {
        self.shared.state.lock().sync_delay = delay;
    }

    /// Makes syncs hang, or resumes them.
    pub fn set_hung(&self, hung: bool) {
        self.shared.state.lock().hung = hung;
        self.shared.resumed.notify_all();
    }

    /// Erases everything, like a disk replacement. Open handles become invalid.
    pub fn wipe(&self) {
        let mut state = self.shared.state.lock();
        let epoch = state.epoch + 1;
        let sync_delay = state.sync_delay;
        *state = SimDiskState { epoch, sync_delay, ..SimDiskState::default() };
        drop(state);
        self.shared.resumed.notify_all();
    }

    /// Flips the bits of `mask` in one durable byte.
    ///
    /// # Panics
    ///
    /// If the file or the offset does not exist.
    pub fn flip(&self, path: &Path, offset: u64, mask: u8) {
        self.at_rest(path, |file| {
            let at = usize::try_from(offset).expect("small");
            file.durable[at] ^= mask;
        });
    }

    /// Durably truncates a file to `length`.
    ///
    /// # Panics
    ///
    /// If the file does not exist.
    pub fn cut(&self, path: &Path, length: u64) {
        self.at_rest(path, |file| {
            file.durable.truncate(usize::try_from(length).expect("small"));
            file.length = file.durable.len() as u64;
        });
    }

    /// Removes a file at rest, durably.
    pub fn lose(&self, path: &Path) {
        let mut state = self.shared.state.lock();
        state.names.remove(path);
        state.durable_names.remove(path);
        state.pending.retain(|change| change.path() != path);
    }

    /// Returns a file's bytes as a running process sees them, if the file exists.
    pub fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.shared.state.lock();
        let Some(Inode::File(id)) = state.names.get(path) else { return None };
        let file = state.files.get(id).expect("a named file exists");
        let mut bytes = vec![0; usize::try_from(file.length).expect("small")];
        file.read(0, &mut bytes);
        Some(bytes)
    }

    /// Returns the paths of all files, sorted.
    pub fn files(&self) -> Vec<PathBuf> {
        let state = self.shared.state.lock();
        let files = state.names.iter().filter(|(_, node)| matches!(node, Inode::File(_)));
        files.map(|(path, _)| path.clone()).collect()
    }

    /// Returns how many operations changed the disk or tried to.
    pub fn operations(&self) -> u64 {
        self.shared.state.lock().counts.operations
    }

    /// Returns how many syncs of file data were begun.
    pub fn syncs(&self) -> u64 {
        self.shared.state.lock().counts.syncs
    }

    /// Returns the sum of all files' lengths, in bytes.
    pub fn used_bytes(&self) -> u64 {
        self.shared.state.lock().used_bytes()
    }

    fn at_rest(&self, path: &Path, change: impl FnOnce(&mut FileState)) {
        let mut state = self.shared.state.lock();
        let Some(Inode::File(id)) = state.names.get(path).copied() else {
            panic!("no file {} on the simulated disk", path.display());
        };
        let file = state.files.get_mut(&id).expect("a named file exists");
        file.sync();
        file.cache_only.clear();
        change(file);
    }
}

fn is_dir(names: &BTreeMap<PathBuf, Inode>, path: &Path) -> bool {
    path.is_empty() || path == Path::new("/") || names.get(path) == Some(&Inode::Dir)
}

fn apply_change(names: &mut BTreeMap<PathBuf, Inode>, change: &NameChange) {
    match change {
        NameChange::Created { path, node } => {
            names.insert(path.clone(), *node);
        }
        NameChange::Renamed { from, to } => {
            if let Some(node) = names.remove(from) {
                names.insert(to.clone(), node);
            }
        }
        NameChange::Removed { path } => {
            names.remove(path);
        }
    }
}

impl SimDiskState {
    fn clear_faults(&mut self) {
        self.hung = false;
        self.power_off_after = None;
        self.write_faults.clear();
        self.sync_faults.clear();
    }

    fn used_bytes(&self) -> u64 {
        let length = |node: &Inode| match node {
            Inode::File(id) => self.length(*id),
            Inode::Dir => 0,
        };
        self.names.values().map(length).sum()
    }

    /// Returns a file's length, or zero if a power cut removed the file.
    fn length(&self, id: u64) -> u64 {
        self.files.get(&id).map_or(0, |file| file.length)
    }

    /// Counts one operation that changes the disk.
    fn count_operation(&mut self) -> io::Result<()> {
        self.counts.operations += 1;
        if self.power_off_after.is_some_and(|limit| self.counts.operations > limit) {
            return Err(io::Error::other("the power is off"));
        }
        Ok(())
    }

    fn free_inodes(&self) -> Option<u64> {
        Some(self.inodes_max?.saturating_sub(self.names.len() as u64))
    }

    fn check_capacity(&self, grow: u64) -> io::Result<()> {
        match self.capacity_bytes {
            Some(capacity) if grow > 0 && self.used_bytes() + grow > capacity => {
                Err(DiskFault::Full.error())
            }
            Some(_) | None => Ok(()),
        }
    }

    fn change_name(&mut self, change: NameChange) {
        apply_change(&mut self.names, &change);
        self.pending.push(change);
    }
}
