//! The [`Disk`] and [`DiskFile`] implementations of the simulated disk.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::storage::FileId;

impl Disk for SimDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.alive()?;
        state.count_operation()?;
        if path.parent().is_some_and(|dir| !is_dir(&state.names, dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let id = match state.names.get(path) {
            Some(Inode::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            Some(Inode::File(id)) => {
                let id = *id;
                state.files.get_mut(&id).expect("a named file exists").set_len(0);
                id
            }
            None if state.free_inodes() == Some(0) => return Err(io::ErrorKind::StorageFull.into()),
            None => {
                let id = state.next_file;
                state.next_file += 1;
                state.files.insert(id, FileState::default());
                state.change_name(NameChange::Created { path: path.into(), node: Inode::File(id) });
                id
            }
        };
        Ok(Arc::new(SimFile { disk: self.clone(), id, epoch: state.epoch }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let state = self.alive()?;
        match state.names.get(path) {
            Some(Inode::File(id)) => {
                Ok(Arc::new(SimFile { disk: self.clone(), id: *id, epoch: state.epoch }))
            }
            Some(Inode::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.alive()?;
        if state.names.get(dir) != Some(&Inode::Dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let children = state.names.keys().filter(|path| path.parent() == Some(dir));
        let names = children.filter_map(|path| path.file_name());
        Ok(names.map(|name| name.to_string_lossy().into_owned()).collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.alive()?;
        state.count_operation()?;
        match state.names.get(from) {
            None => Err(io::ErrorKind::NotFound.into()),
            Some(Inode::Dir) => Err(io::ErrorKind::Unsupported.into()),
            Some(Inode::File(_)) => {
                state.change_name(NameChange::Renamed { from: from.into(), to: to.into() });
                Ok(())
            }
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.alive()?;
        state.count_operation()?;
        match state.names.get(path) {
            None => Err(io::ErrorKind::NotFound.into()),
            Some(Inode::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            Some(Inode::File(_)) => {
                state.change_name(NameChange::Removed { path: path.into() });
                Ok(())
            }
        }
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.alive()?;
        state.count_operation()?;
        let mut missing: Vec<&Path> = Vec::new();
        for path in dir.ancestors().filter(|path| !path.is_empty()) {
            match state.names.get(path) {
                Some(Inode::File(_)) => return Err(io::ErrorKind::NotADirectory.into()),
                Some(Inode::Dir) => {}
                None if path == Path::new("/") => {}
                None => missing.push(path),
            }
        }
        for path in missing.into_iter().rev() {
            state.change_name(NameChange::Created { path: path.into(), node: Inode::Dir });
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.alive()?;
        state.count_operation()?;
        let is_in_dir =
            |change: &NameChange| change.path().parent().unwrap_or(Path::new("")) == dir;
        let (settled, pending) =
            std::mem::take(&mut state.pending).into_iter().partition(is_in_dir);
        state.pending = pending;
        for change in &settled {
            apply_change(&mut state.durable_names, change);
        }
        Ok(())
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        let state = self.alive()?;
        Ok(state.capacity_bytes.map_or(u64::MAX, |all| all.saturating_sub(state.used_bytes())))
    }

    fn total_bytes(&self, _dir: &Path) -> io::Result<u64> {
        let state = self.alive()?;
        Ok(state.capacity_bytes.unwrap_or(u64::MAX))
    }

    fn free_inodes(&self, _dir: &Path) -> io::Result<Option<u64>> {
        Ok(self.alive()?.free_inodes())
    }

    fn sync_delay(&self) -> Duration {
        self.shared.state.lock().sync_delay
    }

    fn is_hung(&self) -> bool {
        self.shared.state.lock().hung
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    id: u64,
    epoch: u64,
}

impl SimFile {
    /// Fails if this handle predates a crash.
    fn check_epoch(&self, state: &SimDiskState) -> io::Result<()> {
        if state.epoch != self.epoch {
            return Err(io::Error::other("this handle is from before the crash"));
        }
        Ok(())
    }

    /// Locks the state and counts an operation that changes the disk.
    fn begin_change(&self) -> io::Result<MutexGuard<'_, SimDiskState>> {
        let mut state = self.disk.shared.state.lock();
        self.check_epoch(&state)?;
        state.count_operation()?;
        Ok(state)
    }
}

impl DiskFile for SimFile {
    fn id(&self) -> io::Result<FileId> {
        Ok(FileId { device: 0, inode: self.id })
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let state = self.disk.shared.state.lock();
        self.check_epoch(&state)?;
        Ok(state.files.get(&self.id).map_or(0, |file| file.read(offset, buffer)))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.begin_change()?;
        state.counts.writes += 1;
        let nth = state.counts.writes;
        state
            .check_capacity((offset + bytes.len() as u64).saturating_sub(state.length(self.id)))?;
        let fault = state.write_faults.remove(&nth);
        let Some(file) = state.files.get_mut(&self.id) else { return Ok(()) };
        if let Some(fault) = fault {
            // A failed write may be partial.
            file.write(offset, &bytes[..bytes.len() / 2]);
            return Err(fault.error());
        }
        file.write(offset, bytes);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.begin_change()?;
        state.counts.syncs += 1;
        let nth = state.counts.syncs;
        #[cfg(not(feature = "sim"))]
        while state.hung && state.epoch == self.epoch {
            self.disk.shared.resumed.wait(&mut state);
        }
        self.check_epoch(&state)?;
        let fault = state.sync_faults.remove(&nth);
        let Some(file) = state.files.get_mut(&self.id) else { return Ok(()) };
        if let Some(fault) = fault {
            file.fail_sync();
            return Err(fault.error());
        }
        file.sync();
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut state = self.begin_change()?;
        state.check_capacity(length.saturating_sub(state.length(self.id)))?;
        if let Some(file) = state.files.get_mut(&self.id) {
            file.set_len(length);
        }
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.shared.state.lock().length(self.id))
    }
}
