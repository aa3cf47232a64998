//! Records the logs of a new schema version, from the entries that other tests apply.
//!
//! With `tests/tools/observe-entries.patch`, each test writes its entries into a file in the folder
//! `HOLDFAST_ENTRIES`. `HOLDFAST_MAKE_LOGS=N` then links them to logs by their digests, writes
//! these in version N and in the one before it, and keeps the shortest that show each rule and
//! each command. `docs/internals/compatibility.md` has the commands.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::mem::discriminant;

use super::*;
use crate::format::payload::{EntryBuilder, packed};
use crate::{Batch, Command};

/// The commands of a log. The tests with more repeat one of them up to a limit.
const COMMANDS_MAX: usize = 600;
/// The long logs of a version, each from another test.
const LONG_LOGS: usize = 6;

/// An entry that a test has applied, in the newest format.
#[derive(Deserialize)]
struct ObservedEntry {
    shard: ShardId,
    settings: Settings,
    homes: HomeRule,
    recovered_at: Option<UnixMs>,
    index: LogIndex,
    payload: Payload,
    digest_before: u128,
    digest_after: u128,
}

/// Encodes the commands that exist in a version.
fn encode(batch: &Batch, version: SchemaVersion) -> Payload {
    let mut entry = EntryBuilder::new(usize::MAX, version);
    for command in batch.commands.iter().filter(|command| command.since() <= version) {
        entry.push(&packed(command.clone()));
    }
    entry.finish(batch.stamp)
}

pub(super) fn record_if_asked() {
    let Ok(versions) = std::env::var("HOLDFAST_MAKE_LOGS") else { return };
    let folder = std::env::var("HOLDFAST_ENTRIES").expect("HOLDFAST_ENTRIES names a folder");
    let scripts = read_scripts(Path::new(&folder));
    for version in versions.split(',') {
        let version = SchemaVersion(version.parse().expect("a version"));
        let mut logs = logs_of_rules(&scripts, version);
        logs.extend(logs_of_commands(&scripts, version));
        logs.extend(long_logs(&scripts, version));
        fs::write(file_of(version), codec::encode(&logs).expect("within the limit"))
            .expect("written");
    }
}

/// The commands that a test has given to one ledger, from its first entry on.
struct Script {
    origin: String,
    shard: ShardId,
    settings: Settings,
    homes: HomeRule,
    entries: Vec<ScriptEntry>,
}

struct ScriptEntry {
    recovered_at: Option<UnixMs>,
    index: LogIndex,
    batch: Batch,
}

/// Returns the scripts of all tests, the shortest first.
fn read_scripts(folder: &Path) -> Vec<Script> {
    let mut scripts = Vec::new();
    for file in fs::read_dir(folder).expect("the folder exists").flatten() {
        let bytes = fs::read(file.path()).expect("a file");
        let mut rest = bytes.as_slice();
        let next = || bincode::deserialize_from(&mut rest).ok();
        let mut observed: Vec<ObservedEntry> = std::iter::from_fn(next).collect();
        bridge_recoveries(&mut observed);
        scripts.extend(link(&file.file_name().to_string_lossy(), &observed));
    }
    scripts.retain(|script| script.commands().count() <= COMMANDS_MAX);
    // Only the tests have this command.
    scripts.retain(|script| !script.commands().any(|it| matches!(it, Command::SetLabel(_))));
    scripts.sort_by_cached_key(|script| (script.commands().count(), script.origin.clone()));
    scripts
}

/// Links the entry of a recovery to the one before it. The recovery has changed the digest between.
fn bridge_recoveries(observed: &mut [ObservedEntry]) {
    for at in 1..observed.len() {
        if observed[at].recovered_at > observed[at - 1].recovered_at {
            observed[at].digest_before = observed[at - 1].digest_after;
        }
    }
}

/// Follows each entry without a successor back to an empty ledger.
fn link(origin: &str, observed: &[ObservedEntry]) -> Vec<Script> {
    let changing = observed.iter().rev().filter(|it| it.digest_before != it.digest_after);
    let by_result = BTreeMap::from_iter(changing.map(|it| (it.digest_after, it)));
    let continued = BTreeSet::from_iter(by_result.values().map(|it| it.digest_before));
    let script = |last: &ObservedEntry| {
        let before = |entry: &&ObservedEntry| by_result.get(&entry.digest_before).copied();
        let back = std::iter::successors(Some(last), before);
        let mut chain = Vec::from_iter(back.take(observed.len()));
        chain.reverse();
        let empty = Ledger::founded(last.shard, last.settings.clone(), last.homes);
        let entry = |it: &&ObservedEntry| ScriptEntry {
            recovered_at: it.recovered_at,
            index: it.index,
            batch: it.payload.decode().expect("its own encoding").whole(),
        };
        (chain[0].digest_before == empty.digest()).then(|| Script {
            origin: origin.to_owned(),
            shard: last.shard,
            settings: last.settings.clone(),
            homes: last.homes,
            entries: chain.iter().map(entry).collect(),
        })
    };
    let last = by_result.values().filter(|it| !continued.contains(&it.digest_after));
    last.copied().filter_map(script).collect()
}

impl Script {
    /// Writes the entries from position `upgrade_at` on in `version`, and the earlier ones in the
    /// version before it. Calls `note` with each command that was done, and the entries so far.
    fn run(
        &self,
        version: SchemaVersion,
        upgrade_at: usize,
        mut note: impl FnMut(&Command, usize),
    ) -> RecordedLog {
        let mut log = RecordedLog {
            origin: self.origin.clone(),
            shard: self.shard,
            settings: self.settings.clone(),
            homes: self.homes,
            entries: Vec::new(),
        };
        let mut ledger = log.empty_ledger();
        for (at, ScriptEntry { recovered_at, index, batch }) in self.entries.iter().enumerate() {
            // Entry 0 only switches the rules of a test's ledger.
            if index.0 == 0 {
                continue;
            }
            let recovery = recovered_at.filter(|it| Some(*it) != ledger.recovered_at());
            if let Some(moment) = recovery {
                ledger.set_lost_ids_aside(moment);
            }
            let index = kit::next_index(&ledger).max(*index);
            let payload = encode(batch, SchemaVersion(version.0 - u16::from(at < upgrade_at)));
            let (result, answers) = apply(&mut ledger, index, &payload);
            let commands = payload.decode().expect("its own encoding").whole().commands;
            log.entries.push(RecordedEntry { recovery, index, payload, result });
            for (command, answer) in commands.iter().zip(answers) {
                if !matches!(answer, Answer::Refused(_)) {
                    note(command, log.entries.len());
                }
            }
        }
        log
    }

    fn commands(&self) -> impl Iterator<Item = &Command> {
        self.entries.iter().flat_map(|entry| &entry.batch.commands)
    }

    /// Returns the position of the first entry that needs `version`, or else the length.
    fn first_need_of(&self, version: SchemaVersion) -> usize {
        let needs = |batch: &Batch| batch.commands.iter().any(|it| it.since() >= version);
        self.entries.iter().position(|entry| needs(&entry.batch)).unwrap_or(self.entries.len())
    }
}

impl RecordedLog {
    fn beginning(&self, entries: usize) -> RecordedLog {
        RecordedLog { entries: self.entries[..entries].to_vec(), ..self.clone() }
    }
}

fn logs_of_rules(scripts: &[Script], version: SchemaVersion) -> Vec<RecordedLog> {
    let mut open = Forcing::all_of(version);
    let mut logs = Vec::new();
    for script in scripts {
        for is_followed in [false, true] {
            if open.iter().all(|it| it.is_followed != is_followed) {
                continue;
            }
            // Only a log of the earlier version can show that a rule comes too early.
            let upgrade_at = if is_followed { usize::MAX } else { 0 };
            ASKED.set(0);
            let log = script.run(version, upgrade_at, |_, _| {});
            let asked = ASKED.get();
            let mut needed = None;
            open.retain(|mistake| {
                let is_tried =
                    mistake.is_followed == is_followed && asked & 1 << mistake.rule as u32 != 0;
                let shown = is_tried.then(|| mistake.shows_after(&log)).flatten();
                needed = needed.max(shown);
                shown.is_none()
            });
            logs.extend(needed.map(|entries| log.beginning(entries)));
        }
    }
    logs
}

fn logs_of_commands(scripts: &[Script], version: SchemaVersion) -> Vec<RecordedLog> {
    let mut done = HashSet::new();
    let mut logs = Vec::new();
    for script in scripts {
        if !script.commands().any(|it| it.since() <= version && !done.contains(&kind_of(it))) {
            continue;
        }
        let mut needed = None;
        let log = script.run(version, 0, |command, entries| {
            if done.insert(kind_of(command)) {
                needed = Some(entries);
            }
        });
        logs.extend(needed.map(|entries| log.beginning(entries)));
    }
    logs
}

/// Distinguishes a command also by the version that its arguments need.
fn kind_of(command: &Command) -> impl std::hash::Hash + Eq + use<> {
    (discriminant(command), command.since())
}

/// Returns the logs with the most kinds of commands. Every other one is upgraded on its way.
fn long_logs(scripts: &[Script], version: SchemaVersion) -> Vec<RecordedLog> {
    let variety = |script: &&Script| {
        let commands = script.commands().filter(|it| it.since() <= version);
        commands.map(kind_of).collect::<HashSet<_>>().len()
    };
    let mut varied = Vec::from_iter(scripts);
    varied.sort_by_cached_key(variety);
    let mut origins = BTreeSet::new();
    let chosen = varied.into_iter().rev().filter(|it| origins.insert(&it.origin)).take(LONG_LOGS);
    let log = |(number, script): (usize, &Script)| {
        let latest = script.first_need_of(version).min(script.entries.len() / 2);
        script.run(version, latest * (number % 2), |_, _| {})
    };
    chosen.enumerate().map(log).collect()
}
