//! Requests between the leaders of an item's buckets: levels, pulls, verdicts and layouts.
//!
//! Every response comes from applied state, read before a successful fence check. A pull is
//! answered only after its send is applied. The ledgers check every transfer again.
//!
//! The order of fields and variants is part of the wire format.

use holdfast_ledger::format::codec;
use holdfast_ledger::{
    BucketId, BucketRef, ItemRef, ItemView, Levels, RegionOrdinal, ShardId, UnixMs,
    format::positional,
};
use serde::{Deserialize, Serialize};

use super::forward::ShardEnvelope;
use super::router::Router;
use crate::runtime::Instant;

/// The frame kind of a [`BucketRequest`].
pub(crate) const BUCKET_RPC_FRAME: u16 = 34;

/// A request to a shard's leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BucketRequest {
    /// Requests the levels of an item's buckets on the shard.
    Levels(ItemRef),
    /// Requests stock from a bucket on the shard.
    Pull(Pull),
    /// Asks the home shard whether an item is sold out for a region.
    SoldOut(ItemRef, RegionOrdinal),
    /// Asks the home shard for an item's layout.
    Layout(ItemRef),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pull {
    /// The donor.
    pub(crate) from: BucketRef,
    /// The receiver.
    pub(crate) to: BucketId,
    /// The total units accepted from this donor. The donor sends more only if its own total
    /// matches.
    pub(crate) accepted: u64,
    pub(crate) same_region: bool,
    /// The item's total, which bounds the units in transit.
    pub(crate) total: u64,
    /// The largest waiting quantity, which can raise that bound.
    pub(crate) largest: u64,
    /// The input to the donor's policy.
    pub(crate) request: TransferRequest,
}

/// The demand that waits at a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingUnits {
    pub(crate) bucket: BucketId,
    /// The sum of the waiting quantities.
    pub(crate) units: u64,
    /// The bucket's priority.
    pub(crate) rank: Option<Rank>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BucketResponse {
    /// The levels and the waiting demand.
    Levels(Levels, Vec<WaitingUnits>),
    /// The donor's running totals for this receiver.
    Sent {
        /// Units ever sent.
        sent: u64,
        /// Floor units ever sent.
        floor_sent: u64,
    },
    /// The donor gives nothing.
    Nothing,
    /// The result of a sold-out check.
    Verdict {
        /// The result of the two rounds.
        finding: StockFinding,
        /// The time since the first round ended, in µs, rounded up.
        age_us: u64,
        /// Each bucket's credits.
        credits: Vec<(BucketId, u64)>,
    },
    /// The item, or `None` if it does not exist.
    Layout(#[serde(with = "positional::old_form")] Option<Box<ItemView>>),
    /// This node does not lead the shard with a fresh quorum.
    NotHere,
}

/// The priority of a dry bucket within its item; lower goes first. The bucket reports it, so it is
/// the same on every node and stable during the wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    /// The shard's ledger time when the oldest waiter arrived.
    pub since: UnixMs,
    /// Breaks ties.
    pub bucket: BucketId,
}

/// The amount of stock that a bucket requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferRequest {
    /// The units requested.
    pub wanted: u64,
    /// The part of `wanted` that buyers are waiting for.
    pub waiting: u64,
    /// The requester's free units.
    pub free: u64,
    /// The requester's priority, if it has waiters.
    pub rank: Option<Rank>,
}

/// The conclusion from reading every bucket twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StockFinding {
    /// At some moment between the rounds nothing was free.
    SoldOut {
        /// Whether held units may return to stock.
        may_return: bool,
    },
    /// Some units are free.
    SomeLeft {
        /// The free units observed.
        free: u64,
    },
    /// A bucket did not respond, or stock moved.
    Unclear,
}

impl Router {
    /// Calls a shard's leader on another node. Returns `None` if no such leader responds.
    pub(crate) async fn call_leader(
        &self,
        shard: ShardId,
        request: BucketRequest,
        deadline: Instant,
    ) -> Option<BucketResponse> {
        let leader = self.live_leader(shard).filter(|leader| leader.node != self.own())?;
        let link = Some(self.link(&leader)).filter(|link| !link.is_down())?;
        let body = ShardEnvelope::encode(shard, request, deadline)?;
        codec::decode(&link.send(BUCKET_RPC_FRAME, body, deadline).await.ok()?).ok()
    }

    /// Serves [`BucketRequest::Layout`]. Returns `None` unless this node may answer as the leader.
    pub(crate) fn local_layout(&self, shard: ShardId, item: ItemRef) -> Option<BucketResponse> {
        let handle = self.shard(shard)?;
        let state = handle.replica.read();
        let view = state.ledger.item_by_number(item.home, item.item);
        let applied = state.applied;
        drop(state);
        handle.fence.may_answer(applied).ok()?;
        Some(BucketResponse::Layout(view.map(Box::new)))
    }
}
