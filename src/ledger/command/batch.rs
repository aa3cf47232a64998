//! The commands of one log entry.

use crate::{Answer, Command, EntryBudget, PlaceRef, SchemaVersion, UnixMs};

/// One log entry: the leader's timestamp and the commands, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batch {
    /// The proposed ledger time. Ignored if it is earlier than the current ledger time.
    pub stamp: UnixMs,
    /// The commands. Each gets one answer.
    pub commands: Vec<Command>,
}

/// The commands of a log entry, in any representation.
pub trait Commands {
    /// Returns the ledger time that the leader proposes.
    fn stamp(&self) -> UnixMs;

    /// Returns the budget that an entry of schema version 4 carries. The first entry with a budget
    /// switches the ledger to the rules of that version.
    fn budget(&self) -> Option<EntryBudget> {
        None
    }

    /// Returns the schema version that an entry names from version 6 on. The ledger then follows
    /// the rules of that version for good.
    fn written_in(&self) -> Option<SchemaVersion> {
        None
    }

    /// Returns the new distance from ledger time to the calendar, in ms, if the entry changes it.
    fn calendar_offset_ms(&self) -> Option<i64> {
        None
    }

    /// Returns how many commands there are.
    fn count(&self) -> usize;

    /// Returns the command at index `at` if it is a placement.
    fn placing(&self, at: usize) -> Option<PlaceRef<'_>>;

    /// Returns the command at index `at` unless it is a placement.
    fn other(&self, at: usize) -> Option<&Command>;
}

impl Commands for Batch {
    fn stamp(&self) -> UnixMs {
        self.stamp
    }

    fn count(&self) -> usize {
        self.commands.len()
    }

    fn placing(&self, at: usize) -> Option<PlaceRef<'_>> {
        self.commands.get(at)?.placing()
    }

    fn other(&self, at: usize) -> Option<&Command> {
        self.commands.get(at).filter(|command| !command.is_place())
    }
}

impl Batch {
    /// Applies [`Answer::expanded_for`] to the answer of each command.
    pub fn expand(&self, answers: Vec<Answer>) -> Vec<Answer> {
        self.commands.iter().zip(answers).map(|(it, answer)| answer.expanded_for(it)).collect()
    }
}
