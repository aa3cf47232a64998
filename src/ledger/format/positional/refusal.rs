//! Refusals.
//!
//! Nine refusals are packed into the `rule` of an `Invalid` whose `field` is a marker. Throttling
//! is JSON there. `NotAdmitted` uses the four numbers of a `StockCommitted`. An `Infeasible`
//! is an `Invalid` with its obstacle's sentence. A malformed carrier stays the refusal that it
//! appears to be.

use serde::{Deserialize, Serialize};

use super::packing::{MARK, pack, unpack_exactly};
use super::{Freeze, HoldView, unfreeze};
use crate::shop::draw::NUMBER_RANGE;
use crate::{
    self as engine, HoldId, NotAdmitted, Obstacle, Operation, PauseReason, ShardId, Throttled,
    UnixMs,
};

/// Marks a packed refusal for lack of units. No request has a field of any of these names.
const SHORTAGE: &str = "\0shortage";
/// Marks any other packed refusal.
const CONFLICT: &str = "\0conflict";
const THROTTLED: &str = "\0throttled";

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

super::convert_enum! {
    Refusal;
    same {
        SoldOut { may_return }, InsufficientStock { available }, BuyerLimit { limit, held, sold },
        ItemPaused { reason }, ItemClosed, SaleNotOpen { opens_at, closes_at }, KeyVoided,
        KeyReused { field }, ExtendBudgetSpent { extends_used, latest }, Invalid { field, rule },
        ItemNotFound, RegionNotFound, HoldNotFound,
        StockCommitted { needed, available, held, sold }, OpenHolds { held },
        UseAdjustments { total }, RevisionMismatch { revision }, NotOwner, TransferRefused { rule },
        UnderWay { operation }, NotUnderWay, NotAnswered { shards }, LowerInSteps, RegionClosed,
    }
    from_old {
        Refusal::HoldExpired { hold } => Self::HoldExpired { hold: unfreeze(hold) },
        Refusal::HoldConfirmed { hold } => Self::HoldConfirmed { hold: unfreeze(hold) },
        Refusal::HoldReleased { hold } => Self::HoldReleased { hold: unfreeze(hold) },
        Refusal::NotSold { hold } => Self::NotSold { hold: unfreeze(hold) },
        Refusal::Invalid { field, rule } => {
            carried(&field, &rule).unwrap_or(Self::Invalid { field, rule })
        }
        Refusal::StockCommitted { needed, available, held: mark, sold: retry_after_ms }
            if needed ^ MARK <= NUMBER_RANGE =>
        {
            let number = Some(needed ^ MARK).filter(|number| *number < NUMBER_RANGE);
            Self::NotAdmitted(NotAdmitted { number, mark, available, retry_after_ms })
        }
    }
    to_old(is_exact) {
        Self::HoldExpired { hold } => Refusal::HoldExpired { hold: hold.freeze(is_exact) },
        Self::HoldConfirmed { hold } => Refusal::HoldConfirmed { hold: hold.freeze(is_exact) },
        Self::HoldReleased { hold } => Refusal::HoldReleased { hold: hold.freeze(is_exact) },
        Self::NotSold { hold } => Refusal::NotSold { hold: hold.freeze(is_exact) },
        Self::NotAdmitted(NotAdmitted { number, mark, available, retry_after_ms }) => {
            let needed = MARK | number.unwrap_or(NUMBER_RANGE);
            Refusal::StockCommitted { needed, available, held: mark, sold: retry_after_ms }
        }
        Self::Throttled(throttled) => invalid(THROTTLED, as_json(throttled)),
        Self::Infeasible { field, obstacle } => {
            let rule = obstacle.rule();
            *is_exact &= obstacle_of(&rule) == Some(obstacle);
            Refusal::Invalid { field, rule }
        }
        other => match PackedRefusal::try_from(other) {
            Ok(packed) => invalid(packed.marker(), pack(&packed).unwrap_or_default()),
            Err(newer) => {
                *is_exact = false;
                invalid("request", format!("is refused: {newer:?}"))
            }
        },
    }
}

fn invalid(field: &str, rule: String) -> Refusal {
    Refusal::Invalid { field: field.to_owned(), rule }
}

/// Returns the refusal that an `Invalid` carries, if any.
fn carried(field: &str, rule: &str) -> Option<engine::Refusal> {
    match field {
        SHORTAGE | CONFLICT => {
            unpack_exactly(rule).filter(|it: &PackedRefusal| it.marker() == field).map(Into::into)
        }
        THROTTLED => {
            let throttled = serde_json::from_str(rule).ok().filter(|it| as_json(*it) == rule);
            throttled.map(engine::Refusal::Throttled)
        }
        _ => {
            Some(engine::Refusal::Infeasible { obstacle: obstacle_of(rule)?, field: field.into() })
        }
    }
}

fn obstacle_of(rule: &str) -> Option<Obstacle> {
    use Obstacle::*;
    let units = rule.split(' ').find_map(|word| word.parse().ok()).unwrap_or(0);
    let counted = [Held(units), Confirmed(units), Sold(units)];
    let limits = [LargestTotal, Quotas, MostRegions, MostBuckets];
    let fixed = [ClosedRegion, FixedRegions, FixedBuckets, FixedDraw];
    counted.into_iter().chain(limits).chain(fixed).find(|obstacle| obstacle.rule() == rule)
}

fn as_json(throttled: Throttled) -> String {
    serde_json::to_string(&throttled).expect("our own types serialise")
}

/// Defines [`PackedRefusal`] from each variant's marker and fields, in the order of the format.
macro_rules! packed_refusals {
    ($($marker:ident $variant:ident $({ $($field:ident: $kind:ty),* })?,)*) => {
        #[derive(Serialize, Deserialize)]
        enum PackedRefusal {
            $($variant $({ $($field: $kind),* })?,)*
        }

        impl PackedRefusal {
            fn marker(&self) -> &'static str {
                match self { $(PackedRefusal::$variant { .. } => $marker,)* }
            }
        }

        impl From<PackedRefusal> for engine::Refusal {
            fn from(packed: PackedRefusal) -> Self {
                match packed {
                    $(PackedRefusal::$variant $({ $($field),* })? => {
                        Self::$variant $({ $($field),* })?
                    })*
                }
            }
        }

        impl TryFrom<engine::Refusal> for PackedRefusal {
            type Error = engine::Refusal;

            fn try_from(refusal: engine::Refusal) -> Result<Self, engine::Refusal> {
                match refusal {
                    $(engine::Refusal::$variant $({ $($field),* })? => {
                        Ok(Self::$variant $({ $($field),* })?)
                    })*
                    other => Err(other),
                }
            }
        }
    };
}

packed_refusals! {
    SHORTAGE UnitsTaken { units: Vec<String>, may_return: bool },
    SHORTAGE NotAdjacent,
    CONFLICT UnitsAreNamed,
    CONFLICT Gathering,
    CONFLICT PartOfCart { cart: HoldId },
    CONFLICT Waiting { ahead: u64 },
    SHORTAGE WaitingListFull { max: u32 },
    SHORTAGE SoldOutWithList { may_return: bool, waiting: u64 },
    CONFLICT OpenWaits { waiting: u64 },
}
