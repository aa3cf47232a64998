//! Keeps a statement from taking a filed record for an unknown one.
//!
//! | a named record is | the statement |
//! |---|---|
//! | absent, and history may have it | is refused with `MayBeFiled`; `routing/history/` goes on |
//! | retained, while an `Archive` is in flight | is parked until that is decided |
//! | old enough to be filed, while an earlier leader's entries are not applied | is paused |
//!
//! An `Archive` files only retained records. It follows the other commands of its lane, but could
//! overtake a queued placement, and is refused while one names such a record. So no record leaves
//! between the admission of a command and its entry.

use holdfast_ledger::shop::history::{FiledHit, HistoryUse};
use holdfast_ledger::{Answer, Command, Found, Ledger, Query, Receipt, Refusal};

use super::in_flight::FlightKey;
use super::request::{Outcome, Reply, Statement};
use crate::raft::{PackedCommand, Replica};

pub(super) const MAY_BE_FILED: Outcome = Outcome::Answered(Answer::Refused(Refusal::MayBeFiled));

pub(super) fn use_by(command: &PackedCommand, ledger: &Ledger) -> HistoryUse {
    match command {
        PackedCommand::Place(place) => ledger.history().use_by_placement(place.borrowed()),
        PackedCommand::Other(other) => ledger.history().use_by_command(other),
    }
}

impl Statement {
    pub(crate) fn history_use(&self, ledger: &Ledger) -> HistoryUse {
        match self {
            Statement::Command(command) => use_by(command, ledger),
            Statement::Query { query, .. } => ledger.history().use_by_query(query),
        }
    }

    /// Answers a read, or the repeat of an adjustment, from its row. Returns `None` for a change.
    pub(crate) fn read_from(&self, hit: &FiledHit, ledger: &Ledger) -> Option<Outcome> {
        let history = ledger.history();
        match self {
            Statement::Query { query, .. } => Some(Outcome::Found(history.answer(query, hit))),
            Statement::Command(PackedCommand::Place(_)) => None,
            Statement::Command(PackedCommand::Other(command)) => {
                let Command::ReadLine(read) = &**command else {
                    return history.answer_adjustment(command, hit).map(Outcome::Answered);
                };
                Some(Outcome::Answered(history.answer_line(&read.0, hit)))
            }
        }
    }
}

impl Reply {
    /// Returns whether the statement needs a lookup in history before it can be answered.
    #[inline]
    pub(crate) fn may_be_filed(&self) -> bool {
        matches!(self.outcome, Outcome::Answered(Answer::Refused(Refusal::MayBeFiled)))
    }
}

/// Returns whether a command names a record that history may have.
#[inline]
pub(super) fn needs_lookup(command: &PackedCommand, replica: &Replica, ledger: &Ledger) -> bool {
    !ledger.history().is_empty()
        && replica.to_look_up(&use_by(command, ledger), ledger).next().is_some()
}

/// Answers a query, unless history may have the record that memory lacks.
pub(super) fn outcome_of(query: &Query, replica: &Replica, ledger: &Ledger) -> Outcome {
    let found = ledger.run_query(query);
    let is_open =
        matches!(found, Found::NotFound | Found::Referred(_) | Found::Receipt(Receipt::Unknown))
            && !ledger.history().is_empty()
            && replica.to_look_up(&ledger.history().use_by_query(query), ledger).next().is_some();
    if is_open { MAY_BE_FILED } else { Outcome::Found(found) }
}

/// Returns whether a command may name a record that is filed, or is about to be. The ledger counts
/// its retained records, but not its old adjustments.
#[inline]
pub(super) fn concerns_history(command: &PackedCommand, ledger: &Ledger) -> bool {
    ledger.history().is_in_use()
        || matches!(command, PackedCommand::Other(it) if it.is_adjustment())
}

pub(super) fn key_of_archive(command: &PackedCommand) -> Option<FlightKey> {
    matches!(command, PackedCommand::Other(it) if matches!(**it, Command::Archive(_)))
        .then_some(FlightKey::ARCHIVE)
}
