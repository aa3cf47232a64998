//! Changes an item's state only if the item has not changed since the caller read it.

use super::prelude::*;

/// Runs a change of state if its item has this revision (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AtRevision {
    pub revision: u64,
    pub change: StateChange,
}

/// A command that has no field for a revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateChange {
    SetMode(SetMode),
    Collapse(Collapse),
    Cancel(CancelItem),
}

impl StateChange {
    pub fn name(&self) -> &ItemName {
        match self {
            StateChange::SetMode(SetMode { name, .. })
            | StateChange::Collapse(Collapse { name })
            | StateChange::Cancel(CancelItem { name }) => name,
        }
    }
}

impl From<StateChange> for Command {
    fn from(change: StateChange) -> Command {
        match change {
            StateChange::SetMode(set) => Command::SetMode(set),
            StateChange::Collapse(collapse) => Command::Collapse(collapse),
            StateChange::Cancel(cancel) => Command::CancelItem(cancel),
        }
    }
}

impl Handler for AtRevision {
    type Plan = Command;

    fn since(at: &Self) -> SchemaVersion {
        Command::from(at.change.clone()).since()
    }

    fn destination(at: &Self) -> Destination<'_> {
        Destination::Home(at.change.name().borrowed())
    }

    fn scope(at: &Self) -> Scope<'_> {
        Scope::Item(at.change.name().borrowed())
    }

    fn check(at: &Self, ledger: &Ledger) -> Checked<Command> {
        let (_, item) = ledger.item_at_home(at.change.name())?;
        check_revision(at.revision, item.record.revision)?;
        let command = Command::from(at.change.clone());
        command.check(ledger)?;
        Ok(command)
    }

    fn apply(_: &Self, command: Command, ledger: &mut Ledger) -> Answer {
        command.execute(ledger)
    }
}
