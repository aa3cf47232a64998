//! The commands that change the ledger, one per file.
//!
//! A command's file defines its arguments and implements [`Handler`]: schema version, destination
//! shard, scope, check and effect. The ledger answers any value of these types and never panics,
//! whatever the HTTP layer has validated.
//!
//! # Adding a command
//!
//! [`CommandOf`] and its structs are published and encoded by position, so they never change. A new
//! command travels in an envelope (`envelope.rs`).
//!
//! 1. Create a module here, after the model of `example.rs`. Implement [`Handler`] and
//!    [`envelope::Enveloped`].
//! 2. Add one line to the end of [`ENVELOPED`]. The command's `KIND` follows that of the last.
//! 3. Set its `SINCE` to a schema version that is not released, which may need a new one in
//!    `../schema.rs`. A version is released once `tests/formats` has its data.
//!
//! Callers propose `command.wrap()?` like any other command. Routing, the gate, forwarding and the
//! log need no change.

mod accept_stock;
mod adjust;
mod advance;
mod batch;
mod configure;
mod confirm;
mod copy_answered;
mod define;
mod define_spread;
mod delete_abort;
mod delete_begin;
mod delete_commit;
mod draw_value;
mod end_line;
pub(crate) mod envelope;
mod erase_copy;
#[cfg(test)]
mod example;
mod extend;
mod finish_units;
mod gathered;
mod lines_ended;
mod lower_abort;
mod lower_begin;
mod lower_commit;
pub(super) mod manual_transfer;
mod move_stock;
mod open_bucket;
mod place;
mod prelude;
mod read_line;
mod record_actions;
mod release;
mod remove_webhook;
mod retire;
mod return_units;
mod scope;
mod send_stock;
mod set_access;
mod set_layout;
mod set_mark;
mod set_mode;
mod set_roster;
mod set_schema;
mod set_section;
mod set_webhook;
mod settle_stock;
mod void;
mod webhook_reached;

pub(crate) use self::draw_value::{DrawReply, DrawValue};
pub(crate) use self::end_line::EndLine;
pub(crate) use self::finish_units::FinishUnits;
pub(crate) use self::gathered::Gathered;
pub(crate) use self::lines_ended::LinesEnded;
pub(crate) use self::read_line::ReadLine;
pub(crate) use self::record_actions::RecordActions;
pub(crate) use self::remove_webhook::RemoveWebhook;
pub(crate) use self::set_access::{AccessReply, SetAccess};
pub(crate) use self::set_mark::SetMark;
pub(crate) use self::set_section::{SectionReply, SetSection};
pub(crate) use self::set_webhook::{SetWebhook, WebhookReply};
pub(crate) use self::webhook_reached::WebhookReached;
pub use self::{
    accept_stock::*, adjust::*, batch::*, configure::*, confirm::*, copy_answered::*, define::*,
    define_spread::*, delete_begin::*, erase_copy::*, extend::*, lower_begin::*, lower_commit::*,
    open_bucket::*, place::*, release::*, retire::*, return_units::*, scope::*, send_stock::*,
    set_layout::*, set_mode::*, set_roster::*, set_schema::*, settle_stock::*, void::*,
};

use serde::{Deserialize, Serialize};

use self::advance::Advance;
use self::delete_abort::DeleteAbort;
use self::delete_commit::DeleteCommit;
use self::envelope::{Envelope, EnvelopeKind};
use self::lower_abort::LowerAbort;
use self::move_stock::MoveStock;
use super::validate::Checked;
use super::{Answer, Demand, Ledger, Precheck, SchemaVersion};

/// The commands that travel in envelopes, in the order of their kinds.
const ENVELOPED: &[EnvelopeKind] = &[
    EnvelopeKind::of::<SetAccess>(),
    EnvelopeKind::of::<RecordActions>(),
    EnvelopeKind::of::<SetWebhook>(),
    EnvelopeKind::of::<RemoveWebhook>(),
    EnvelopeKind::of::<WebhookReached>(),
    EnvelopeKind::of::<SetSection>(),
    EnvelopeKind::of::<FinishUnits>(),
    EnvelopeKind::of::<Gathered>(),
    EnvelopeKind::of::<EndLine>(),
    EnvelopeKind::of::<LinesEnded>(),
    EnvelopeKind::of::<ReadLine>(),
    EnvelopeKind::of::<DrawValue>(),
    EnvelopeKind::of::<SetMark>(),
    #[cfg(test)]
    EnvelopeKind::of::<example::SetLabel>(),
];

/// Defines a command. `Args` differs from `Self` where commands share a struct.
pub(crate) trait Handler<Args = Self> {
    /// The decision that [`Handler::check`] passes to [`Handler::apply`].
    type Plan;

    /// Returns the first schema version in which the command may be proposed.
    fn since(_: &Args) -> SchemaVersion {
        SchemaVersion::FIRST
    }

    /// Returns where the command must be sent.
    fn destination(args: &Args) -> Destination<'_>;

    /// Returns the identity by which the gate recognises a duplicate in flight.
    fn scope(args: &Args) -> Scope<'_> {
        let Destination::Owner(key) = Self::destination(args) else { return Scope::State };
        Scope::Placing(key)
    }

    /// Decides the command without changing anything. An error is the final answer: a refusal or a
    /// replay. Runs in the leader's gate, and again on every replica when the entry is applied.
    fn check(args: &Args, ledger: &Ledger) -> Checked<Self::Plan>;

    /// Returns the stock that the plan takes.
    fn demand(_: &Self::Plan) -> Demand {
        Demand::default()
    }

    /// Carries out a plan that [`Handler::check`] has just made.
    fn apply(args: &Args, plan: Self::Plan, ledger: &mut Ledger) -> Answer;

    /// Checks the command for the gate.
    fn precheck(args: &Args, ledger: &Ledger) -> Checked<Demand> {
        Self::check(args, ledger).map(|plan| Self::demand(&plan))
    }

    /// Checks and applies the command.
    fn execute(args: &Args, ledger: &mut Ledger) -> Answer {
        match Self::check(args, ledger) {
            Ok(plan) => Self::apply(args, plan, ledger),
            Err(answer) => *answer,
        }
    }
}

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

/// Calls the macro `$then` with all variants except `Place` and `Advance`, whose payloads are
/// special. Each variant's handler has the variant's name.
macro_rules! with_variants {
    ($then:ident!($($input:tt)*)) => {
        $then!($($input)*;
            Define DefineSpread Adjust SetMode Retire Extend Confirm Release Return Void
            OpenBucket SendStock AcceptStock SettleStock MoveStock SetLayout Configure
            CopyAnswered EraseCopy LowerBegin LowerCommit LowerAbort DeleteBegin DeleteAbort
            DeleteCommit SetRoster SetSchema)
    };
}

/// Calls a method of the command's [`Handler`], or `$on_place` for a placement.
macro_rules! dispatch {
    ($command:ident, $method:ident $args:tt, $on_place:expr; $($variant:ident)*) => {
        match $command {
            CommandOf::Place(it) => dispatch!(@call $on_place, it, $args),
            CommandOf::Advance => dispatch!(@call Advance::$method, &(), $args),
            CommandOf::OpenBucket(it) if Envelope::is_in(it) => {
                dispatch!(@call Envelope::$method, it, $args)
            }
            $(CommandOf::$variant(it) => dispatch!(@call $variant::$method, it, $args),)*
        }
    };
    (@call $function:expr, $it:expr, ($($arg:expr)?)) => { $function($it, $($arg)?) };
}

/// Rebuilds a command with another type of placement.
macro_rules! convert {
    ($command:ident, $form:ident; $($variant:ident)*) => {
        match $command {
            CommandOf::Place(place) => CommandOf::Place($form(place)),
            CommandOf::Advance => CommandOf::Advance,
            $(CommandOf::$variant(it) => CommandOf::$variant(it),)*
        }
    };
}

impl<P> CommandOf<P> {
    /// Returns the first schema version that has this command. Propose the command only when the
    /// cluster writes that version: an older build cannot apply it.
    pub fn since(&self) -> SchemaVersion {
        with_variants!(dispatch!(self, since(), |_| SchemaVersion::FIRST))
    }
}

impl<P: Placement> CommandOf<P> {
    /// Returns the identity by which duplicates of the command are recognised.
    pub fn scope(&self) -> Scope<'_> {
        with_variants!(dispatch!(self, scope(), Place::scope))
    }

    /// Returns where the command must be sent.
    pub(crate) fn destination(&self) -> Destination<'_> {
        with_variants!(dispatch!(self, destination(), Place::destination))
    }

    pub(super) fn execute(&self, ledger: &mut Ledger) -> Answer {
        with_variants!(dispatch!(self, execute(ledger), Place::execute))
    }

    /// Converts the placement, if the command is one.
    pub fn map_place<Q>(self, form: impl FnOnce(P) -> Q) -> CommandOf<Q> {
        with_variants!(convert!(self, form))
    }

    /// Returns whether the command is a placement.
    pub fn is_place(&self) -> bool {
        matches!(self, CommandOf::Place(_))
    }

    /// Returns the placement, if the command is one.
    pub fn placing(&self) -> Option<PlaceRef<'_>> {
        if let CommandOf::Place(place) = self { Some(place.asked()) } else { None }
    }

    /// Returns whether the command has an idempotency key, so a retry is answered from its receipt.
    /// The retry of any other command may be refused because the first attempt succeeded.
    pub fn is_keyed(&self) -> bool {
        match self.scope() {
            Scope::Placing(_) | Scope::Hold { .. } | Scope::Adjustment { .. } => true,
            Scope::Item(_) | Scope::State => false,
        }
    }
}

impl Ledger {
    /// Checks a command against applied state, without changing anything. Receipts are always
    /// checked before stock.
    pub fn foresee<P: Placement>(&self, command: &CommandOf<P>) -> Precheck {
        with_variants!(dispatch!(command, precheck(self), Place::precheck)).into()
    }
}
