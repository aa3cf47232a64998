//! One shard's deterministic state machine, with the types of schema versions 1 to 5.

pub use crate::server::ledger::{
    AcceptStock, Adjust, Answer, Audit, Availability, Batch, BatchOf, BatchRef, BucketAudit,
    BucketId, BucketPlacement, BucketRef, BucketStock, Change, Command, CommandOf, Commands,
    CommitPoint, Configure, Confirm, CopyAnswered, CopyState, CopyView, CountMismatch, Define,
    DefineSpread, Definition, Delete, Demand, Duty, DutyCursor, ENDED_OPERATIONS_MAX, EntryBudget,
    EraseCopy, Extend, Figures, Found, HoldId, HoldIdText, HoldRules, HoldState, HoldTerms,
    HoldView, ItemCursor, ItemName, ItemNumber, ItemRef, ItemSummary, ItemView, KeyHasher,
    KeyScope, LeaderId, Ledger, Level, Levels, LoadError, LogIndex, LowerBegin, LowerEnd, Mode,
    NameRef, NodeId, NodeOperation, NotAHoldId, OpenBucket, Operation, OperationKind,
    OperationState, OperationStep, PREFETCH_MAX, PageKey, PairLevel, PauseReason, Place, PlaceRef,
    Placed, Placement, Precheck, Prefetched, QUANTITY_MAX, Query, ROSTER_NODES_MAX, ROSTER_SHARD,
    Receipt, Recount, Refusal, RegionInfo, RegionOrdinal, RegionPlan, Release, Retire, Return,
    Roster, RosterNode, RosterRole, SchemaRange, SchemaVersion, Scope, ScopeRef, SendStock,
    SetLayout, SetMode, SetRoster, SetSchema, Settings, SettleStock, ShardId, SoldOutItem, Ticket,
    Turn, UnixMs, Void, home_shard,
};

// Earlier names and paths.
pub use crate::server::ledger::{
    CountMismatch as Astray, ItemSummary as RollEntry, KeyHasher as KeyNames,
    PREFETCH_MAX as LOOKED_AT_MAX, Precheck as Foreseen, Prefetched as Seen,
    ROSTER_NODES_MAX as SEATS_MAX, RosterNode as Seat, RosterRole as SeatRole,
};
