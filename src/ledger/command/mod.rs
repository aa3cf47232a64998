//! The commands that change the ledger, one per file.
//!
//! A command's file defines its arguments and implements [`Handler`]: schema version, destination
//! shard, scope, check and effect. The ledger answers any value of these types and never panics,
//! whatever the HTTP layer has validated.
//!
//! To add a command, write its file after the model of `example.rs`, and add a line to the table
//! below. Routing, the gate, forwarding and the log need no change. `docs/internals/extending.md`
//! has the rules for its schema version.

mod accept_stock;
mod adjust;
mod adjust_many;
mod adjust_regions;
mod advance;
mod archive;
mod at_revision;
mod batch;
mod call_off;
mod cancel_item;
mod change_order;
mod collapse;
mod configure;
mod confirm;
mod copy_answered;
mod count;
mod define;
mod define_spread;
mod delete_abort;
mod delete_at_revision;
mod delete_begin;
mod delete_commit;
mod delete_unsold;
mod draw_value;
mod end_line;
mod end_referred;
mod erase_copy;
#[cfg(test)]
mod example;
mod extend;
mod final_adjust;
mod final_end;
mod gathered;
mod give_up_volume;
mod irregular;
mod lines_ended;
mod lines_returned;
mod lower_abort;
mod lower_begin;
mod lower_commit;
pub(super) mod manual_transfer;
mod move_line;
mod move_stock;
mod note_lines;
mod note_write_offs;
mod open_bucket;
mod orders_told;
mod place;
mod prelude;
mod protect;
mod quotas_met;
mod read_line;
mod recall;
mod record_actions;
mod record_refund;
mod release;
mod remove_tenant;
mod remove_webhook;
mod retire;
mod return_cancelled;
mod return_line;
mod return_units;
mod scope;
mod send_stock;
mod set_access;
mod set_layout;
mod set_limits;
mod set_link;
mod set_mark;
mod set_mode;
mod set_order_book;
mod set_roster;
mod set_schema;
mod set_section;
mod set_webhook;
mod settle_stock;
mod ship;
mod void;
mod webhook_reached;

#[cfg(test)]
pub use self::example::SetLabel;
pub use self::final_adjust::*;
pub use self::{
    accept_stock::*, adjust::*, adjust_many::*, archive::*, at_revision::*, batch::*, call_off::*,
    cancel_item::*, change_order::*, collapse::*, configure::*, confirm::*, copy_answered::*,
    count::*, define::*, define_spread::*, delete_at_revision::*, delete_begin::*,
    delete_unsold::*, draw_value::*, end_line::*, end_referred::*, erase_copy::*, extend::*,
    gathered::*, give_up_volume::*, irregular::*, lines_ended::*, lines_returned::*,
    lower_begin::*, lower_commit::*, move_line::*, note_lines::*, note_write_offs::*,
    open_bucket::*, orders_told::*, place::*, protect::Protection, quotas_met::*, read_line::*,
    recall::*, record_actions::*, record_refund::*, release::*, remove_tenant::*,
    remove_webhook::*, retire::*, return_cancelled::*, return_line::*, return_units::*, scope::*,
    send_stock::*, set_access::*, set_layout::*, set_limits::*, set_link::*, set_mark::*,
    set_mode::*, set_order_book::*, set_roster::*, set_schema::*, set_section::*, set_webhook::*,
    settle_stock::*, ship::*, void::*, webhook_reached::*,
};
pub(super) use self::{delete_abort::*, delete_commit::*, lower_abort::*, move_stock::*};

use serde::{Deserialize, Serialize};

use self::advance::Advance;
use self::final_end::{FinalEnd as FinalRelease, FinalEnd as FinalVoid};
use crate::validate::Checked;
use crate::{Answer, Demand, Ledger, Precheck, SchemaVersion};

/// Defines a command. `Args` differs from `Self` where commands share a struct.
pub(crate) trait Handler<Args = Self> {
    /// The decision that [`Handler::check`] passes to [`Handler::apply`].
    type Plan;

    /// Returns the schema version that these arguments need, if it is later than the table's.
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

/// Defines [`Command`] and its dispatch. A row has the first schema version, the variant and its
/// arguments. The variant's [`Handler`] has the variant's name.
macro_rules! commands {
    ($($(#[doc = $doc:literal])* $(#[serde($serde:meta)])? $(#[cfg($cfg:meta)])?
        $since:literal $variant:ident($args:ty),)*) => {
        /// A command to the ledger. `format/positional/codec.rs` has its encoding.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(remote = "Self")]
        pub enum Command {
            /// Advances ledger time and sweeps due holds. The leader proposes it.
            Advance,
            $($(#[doc = $doc])* $(#[serde($serde)])? $(#[cfg($cfg)])? $variant($args),)*
        }

        impl Command {
            /// Returns the first schema version that has this command. Propose the command only
            /// when the cluster writes that version: an older build cannot apply it.
            pub fn since(&self) -> SchemaVersion {
                match self {
                    Command::Advance => SchemaVersion::FIRST,
                    $($(#[cfg($cfg)])?
                    Command::$variant(it) => $variant::since(it).max(SchemaVersion($since)),)*
                }
            }

            /// Returns the identity by which duplicates of the command are recognised.
            pub fn scope(&self) -> Scope<'_> {
                match self {
                    Command::Advance => Advance::scope(&()),
                    $($(#[cfg($cfg)])? Command::$variant(it) => $variant::scope(it),)*
                }
            }

            /// Returns where the command must be sent.
            pub fn destination(&self) -> Destination<'_> {
                match self {
                    Command::Advance => Advance::destination(&()),
                    $($(#[cfg($cfg)])? Command::$variant(it) => $variant::destination(it),)*
                }
            }

            fn check(&self, ledger: &Ledger) -> Checked<Demand> {
                match self {
                    Command::Advance => Advance::precheck(&(), ledger),
                    $($(#[cfg($cfg)])? Command::$variant(it) => $variant::precheck(it, ledger),)*
                }
            }

            pub(super) fn execute(&self, ledger: &mut Ledger) -> Answer {
                match self {
                    Command::Advance => Advance::execute(&(), ledger),
                    $($(#[cfg($cfg)])? Command::$variant(it) => $variant::execute(it, ledger),)*
                }
            }
        }
    };
}

commands! {
    /// Creates or configures an item (home shard).
    1 Define(Define),
    /// Changes an item's total (home shard).
    1 Adjust(Adjust),
    /// Pauses, resumes or closes an item (home shard).
    1 SetMode(SetMode),
    /// Deletes an item without open holds (home shard).
    1 Retire(Retire),
    /// Places a hold (the bucket's shard).
    1 Place(Place),
    /// Moves a hold's deadline within its budget.
    1 Extend(Extend),
    /// Turns a hold into a sale.
    1 Confirm(Confirm),
    /// Gives a hold's units back.
    1 Release(Release),
    /// Brings sold units back to stock.
    1 Return(Return),
    /// Voids a placement key, so later placements with it are refused.
    1 Void(Void),
    /// Opens a bucket on its shard, with a copy of the definition.
    1 OpenBucket(OpenBucket),
    /// Sends stock to another bucket (the donor's shard).
    1 SendStock(SendStock),
    /// Accepts stock from another bucket (the receiver's shard).
    1 AcceptStock(AcceptStock),
    /// Records how many units the receiver has accepted (the donor's shard).
    1 SettleStock(SettleStock),
    /// Creates an item over several buckets, or configures one (home shard).
    1 DefineSpread(DefineSpread),
    /// Changes an item's regions (home shard).
    1 SetLayout(SetLayout),
    /// Updates a copy of an item (the copy's shard).
    1 Configure(Box<Configure>),
    /// Records a copy's state (home shard).
    1 CopyAnswered(CopyAnswered),
    /// Erases a deleted item's copy (the copy's shard).
    1 EraseCopy(EraseCopy),
    /// Begins to gather units for a lower total (home shard).
    1 LowerBegin(LowerBegin),
    /// Writes off the gathered units, if there are enough (home shard).
    1 LowerCommit(LowerEnd),
    /// Puts the gathered units back on sale (home shard).
    1 LowerAbort(LowerEnd),
    /// Pauses an item in order to delete it (home shard).
    1 DeleteBegin(Delete),
    /// Cancels a deletion (home shard).
    1 DeleteAbort(Delete),
    /// Deletes an item that has no open hold on any shard (home shard).
    1 DeleteCommit(Delete),
    /// Sends stock to another bucket of the same shard, which accepts it in the same entry.
    1 MoveStock(SendStock),
    /// Sets the roster of nodes and the operations on them (shard 0).
    1 SetRoster(Box<SetRoster>),
    /// Raises the schema version (shard 0).
    1 SetSchema(Box<SetSchema>),
    /// Deletes an item if it has this revision (home shard).
    4 DeleteAtRevision(DeleteAtRevision),
    /// Changes the access mode, a token or a tenant (shard 0).
    5 SetAccess(SetAccess),
    /// Appends to the audit log (shard 0).
    5 RecordActions(RecordActions),
    /// Creates or changes a webhook (shard 0).
    5 SetWebhook(SetWebhook),
    /// Removes a webhook (shard 0).
    5 RemoveWebhook(RemoveWebhook),
    /// Records a webhook's progress (shard 0).
    5 WebhookReached(WebhookReached),
    /// Adds or changes a section of named units (home shard).
    5 SetSection(SetSection),
    /// Ends a cart's gathering.
    5 Gathered(Gathered),
    /// Ends a line as its cart has ended.
    5 EndLine(EndLine),
    /// Records that a cart's lines have ended.
    5 LinesEnded(LinesEnded),
    /// Reads a line of a cart.
    5 ReadLine(ReadLine),
    /// Sets a draw's public value (home shard).
    5 DrawValue(DrawValue),
    /// Raises a draw's mark (home shard).
    5 SetMark(SetMark),
    /// Records that sold units have left.
    6 Ship(Ship),
    /// Reports an item's shelf or sets its allowance (home shard).
    6 Count(Count),
    /// Returns units of a line with its bundle or its whole cart.
    6 ReturnLine(ReturnLine),
    /// Records that a hold's lines have acknowledged its returns.
    6 LinesReturned(LinesReturned),
    /// Changes a shard's limits on items and on the retention of sales.
    6 SetLimits(SetLimits),
    /// Sends or accepts units of an item that another cluster sells too (home shard).
    6 SetLink(SetLink),
    /// Creates or configures a tenant's order book (home shard).
    7 SetOrderBook(SetOrderBook),
    /// Changes the totals of several items together (the only shard).
    7 AdjustMany(AdjustMany),
    /// Files or forgets sales and keys whose time is over. The leader proposes it.
    8 Archive(Archive),
    /// Releases a hold, and remembers that as long as a sale.
    8 FinalRelease(Release),
    /// Voids a placement key, and remembers that as long as a sale.
    8 FinalVoid(Void),
    /// Runs an adjustment, and stores a refusal of the stock under its key (home shard).
    8 FinalAdjust(Box<FinalAdjust>),
    /// Ends a key whose payment was refunded (the key's shard).
    8 RecordRefund(RecordRefund),
    /// Returns units of a paid order, and appends lines to it.
    8 ChangeOrder(Box<ChangeOrder>),
    /// Brings a filed sale back into memory. The leader proposes it.
    8 Recall(Recall),
    /// Forgets a volume of history that is lost.
    8 GiveUpVolume(GiveUpVolume),
    /// Tells an order about its lines on other shards.
    9 NoteLines(NoteLines),
    /// Reports the units that a bucket has written off.
    9 NoteWriteOffs(NoteWriteOffs),
    /// Lets a deleted item's bucket erase its lines.
    9 OrdersTold(OrdersTold),
    /// Lets a spread item sell from bucket 0 again (home shard).
    9 Collapse(Collapse),
    /// Voids a key that a dormant bucket has referred (home shard).
    9 EndReferred(EndReferred),
    /// Moves the site of a line whose bucket has become dormant.
    9 MoveLine(MoveLine),
    /// Ends the distribution that a change of quotas has asked for (home shard).
    10 QuotasMet(QuotasMet),
    /// Pauses, resumes, closes, cancels or collapses an item if it has this revision (home shard).
    10 AtRevision(AtRevision),
    /// Deletes an item that has no open hold and no unshipped sale (home shard).
    12 DeleteUnsold(DeleteUnsold),
    /// Ends all selling of an item (home shard).
    12 CancelItem(CancelItem),
    /// Releases an unpaid hold or order with a cancelled item.
    12 CallOff(CallOff),
    /// Takes back a sale of a cancelled item.
    12 ReturnCancelled(ReturnCancelled),
    /// Bars or frees the name of a tenant (shard 0).
    12 RemoveTenant(RemoveTenant),
    /// A command of the old formats that no build writes.
    #[serde(skip)]
    1 Irregular(Box<Irregular>),
    #[cfg(test)]
    6 SetLabel(SetLabel),
}

impl Command {
    /// Returns whether the command is a placement.
    pub fn is_place(&self) -> bool {
        matches!(self, Command::Place(_))
    }

    /// Returns the placement, if the command is one.
    pub fn placing(&self) -> Option<PlaceRef<'_>> {
        if let Command::Place(place) = self { Some(place.borrowed()) } else { None }
    }

    /// See [`Scope::is_keyed`].
    pub fn is_keyed(&self) -> bool {
        self.scope().is_keyed()
    }
}

impl Ledger {
    /// Checks a command against applied state, without changing anything. Receipts are always
    /// checked before stock.
    pub fn precheck(&self, command: &Command) -> Precheck {
        command.check(self).into()
    }
}
