//! One shard's deterministic state machine, with the types of schema versions 1 to 5.

use crate as engine;
use crate::format::frozen::Freeze;
pub use crate::format::frozen::{
    Adjust, Answer, Audit, Availability, Batch, BatchOf, BatchRef, BucketAudit, Command, CommandOf,
    Commands, Configure, Confirm, CountMismatch, Define, DefineSpread, Definition, Duty, Found,
    HoldState, HoldView, ItemView, OpenBucket, Place, PlaceRef, Placement, Precheck, Query,
    Receipt, Recount, Refusal, Return,
};
pub use crate::{
    AcceptStock, BucketId, BucketPlacement, BucketRef, BucketStock, Change, CommitPoint,
    CopyAnswered, CopyState, CopyView, Delete, Demand, DutyCursor, ENDED_OPERATIONS_MAX,
    EntryBudget, EraseCopy, Extend, Figures, HoldId, HoldIdText, HoldRules, HoldTerms, ItemCursor,
    ItemName, ItemNumber, ItemRef, ItemSummary, KeyHasher, KeyScope, LeaderId, Ledger, Level,
    Levels, LoadError, LogIndex, LowerBegin, LowerEnd, Mode, NameRef, NodeId, NodeOperation,
    NotAHoldId, Operation, OperationKind, OperationState, OperationStep, PREFETCH_MAX, PageKey,
    PairLevel, PauseReason, Placed, Prefetched, QUANTITY_MAX, ROSTER_NODES_MAX, ROSTER_SHARD,
    RegionInfo, RegionOrdinal, RegionPlan, Release, Retire, Roster, RosterNode, RosterRole,
    SchemaRange, SchemaVersion, Scope, ScopeRef, SendStock, SetLayout, SetMode, SetRoster,
    SetSchema, Settings, SettleStock, ShardId, SoldOutItem, Ticket, Turn, UnixMs, Void, home_shard,
};

// Earlier names and paths.
pub use self::{CountMismatch as Astray, Precheck as Foreseen};
pub use crate::{
    ItemSummary as RollEntry, KeyHasher as KeyNames, PREFETCH_MAX as LOOKED_AT_MAX,
    Prefetched as Seen, ROSTER_NODES_MAX as SEATS_MAX, RosterNode as Seat, RosterRole as SeatRole,
};

impl Ledger {
    /// Applies one entry and returns one answer per command, in order.
    pub fn apply(&mut self, index: LogIndex, batch: &impl Commands) -> Vec<Answer> {
        self.apply_entry(index, &ConvertedBatch::of(batch)).roughly()
    }

    /// Like [`Ledger::apply`], but skips building the answers. For replicas on which no caller
    /// waits.
    pub fn apply_unanswered(&mut self, index: LogIndex, batch: &impl Commands) {
        self.apply_without_answers(index, &ConvertedBatch::of(batch));
    }

    /// Checks a command against applied state, without changing anything. Receipts are always
    /// checked before stock.
    pub fn foresee<P: Placement>(&self, command: &CommandOf<P>) -> Precheck {
        match command.placing() {
            Some(place) => self.foresee_place(place, Prefetched::default()),
            None => self.precheck(&command.unfrozen()).roughly(),
        }
    }

    /// Like [`Ledger::foresee`] for a placement, reusing hashes from [`Ledger::look_at`].
    pub fn foresee_place(&self, place: PlaceRef<'_>, prefetched: Prefetched) -> Precheck {
        place.read(|place| self.precheck_place(place, prefetched)).roughly()
    }

    /// Like [`Ledger::foresee`] for many placements, with the results of [`Ledger::look_at`]. Fills
    /// `foreseen` with one element per input; `None` stays `None`.
    pub fn foresee_all<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        prefetched: &[Prefetched],
        foreseen: &mut Vec<Option<Precheck>>,
    ) {
        let places: Vec<_> = places.map(|place| place.map(ConvertedPlace::of)).collect();
        let places = places.iter().map(|place| place.as_ref().map(ConvertedPlace::borrowed));
        let mut prechecks = Vec::new();
        self.precheck_all(&Vec::from_iter(places), prefetched, &mut prechecks);
        *foreseen = prechecks.roughly();
    }

    /// Hashes placements and prefetches their memory. Fills `prefetched` with one element per
    /// input. Pass `None` for a command that is not a placement.
    pub fn look_at<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        prefetched: &mut Vec<Prefetched>,
    ) {
        // No hash depends on the options.
        let plain = |place: PlaceRef<'a>| place.with(engine::PlaceOptions::none());
        self.prefetch_places(&Vec::from_iter(places.map(|place| place.map(plain))), prefetched);
    }

    /// Answers a query from applied state, at applied ledger time.
    pub fn query(&self, query: &Query) -> Found {
        self.run_query(&query.clone().into()).roughly()
    }

    /// Returns the duties of up to `limit` buckets and `limit` items, and the next cursor. The
    /// cursor keeps blocked duties from starving later ones.
    pub fn duties_from(&self, from: DutyCursor, limit: usize) -> (Vec<Duty>, DutyCursor) {
        let (duties, next) = self.next_duties(from, limit);
        (Duty::known_of(duties), next)
    }

    /// Finds an item on its home shard by number, including a deleted one that is not yet erased.
    pub fn item_numbered(&self, home: ShardId, item: ItemNumber) -> Option<ItemView> {
        self.item_by_number(home, item).roughly()
    }

    /// Returns the command that pauses this shard's copy of an item, or `None` if there is no copy.
    /// Recovery uses it when the home shard has lost the item.
    pub fn pause_of_copy(&self, item: ItemRef) -> Option<Configure> {
        self.copy_pause(item).roughly()
    }
}

/// A placement's own fields, and its options apart from them.
struct ConvertedPlace<'a>(PlaceRef<'a>, engine::PlaceOptions);

impl<'a> ConvertedPlace<'a> {
    fn of(place: PlaceRef<'a>) -> Self {
        let (plain, options) = place.split().unwrap_or((place, Default::default()));
        ConvertedPlace(plain, options)
    }

    fn borrowed(&self) -> engine::PlaceRef<'_> {
        self.0.with(&self.1)
    }
}

/// A caller's commands, as the engine reads them. Each position has a placement or another command.
struct ConvertedBatch<'a, B> {
    batch: &'a B,
    commands: Vec<(Option<ConvertedPlace<'a>>, Option<Box<engine::Command>>)>,
}

impl<'a, B: Commands> ConvertedBatch<'a, B> {
    fn of(batch: &'a B) -> Self {
        let other = |at| batch.other(at).map(|command| Box::new(command.unfrozen()));
        let command = |at| (batch.placing(at).map(ConvertedPlace::of), other(at));
        ConvertedBatch { batch, commands: (0..batch.count()).map(command).collect() }
    }
}

impl<B: Commands> engine::Commands for ConvertedBatch<'_, B> {
    fn stamp(&self) -> UnixMs {
        self.batch.stamp()
    }

    fn budget(&self) -> Option<EntryBudget> {
        self.batch.budget()
    }

    fn written_in(&self) -> Option<SchemaVersion> {
        self.batch.written_in()
    }

    fn count(&self) -> usize {
        self.commands.len()
    }

    fn placing(&self, at: usize) -> Option<engine::PlaceRef<'_>> {
        self.commands.get(at)?.0.as_ref().map(ConvertedPlace::borrowed)
    }

    fn other(&self, at: usize) -> Option<&engine::Command> {
        self.commands.get(at)?.1.as_deref()
    }
}
