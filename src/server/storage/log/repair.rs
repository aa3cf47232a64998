//! Repairs a scanned log before it opens. All writes are in place and need no free space.

use std::io;
use std::path::Path;

use super::Log;
use super::recovery::ScannedLog;
use super::segment::for_each_chunk;
use super::synced::SyncedMark;
use crate::storage::disk::{Disk, DiskFile, ZEROS};

/// Erases the torn tail, makes the scanned frames durable and removes obsolete files.
pub(super) fn repair(disk: &dyn Disk, dir: &Path, scanned: &mut ScannedLog) -> io::Result<()> {
    for file in scanned.spares.values() {
        if write_zeros_from(&**file, 0)? {
            file.sync_data()?;
        }
    }
    let active = *scanned.segments.keys().next_back().expect("a scan finds a segment");
    let tail = &scanned.segments.get(&active).expect("the active segment was scanned").file;
    let cut = write_zeros_from(&**tail, scanned.append_at)?;
    let unsynced_from = scanned.unsynced_from.take();
    if let Some((number, offset)) = unsynced_from {
        for (other, segment) in scanned.segments.range(number..) {
            let from = if *other == number { offset } else { 0 };
            let upto = if *other == active { scanned.append_at } else { segment.bytes };
            rewrite(&*segment.file, from, upto)?;
            segment.file.sync_data()?;
        }
    } else if cut {
        tail.sync_data()?;
    }
    let mark = SyncedMark { sequence: scanned.sequence, segment: active };
    if mark != scanned.mark {
        scanned.synced_file.write(mark)?;
    }
    scanned.synced_file.sync()?;
    for path in &scanned.unusable {
        Log::remove(disk, dir, std::slice::from_ref(path))?;
    }
    Log::remove(disk, dir, &scanned.leftovers)
}

/// Zeroes the file from offset `from` onwards. Returns whether any byte changed.
fn write_zeros_from(file: &dyn DiskFile, from: u64) -> io::Result<bool> {
    let mut wrote = false;
    for_each_chunk(file, from..file.length()?, |at, chunk| {
        let zeros = &ZEROS[..chunk.len()];
        if chunk != zeros {
            file.write_at(at, zeros)?;
            wrote = true;
        }
        Ok(())
    })?;
    Ok(wrote)
}

/// Rewrites a range with its own contents. After a failed sync, the kernel may hold pages that are
/// marked clean but never reached the disk. Another sync alone would skip them.
fn rewrite(file: &dyn DiskFile, from: u64, upto: u64) -> io::Result<()> {
    for_each_chunk(file, from..upto, |at, chunk| file.write_at(at, chunk))
}
