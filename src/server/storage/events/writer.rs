//! Creates, extends and deletes event files. Everything here runs on the writer's thread.

use std::io;
use std::sync::Arc;

use super::block::{EventBlock, HEADER_BYTES};
use super::file::{BlockReader, EventFile};
use super::{EventStore, ShardEvents};
use crate::storage::disk::if_exists;
use crate::storage::{DiskFile, create_dir_durably};

/// The most blocks in a file. A reader walks their headers, so files need no index.
const FILE_BLOCKS_MAX: u32 = 256;
/// The most bytes between two syncs, so that the log's syncs never queue behind many.
const UNSYNCED_BYTES_MAX: u64 = 2 << 20;

/// The file that is being written. A failed write or sync abandons it.
#[derive(Debug)]
pub(super) struct OpenFile {
    file: Arc<dyn DiskFile>,
    blocks: u32,
    unsynced_bytes: u64,
}

impl EventStore {
    /// Deletes at least `bytes` if possible, and returns the amount. Takes the oldest file of the
    /// shard that has most, so that a busy shard does not displace the events of a quiet one.
    pub(super) fn delete_oldest(self: &Arc<Self>, bytes: u64) -> u64 {
        let mut deleted = 0;
        while deleted < bytes
            && let Some(shard) = self.shards().max_by_key(|shard| shard.record().bytes_on_disk())
            && let Some(freed) = shard.delete_first()
        {
            deleted += freed;
        }
        deleted
    }

    fn make_room(self: &Arc<Self>, bytes: u64) -> io::Result<()> {
        let options = &self.options;
        let free = options.disk.free_bytes(options.dir.parent().unwrap_or(&options.dir))?;
        let lacking = options.free_bytes_min.saturating_add(bytes).saturating_sub(free);
        let excess = (self.bytes_on_disk() + bytes).saturating_sub(options.bytes_max);
        if self.delete_oldest(lacking.max(excess)) < lacking {
            let reason = "the remaining disk space is reserved for the log";
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        Ok(())
    }
}

impl ShardEvents {
    /// Lists the shard's files, and durably drops their events after the index `kept`.
    pub(super) fn load_files(&self, kept: u64) -> io::Result<()> {
        let record = self.record();
        let dir = &self.store.options.dir;
        *record.open.lock() = None;
        record.files.lock().clear();
        let Some(names) = if_exists(self.disk().list(dir))? else { return Ok(()) };
        if kept == 0 { self.forget_losses() } else { self.load_losses() }?;
        for mut listed in names.iter().filter_map(|name| EventFile::named(name, self.at)) {
            let path = self.path(&listed);
            if listed.span.after < kept {
                let file = self.disk().open(&path)?;
                listed.bytes = file.length()?;
                let mut reader = BlockReader::new(file, listed.span.after, self.seed());
                while listed.closed_at.is_none() && reader.block_after(reader.reached)?.is_some() {}
                listed.span.through = listed.closed_at.unwrap_or(reader.reached).min(kept);
            }
            if listed.span.through <= listed.span.after {
                self.disk().remove(&path)?;
                continue;
            }
            if listed.closed_at.replace(listed.span.through) != listed.closed_at {
                self.disk().rename(&path, &self.path(&listed))?;
            }
            record.files.lock().push(listed);
        }
        self.disk().sync_dir(dir)
    }

    /// Writes the blocks that are sealed now. After a failure the rest stays in memory.
    pub(super) fn write_sealed(&self) -> io::Result<()> {
        let tail = &self.record().tail;
        let count = tail.lock().sealed.len();
        for _ in 0..count {
            let Some(block) = tail.lock().sealed.front().cloned() else { break };
            self.write(&block)?;
            tail.lock().sealed.retain(|waiting| waiting.span != block.span);
        }
        Ok(())
    }

    fn write(&self, block: &EventBlock) -> io::Result<()> {
        let record = self.record();
        let bytes = (HEADER_BYTES + block.bytes.len()) as u64;
        self.store.make_room(bytes)?;
        let (mut open, offset) = self.file_for(block)?;
        open.file.write_at(offset, &block.header(self.seed()))?;
        open.file.write_at(offset + HEADER_BYTES as u64, &block.bytes)?;
        open.blocks += 1;
        open.unsynced_bytes += bytes;
        if open.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            open.sync()?;
        }
        if let Some(last) = record.files.lock().last_mut() {
            last.span.through = block.span.through;
            last.bytes = offset + bytes;
        }
        *record.open.lock() = Some(open);
        Ok(())
    }

    /// Takes the open file if the block continues it, or else begins one. Returns its length too.
    fn file_for(&self, block: &EventBlock) -> io::Result<(OpenFile, u64)> {
        let record = self.record();
        let dir = &self.store.options.dir;
        let open = record.open.lock().take();
        let last = record.files.lock().last().copied();
        match open.zip(last) {
            Some((open, last))
                if last.span.through == block.span.after
                    && last.bytes < self.store.file_bytes
                    && open.blocks < FILE_BLOCKS_MAX =>
            {
                return Ok((open, last.bytes));
            }
            Some((mut open, last)) => open.sync().and_then(|()| self.close(last))?,
            None => {}
        }
        if if_exists(self.disk().list(dir))?.is_none() {
            create_dir_durably(self.disk(), dir)?;
        }
        let listed = EventFile::new(block.span.after);
        let file = self.disk().create(&self.path(&listed))?;
        self.disk().sync_dir(dir)?;
        let mut files = record.files.lock();
        // An earlier attempt to write this block may have listed the file.
        files.retain(|file| file.span.after != block.span.after);
        files.push(listed);
        Ok((OpenFile { file, blocks: 0, unsynced_bytes: 0 }, 0))
    }

    /// Puts the end of the last file into its name, so that a start need not read the file.
    fn close(&self, last: EventFile) -> io::Result<()> {
        let closed = EventFile { closed_at: Some(last.span.through), ..last };
        let _names = self.record().names.lock();
        if_exists(self.disk().rename(&self.path(&last), &self.path(&closed)))?;
        if let Some(last) = self.record().files.lock().last_mut() {
            last.closed_at = closed.closed_at;
        }
        Ok(())
    }

    pub(super) fn sync_open(&self) -> io::Result<()> {
        let Some(mut open) = self.record().open.lock().take() else { return Ok(()) };
        open.sync()?;
        *self.record().open.lock() = Some(open);
        Ok(())
    }

    /// Deletes the shard's oldest file and returns its size.
    fn delete_first(&self) -> Option<u64> {
        let record = self.record();
        let first = record.files.lock().first().copied()?;
        // A reader that misses the file must find it among the losses.
        let noted = self.note_loss(&first);
        let names = record.names.lock();
        let mut files = record.files.lock();
        files.remove(0);
        let was_last = files.is_empty();
        drop(files);
        if was_last {
            *record.open.lock() = None;
        }
        if let Err(error) = if_exists(self.disk().remove(&self.path(&first))) {
            crate::warn!(%error, "cannot delete an event file before the next start");
        }
        drop(names);
        if let Err(error) = noted.and_then(|()| self.store_losses()) {
            crate::info!(%error, "a quiet tenant may meet a gap in its events");
        }
        Some(first.bytes)
    }
}

impl OpenFile {
    fn sync(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.unsynced_bytes) > 0 { self.file.sync_data() } else { Ok(()) }
    }
}
