//! The recorded logs of each schema version replay to their digests and events.
//!
//! `tests/formats/log-vN.bin` is an encoded list of [`RecordedLog`], whose entries are written in
//! version N or in the one before it. It has logs for both sides of each rule of version N, for
//! each command, and long random ones. `recorder.rs` takes them from other tests.
//!
//! Never record a released version again: a build that computes other digests diverges from running
//! replicas, and fails to verify backups.

mod recorder;

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::kit;
use crate::format::codec;
use crate::format::payload::Payload;
use crate::{Answer, HomeRule, Ledger, LogIndex, Rule, SchemaVersion, Settings, ShardId, UnixMs};

/// The versions that have a file. Version 5 has no rule of its own.
const RECORDED: [u16; 8] = [4, 6, 7, 8, 9, 10, 11, 12];

/// The entries between two restarts of a replay.
const RESTART_INTERVAL: usize = 8;

/// The rules that decide only answers, reads, or the commands of a node. No log can show them.
const OUTSIDE_THE_LOG: [Rule; 9] = [
    Rule::ExplicitDefaultIsReplay,
    Rule::RefusalCountsAllFreeUnits,
    Rule::ItemLimitCanBeRaised,
    Rule::QuietShardCleansUp,
    Rule::TenantHasOrderBook,
    Rule::LocalOrderIsOneCommand,
    Rule::OrdersLeaveWithTheirLines,
    Rule::RecoveryExpiresIncompleteOrder,
    Rule::ShelfCountsDormantBuckets,
];

/// The rules that act only on arguments or states of their own version. No earlier log shows them.
const ON_NEW_ARGUMENTS: [Rule; 6] = [
    Rule::EntryCarriesBudget,
    Rule::PaidExchangeMayFollowShipment,
    Rule::UntrackedItemMayHaveDeficit,
    Rule::OldSalesAreFiled,
    Rule::ExpiredOrderCanBeRenewed,
    Rule::LoweringFitsQuotas,
];

thread_local! {
    /// A rule that this thread's ledgers follow or not, whatever their entries say.
    static FORCED: Cell<Option<Forcing>> = const { Cell::new(None) };
    /// A bit for each rule that this thread's ledgers have asked for.
    static ASKED: Cell<u128> = const { Cell::new(0) };
}

/// A rule with the wrong version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Forcing {
    rule: Rule,
    is_followed: bool,
}

impl Forcing {
    /// Returns the mistakes about the rules of a version that a log must show.
    fn all_of(version: SchemaVersion) -> Vec<Forcing> {
        let rules = Rule::ALL.iter().filter(|rule| rule.since() == version);
        let both = |&rule| [false, true].map(|is_followed| Forcing { rule, is_followed });
        let can_show = |it: &Forcing| {
            let needs_new_arguments = it.is_followed && ON_NEW_ARGUMENTS.contains(&it.rule);
            !OUTSIDE_THE_LOG.contains(&it.rule) && !needs_new_arguments
        };
        rules.flat_map(both).filter(can_show).collect()
    }

    /// Returns the number of entries after which a log shows the mistake, if it does.
    fn shows_after(self, log: &RecordedLog) -> Option<usize> {
        FORCED.set(Some(self));
        let mut ledger = log.empty_ledger();
        let differs = |entry: &RecordedEntry| {
            let result = catch_unwind(AssertUnwindSafe(|| entry.replay(&mut ledger)));
            result.ok() != Some(entry.result)
        };
        let position = log.entries.iter().position(differs);
        FORCED.set(None);
        position.map(|at| at + 1)
    }
}

/// Returns whether the running test makes every ledger follow a rule, or none.
pub(crate) fn forced(rule: Rule) -> Option<bool> {
    ASKED.set(ASKED.get() | 1 << rule as u32);
    FORCED.get().filter(|it| it.rule == rule).map(|it| it.is_followed)
}

/// The log of one shard, from its first entry on.
#[derive(Clone, Serialize, Deserialize)]
struct RecordedLog {
    /// The test whose commands these are.
    origin: String,
    shard: ShardId,
    settings: Settings,
    homes: HomeRule,
    entries: Vec<RecordedEntry>,
}

#[derive(Clone, Serialize, Deserialize)]
struct RecordedEntry {
    /// The time of a recovery that precedes the entry.
    recovery: Option<UnixMs>,
    index: LogIndex,
    payload: Payload,
    result: EntryResult,
}

/// The part of an entry's effect that a node stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct EntryResult {
    digest: u128,
    /// The CRC32 of the entry's events.
    events: u32,
}

impl RecordedLog {
    fn empty_ledger(&self) -> Ledger {
        let mut ledger = Ledger::founded(self.shard, self.settings.clone(), self.homes);
        ledger.record_events();
        ledger
    }

    /// Replays the log on a ledger that is loaded from its pages after every `interval` entries.
    /// The digest covers the bytes of the pages, but not their meaning to a load.
    fn verify(&self, interval: usize) {
        let mut ledger = self.empty_ledger();
        for (entry, count) in self.entries.iter().zip(1_usize..) {
            let result = entry.replay(&mut ledger);
            assert_eq!(result, entry.result, "{}: {:?}", self.origin, entry.payload.decode());
            if count.is_multiple_of(interval) {
                ledger = kit::reload(self.shard, &self.settings, &mut ledger);
                ledger.record_events();
            }
        }
    }
}

impl RecordedEntry {
    fn replay(&self, ledger: &mut Ledger) -> EntryResult {
        if let Some(moment) = self.recovery {
            ledger.set_lost_ids_aside(moment);
        }
        apply(ledger, self.index, &self.payload).0
    }
}

fn apply(ledger: &mut Ledger, index: LogIndex, payload: &Payload) -> (EntryResult, Vec<Answer>) {
    let answers = ledger.apply_payload(index, &payload.decode().expect("an entry"), true);
    let mut events = Vec::new();
    ledger.take_events(&mut events);
    (EntryResult { digest: ledger.digest(), events: crc32fast::hash(&events) }, answers)
}

fn file_of(version: SchemaVersion) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/formats/log-v{version}.bin"))
}

fn logs_of(version: SchemaVersion) -> Vec<RecordedLog> {
    codec::decode(&std::fs::read(file_of(version)).expect("it is kept")).expect("recorded logs")
}

#[test]
fn logs_of_each_version_replay_to_their_digests() {
    recorder::record_if_asked();
    for version in RECORDED.map(SchemaVersion) {
        logs_of(version).iter().for_each(|log| log.verify(usize::MAX));
    }
}

#[test]
fn logs_of_each_version_replay_through_restarts() {
    for version in RECORDED.map(SchemaVersion) {
        logs_of(version).iter().for_each(|log| log.verify(RESTART_INTERVAL));
    }
}

#[test]
fn rule_with_another_version_changes_a_recorded_log() {
    let mut unnoticed = Vec::new();
    for version in RECORDED.map(SchemaVersion) {
        let logs = logs_of(version);
        let mut mistakes = Forcing::all_of(version);
        mistakes.retain(|it| logs.iter().all(|log| it.shows_after(log).is_none()));
        unnoticed.extend(mistakes);
    }
    assert_eq!(unnoticed, []);
}
