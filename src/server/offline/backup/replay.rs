//! Rebuilds every shard's ledger at one mark of a backup.
//!
//! The entries of a log file wait until a mark follows them, and are applied to all shards
//! together. A replay that stops, at a time or at damage, thus never leaves shards far apart.

use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::shop::history::{Volume, VolumeName};
use holdfast_ledger::{Ledger, LogIndex, PageKey, PageLoader, SchemaVersion, ShardId, UnixMs};

use super::directory::covers;
use super::file::{FileReader, FileSummary, OpenedFile};
use super::{BackupDirectory, BackupFileError, FileFault};
use crate::backup::{BackupFrame, BackupHead, BackupMark, ShardEnd};
use crate::offline::volumes::{OfflineVolumes, ShardVolume, take_unsaved};
use crate::raft::replay;
use crate::storage::{LogEntry, LogPosition};

/// Takes each volume of history that a base has or a replay makes.
pub(crate) type VolumeSink<'a> = dyn FnMut(ShardId, &Volume) -> io::Result<()> + 'a;

/// The choice of a mark.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReplayOptions {
    /// Stop at the last mark whose `to` is not later. By default, at the last of all.
    pub until: Option<UnixMs>,
    /// Skip a damaged base, and stop at the last mark before a damaged or missing log.
    pub accepts_damage: bool,
}

/// The ledgers at one mark. Their digests match the mark's.
#[derive(Debug)]
pub struct BackupState {
    /// The head of the last file that was read.
    pub head: BackupHead,
    /// The mark. Its `from` is the latest of all marks that the state reaches.
    pub mark: BackupMark,
    pub ledgers: Vec<Ledger>,
    /// The base.
    pub base: PathBuf,
    /// The number of log files that were read after it.
    pub logs: usize,
    /// The faults that [`ReplayOptions::accepts_damage`] has passed over.
    pub accepted: Vec<BackupFileError>,
    /// The newest access mode of all files, including those after the mark.
    pub access: AccessMark,
    pub volumes: OfflineVolumes,
    /// For each shard, the entries after the mark.
    pending: Vec<Vec<LogEntry>>,
}

/// The reason why the replay of a log ends before the file does.
enum LogStop {
    /// The next mark is later than [`ReplayOptions::until`].
    Until,
    /// The state is still that of the last mark.
    Unreadable(FileFault),
    /// The state is wrong.
    Diverged(FileFault),
}

impl BackupState {
    /// Loads the newest base that the options allow, and replays the logs after it. `progress` gets
    /// the bytes that are read, and the bytes of all files that may be needed.
    ///
    /// # Errors
    ///
    /// The first file that is needed and cannot be used.
    pub fn read(
        directory: &BackupDirectory,
        options: ReplayOptions,
        mut volumes: OfflineVolumes,
        progress: &dyn Fn(u64, u64),
    ) -> Result<BackupState, BackupFileError> {
        let state = Self::replay(directory, options, &mut |at, it| volumes.add(at, it), progress)?;
        Ok(BackupState { volumes, ..state })
    }

    pub(super) fn replay(
        directory: &BackupDirectory,
        options: ReplayOptions,
        sink: &mut VolumeSink<'_>,
        progress: &dyn Fn(u64, u64),
    ) -> Result<BackupState, BackupFileError> {
        let mut accepted = Vec::new();
        let mut accept = |error: BackupFileError| {
            if options.accepts_damage && error.fault.is_damage() {
                accepted.push(error);
                return Ok(());
            }
            Err(error)
        };
        let (mut state, logs, mut done, total) = 'found: {
            for base in candidates(directory, options.until) {
                let logs = logs_after(directory, base);
                let total = base.bytes + logs.iter().map(|log| log.bytes).sum::<u64>();
                match load_base(directory, base, sink, &|offset| progress(offset, total)) {
                    Ok(state) => break 'found (state, logs, base.bytes, total),
                    Err(fault) => accept(fault.at(&base.path))?,
                }
            }
            return Err(accepted.pop().unwrap_or_else(|| directory.no_base(options.until)));
        };
        for (log, opened) in directory.store.each(&logs, |log| directory.open(log)) {
            let after = log.head.as_ref().and_then(|head| head.after.as_deref());
            let has_gap = after.is_some_and(|after| !covers(&state.reached(), after));
            // The following job paused here, and went on from a base that ends after `until`.
            let is_later = options.until.is_some_and(|until| log.time() > Some(until));
            if has_gap && is_later && after.is_some_and(|after| directory.continues_base(after)) {
                break;
            }
            let replayed = match has_gap {
                true => Err(LogStop::Unreadable(FileFault::Gap)),
                false => state
                    .replay_log(log, opened, options.until, sink, &|at| progress(done + at, total)),
            };
            match replayed {
                Ok(()) => done += log.bytes,
                Err(LogStop::Until) => break,
                Err(LogStop::Unreadable(fault)) => {
                    accept(fault.at(&log.path))?;
                    break;
                }
                Err(LogStop::Diverged(fault)) => return Err(fault.at(&log.path)),
            }
        }
        Ok(BackupState { accepted, access: directory.access(), pending: Vec::new(), ..state })
    }

    /// Returns each shard's last index, including the entries that wait for a mark.
    fn reached(&self) -> Vec<LogIndex> {
        let last = |(end, pending): (&ShardEnd, &Vec<LogEntry>)| {
            pending.last().map_or(end.position, |entry| entry.position).index
        };
        self.mark.shards.iter().zip(&self.pending).map(last).collect()
    }

    fn replay_log(
        &mut self,
        log: &FileSummary,
        opened: OpenedFile,
        until: Option<UnixMs>,
        sink: &mut VolumeSink<'_>,
        progress: &dyn Fn(u64),
    ) -> Result<(), LogStop> {
        if let (None, Err(fault)) = (&log.head, &log.end) {
            return Err(LogStop::Unreadable(fault.clone()));
        }
        let (mut reader, head) = opened.map_err(LogStop::Unreadable)?;
        let mut is_counted = false;
        loop {
            let frame = reader.next_frame().map_err(LogStop::Unreadable)?;
            progress(reader.offset());
            let is_end = matches!(frame, BackupFrame::End(_));
            match frame {
                BackupFrame::Entries { shard, entries } => {
                    let at = usize::from(shard.0);
                    let last = self.reached().get(at).copied().ok_or_else(misplaced);
                    let entries = last.and_then(|last| entries_after(last, shard, entries));
                    let entries = entries.map_err(LogStop::Unreadable)?;
                    self.pending[at].extend(entries);
                }
                BackupFrame::Mark(mark) | BackupFrame::End(mark) => {
                    if until.is_some_and(|until| mark.to > until) {
                        return Err(LogStop::Until);
                    }
                    if self.advance_to(mark, sink)? && !std::mem::replace(&mut is_counted, true) {
                        self.head = head.clone();
                        self.logs += 1;
                    }
                }
                BackupFrame::Head(_)
                | BackupFrame::Checkpoint { .. }
                | BackupFrame::Pages(_)
                | BackupFrame::Volume { .. }
                | BackupFrame::Idle
                | BackupFrame::Failure(_) => return Err(LogStop::Unreadable(misplaced())),
            }
            if is_end {
                return Ok(());
            }
        }
    }

    /// Applies the waiting entries up to a mark. Returns false for a mark that the base has passed
    /// in some shard.
    fn advance_to(&mut self, mark: BackupMark, sink: &mut VolumeSink<'_>) -> Result<bool, LogStop> {
        if mark.shards.len() != self.ledgers.len() || !covers(&self.reached(), &mark.indexes()) {
            return Err(LogStop::Unreadable(misplaced()));
        }
        if !mark.reaches(&self.mark.indexes()) {
            return Ok(false);
        }
        require_schema(&mark).map_err(LogStop::Unreadable)?;
        let shards = self.ledgers.iter_mut().zip(&mut self.pending).zip(&mark.shards);
        for (shard, ((ledger, pending), end)) in (0..).map(ShardId).zip(shards) {
            let count = pending.partition_point(|entry| entry.position.index <= end.position.index);
            apply(ledger, pending.drain(..count).collect(), sink).map_err(LogStop::Diverged)?;
            require_digest(ledger, shard, end).map_err(LogStop::Diverged)?;
        }
        let from = mark.from.max(self.mark.from);
        let to = mark.to.max(self.mark.to);
        self.mark = BackupMark { from, to, ..mark };
        Ok(true)
    }
}

/// Returns the bases that end by `until`, the best first. A base that is cut comes before those
/// that it would have replaced, so that it is not passed over in silence.
fn candidates(directory: &BackupDirectory, until: Option<UnixMs>) -> Vec<&FileSummary> {
    let is_early = |base: &&FileSummary| until.is_none_or(|until| base.time() <= Some(until));
    let (mut whole, cut): (Vec<_>, Vec<_>) =
        directory.bases.iter().rev().filter(is_early).partition(|base| base.end.is_ok());
    for base in cut {
        let is_older = |other: &&FileSummary| base.time().is_none_or(|at| other.time() <= Some(at));
        whole.insert(whole.iter().position(is_older).unwrap_or(whole.len()), base);
    }
    whole
}

/// Returns the logs that may have an entry or a mark after the base's.
fn logs_after<'a>(directory: &'a BackupDirectory, base: &FileSummary) -> Vec<&'a FileSummary> {
    let Ok(base) = &base.end else { return Vec::new() };
    directory.logs.iter().filter(|log| log.adds_to(base)).collect()
}

fn load_base(
    directory: &BackupDirectory,
    base: &FileSummary,
    sink: &mut VolumeSink<'_>,
    progress: &dyn Fn(u64),
) -> Result<BackupState, FileFault> {
    require_schema(base.end.as_ref().map_err(Clone::clone)?)?;
    let (mut reader, head) = directory.open(base)?;
    let empty = |shard| Ledger::founded(ShardId(shard), head.settings.clone(), head.rule);
    let mut ledgers: Vec<Ledger> = (0..head.settings.shards).map(empty).collect();
    let mut reached = vec![LogIndex(0); ledgers.len()];
    let mark = loop {
        progress(reader.offset());
        match reader.next_frame()? {
            BackupFrame::Checkpoint { shard, end, pages } if shard.0 < head.settings.shards => {
                let loader = PageLoader::new(shard, head.settings.clone());
                let ledger = load_pages(&mut reader, loader, pages, progress)?;
                require_digest(&ledger, shard, &end)?;
                let at = usize::from(shard.0);
                ledgers[at] = ledger;
                reached[at] = end.position.index;
            }
            BackupFrame::Entries { shard, entries } if shard.0 < head.settings.shards => {
                let at = usize::from(shard.0);
                let entries = entries_after(reached[at], shard, entries)?;
                reached[at] = entries.last().map_or(reached[at], |entry| entry.position.index);
                apply(&mut ledgers[at], entries, sink)?;
            }
            BackupFrame::Volume { shard, number, hash, bytes } => {
                pass_volume((shard, VolumeName { number, hash }), bytes, sink)?;
            }
            BackupFrame::End(mark) if mark.indexes() == reached => break mark,
            BackupFrame::Head(_)
            | BackupFrame::Checkpoint { .. }
            | BackupFrame::Pages(_)
            | BackupFrame::Entries { .. }
            | BackupFrame::Mark(_)
            | BackupFrame::End(_)
            | BackupFrame::Idle
            | BackupFrame::Failure(_) => return Err(misplaced()),
        }
    };
    for (shard, (ledger, end)) in (0..).map(ShardId).zip(ledgers.iter().zip(&mark.shards)) {
        require_digest(ledger, shard, end)?;
    }
    let base = base.path.clone();
    let pending = vec![Vec::new(); ledgers.len()];
    let access = mark.access;
    let accepted = Vec::new();
    let volumes = OfflineVolumes::default();
    Ok(BackupState { head, mark, ledgers, base, logs: 0, accepted, access, volumes, pending })
}

fn load_pages(
    reader: &mut FileReader,
    mut loader: PageLoader,
    mut count: u64,
    progress: &dyn Fn(u64),
) -> Result<Ledger, FileFault> {
    while count > 0 {
        let BackupFrame::Pages(pages) = reader.next_frame()? else { return Err(misplaced()) };
        count = count.checked_sub(pages.len() as u64).ok_or_else(misplaced)?;
        for (key, page) in pages {
            loader.add(PageKey(key.into()), &page).map_err(inconsistent)?;
        }
        progress(reader.offset());
    }
    loader.finish().map_err(inconsistent)
}

/// Returns the entries after `last`, which must follow it without a gap.
fn entries_after(
    last: LogIndex,
    shard: ShardId,
    entries: Vec<(LogPosition, Bytes)>,
) -> Result<Vec<LogEntry>, FileFault> {
    let new = entries.into_iter().skip_while(|(position, _)| position.index <= last);
    let check = |(previous, (position, payload)): (u64, (LogPosition, Bytes))| {
        if position.index.0.checked_sub(1) != Some(previous) {
            return Err(inconsistent(format!("shard {shard} lacks the entry after {previous}")));
        }
        Ok(LogEntry { position, payload })
    };
    (last.0..u64::MAX).zip(new).map(check).collect()
}

fn apply(
    ledger: &mut Ledger,
    entries: Vec<LogEntry>,
    sink: &mut VolumeSink<'_>,
) -> Result<(), FileFault> {
    let shard = ledger.history().point().shard;
    for entry in entries {
        replay(ledger, vec![entry]).map_err(inconsistent)?;
        take_unsaved(ledger).iter().try_for_each(|volume| sink(shard, volume))?;
    }
    Ok(())
}

pub(super) fn pass_volume(
    (shard, name): ShardVolume,
    bytes: Bytes,
    sink: &mut VolumeSink<'_>,
) -> Result<(), FileFault> {
    let wrong = || inconsistent(format!("volume {} does not match its hash", name.number));
    Ok(sink(shard, &Volume::verified(name, bytes).ok_or_else(wrong)?)?)
}

fn require_digest(ledger: &Ledger, shard: ShardId, end: &ShardEnd) -> Result<(), FileFault> {
    if ledger.digest() == end.digest {
        return Ok(());
    }
    let index = end.position.index;
    Err(inconsistent(format!("shard {shard} differs from the node's state at index {index}")))
}

fn require_schema(mark: &BackupMark) -> Result<(), FileFault> {
    if mark.schema > SchemaVersion::NEWEST { Err(FileFault::Schema(mark.schema)) } else { Ok(()) }
}

fn misplaced() -> FileFault {
    inconsistent("a part of it is missing or out of order")
}

fn inconsistent(cause: impl ToString) -> FileFault {
    FileFault::Inconsistent(cause.to_string())
}
