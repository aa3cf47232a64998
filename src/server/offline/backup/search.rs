//! Looks for certain volumes of history in all files of a backup.

use std::cell::RefCell;
use std::collections::BTreeSet;

use holdfast_ledger::ShardId;
use holdfast_ledger::shop::history::{Volume, VolumeName};

use super::file::FileSummary;
use super::replay::{VolumeSink, pass_volume};
use super::{BackupDirectory, BackupFileError, BackupState, FileFault, ReplayOptions};
use crate::backup::BackupFrame;
use crate::offline::volumes::ShardVolume;

impl BackupDirectory {
    /// Passes each of the `wanted` volumes to `found`, and removes it from that set. Returns the
    /// faults of the files that were passed over. `progress` is that of [`BackupState::read`].
    ///
    /// The copies in the bases come first, because a replay needs the memory of a node.
    pub fn find_volumes(
        &self,
        wanted: &mut BTreeSet<ShardVolume>,
        found: &mut VolumeSink<'_>,
        progress: &dyn Fn(u64, u64),
    ) -> Result<Vec<BackupFileError>, BackupFileError> {
        let wanted = RefCell::new(wanted);
        let mut faults = Vec::new();
        let is_done = || wanted.borrow().is_empty();
        let mut sink = |shard: ShardId, volume: &Volume| {
            let is_wanted = wanted.borrow_mut().remove(&(shard, volume.name()));
            if is_wanted { found(shard, volume) } else { Ok(()) }
        };
        let mut pass_over = |error: BackupFileError| {
            if !error.fault.is_damage() {
                return Err(error);
            } else if !faults.contains(&error) {
                faults.push(error);
            }
            Ok(())
        };
        self.bases.first().ok_or_else(|| self.no_base(None))?;
        let bases = || self.bases.iter().rev().take_while(|_| !is_done());
        for base in bases() {
            let scanned = self.scan_base(base, &mut sink, &is_done, progress);
            scanned.or_else(|fault| pass_over(fault.at(&base.path)))?;
        }
        let mut until = None;
        for base in bases() {
            let files = self.logs.iter().chain([base]).cloned().collect();
            let files = BackupDirectory::of(&self.store, files, None);
            until = until.filter(|until| base.time() <= Some(*until));
            let options = ReplayOptions { until, accepts_damage: false };
            match BackupState::replay(&files, options, &mut sink, progress) {
                // The entries after this base are searched.
                Ok(_) => until = base.time(),
                Err(error) => pass_over(error)?,
            }
        }
        Ok(faults)
    }

    fn scan_base(
        &self,
        base: &FileSummary,
        sink: &mut VolumeSink<'_>,
        is_done: &dyn Fn() -> bool,
        progress: &dyn Fn(u64, u64),
    ) -> Result<(), FileFault> {
        let (mut reader, _) = self.open(base)?;
        while !is_done() {
            progress(reader.offset(), base.bytes);
            let frame = reader.next_frame()?;
            if let BackupFrame::Volume { shard, number, hash, bytes } = frame {
                pass_volume((shard, VolumeName { number, hash }), bytes, sink)?;
            } else if matches!(frame, BackupFrame::End(_)) {
                break;
            }
        }
        Ok(())
    }
}
