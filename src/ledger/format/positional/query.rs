//! Queries and their results.
//!
//! A query for waiting holds asks for `Held` ones, with [`ONLY_WAITING`] before its buyer.

use serde::{Deserialize, Serialize};

use super::{
    Audit, Availability, Configure, Freeze, HoldState, HoldView, ItemView, Recount, unfreeze,
};
use crate::{
    self as engine, AcceptStock, BucketId, BucketRef, EraseCopy, HoldId, ItemName, ItemRef,
    KeyScope, Levels, LowerBegin, Roster, ShardId, SoldOutItem, UnixMs,
};

/// No buyer has this character, so a node without waiting lists finds no hold, as it should.
const ONLY_WAITING: char = '\0';

/// A read-only request to the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
}

super::convert_enum! {
    Query;
    same {
        Hold { id, tenant }, Receipt(scope), Item(name), Items { tenant, after, limit },
        Availability(name), Audit(name), Sums(name), Recount { name, from },
        SoldOut { tenant, after, limit }, Levels(item), Copy { item, shard },
        Duties { after, limit }, Roster,
    }
    from_old {
        Query::Holds { name, buyer, state, after, limit } => {
            let marked = buyer.as_deref().and_then(|buyer| buyer.strip_prefix(ONLY_WAITING));
            let own = |buyer: &str| (!buyer.is_empty()).then(|| buyer.to_owned());
            let (buyer, state) = match (marked, state) {
                (Some(it), Some(HoldState::Held)) => (own(it), Some(engine::HoldState::Waiting)),
                // No build sends this, and the marker has no effect on it.
                (Some(it), None) => (own(it), None),
                _ => (buyer, state.map(Into::into)),
            };
            Self::Holds { name, buyer, state, after, limit }
        }
    }
    to_old(is_exact) {
        Self::Holds { name, mut buyer, state, after, limit } => {
            if state == Some(engine::HoldState::Waiting) {
                buyer.get_or_insert_default().insert(0, ONLY_WAITING);
            }
            Query::Holds { name, buyer, state: state.freeze(is_exact), after, limit }
        }
        _ => {
            *is_exact = false;
            Query::Roster
        }
    }
}

/// The answer to a [`Query`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
}

super::convert_enum! {
    Found;
    same {
        SoldOut(items), NotFound, Levels(levels), Roster { roster, now },
    }
    from_old {
        Found::Hold(hold) => Self::Hold(unfreeze(hold)),
        Found::Receipt(receipt) => Self::Receipt(receipt.into()),
        Found::Item(item) => Self::Item(unfreeze(item)),
        Found::Items(items) => Self::Items(items.into_iter().map(Into::into).collect()),
        Found::Holds { holds, more } => {
            Self::Holds { holds: holds.into_iter().map(Into::into).collect(), more }
        }
        Found::Availability(stock) => Self::Availability(unfreeze(stock)),
        Found::Audit(audit) => Self::Audit(unfreeze(audit)),
        Found::Recount(recount) => Self::Recount(recount.into()),
        Found::Copy(configure) => Self::Copy(unfreeze(configure)),
        Found::Duties(duties) => Self::Duties(duties.into_iter().map(Into::into).collect()),
    }
    to_old(is_exact) {
        Self::Hold(hold) => Found::Hold(hold.freeze(is_exact)),
        Self::Receipt(receipt) => Found::Receipt(receipt.freeze(is_exact)),
        Self::Item(item) => Found::Item(item.freeze(is_exact)),
        Self::Items(items) => Found::Items(items.freeze(is_exact)),
        Self::Holds { holds, more } => Found::Holds { holds: holds.freeze(is_exact), more },
        Self::Availability(stock) => Found::Availability(stock.freeze(is_exact)),
        Self::Audit(audit) => Found::Audit(audit.freeze(is_exact)),
        Self::Recount(recount) => Found::Recount(recount.freeze(is_exact)),
        Self::Copy(configure) => Found::Copy(configure.freeze(is_exact)),
        Self::Duties(duties) => {
            let count = duties.len();
            let duties = Duty::known_of(duties);
            *is_exact &= duties.len() == count;
            Found::Duties(duties)
        }
        _ => {
            *is_exact = false;
            Found::NotFound
        }
    }
}

/// Work that a shard's leader repeats until its completion is logged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Duty {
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

impl Duty {
    /// Returns the duties that have an old form.
    pub(crate) fn known_of(duties: Vec<engine::Duty>) -> Vec<Duty> {
        use engine::Duty::{Configure, Delete, Deliver, Erase, Lower};
        let old = |duty| match duty {
            Deliver { accept, shard } => Some(Duty::Deliver { accept, shard }),
            Configure { shard, configure } => {
                Some(Duty::Configure { shard, configure: configure.exactly()? })
            }
            Erase { shard, erase } => Some(Duty::Erase { shard, erase }),
            Lower { item, begun, earmarked, needed } => {
                Some(Duty::Lower { item, begun, earmarked, needed })
            }
            Delete { item, name, held } => Some(Duty::Delete { item, name, held }),
            _ => None,
        };
        duties.into_iter().filter_map(old).collect()
    }
}

impl From<Duty> for engine::Duty {
    fn from(old: Duty) -> Self {
        match old {
            Duty::Deliver { accept, shard } => Self::Deliver { accept, shard },
            Duty::Configure { shard, configure } => {
                Self::Configure { shard, configure: unfreeze(configure) }
            }
            Duty::Erase { shard, erase } => Self::Erase { shard, erase },
            Duty::Lower { item, begun, earmarked, needed } => {
                Self::Lower { item, begun, earmarked, needed }
            }
            Duty::Delete { item, name, held } => Self::Delete { item, name, held },
        }
    }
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

super::convert_enum! {
    Receipt;
    same { Voided, Unknown, }
    from_old { Receipt::Committed(hold) => Self::Committed(unfreeze(hold)), }
    to_old(is_exact) {
        Self::Committed(hold) => Receipt::Committed(hold.freeze(is_exact)),
        _ => {
            *is_exact = false;
            Receipt::Unknown
        }
    }
}
