//! The ledger's answers to commands. A refusal is an answer, not an error.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::key::hashes::{owner_position, seed_of};
use super::{
    BucketId, CommandOf, CopyState, Definition, HoldId, ItemName, ItemNumber, LowerBegin, Mode,
    PlaceRef, Placement, RegionOrdinal, RegionPlan, ShardId, UnixMs,
};

/// The answer to one command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The command placed a hold. [`Placed::view`] combines command and answer into a full view.
    Placed(Placed),
    /// A hold was changed, or was already in the requested state.
    Hold {
        /// The hold as it is now.
        hold: Box<HoldView>,
        /// Whether the command was a retry or a no-op, and changed nothing.
        replayed: bool,
    },
    /// An item was created, configured, adjusted, or set to a mode.
    Item {
        /// The item as it is now.
        item: Box<ItemView>,
        /// Whether this command created the item.
        created: bool,
        /// Whether the command was a retry or a no-op, and changed nothing.
        replayed: bool,
    },
    /// The item was deleted.
    Retired {
        /// The item's number, which is never reused.
        item: ItemNumber,
    },
    /// The key is void: later placements with it are refused.
    Voided {
        /// Whether the key was already void.
        replayed: bool,
    },
    /// Time advanced; `swept` holds expired.
    Advanced {
        /// The number of holds swept, plus the waiting holds that were served.
        swept: u32,
    },
    /// A bucket is open.
    BucketOpen,
    /// The donor's cumulative counters after a send.
    Sent {
        /// Cumulative units sent.
        sent: u64,
        /// Cumulative floor sent.
        floor_sent: u64,
    },
    /// The receiver's counter after an accept.
    Accepted {
        /// Cumulative units accepted from the donor.
        accepted: u64,
    },
    /// The donor has recorded the acknowledgement.
    Settled,
    /// The command was refused and changed nothing.
    Refused(Refusal),
    /// The state of a copy after `Configure` or `EraseCopy`.
    Copy(CopyState),
    /// The ledger has recorded the command.
    Noted,
    /// A manual transfer was sent.
    Moved {
        /// Cumulative units sent to the receiver, up to and including this transfer.
        sent: u64,
        /// Cumulative units sent to the receiver by now.
        sent_in_all: u64,
        /// Cumulative floor sent to the receiver by now.
        floor_sent: u64,
        /// Whether the command was a retry or a no-op, and changed nothing.
        replayed: bool,
    },
}

/// The reason why a command was refused. A refused command has no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// No units are left.
    SoldOut {
        /// Whether open holds exist whose units may become available again.
        may_return: bool,
    },
    /// Fewer units are available than requested, or stock is in transit.
    InsufficientStock {
        /// Units available now.
        available: u64,
    },
    /// The request would exceed the limit per buyer.
    BuyerLimit {
        /// The limit.
        limit: u64,
        /// Units the buyer holds.
        held: u64,
        /// Units the buyer has bought.
        sold: u64,
    },
    /// The item is paused.
    ItemPaused {
        /// The cause of the pause.
        reason: PauseReason,
    },
    /// The item takes no more holds.
    ItemClosed,
    /// The sale has not begun, or is over.
    SaleNotOpen {
        /// The start of the sale.
        opens_at: Option<UnixMs>,
        /// The end of the sale.
        closes_at: Option<UnixMs>,
    },
    /// The key was voided.
    KeyVoided,
    /// The key was used before with other content.
    KeyReused {
        /// The first field that differs.
        field: String,
    },
    /// The hold's deadline has passed.
    HoldExpired {
        /// The hold.
        hold: Box<HoldView>,
    },
    /// The hold is sold already.
    HoldConfirmed {
        /// The hold.
        hold: Box<HoldView>,
    },
    /// The hold was released or returned.
    HoldReleased {
        /// The hold.
        hold: Box<HoldView>,
    },
    /// The hold is not sold, so nothing can be returned.
    NotSold {
        /// The hold.
        hold: Box<HoldView>,
    },
    /// The extensions or the lifetime of the hold are used up.
    ExtendBudgetSpent {
        /// The number of extensions used.
        extends_used: u32,
        /// The latest deadline that the hold may have.
        latest: UnixMs,
    },
    /// A value breaks a rule of the item.
    Invalid {
        /// The field.
        field: String,
        /// The rule, as a sentence.
        rule: String,
    },
    /// The item does not exist for this tenant.
    ItemNotFound,
    /// There is no such region.
    RegionNotFound,
    /// The hold does not exist for this tenant.
    HoldNotFound,
    /// The change would remove units that are held or sold.
    StockCommitted {
        /// Units that would have to be available.
        needed: u64,
        /// Units available now.
        available: u64,
        /// Units held.
        held: u64,
        /// Units sold.
        sold: u64,
    },
    /// The item has open holds.
    OpenHolds {
        /// Units held.
        held: u64,
    },
    /// The total is changed by adjustments, not by PUT.
    UseAdjustments {
        /// The current total.
        total: u64,
    },
    /// The expected revision is not the current one.
    RevisionMismatch {
        /// The current revision.
        revision: u64,
    },
    /// This shard does not own that buyer, bucket or item.
    NotOwner,
    /// A transfer's precondition does not hold.
    TransferRefused {
        /// The violated precondition.
        rule: String,
    },
    /// A lowering or a deletion of the item is in progress.
    UnderWay {
        /// The operation in progress.
        operation: Operation,
    },
    /// No such lowering or deletion is in progress.
    NotUnderWay,
    /// Some copies have not acknowledged the revision that started the deletion.
    NotAnswered {
        /// The shards of those copies.
        shards: Vec<ShardId>,
    },
    /// The total of an item of several buckets is lowered by `LowerBegin`.
    LowerInSteps,
    /// The region takes no more holds until it has a quota again.
    RegionClosed,
}

/// A multi-step change of an item. At most one runs per item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// The total is being lowered.
    Lowering,
    /// The item is being deleted.
    Deletion,
}

/// The reason why an item or a shard is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PauseReason {
    /// The shard has no fresh quorum.
    QuorumLost,
    /// An operator paused the item.
    Operator,
    /// Leadership is moving.
    Moving,
    /// The conservation invariant is broken.
    Invariant,
    /// The state is being rebuilt.
    Restoring,
}

impl PauseReason {
    /// Returns the name used in the API and in metrics.
    pub fn word(self) -> &'static str {
        match self {
            PauseReason::QuorumLost => "quorum-lost",
            PauseReason::Operator => "operator",
            PauseReason::Moving => "moving",
            PauseReason::Invariant => "invariant",
            PauseReason::Restoring => "restoring",
        }
    }
}

/// The state of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum HoldState {
    /// Units are set aside until the deadline.
    Held,
    /// Units are sold.
    Sold,
    /// Units were given back.
    Released,
    /// The deadline passed.
    Expired,
    /// All sold units came back.
    Returned,
}

impl HoldState {
    /// Returns the name used in the API and in metrics.
    pub fn word(self) -> &'static str {
        match self {
            HoldState::Held => "held",
            HoldState::Sold => "sold",
            HoldState::Released => "released",
            HoldState::Expired => "expired",
            HoldState::Returned => "returned",
        }
    }
}

/// A hold as its callers see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldView {
    /// The id.
    pub id: HoldId,
    /// The item's name.
    pub name: ItemName,
    /// The region's name.
    pub region: String,
    /// The buyer, when one was named.
    pub buyer: Option<String>,
    /// The state at ledger time. A hold is expired from its deadline on, swept or not.
    /// See also [`HoldView::is_waiting`].
    pub state: HoldState,
    /// Units requested at placement.
    pub quantity: u64,
    /// Units that are sold now (confirmed and not returned).
    pub sold: u64,
    /// Ledger time of the placement.
    pub placed_at: UnixMs,
    /// The deadline.
    pub expires_at: UnixMs,
    /// Ledger time of this answer.
    pub now: UnixMs,
    /// How many extensions are left.
    pub extends_left: u32,
    /// The log index of the last change.
    pub revision: u64,
    /// The placement's reference. This field also carries the [`HoldView::note`] and other
    /// additions: read it with [`HoldView::placement_reference`].
    pub reference: Option<String>,
}

/// The details of a new hold that are not already in the command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// The id.
    pub id: HoldId,
    /// The terms, shared with other holds of the same entry.
    pub terms: Arc<HoldTerms>,
}

/// The terms shared by holds that one entry placed with the same lifetime.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldTerms {
    /// The region's name.
    pub region: Arc<str>,
    /// Ledger time of the placement, and of this answer.
    pub placed_at: UnixMs,
    /// The deadline.
    pub expires_at: UnixMs,
    /// The number of extensions allowed.
    pub extends_left: u32,
    /// The log index of the placement.
    pub revision: u64,
}

impl Placed {
    /// Builds the full view of the hold from the placement that created it.
    pub fn view(&self, place: PlaceRef<'_>) -> HoldView {
        let terms = &*self.terms;
        HoldView {
            id: self.id,
            name: place.name.owned(),
            region: (*terms.region).to_owned(),
            buyer: place.buyer.map(str::to_owned),
            state: HoldState::Held,
            quantity: place.quantity,
            sold: 0,
            placed_at: terms.placed_at,
            expires_at: terms.expires_at,
            now: terms.placed_at,
            extends_left: terms.extends_left,
            revision: terms.revision,
            reference: place.reference.map(str::to_owned),
        }
    }
}

impl Answer {
    /// Expands [`Answer::Placed`] into [`Answer::Hold`]. Leaves other answers unchanged.
    pub fn shown_to<P: Placement>(self, command: &CommandOf<P>) -> Answer {
        match command.placing() {
            Some(place) => self.shown(place),
            None => self,
        }
    }

    /// Expands [`Answer::Placed`] into [`Answer::Hold`]. Leaves other answers unchanged.
    pub fn shown(self, place: PlaceRef<'_>) -> Answer {
        if let Answer::Placed(placed) = self {
            return Answer::Hold { hold: Box::new(placed.view(place)), replayed: false };
        }
        self
    }
}

/// An item as its callers see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemView {
    /// The name.
    pub name: ItemName,
    /// The number.
    pub number: ItemNumber,
    /// The home shard.
    pub home: ShardId,
    /// The total number of units.
    pub total: u64,
    /// Increases with every change of definition, total or mode.
    pub revision: u64,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// Whether a broken invariant has paused the item.
    pub invariant_broken: bool,
    /// The definition.
    pub definition: Definition,
    /// The default region's name.
    pub default_region: String,
    /// The regions by name.
    pub regions: BTreeMap<String, RegionPlan>,
    /// The buckets.
    pub buckets: Vec<BucketPlacement>,
    /// Ledger time of the creation.
    pub created_at: UnixMs,
    /// The regions in the order of their ordinals.
    pub region_list: Vec<RegionInfo>,
    /// The revision of the last change of definition, mode or layout. Every copy must acknowledge
    /// it. Also serves as the version of the layout.
    pub config: u64,
    /// The last reported state of each copy.
    pub copies: Vec<CopyView>,
    /// The lowering in progress, if any.
    pub lowering: Option<LowerBegin>,
    /// Whether a deletion is in progress. `mode` is `Paused` meanwhile.
    pub deleting: bool,
}

impl ItemView {
    /// Returns the bucket that owns the buyer, or the key if there is no buyer. Uses the default
    /// region if `region` is `None`. Returns `None` for an unknown region.
    pub fn owner(
        &self,
        region: Option<&str>,
        buyer: Option<&str>,
        key: &str,
    ) -> Option<BucketPlacement> {
        let info = self.region_list.iter().find(|info| match region {
            Some(name) => info.name == name,
            None => info.default,
        })?;
        let of_region = || self.buckets.iter().filter(|bucket| bucket.region == info.ordinal);
        let places = u16::try_from(of_region().count()).unwrap_or(u16::MAX);
        let place = owner_position(self.number, info.ordinal, buyer.unwrap_or(key), places);
        of_region().nth(usize::from(place)).copied()
    }

    /// Returns the seed with which a region's buyers are hashed: a buyer (or key) belongs to the
    /// region's bucket at XXH3-64 of its bytes, modulo the number of its buckets.
    pub fn buyers_seed(&self, region: RegionOrdinal) -> u64 {
        seed_of(self.number, region)
    }

    /// Returns the shards whose copies have not acknowledged [`ItemView::config`].
    pub fn behind(&self) -> impl Iterator<Item = ShardId> {
        self.copies.iter().filter(|copy| copy.revision < self.config).map(|copy| copy.shard)
    }
}

/// A region of an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionInfo {
    /// The position in the item's list of regions. Never reused.
    pub ordinal: RegionOrdinal,
    /// The name.
    pub name: String,
    /// Whether this region serves requests that name no region.
    pub default: bool,
    /// Whether the region refuses new holds. Existing holds and keys remain valid.
    pub closed: bool,
    /// Units that other regions may not take. The floor starts in the region's first bucket and
    /// moves with transfers.
    pub floor: u64,
}

/// The last state that a copy reported to the home shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyView {
    /// The copy's shard.
    pub shard: ShardId,
    /// The acknowledged revision; 0 before the first report.
    pub revision: u64,
    /// Units in unexpired holds on the copy's shard.
    pub held: u64,
    /// Whether a broken invariant has paused the copy.
    pub broken: bool,
}

/// The location of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketPlacement {
    /// The bucket.
    pub bucket: BucketId,
    /// The shard.
    pub shard: ShardId,
    /// The region.
    pub region: RegionOrdinal,
}
