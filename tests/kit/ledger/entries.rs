//! Applies entries. Times are Unix ms.

use holdfast_ledger::format::payload::{EntryBuilder, PackedCommand, packed};
use holdfast_ledger::{
    Answer, Batch, Command, Commands, EntryBudget, Ledger, LogIndex, PlaceRef, SchemaVersion,
    Settings, ShardId, UnixMs,
};

pub(crate) fn next_index(ledger: &Ledger) -> LogIndex {
    LogIndex(ledger.applied().0 + 1)
}

/// Applies the next entry under the ledger's present rules. The answers show whole holds.
pub(crate) fn apply(ledger: &mut Ledger, at: u64, commands: Vec<Command>) -> Vec<Answer> {
    let batch = Batch { stamp: UnixMs(at), commands };
    let answers = ledger.apply_entry(next_index(ledger), &batch);
    assert_eq!(answers.len(), batch.commands.len(), "one answer for each command");
    batch.expand(answers)
}

/// As [`apply`], for an entry that a leader of this schema version has encoded.
pub(crate) fn apply_in(
    schema: SchemaVersion,
    ledger: &mut Ledger,
    at: u64,
    commands: Vec<Command>,
) -> Vec<Answer> {
    let encoded = Vec::from_iter(commands.iter().cloned().map(packed));
    Batch { stamp: UnixMs(at), commands }.expand(apply_packed(schema, ledger, at, &encoded))
}

/// As [`apply_in`], with the commands and the answers in the forms that a shard handles.
pub(crate) fn apply_packed(
    schema: SchemaVersion,
    ledger: &mut Ledger,
    at: u64,
    commands: &[PackedCommand],
) -> Vec<Answer> {
    let mut entry = EntryBuilder::new(usize::MAX, schema);
    commands.iter().for_each(|command| assert!(entry.push(command), "{command:?}"));
    let (payload, index) = (entry.finish(UnixMs(at)), next_index(ledger));
    let answers = ledger.apply_payload(index, &payload.decode().expect("its own encoding"), true);
    assert_eq!(answers.len(), commands.len(), "one answer for each command");
    answers
}

/// Applies an empty entry of a schema version, which takes neither time nor a log index.
pub(crate) fn switch_rules(ledger: &mut Ledger, schema: SchemaVersion) {
    let empty = EntryBuilder::new(usize::MAX, schema).finish(UnixMs(0));
    ledger.apply_payload(ledger.applied(), &empty.decode().expect("its own encoding"), true);
}

/// Applies an empty entry that sets the calendar to ledger time plus `offset_ms`.
pub(crate) fn move_calendar(ledger: &mut Ledger, at: u64, offset_ms: i64) {
    let mut entry = EntryBuilder::new(usize::MAX, SchemaVersion::NEWEST);
    entry.move_calendar(offset_ms);
    let (payload, index) = (entry.finish(UnixMs(at)), next_index(ledger));
    ledger.apply_payload(index, &payload.decode().expect("its own encoding"), true);
}

/// Returns an empty ledger that follows the rules of this schema version.
pub(crate) fn ledger_of(shard: ShardId, settings: &Settings, schema: SchemaVersion) -> Ledger {
    let mut ledger = Ledger::new(shard, settings.clone());
    switch_rules(&mut ledger, schema);
    ledger
}

/// An entry whose budget a test can lower, so that it leaves work unfinished.
pub(crate) struct RuledBatch {
    pub(crate) batch: Batch,
    pub(crate) budget: EntryBudget,
    pub(crate) calendar_offset_ms: Option<i64>,
    schema: SchemaVersion,
}

impl RuledBatch {
    pub(crate) fn new(schema: SchemaVersion, at: u64, commands: Vec<Command>) -> RuledBatch {
        let budget = EntryBudget::proposed(commands.len());
        let batch = Batch { stamp: UnixMs(at), commands };
        RuledBatch { batch, budget, calendar_offset_ms: None, schema }
    }

    /// Limits the holds that the commands may sweep.
    pub(crate) fn sweeping(mut self, holds: u32) -> RuledBatch {
        self.budget.swept_holds = holds;
        self
    }

    /// Applies the entry to a leader, and without answers to a follower, which must then be equal.
    /// All such entries have one index, so that equal states have equal digests.
    pub(crate) fn replicate(&self, leader: &mut Ledger, follower: &mut Ledger) -> Vec<Answer> {
        follower.apply_without_answers(LogIndex(1), self);
        let answers = self.batch.expand(leader.apply_entry(LogIndex(1), self));
        assert_eq!(follower.digest(), leader.digest(), "{:?}", self.batch);
        assert_eq!(follower.figures().invariant_broken, 0, "{:?}", self.batch);
        answers
    }
}

impl Commands for RuledBatch {
    fn stamp(&self) -> UnixMs {
        self.batch.stamp
    }

    fn budget(&self) -> Option<EntryBudget> {
        Some(self.budget)
    }

    fn written_in(&self) -> Option<SchemaVersion> {
        Some(self.schema)
    }

    fn calendar_offset_ms(&self) -> Option<i64> {
        self.calendar_offset_ms
    }

    fn count(&self) -> usize {
        self.batch.count()
    }

    fn placing(&self, at: usize) -> Option<PlaceRef<'_>> {
        self.batch.placing(at)
    }

    fn other(&self, at: usize) -> Option<&Command> {
        self.batch.other(at)
    }
}
