//! Opens the surviving directories and reconstructs each shard from the most advanced one.

use std::fmt::Display;
use std::path::Path;

use holdfast_ledger::shop::history::{Volume, VolumeName};
use holdfast_ledger::{Ledger, SchemaRange, SchemaVersion, ShardId};

use super::{RecoverError, RecoveredShard, refusal};
use crate::node::files;
use crate::offline::backup::BackupDirectory;
use crate::offline::pages::{closed_databases, listed_volumes, load_ledger};
use crate::offline::volumes::{OfflineVolumes, ShardVolume, take_unsaved};
use crate::raft::{changes_volumes, replay};
use crate::routing::MemberSpec;
use crate::storage::pages::{PageError, SledPages};
use crate::storage::read_only::RETIRED_FILE;
use crate::storage::{
    CheckpointHeader, Identity, IdentityError, LogError, LogPosition, ReadOnlyDir, ReadOnlyLog,
};

/// Bytes read from a log in one step.
const READ_BYTES: usize = 4 << 20;

/// A surviving data directory.
pub(super) struct SourceDirectory {
    pub(super) visit: ReadOnlyDir,
    pub(super) identity: Identity,
    pub(super) log: ReadOnlyLog,
    /// Whether a gap ends the log instead of invalidating it.
    stop_at_damage: bool,
    pub(super) members: Vec<MemberSpec>,
    /// Whether the directory is a member's, with all its votes and entries.
    pub(super) is_intact: bool,
}

impl SourceDirectory {
    pub(super) fn open(dir: &Path, stop_at_damage: bool) -> Result<SourceDirectory, RecoverError> {
        SourceDirectory::read(ReadOnlyDir::begin(dir)?, stop_at_damage)
    }

    fn read(visit: ReadOnlyDir, stop_at_damage: bool) -> Result<SourceDirectory, RecoverError> {
        let dir = visit.path();
        let disk = visit.disk();
        let in_dir = |what: &dyn Display| refusal(format!("{}: {what}", dir.display()));
        let identity = Identity::read(disk.as_ref(), dir).map_err(|error| {
            let is_backup = BackupDirectory::read(dir).is_ok_and(|files| files.counts() != (0, 0));
            if is_backup {
                in_dir(&"this is a backup: use `holdfast restore`")
            } else if matches!(error, IdentityError::NotInitialised) {
                in_dir(&format!("{error}. Name the `node.data_dir` of each node"))
            } else {
                in_dir(&error)
            }
        })?;
        let active = files::read_schema(disk.as_ref(), dir).map_err(|error| in_dir(&error))?;
        let reads = SchemaRange::up_to(SchemaVersion::NEWEST);
        if !reads.has(active) {
            return Err(in_dir(&reads.beyond(active)));
        }
        let at = dir.join("log");
        let uuid = identity.log_uuid;
        let read = ReadOnlyLog::open(disk.as_ref(), &at, uuid);
        let is_whole = read.is_ok();
        let log = match read {
            Err(LogError::Damaged { .. }) if stop_at_damage => {
                ReadOnlyLog::open_to_the_damage(disk.as_ref(), &at, uuid)
            }
            Err(error @ LogError::Damaged { .. }) => {
                let advice = "to read it up to the damage, pass --damaged-log";
                return Err(in_dir(&format!("{error}; {advice}")));
            }
            read => read,
        };
        let log = log.map_err(|error| in_dir(&error))?;
        let members = files::MEMBERS.read(disk.as_ref(), dir).map_err(|error| in_dir(&error))?;
        let members = members.unwrap_or_default();
        let is_intact = is_whole
            && !members.is_empty()
            && matches!(files::REMOVAL.read(disk.as_ref(), dir), Ok(None));
        Ok(SourceDirectory { visit, identity, log, stop_at_damage, members, is_intact })
    }

    pub(super) fn can_start(&self) -> bool {
        self.is_intact && !self.visit.path().join(RETIRED_FILE).exists()
    }

    fn pages(&self, shard: ShardId, scratch: &Path) -> SledPages {
        SledPages::to_look_at(self.visit.path().join(format!("shard-{shard}")), scratch)
    }

    /// Returns the position that a shard reaches if its data is sound: the end of the log or the
    /// newest checkpoint, which a damaged log may not reach.
    pub(super) fn last_position(&self, shard: ShardId, scratch: &Path) -> Option<LogPosition> {
        let log = self.log.shards().get(&shard).and_then(|log| log.last);
        let databases = closed_databases(&self.pages(shard, scratch), shard, &self.identity);
        let databases = databases.into_iter().filter_map(|(_, header)| header.state.position);
        databases.chain(log).max()
    }

    /// Returns the newest checkpoint's volumes, if the log shows that no later entry changes them.
    fn unchanged_volumes(&self, shard: ShardId, scratch: &Path) -> Option<Vec<VolumeName>> {
        let store = self.pages(shard, scratch);
        let newest = closed_databases(&store, shard, &self.identity).into_iter().next();
        let after = |at: Option<LogPosition>| at.map_or(0, |at| at.index.0 + 1);
        let mut next = after(newest.as_ref().and_then(|(_, header)| header.state.position));
        let end = after(self.log.shards().get(&shard).and_then(|log| log.last));
        while next < end {
            let entries = self.log.read(shard, next..end, READ_BYTES).ok()?;
            entries.first().filter(|first| first.position.index.0 == next)?;
            next += entries.len() as u64;
            if entries.into_iter().any(|entry| changes_volumes(entry).unwrap_or(true)) {
                return None;
            }
        }
        newest.map_or(Some(Vec::new()), |(turn, _)| listed_volumes(&store, turn).ok())
    }
}

/// Lists the volumes at the end of a directory's log, and adds those that a replay makes to
/// `volumes`. The node may be running, so a ledger is loaded only if the list needs it.
pub(crate) fn last_volumes(
    dir: &Path,
    scratch: &Path,
    volumes: &mut OfflineVolumes,
) -> Result<Vec<ShardVolume>, RecoverError> {
    let source = SourceDirectory::read(ReadOnlyDir::unlocked(dir), true)?;
    let mut listed = Vec::new();
    for shard in (0..source.identity.settings.shards).map(ShardId) {
        let names = match source.unchanged_volumes(shard, scratch) {
            Some(names) => names,
            None => {
                let sources = std::slice::from_ref(&source);
                let (_, ledger) = recover_shard(sources, shard, scratch, volumes)?;
                ledger.history().volumes_from(0).collect()
            }
        };
        listed.extend(names.into_iter().map(|name| (shard, name)));
    }
    Ok(listed)
}

/// Reconstructs a shard from the directory with its most advanced state.
pub(super) fn recover_shard(
    sources: &[SourceDirectory],
    shard: ShardId,
    scratch: &Path,
    volumes: &mut OfflineVolumes,
) -> Result<(RecoveredShard, Ledger), RecoverError> {
    let last_position = sources.iter().map(|source| (source.last_position(shard, scratch), source));
    let mut in_order: Vec<(Option<LogPosition>, &SourceDirectory)> = last_position.collect();
    // Raft's order of logs: the later leadership, then the longer log.
    in_order.sort_by_key(|(expected, _)| std::cmp::Reverse(*expected));
    let mut best: Option<(RecoveredShard, Ledger)> = None;
    let mut errors = Vec::new();
    for (expected, source) in in_order {
        let reached = best.as_ref().map(|(left, _)| left.end());
        // An earlier candidate may have fallen short of its expected position.
        if reached.is_some() && reached >= expected {
            break;
        }
        let mut kept = Ok(());
        let replayed = replay_shard(source, shard, scratch, &mut |volume| {
            if kept.is_ok() {
                kept = volumes.add(shard, volume);
            }
        });
        // A full scratch directory is no reason to fall back on a shorter log.
        kept.map_err(|error| refusal(error.to_string()))?;
        match replayed {
            Ok(found) if Some(found.0.end()) > reached => best = Some(found),
            Ok(_) => {}
            Err(why) => errors.push(format!("{}: {why}", source.visit.path().display())),
        }
    }
    best.ok_or_else(|| refusal(format!("nothing is left of shard {shard}: {}", errors.join("; "))))
}

fn replay_shard(
    source: &SourceDirectory,
    shard: ShardId,
    scratch: &Path,
    keep: &mut dyn FnMut(&Volume),
) -> Result<(RecoveredShard, Ledger), String> {
    let state = source.log.shards().get(&shard).cloned().unwrap_or_default();
    let purged = state.purged.map(|at| at.index.0);
    let store = source.pages(shard, scratch);
    let (mut ledger, begin) = match load_newest(&store, source, shard, purged)? {
        Some((ledger, position)) => (ledger, Some(position)),
        None if purged.is_none() => (source.identity.empty_ledger(shard), None),
        None => return Err(format!("no good database reaches index {purged:?}")),
    };
    let mut end = begin;
    let mut next = begin.map_or(0, |at| at.index.0 + 1);
    let behind = state.last.map_or(0, |at| at.index.0 + 1);
    while next < behind {
        let entries = source.log.read(shard, next..behind, READ_BYTES);
        let entries = entries.map_err(|error| error.to_string())?;
        // Entries after a missing segment must not be applied.
        let first = entries.first().map(|entry| entry.position.index.0);
        if first != Some(next) {
            if source.stop_at_damage && end.is_some() {
                break;
            }
            return Err(format!("its log has no entry {next}"));
        }
        end = entries.last().map(|entry| entry.position);
        for entry in entries {
            replay(&mut ledger, vec![entry]).map_err(|error| error.to_string())?;
            take_unsaved(&mut ledger).iter().for_each(&mut *keep);
        }
        next = end.map_or(behind, |at| at.index.0 + 1);
    }
    let last = end.ok_or("its log is empty")?;
    let left = RecoveredShard::of(&ledger, shard, source.visit.path(), last);
    Ok((RecoveredShard { checkpoint: begin.map(|at| at.index.0), ..left }, ledger))
}

/// Loads the newest good database that reaches the purge point.
fn load_newest(
    store: &SledPages,
    source: &SourceDirectory,
    shard: ShardId,
    purged: Option<u64>,
) -> Result<Option<(Ledger, LogPosition)>, String> {
    for (turn, CheckpointHeader { state, .. }) in closed_databases(store, shard, &source.identity) {
        let Some(position) = state.position.filter(|at| Some(at.index.0) >= purged) else {
            continue;
        };
        match load_ledger(store, turn, shard, &source.identity) {
            Ok(ledger) if ledger.digest() == state.digest => return Ok(Some((ledger, position))),
            Ok(_) | Err(PageError::Damaged(_)) => {}
            // A full scratch directory does not mean that the database is damaged.
            Err(error @ (PageError::Io(_) | PageError::Bound(_))) => return Err(error.to_string()),
        }
    }
    Ok(None)
}
