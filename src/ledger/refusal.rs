//! The reasons why a command is refused.

use serde::{Deserialize, Serialize};

use crate::shop::cart::BundlePart;
use crate::{
    HoldId, HoldView, ItemRule, KeyScope, NoteLines, Referral, ReplaceObstacle, ShardId, UnixMs,
};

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
    HoldExpired { hold: Box<HoldView> },
    /// The hold is sold already.
    HoldConfirmed { hold: Box<HoldView> },
    /// The hold was released or returned.
    HoldReleased { hold: Box<HoldView> },
    /// The hold is not sold, so nothing can be returned.
    NotSold { hold: Box<HoldView> },
    /// The extensions or the lifetime of the hold are used up.
    ExtendBudgetSpent {
        /// The number of extensions used.
        extends_used: u32,
        /// The latest deadline that the hold may have.
        latest: UnixMs,
    },
    /// A value breaks a rule of the item.
    Invalid {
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
    /// These named units are not free. They may return if all of them are only held.
    UnitsTaken { units: Vec<String>, may_return: bool },
    /// Enough units are free, but not side by side.
    NotAdjacent,
    /// Only `available` matching units are free, beside others that are on request.
    OnRequest { available: u64 },
    /// The change needs an item whose units are only counted.
    UnitsAreNamed,
    /// The cart does not have all its lines yet.
    Gathering,
    /// The hold is a line, which only its cart can end.
    PartOfCart { cart: HoldId },
    /// The hold has no units yet, and `ahead` holds have waited longer.
    Waiting { ahead: u64 },
    /// The units do not suffice, and `max` holds are waiting already.
    WaitingListFull { max: u32 },
    /// `SoldOut` for an item with a waiting list, with the units waited for.
    SoldOutWithList { may_return: bool, waiting: u64 },
    /// The item cannot be deleted, because this many units are waited for.
    OpenWaits { waiting: u64 },
    /// The hold that a placement names in `replaces` or `returns` can have no such successor.
    NotReplaceable { hold: HoldId, obstacle: ReplaceObstacle },
    /// The buyer's number is not below the draw's mark. Only the gate refuses so.
    NotAdmitted(NotAdmitted),
    /// The request exceeds a limit of its tenant. Only the gate refuses so.
    Throttled(Throttled),
    /// A value is well formed, but the state of the hold or item does not allow it.
    Infeasible { field: String, obstacle: Obstacle },
    /// The units to bring back have shipped.
    HoldShipped { hold: Box<HoldView> },
    /// The placement lacks the lines for the item's present `includes`, or its key has a cart that
    /// the server has expanded. The node that took the call places it again as a cart.
    Unexpanded { includes: Vec<BundlePart> },
    /// The hold is a part of a bundle, and comes back only with that bundle.
    PartOfBundle { cart: HoldId },
    /// The `stock_id` of a link's call is not that of the item, which may have been created again.
    OtherStock,
    /// The line with this index has refused a whole cart, a late confirm or an `AdjustMany`.
    Line { line: usize, item: String, why: Box<Refusal> },
    /// The cart cannot be placed by one command. The node that took the call takes the steps.
    NotLocal,
    /// The key's order has expired, and `why` refuses its renewal.
    NotRenewed { hold: Box<HoldView>, why: Box<Refusal> },
    /// Answers a probe: the key's order has expired, and the request would renew it.
    Renewable { hold: Box<HoldView> },
    /// The key's order has expired, and the call must wait for the end of its lines, or of those
    /// of its substitute.
    LinesEnding,
    /// The refusal is stored under the key of an adjustment or a change, which never acts.
    Final { why: Box<Refusal> },
    /// The order was paid, but its lines have given all their units back.
    Emptied { hold: Box<HoldView> },
    /// History may have a record that the statement names. Only the gate refuses so, and its own
    /// node then looks the record up.
    MayBeFiled,
    /// A shipment's `unit_count` is not the order's.
    OrderChanged { hold: Box<HoldView> },
    /// The lines do not ship in one command, so the node that took the call checks them: those of a
    /// cart, or under schema version 8 an order's `unit_count`.
    NotCompared { hold: Box<HoldView> },
    /// The command lacks the order's lines on other shards. The node that took the call reads them.
    LinesUnread { hold: Box<HoldView> },
    /// The line's order is on another shard. The node that took the call sends it this note.
    OrderDecides(Box<NoteLines>),
    /// The key's bucket is dormant. The node that took the call repeats it on the home shard.
    Referred(Referral),
    /// The lines need the referrals that the receipts of these scopes get on these shards.
    Unreferred { scopes: Vec<(ShardId, KeyScope)> },
    /// The count of a collapsed item needs the units that these shards have shipped.
    ShipmentsUnread { shards: Vec<ShardId> },
    /// A count or a change cannot be judged until stock has moved between the item's buckets.
    StockMoving,
    /// The plain form of the call could lose stock or money. The key stays unused.
    Undecided(Choice),
    /// Another payment than the confirm's has bought the hold.
    PaidTwice { hold: Box<HoldView> },
}

/// A decision that a caller must make.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Choice {
    /// Whether an exchange is sold at once.
    Confirm,
    /// The buyer whose limit counts the hold.
    Buyer,
    /// The lines that come back while the buyer keeps goods.
    ReturnedLines,
    /// Whether a definition ends a rule that it omits.
    DroppedRule(ItemRule),
    /// Whether held and sold bundles keep parts that their item no longer includes.
    SoldBundles,
    /// The units that were packed of an order that has changed since its payment.
    Counts,
    /// The same for any other hold.
    ShippedUnits,
    /// Whether units have left although the shelf does not have them.
    HaveLeft,
    /// The buyer's region, on an item without a default one.
    Region,
    /// The region in which a bundle takes a part that has floors.
    PartRegion,
    /// Whether a buyer may have the limit in each region.
    LimitPerRegion,
    /// Whether a deletion erases sales that have not shipped.
    EraseSales,
}

/// A line that has found too little stock in its bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DryLine {
    /// The line's index. A part of a bundle may have that of its bundle.
    pub line: usize,
    pub item: String,
}

impl Refusal {
    /// Returns the refusal of the line that has caused this one, or else this one.
    pub fn without_line(&self) -> &Refusal {
        if let Refusal::Line { why, .. } = self { why } else { self }
    }

    /// Returns the refusal that has caused this one, and the item of its line if it has one.
    pub fn cause(&self) -> (&Refusal, Option<&str>) {
        if let Refusal::Line { item, why, .. } = self {
            (why, Some(item))
        } else if let Refusal::NotRenewed { why, .. } = self {
            why.cause()
        } else {
            (self, None)
        }
    }

    /// Returns the line whose lack of stock has caused this refusal.
    pub fn dry_line(&self) -> Option<DryLine> {
        if let Refusal::NotRenewed { why, .. } = self {
            return why.dry_line();
        }
        let Refusal::Line { line, item, why } = self else { return None };
        let is_dry = matches!(**why, Refusal::InsufficientStock { .. });
        is_dry.then(|| DryLine { line: *line, item: item.clone() })
    }

    /// Replaces the [`Refusal::cause`].
    pub fn set_cause(&mut self, cause: Refusal) {
        if let Refusal::Line { why, .. } | Refusal::NotRenewed { why, .. } = self {
            why.set_cause(cause);
        } else {
            *self = cause;
        }
    }

    /// Returns whether another change of the stock could lift the refusal of an adjustment.
    pub fn is_about_stock(&self) -> bool {
        matches!(self.without_line(), Refusal::StockCommitted { .. } | Refusal::Infeasible { .. })
    }

    /// Refuses a field that violates a rule.
    pub fn invalid(field: &str, rule: &str) -> Refusal {
        Refusal::Invalid { field: field.to_owned(), rule: rule.to_owned() }
    }

    /// Returns whether named units or a waiting list lack units. The buyer's rate counts such a
    /// refusal as sold out.
    #[inline]
    pub fn is_shortage(&self) -> bool {
        use Refusal::{NotAdjacent, OnRequest, SoldOutWithList, UnitsTaken, WaitingListFull};
        matches!(
            self,
            UnitsTaken { .. }
                | NotAdjacent
                | OnRequest { .. }
                | WaitingListFull { .. }
                | SoldOutWithList { .. }
        )
    }
}

/// The fact that makes a value infeasible. The numbers are units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    Held(u64),
    Confirmed(u64),
    Sold(u64),
    LargestTotal,
    Quotas,
    ClosedRegion,
    FixedRegions,
    FixedBuckets,
    FixedDraw,
    MostRegions,
    MostBuckets,
}

impl Obstacle {
    /// States the fact. Nodes send each other these sentences, so they never change.
    pub fn rule(self) -> String {
        let fixed = match self {
            Obstacle::Held(1) => "the hold is for 1 unit",
            Obstacle::Held(units) => return format!("the hold is for {units} units"),
            Obstacle::Confirmed(1) => "the hold is confirmed for 1 unit",
            Obstacle::Confirmed(units) => {
                return format!("the hold is confirmed for {units} units");
            }
            Obstacle::Sold(1) => "only 1 unit is sold",
            Obstacle::Sold(units) => return format!("only {units} units are sold"),
            Obstacle::LargestTotal => "the total must stay at most 9007199254740991",
            Obstacle::Quotas => "the quotas, and their floors, would be more than the total",
            Obstacle::ClosedRegion => "is closed",
            Obstacle::FixedRegions => "are changed by the item's layout, not by its definition",
            Obstacle::FixedBuckets => "cannot be changed: buyers never move between buckets",
            Obstacle::FixedDraw => "cannot be changed or removed: send it as it is",
            Obstacle::MostRegions => "an item has at most 16 regions, closed ones included",
            Obstacle::MostBuckets => "an item has at most 256 buckets across all regions",
        };
        fixed.to_owned()
    }
}

/// The members of the problem `not-admitted`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotAdmitted {
    /// Absent until the value is drawn.
    pub number: Option<u64>,
    pub mark: u64,
    pub available: u64,
    pub retry_after_ms: u64,
}

/// A kind of limit. The names of the variants are part of the peer format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitPolicy {
    Tenant,
    InFlight,
    Buyer,
    Holds,
}

/// An exceeded limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throttled {
    pub policy: LimitPolicy,
    pub quota: u64,
    /// The seconds until a retry may succeed, at least 1.
    pub wait_s: u64,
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
