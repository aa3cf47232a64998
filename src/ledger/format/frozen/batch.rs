//! The commands of one log entry.

use serde::{Deserialize, Serialize};

use super::{Answer, CommandOf, Place, PlaceRef, Placement};
use crate::{EntryBudget, SchemaVersion, UnixMs};

/// One log entry: the leader's timestamp and the commands, in order. `P` is the representation of a
/// placement ([`Placement`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOf<P> {
    /// The proposed ledger time. Ignored if it is earlier than the current ledger time.
    pub stamp: UnixMs,
    /// The commands. Each gets one answer.
    pub commands: Vec<CommandOf<P>>,
}

/// A batch that owns its strings.
pub type Batch = BatchOf<Place>;

/// A batch that borrows from the bytes of its entry.
pub type BatchRef<'a> = BatchOf<PlaceRef<'a>>;

impl<P> Default for BatchOf<P> {
    fn default() -> BatchOf<P> {
        BatchOf { stamp: UnixMs(0), commands: Vec::new() }
    }
}

/// The commands of a log entry, in any representation.
pub trait Commands {
    /// The type of placement in the commands that [`Commands::other`] returns.
    type Place: Placement;

    /// Returns the ledger time that the leader proposes.
    fn stamp(&self) -> UnixMs;

    /// Returns the budget that an entry of schema version 4 carries. The first entry with a budget
    /// switches the ledger to the rules of that version.
    fn budget(&self) -> Option<EntryBudget> {
        None
    }

    /// Returns the schema version that an entry names from version 6 on. The ledger then follows
    /// the rules of that version for good.
    #[doc(hidden)]
    fn written_in(&self) -> Option<SchemaVersion> {
        None
    }

    /// Returns how many commands there are.
    fn count(&self) -> usize;

    /// Returns the command at index `at` if it is a placement.
    fn placing(&self, at: usize) -> Option<PlaceRef<'_>>;

    /// Returns the command at index `at` unless it is a placement.
    fn other(&self, at: usize) -> Option<&CommandOf<Self::Place>>;
}

impl<P: Placement> Commands for BatchOf<P> {
    type Place = P;

    fn stamp(&self) -> UnixMs {
        self.stamp
    }

    fn count(&self) -> usize {
        self.commands.len()
    }

    fn placing(&self, at: usize) -> Option<PlaceRef<'_>> {
        self.commands.get(at)?.placing()
    }

    fn other(&self, at: usize) -> Option<&CommandOf<P>> {
        self.commands.get(at).filter(|command| !command.is_place())
    }
}

impl<P: Placement> BatchOf<P> {
    /// Applies [`Answer::shown_to`] to the answer of each command.
    pub fn shown(&self, answers: Vec<Answer>) -> Vec<Answer> {
        self.commands.iter().zip(answers).map(|(asked, answer)| answer.shown_to(asked)).collect()
    }
}
