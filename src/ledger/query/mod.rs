//! Read-only queries and their results. Each result reflects one applied index.

pub(super) mod attainable;
mod audit;
pub(super) mod catalog;
pub(super) mod duties;
pub(super) mod find;
pub(super) mod hold_list;
pub(super) mod search;
pub(super) mod sold_out;
pub(crate) mod tenants;
mod verdict;

use serde::{Deserialize, Serialize};

pub use self::audit::{Audit, BucketAudit, CountMismatch, Recount};
use crate::shop::link::ItemLinks;
use crate::{
    AcceptStock, BucketId, BucketRef, Configure, EraseCopy, HoldId, HoldState, HoldView, ItemName,
    ItemNumber, ItemRef, ItemView, KeyScope, LowerBegin, Mode, NoteWriteOffs, PauseReason,
    Referral, RegionOrdinal, Roster, ShardId, ShelfFigures, UnixMs,
};

/// A read-only request to the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Query {
    /// One hold.
    Hold {
        /// The hold.
        id: HoldId,
        /// The requesting tenant. Another tenant's hold is not found.
        tenant: String,
    },
    /// The outcome of a placement key.
    Receipt(KeyScope),
    /// One item's definition.
    Item(ItemName),
    /// A tenant's items on this shard, by name.
    Items {
        /// The tenant.
        tenant: String,
        /// Only names greater than this.
        after: Option<String>,
        /// The maximum number of results.
        limit: u32,
    },
    /// One item's stock on this shard.
    Availability(ItemName),
    /// One item's audit on this shard. Recounts every hold, in linear time.
    Audit(ItemName),
    /// Like `Audit`, but adds up each slot's running sums. [`Query::Recount`] verifies those sums.
    Sums(ItemName),
    /// Recounts part of an item's holds, slot by slot.
    Recount {
        /// The item.
        name: ItemName,
        /// The bucket and slot at which to resume.
        from: Option<(BucketId, u16)>,
    },
    /// Holds of one item on this shard, by hold id.
    Holds {
        /// The item.
        name: ItemName,
        /// Only this buyer's holds.
        buyer: Option<String>,
        /// Only in this state.
        state: Option<HoldState>,
        /// Only after this hold, in the order of the answer.
        after: Option<HoldId>,
        /// The maximum number of results.
        limit: u32,
    },
    /// The items of this shard that cannot be reserved now.
    SoldOut {
        /// The tenant.
        tenant: String,
        /// Only names greater than this.
        after: Option<String>,
        /// The maximum number of results.
        limit: u32,
    },
    /// The levels and counters of an item's buckets on this shard, in one read.
    Levels(ItemRef),
    /// The desired state of another shard's copy (home shard).
    Copy {
        /// The item.
        item: ItemRef,
        /// The other shard.
        shard: ShardId,
    },
    /// The pending duties of this shard's leader.
    Duties {
        /// Only buckets after this one, and items after this one's.
        after: Option<BucketRef>,
        /// The maximum number of buckets, and of items.
        limit: u32,
    },
    /// The roster of nodes (shard 0).
    Roster,
    /// Like `Availability`, with [`Availability::facts`]. Needs schema version 6.
    Stock(ItemName),
    /// An item's links to other clusters (home shard).
    Links(ItemName),
}

/// The answer to a [`Query`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Found {
    /// The hold.
    Hold(Box<HoldView>),
    /// A receipt.
    Receipt(Receipt),
    /// The item.
    Item(Box<ItemView>),
    /// Items, in the order of their names.
    Items(Vec<ItemView>),
    /// Stock.
    Availability(Box<Availability>),
    /// Sums.
    Audit(Box<Audit>),
    /// The result of recounting some slots.
    Recount(Recount),
    /// Holds, in the order of their ids, and whether there are more.
    Holds {
        /// The holds.
        holds: Vec<HoldView>,
        /// Whether more follow.
        more: bool,
    },
    /// Names of items that cannot be reserved now.
    SoldOut(Vec<SoldOutItem>),
    /// There is no such item, region or hold.
    NotFound,
    /// Levels.
    Levels(Box<Levels>),
    /// The command that brings the copy up to date.
    Copy(Box<Configure>),
    /// Duties.
    Duties(Vec<Duty>),
    /// The roster.
    Roster {
        /// The roster.
        roster: Box<Roster>,
        /// Ledger time.
        now: UnixMs,
    },
    Links(Box<ItemLinks>),
    /// The key's bucket is dormant and does not know it. The home shard may.
    Referred(Referral),
}

/// Work that a shard's leader repeats until its completion is logged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Duty {
    /// Send the free units of this dormant bucket to bucket 0.
    Drain(BucketRef),
    /// Propose the `calls_to_end` of a cancelled item's bucket, which still holds these units.
    CallOff { bucket: BucketRef, held: u64 },
    /// Propose the note for bucket 0 on the shard `home`, and then here as it is.
    ReportWriteOffs { note: NoteWriteOffs, home: ShardId },
    /// Propose the bucket's `notes_of_erasure` on the shard `home`, and then `OrdersTold` here.
    TellOrders { bucket: BucketRef, home: ShardId },
    /// Propose `accept` on the receiver's shard, then log the answer here with `SettleStock`.
    Deliver {
        /// The latest cumulative counters.
        accept: AcceptStock,
        /// The receiver's shard, as far as this shard's copy of the layout knows it.
        shard: Option<ShardId>,
    },
    /// Propose `configure` on `shard`, then log the answer here with `CopyAnswered`.
    Configure {
        /// The copy's shard.
        shard: ShardId,
        /// The command that brings the copy up to date.
        configure: Box<Configure>,
    },
    /// Propose `erase` on `shard`, then log the answer here with `CopyAnswered`.
    Erase {
        /// The copy's shard.
        shard: ShardId,
        /// The command to propose.
        erase: EraseCopy,
    },
    /// A lowering is in progress: pull into bucket 0, then commit or abort.
    Lower {
        /// The item.
        item: ItemRef,
        /// The command that started the lowering.
        begun: LowerBegin,
        /// Units earmarked in bucket 0 so far.
        earmarked: u64,
        /// Units to remove.
        needed: u64,
    },
    /// A deletion is in progress: commit it, or abort it.
    Delete {
        /// The item.
        item: ItemRef,
        /// The name.
        name: ItemName,
        /// Units held on this shard, plus those last reported by the copies.
        held: u64,
    },
}

/// An item's buckets on one shard, read at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Levels {
    /// The item.
    pub item: ItemRef,
    /// The revision of this shard's copy, or the item's own at home.
    pub revision: u64,
    /// The version of the layout at home; `None` on other shards.
    pub layout_version: Option<u64>,
    /// The total; `None` except on the home shard.
    pub total: Option<u64>,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// Whether a broken invariant has paused the item.
    pub invariant_broken: bool,
    /// The buckets here.
    pub buckets: Vec<Level>,
    /// Ledger time of this answer.
    pub as_of: UnixMs,
    /// The applied log index of this answer.
    pub applied: u64,
}

/// A bucket's stock level and counters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Level {
    /// The bucket.
    pub bucket: BucketId,
    /// The region.
    pub region: RegionOrdinal,
    /// Available plus due minus earmarked units. A placement or the same region may take them.
    pub free: u64,
    /// The part of `free` that other regions may take.
    pub lendable: u64,
    /// Units that are earmarked.
    pub earmarked: u64,
    /// Units held by holds that are not due.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
    /// The bucket's share of its region's floor.
    pub floor: u64,
    /// Floor that was revoked while in other buckets, and is cancelled when it arrives here.
    pub floor_owed: u64,
    /// Units added by creation and adjustments.
    pub received: u64,
    /// Units written off.
    pub written_off: u64,
    /// The cumulative sum of all increases of free stock: accept, release, expiry, return, raise,
    /// and a lifted earmark or floor.
    pub credits: u64,
    /// Units sent and not yet acknowledged, to all receivers.
    pub in_transit: u64,
    /// The transfer counters with each peer.
    pub pairs: Vec<PairLevel>,
}

impl Level {
    /// Returns whether all sent units are acknowledged.
    pub fn is_settled(&self) -> bool {
        self.in_transit == 0
    }
}

/// The cumulative transfer counters between a bucket and one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairLevel {
    /// The other bucket.
    pub peer: BucketId,
    /// S: cumulative units sent to the peer.
    pub sent: u64,
    /// F: cumulative floor sent to the peer.
    pub floor_sent: u64,
    /// A: cumulative units that the peer has acknowledged.
    pub acked: u64,
    /// R: cumulative units accepted from the peer.
    pub accepted: u64,
    /// Cumulative floor accepted from the peer.
    pub floor_accepted: u64,
}

/// The outcome of a placement key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receipt {
    /// The key created this hold.
    Committed(Box<HoldView>),
    /// The key was voided.
    Voided,
    /// The key has no receipt.
    Unknown,
}

/// An item that cannot be reserved, with the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SoldOutItem {
    /// The item's name within its tenant.
    pub item: String,
    /// The number.
    pub number: ItemNumber,
    /// The cause of the pause; `None` if the item is sold out or closed.
    pub paused: Option<PauseReason>,
    /// Whether open holds exist whose units may become available again.
    pub may_return: bool,
}

/// One item's stock on one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Availability {
    /// The item's number.
    pub number: ItemNumber,
    /// The total; `None` except on the home shard.
    pub total: Option<u64>,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// Whether a broken invariant has paused the item.
    pub invariant_broken: bool,
    /// The ledger time at which the sale opens.
    pub opens_at: Option<UnixMs>,
    /// The ledger time at which the sale closes.
    pub closes_at: Option<UnixMs>,
    /// Buckets on this shard.
    pub buckets: Vec<BucketStock>,
    /// Ledger time of this answer.
    pub as_of: UnixMs,
    /// Absent in the answer to [`Query::Availability`], which older nodes must be able to read.
    /// The codec writes the facts after the other fields.
    #[serde(skip)]
    pub facts: Option<StockFacts>,
}

/// The part of [`Availability`] that nodes report from schema version 6 on. New figures go here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StockFacts {
    /// The item's revision, or its copy's.
    pub revision: u64,
    /// Units shipped, including those of forgotten sales.
    pub shipped: u64,
    /// Present if the item is tracked.
    pub shelf: Option<ShelfFigures>,
    /// The free units that are on request; present if any row is.
    pub on_request: Option<u64>,
    /// The held and sold units that an untracked item lacks; present while it has a deficit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untracked_short: Option<u64>,
}

/// One bucket's stock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketStock {
    /// The bucket.
    pub bucket: BucketId,
    /// The region's name.
    pub region: String,
    /// Units that a placement could take now: available and due.
    pub available: u64,
    /// Units held by holds that are not due.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
    /// Units sent and not yet acknowledged.
    pub in_transit_out: u64,
    /// Units set aside for a lower total, which no placement could take.
    pub earmarked: u64,
}
