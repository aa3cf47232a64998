//! A recorded log with every feature gives the results of the release `c3fe07b` after each entry.
//!
//! `tests/formats/entries.bin` is an encoded list of [`RecordedEntry`] for three shards. It has:
//!
//! 1. a random history from the generator in `tests/unit/twins`, in all three entry forms;
//! 2. scripted cases for the commands and refusals that the history missed;
//! 3. malformed envelopes, placement options, item settings and marked numbers.
//!
//! A program that was linked with `c3fe07b` encoded the entries, and computed the checksums with
//! `replay.rs`. Never update them from a later build: a build that computes others diverges from
//! running replicas.

mod conversions;
mod replay;

use std::collections::BTreeSet;
use std::fmt::Write;

use holdfast_ledger::Ledger;
use holdfast_ledger::format::codec;
use holdfast_ledger::format::positional::{Answer, Command, Refusal};

use self::replay::{Outcome, RecordedEntry, SETTINGS};
use crate::kit;

fn recording() -> Vec<RecordedEntry> {
    codec::decode(include_bytes!("../../../../../tests/formats/entries.bin")).expect("a recording")
}

/// Applies an entry, and panics with this build's results unless they are the release's.
fn apply_and_compare(ledger: &mut Ledger, number: usize, entry: &RecordedEntry) -> Outcome {
    let outcome = replay::apply(ledger, &entry.payload);
    let (today, released) = (outcome.checksums(), &entry.checksums);
    let parts = [
        ("prechecks", today.prechecks == released.prechecks),
        ("answers", today.answers == released.answers),
        ("digest", today.digest == released.digest),
        ("reads", today.reads == released.reads),
    ];
    let differing: Vec<_> = parts.iter().filter(|part| !part.1).map(|part| part.0).collect();
    if differing.is_empty() {
        return outcome;
    }
    let mut results = String::new();
    for (at, command) in outcome.commands.iter().enumerate() {
        let (precheck, answer) = (&outcome.prechecks[at], &outcome.answers[at]);
        let _ = writeln!(results, "{command:?}\n  precheck: {precheck:?}\n  answer: {answer:?}");
    }
    for (query, found) in outcome.reads.iter().filter(|_| differing == ["reads"]) {
        let _ = writeln!(results, "{query:?}\n  found: {found:?}");
    }
    let (shard, index) = (entry.shard, ledger.applied());
    panic!(
        "entry {number} (shard {shard}, index {index}) differs from the release in \
         {differing:?}. This build's results:\n{results}"
    );
}

/// Returns the index of an enum's variant.
fn variant(value: &impl serde::Serialize) -> u8 {
    codec::encode(value).expect("within the limit")[0]
}

/// The kinds of things that a log has reached, by their numbers in the stored formats.
#[derive(Debug, Default, PartialEq, Eq)]
struct Coverage {
    entry_forms: BTreeSet<u8>,
    /// Commands count only if they were not refused.
    commands: BTreeSet<u8>,
    enveloped_commands: BTreeSet<u16>,
    refusals: BTreeSet<u8>,
    /// The refusals of schema version 5, which travel inside `Refusal::Invalid`.
    packed_refusals: BTreeSet<u8>,
}

impl Coverage {
    fn add(&mut self, command: &Command, answer: &Answer) {
        match (command, answer) {
            (_, Answer::Refused(Refusal::Invalid { field, rule })) if field.starts_with('\0') => {
                self.packed_refusals.insert(rule.as_bytes()[0])
            }
            (_, Answer::Refused(refusal)) => self.refusals.insert(variant(refusal)),
            (Command::OpenBucket(open), _) if open.region_name == "\0envelope" => {
                self.enveloped_commands.insert(open.place.0)
            }
            (_, _) => self.commands.insert(variant(command)),
        };
    }
}

#[test]
fn log_with_every_command_and_refusal_gives_the_results_of_the_release() {
    let (mut ledgers, mut reached) = (replay::empty_ledgers(), Coverage::default());
    for (number, entry) in recording().iter().enumerate() {
        let outcome = apply_and_compare(&mut ledgers[usize::from(entry.shard.0)], number, entry);
        reached.entry_forms.insert(entry.payload.0[0]);
        for (command, answer) in outcome.commands.iter().zip(&outcome.answers) {
            reached.add(command, answer);
        }
    }
    let everything = Coverage {
        entry_forms: [1, 3, 4].into(),
        commands: (0..29).collect(),
        enveloped_commands: [1, 2, 20, 21, 22, 30, 31, 40, 41, 42, 43, 60, 61].into(),
        refusals: (0..28).collect(),
        packed_refusals: (0..9).collect(),
    };
    assert_eq!(reached, everything);
}

/// The digest covers the bytes of the pages, but not their meaning to a load.
#[test]
fn ledgers_that_are_loaded_from_their_pages_give_the_results_of_the_release() {
    let mut ledgers = replay::empty_ledgers();
    for (number, entry) in recording().iter().enumerate() {
        let ledger = &mut ledgers[usize::from(entry.shard.0)];
        if ledger.applied().0.is_multiple_of(8) {
            *ledger = kit::reload(entry.shard, &SETTINGS, ledger);
        }
        apply_and_compare(ledger, number, entry);
    }
}
