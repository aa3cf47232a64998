//! Commands.
//!
//! A `DeleteBegin` whose item number is marked is a deletion at that revision. A carrier that no
//! build writes becomes an [`Irregular`] command, which keeps both its bytes and its answer.

use serde::{Deserialize, Serialize};

use super::packing::{marked, unmarked};
use super::{
    Adjust, Configure, Confirm, Define, DefineSpread, Freeze, LAST, OpenBucket, Place, Placement,
    Return, envelope, unfreeze,
};
use crate::command::{DeleteAbort, DeleteBegin, DeleteCommit, Handler, LowerAbort, MoveStock};
use crate::{
    self as engine, AcceptStock, CopyAnswered, Delete, DeleteAtRevision, EraseCopy, Extend,
    Irregular, ItemName, ItemNumber, LowerBegin, LowerCommit, LowerEnd, Refusal, Release, Retire,
    SchemaVersion, SendStock, SetLayout, SetMode, SetRoster, SetSchema, SettleStock, Void,
};

/// A command that owns its strings.
pub type Command = CommandOf<Place>;

/// A command to the ledger. `P` is the representation of a placement and does not affect the
/// encoding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandOf<P> {
    /// Creates or configures an item (home shard).
    Define(Define),
    /// Changes an item's total (home shard).
    Adjust(Adjust),
    /// Pauses, resumes or closes an item (home shard).
    SetMode(SetMode),
    /// Deletes an item without open holds (home shard).
    Retire(Retire),
    /// Places a hold (the bucket's shard).
    Place(P),
    /// Moves a hold's deadline within its budget.
    Extend(Extend),
    /// Turns a hold into a sale.
    Confirm(Confirm),
    /// Gives a hold's units back.
    Release(Release),
    /// Brings sold units back to stock.
    Return(Return),
    /// Voids a placement key, so later placements with it are refused.
    Void(Void),
    /// Advances ledger time and sweeps due holds. The leader proposes it.
    Advance,
    /// Opens a bucket on its shard, with a copy of the definition.
    OpenBucket(OpenBucket),
    /// Sends stock to another bucket (the donor's shard).
    SendStock(SendStock),
    /// Accepts stock from another bucket (the receiver's shard).
    AcceptStock(AcceptStock),
    /// Records how many units the receiver has accepted (the donor's shard).
    SettleStock(SettleStock),
    /// Creates an item over several buckets, or configures one (home shard).
    DefineSpread(DefineSpread),
    /// Changes an item's regions (home shard).
    SetLayout(SetLayout),
    /// Updates a copy of an item (the copy's shard).
    Configure(Box<Configure>),
    /// Records a copy's state (home shard).
    CopyAnswered(CopyAnswered),
    /// Erases a deleted item's copy (the copy's shard).
    EraseCopy(EraseCopy),
    /// Begins to gather units for a lower total (home shard).
    LowerBegin(LowerBegin),
    /// Writes off the gathered units, if there are enough (home shard).
    LowerCommit(LowerEnd),
    /// Puts the gathered units back on sale (home shard).
    LowerAbort(LowerEnd),
    /// Pauses an item in order to delete it (home shard).
    DeleteBegin(Delete),
    /// Cancels a deletion (home shard).
    DeleteAbort(Delete),
    /// Deletes an item that has no open hold on any shard (home shard).
    DeleteCommit(Delete),
    /// Sends stock to another bucket of the same shard, which accepts it in the same entry.
    MoveStock(SendStock),
    /// Sets the roster of nodes and the operations on them (shard 0).
    SetRoster(Box<SetRoster>),
    /// Raises the schema version (shard 0).
    SetSchema(Box<SetSchema>),
}

/// Generates the code that lists the variants. The engine has the `shared` ones as they are.
macro_rules! variants {
    (shared: $($shared:ident)*; converted: $($converted:ident)*) => {
        impl<P> CommandOf<P> {
            /// Converts the placement, if the command is one.
            pub(crate) fn map_place<Q>(self, form: impl FnOnce(P) -> Q) -> CommandOf<Q> {
                match self {
                    CommandOf::Place(place) => CommandOf::Place(form(place)),
                    CommandOf::Advance => CommandOf::Advance,
                    $(CommandOf::$shared(it) => CommandOf::$shared(it),)*
                    $(CommandOf::$converted(it) => CommandOf::$converted(it),)*
                }
            }

            fn shared_since(&self) -> SchemaVersion {
                match self {
                    $(CommandOf::$shared(it) => $shared::since(it),)*
                    _ => SchemaVersion::FIRST,
                }
            }

        }

        /// Converts a command, and ignores how a carrier is spelled.
        fn meaning_of(old: Command) -> Result<engine::Command, Refusal> {
            use engine::Command as New;
            if let Some(refusal) = old.definition().and_then(|it| it.refusal_of_settings()) {
                return Err(refusal);
            }
            Ok(match old {
                Command::Place(place) => New::Place(place.asked().read(|place| place.owned())),
                Command::Advance => New::Advance,
                Command::OpenBucket(it) if envelope::is_in(&it) => envelope::open(&it)?,
                Command::Adjust(it) => New::Adjust(it.into()),
                Command::Confirm(it) => New::Confirm(it.into()),
                Command::Return(it) => New::Return(it.into()),
                Command::Define(it) => New::Define(it.into()),
                Command::DefineSpread(it) => New::DefineSpread(it.into()),
                Command::OpenBucket(it) => New::OpenBucket(it.into()),
                Command::Configure(it) => New::Configure(unfreeze(it)),
                Command::DeleteBegin(Delete { name, item }) => match unmarked(item.0) {
                    Some(revision) => New::DeleteAtRevision(DeleteAtRevision { name, revision }),
                    None => New::DeleteBegin(Delete { name, item }),
                },
                $(Command::$shared(it) => New::$shared(it),)*
            })
        }

        impl Freeze for engine::Command {
            type Old = Command;

            /// Without an old form, the result is `Advance`.
            fn freeze(self, is_exact: &mut bool) -> Command {
                *is_exact &= self.since() <= LAST || matches!(self, Self::Irregular(_));
                match self {
                    Self::Place(place) => Command::Place(place.freeze(is_exact)),
                    Self::Advance => Command::Advance,
                    Self::Confirm(engine::Confirm { units: Some(_), .. })
                    | Self::Return(engine::Return { units: Some(_), .. }) => {
                        envelope::seal(&self).map_or(Command::Advance, Command::OpenBucket)
                    }
                    $(Self::$shared(it) => Command::$shared(it),)*
                    $(Self::$converted(it) => Command::$converted(it.freeze(is_exact)),)*
                    Self::DeleteAtRevision(DeleteAtRevision { name, revision }) => {
                        Command::DeleteBegin(Delete::at_revision(name, revision))
                    }
                    Self::Irregular(irregular) => {
                        bincode::deserialize(&irregular.original).unwrap_or(Command::Advance)
                    }
                    other => envelope::seal(&other).map_or(Command::Advance, Command::OpenBucket),
                }
            }
        }
    };
}

variants! {
    shared: SetMode Retire Extend Release Void SendStock AcceptStock
        SettleStock SetLayout CopyAnswered EraseCopy LowerBegin LowerCommit LowerAbort DeleteBegin
        DeleteAbort DeleteCommit MoveStock SetRoster SetSchema;
    converted: Adjust Define DefineSpread OpenBucket Configure Confirm Return
}

impl<P> CommandOf<P> {
    /// Returns the first schema version that has this command. Propose the command only when the
    /// cluster writes that version: an older build cannot apply it.
    pub fn since(&self) -> SchemaVersion {
        match self {
            CommandOf::Define(define) | CommandOf::DefineSpread(DefineSpread { define, .. }) => {
                define.definition.since()
            }
            CommandOf::OpenBucket(it) if envelope::is_in(it) => envelope::since(it),
            CommandOf::DeleteBegin(it) if unmarked(it.item.0).is_some() => {
                SchemaVersion::DELETE_AT_REVISION
            }
            CommandOf::Adjust(adjust) => adjust.change.since(),
            _ => self.shared_since(),
        }
    }

    fn definition(&self) -> Option<&super::Definition> {
        match self {
            CommandOf::Define(define) | CommandOf::DefineSpread(DefineSpread { define, .. }) => {
                Some(&define.definition)
            }
            CommandOf::OpenBucket(open) if !envelope::is_in(open) => Some(&open.definition),
            CommandOf::Configure(configure) => Some(&configure.definition),
            _ => None,
        }
    }
}

impl From<Command> for engine::Command {
    fn from(old: Command) -> Self {
        let (since, has_packed_value) = match &old {
            Command::OpenBucket(it) if envelope::is_in(it) => (envelope::since(it), true),
            Command::Place(place) => (LAST, place.asked().is_carrier()),
            other => {
                (other.since(), other.definition().is_some_and(super::Definition::has_settings))
            }
        };
        let original = has_packed_value.then(|| old.clone());
        match (meaning_of(old), original) {
            (Ok(command), None) => command,
            (Ok(command), original) if command.clone().exactly() == original => command,
            (meaning, original) => {
                let encoded = original.and_then(|original| bincode::serialize(&original).ok());
                let original = encoded.unwrap_or_default();
                Self::Irregular(Box::new(Irregular { original, since, meaning }))
            }
        }
    }
}

impl Delete {
    /// Returns the argument of a `DeleteBegin` that applies only if the item has this revision.
    ///
    /// Needs schema version 4. An item of one bucket is deleted in the same entry.
    pub(crate) fn at_revision(name: ItemName, revision: u64) -> Delete {
        Delete { name, item: ItemNumber(marked(revision)) }
    }
}
