//! What the leaders of an item's buckets ask each other: levels, pulls, and whether it is sold out.
//!
//! Every answer rests on applied state of a leadership that was fresh after it was read; a pull is
//! answered only when its send is applied. None of it is trusted: what moves is checked by the
//! ledgers.

use serde::{Deserialize, Serialize};

use super::forward::ShardEnvelope;
use super::router::Router;
use crate::codec;
use crate::ledger::{
    BucketId, BucketRef, ItemRef, ItemView, Levels, RegionOrdinal, ShardId, UnixMs,
};
use crate::runtime::Instant;

/// The frame kind of these questions.
pub(crate) const BUCKET_RPC_FRAME: u16 = 34;

/// A question between leaders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BucketRequest {
    /// The levels of an item's buckets on a shard.
    Levels(ItemRef),
    /// A thirsty bucket asks a donor on the shard.
    Pull(Pull),
    /// Whether nothing of an item is free for a region; asked of its home.
    SoldOut(ItemRef, RegionOrdinal),
    /// Where the item's buckets live; asked of its home.
    Layout(ItemRef),
}

/// What a thirsty bucket asks of a donor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pull {
    /// The donor.
    pub(crate) from: BucketRef,
    /// The thirsty one.
    pub(crate) to: BucketId,
    /// R: what it has ever accepted from the donor. The donor sends only if it has sent no more.
    pub(crate) accepted: u64,
    /// Whether both are of one region.
    pub(crate) same_region: bool,
    /// The item's total, for the bound of what may be under way.
    pub(crate) total: u64,
    /// The largest quantity that waits, for the same.
    pub(crate) largest: u64,
    /// What it asks for.
    pub(crate) asked: TransferRequest,
}

/// What waits at a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingUnits {
    /// The bucket.
    pub(crate) bucket: BucketId,
    /// Units that wait.
    pub(crate) units: u64,
    /// Its rank.
    pub(crate) rank: Option<Rank>,
}

/// An answer between leaders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BucketResponse {
    /// The levels, and who waits there.
    Levels(Levels, Vec<WaitingUnits>),
    /// The donor has sent so much in all: S and F.
    Sent {
        /// Units ever sent.
        sent: u64,
        /// Floor ever sent.
        floor_sent: u64,
    },
    /// The donor gives nothing.
    Nothing,
    /// The verdict, how old its moment is, and the credits that it was judged by.
    Verdict {
        /// What was found.
        finding: StockFinding,
        /// How long ago the first of its two rounds ended, in µs, rounded up.
        age_us: u64,
        /// Each bucket's credits.
        credits: Vec<(BucketId, u64)>,
    },
    /// The item as its home has it; `None` when there is none.
    Layout(Option<Box<ItemView>>),
    /// This node does not lead the shard with a fresh quorum.
    NotHere,
}

/// The order among thirsty buckets of one item. Fixed while the thirst lasts, and the same on every
/// node, since it is told and not measured by whoever is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    /// Ledger time of its shard when the oldest waiter came.
    pub since: UnixMs,
    /// Then the bucket.
    pub bucket: BucketId,
}

/// What a bucket is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferRequest {
    /// Units that would help.
    pub wanted: u64,
    /// Of those, units that buyers wait for at this moment.
    pub waiting: u64,
    /// Units that the asker has.
    pub free: u64,
    /// The asker's rank, when somebody waits there.
    pub rank: Option<Rank>,
}

/// What two rounds say.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StockFinding {
    /// At some moment between the rounds nothing was free.
    SoldOut {
        /// Whether something was held that may come back.
        may_return: bool,
    },
    /// Something is free, or was on its way.
    SomeLeft {
        /// Units seen free.
        free: u64,
    },
    /// Nothing can be said: a bucket did not answer, or something moved.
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
        let (view, applied) = (state.ledger.item_numbered(item.home, item.item), state.applied);
        drop(state);
        handle.fence.may_answer(applied).ok()?;
        Some(BucketResponse::Layout(view.map(Box::new)))
    }
}
