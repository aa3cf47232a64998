//! `holdfast backup verify`: reads every byte of a backup, and replays it as a restore would.

use std::path::Path;

use clap::Args;
use holdfast_client::api::Timestamp;
use holdfast_ledger::UnixMs;
use holdfast_server::backup::BackupMark;
use holdfast_server::clock::WallClock;
use holdfast_server::offline::backup::{
    BackupDirectory, BackupFileError, BackupState, FileFault, ReplayOptions, WantedLogs,
};
use holdfast_server::offline::volumes::{OfflineVolumes, listed_in};
use holdfast_server::routing::uuid_hex;
use serde_json::json;

use super::{BackupSourceArgs, coverage, require_volumes};
use crate::output::format::{counted, size, span};
use crate::output::{Console, progress};
use crate::{CliError, parse};

const FAULTS_SHOWN: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast backup verify /backup --max-age 26h
  holdfast backup verify s3://bucket/shop --identity backup.key
  holdfast backup verify nightly.base

Checks every file, and rebuilds the newest state in memory, which needs about as much as a node has.
Contacts no node and writes nothing.
Exits 4 if the backup restores, but lacks a volume of history.")]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    source: BackupSourceArgs,
    /// Of encrypted files, check only that none is missing or cut, and each base's checksum. This
    /// needs no private key, and rebuilds no state.
    #[arg(long, conflicts_with = "identity")]
    no_decrypt: bool,
    /// Fail unless the backup has everything that was acknowledged this long before the command
    /// started, such as 5m.
    #[arg(long, value_name = "SPAN", value_parser = parse::span_ms)]
    max_age: Option<u64>,
}

/// Replays a backup with a progress bar.
pub(crate) fn replay(
    files: &BackupDirectory,
    options: ReplayOptions,
    volumes: OfflineVolumes,
) -> Result<BackupState, BackupFileError> {
    let bar = progress::bytes(0, "rebuilding the state");
    BackupState::read(files, options, volumes, &|done, total| {
        bar.set_length(total);
        bar.set_position(done);
    })
}

/// Fails the check, unless the bucket is only out of reach.
fn failure(error: BackupFileError) -> CliError {
    if let FileFault::Unreachable(_) = error.fault {
        return error.into();
    }
    CliError::Broken(error.to_string())
}

impl VerifyArgs {
    pub(super) fn run(self, console: Console) -> Result<(), CliError> {
        let store = self.source.store(console)?;
        // The check may take long, and does not see the files that are stored meanwhile.
        let started = WallClock::system().now();
        let spinner = progress::spinner("reading the files");
        let files = BackupDirectory::list(&store, WantedLogs::AllChecked).map_err(failure)?;
        drop(spinner);
        let state = match self.no_decrypt {
            true if files.counts().0 == 0 => Err(files.no_base(None)),
            true => Ok(None),
            false => replay(&files, ReplayOptions::default(), OfflineVolumes::default()).map(Some),
        };
        let error = state.as_ref().err();
        // The other files would only repeat these faults.
        let is_general = |it: &&BackupFileError| {
            matches!(
                it.fault,
                FileFault::NoKey(_) | FileFault::WrongKey(_) | FileFault::Unreachable(_)
            )
        };
        if let Some(error) = error.filter(is_general) {
            return Err(failure(error.clone()));
        }
        let bar = progress::bytes(files.bytes(), "checking the files");
        let mut faults = files.check(&|bytes| bar.inc(bytes));
        drop(bar);
        if let [error @ BackupFileError { fault: FileFault::Unreachable(_), .. }] = &faults[..] {
            return Err(failure(error.clone()));
        }
        faults.extend(error.filter(|it| faults.iter().all(|fault| fault.path != it.path)).cloned());
        let mut faults: Vec<String> = faults.iter().map(ToString::to_string).collect();
        let (bases, logs) = files.counts();
        let mut value = json!({"bases": bases, "logs": logs, "bytes": files.bytes()});
        let mut text = format!(
            "{} and {}, {}",
            counted(bases, "base"),
            counted(logs, "log"),
            size(files.bytes())
        );
        let mut missing = files.missing_volumes();
        if let Ok(Some(BackupState { head, mark, ledgers, volumes, .. })) = &state {
            missing = volumes.missing(ledgers, &Default::default());
            value["volumes"] = json!(listed_in(ledgers).count());
            let age_ms = mark.from.map(|from| started.0.saturating_sub(from.0));
            faults.extend(self.judge_age(&store.path, mark, started));
            let held: u64 = ledgers.iter().map(|ledger| ledger.figures().units_held).sum();
            let sold: u64 = ledgers.iter().map(|ledger| ledger.figures().units_sold).sum();
            let id = uuid_hex(&head.cluster_id);
            let from = mark.from.map(|from| Timestamp(from.0));
            text += &format!(", of cluster {id}\nA restore has {}", coverage(mark));
            text.extend(age_ms.map(|ms| format!(" ({} ago)", span(ms))));
            text += &format!(": {} held, {sold} sold", counted(held as usize, "unit"));
            value["restores"] = json!({"cluster_id": id, "from": from, "to": Timestamp(mark.to.0),
                "age_ms": age_ms, "held": held, "sold": sold});
        } else if let Some(mark) = files.newest_mark().filter(|_| self.no_decrypt) {
            faults.extend(self.judge_age(&store.path, mark, started));
            text += &format!("\nNothing was decrypted. The labels promise {}", coverage(mark));
            for base in files.bases_without_checksum().map(Path::display) {
                console.message(&format!("note: {base} has no checksum; check it with --identity"));
            }
        }
        value["ok"] = json!(faults.is_empty() && missing.is_empty());
        value["missing_volumes"] = json!(missing.count);
        value["faults"] = json!(faults);
        console.report(&value, || text);
        let Some(last) = faults.pop() else { return require_volumes(&missing) };
        faults.iter().take(FAULTS_SHOWN).for_each(|fault| console.message(fault));
        if faults.len() > FAULTS_SHOWN {
            console.message(&format!("… and {} more", faults.len() - FAULTS_SHOWN));
        }
        Err(CliError::Broken(last))
    }

    fn judge_age(&self, path: &Path, mark: &BackupMark, started: UnixMs) -> Option<String> {
        let max_ms = self.max_age?;
        let path = path.display();
        let limit = span(max_ms);
        let now_ms = WallClock::system().now().0;
        match mark.from {
            None => Some(format!("{path}: the backup's age is unknown: no mark had every leader")),
            Some(from) if started.0.saturating_sub(from.0) > max_ms => Some(format!(
                "{path}: the backup is {} old, more than {limit}: check the job that writes it",
                span(started.0 - from.0)
            )),
            Some(from) if from.0.saturating_sub(now_ms) <= max_ms => None,
            Some(from) => Some(format!(
                "{path}: the backup is dated {} ahead: check this clock and those of the nodes",
                span(from.0 - now_ms)
            )),
        }
    }
}
