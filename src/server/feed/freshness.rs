//! Tells a quiet shard from a replica that has fallen out of step.
//!
//! Heartbeats are not enough: a leader without a quorum sends them too, and a replica with a full
//! disk receives them. While readers find no events, the node therefore polls the leaders.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::ShardId;
use parking_lot::Mutex;

use super::peers::{FeedPeers, FeedRequest, FeedResponse};
use crate::runtime::{self, Instant};
use crate::shard::ShardHandle;
use crate::storage::events::EventStore;

/// The time between two polls, and the timeout of each.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two polls while a replica is in doubt.
const DOUBT_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Freshness {
    peers: Arc<FeedPeers>,
    store: Arc<EventStore>,
    next_poll: Mutex<Instant>,
    shards: Vec<Mutex<LeaderPoll>>,
}

/// The result of the last poll of a shard's leader.
#[derive(Debug, Default)]
struct LeaderPoll {
    is_in_doubt: bool,
    /// This replica's applied index, if the leader's was greater.
    behind_at: Option<u64>,
}

impl Freshness {
    pub(super) fn new(peers: Arc<FeedPeers>, store: Arc<EventStore>) -> Arc<Freshness> {
        let shards = store.shards().map(|_| Mutex::default()).collect();
        Arc::new(Freshness { peers, store, next_poll: Mutex::new(runtime::now()), shards })
    }

    /// Returns a shard whose replica may lack committed entries. Starts a poll if one is due.
    pub(super) fn stale_shard(self: &Arc<Self>) -> Option<ShardId> {
        let now = runtime::now();
        let mut next_poll = self.next_poll.lock();
        if now >= *next_poll {
            *next_poll = now + POLL_INTERVAL;
            let this = Arc::clone(self);
            runtime::spawn(async move {
                join_all(this.each().map(|(shard, last)| this.poll(shard, last))).await;
            });
        }
        drop(next_poll);
        let mut followed = self.each().filter(|(shard, _)| !shard.leads());
        followed
            .find(|(shard, last)| !shard.group.follows_leader() || last.lock().is_in_doubt)
            .map(|(shard, _)| shard.shard())
    }

    /// Returns the applied index if this node leads the shard with a fresh quorum.
    pub(super) fn leading_at(&self, shard: ShardId) -> Option<u64> {
        let led = self.peers.router.shard(shard).filter(|shard| shard.leads())?;
        led.replica.progress().borrow().map(|position| position.index.0)
    }

    fn each(&self) -> impl Iterator<Item = (&ShardHandle, &Mutex<LeaderPoll>)> {
        self.peers.router.shards().iter().zip(&self.shards)
    }

    async fn poll(&self, shard: &ShardHandle, last: &Mutex<LeaderPoll>) {
        let leader = self.peers.router.live_leader(shard.shard()).filter(|_| !shard.is_leader());
        let Some(leader) = leader else {
            *last.lock() = LeaderPoll::default();
            return;
        };
        let request = FeedRequest::Leading(shard.shard());
        let leading_at = match self.peers.send_request(&leader, &request, POLL_INTERVAL).await {
            FeedResponse::Leading(index) => index,
            // A node without a feed cannot tell.
            FeedResponse::Off => Some(0),
            FeedResponse::Spans(_) | FeedResponse::Scan(_) | FeedResponse::Failed => None,
        };
        let own = self.store.shard(shard.shard()).quiet_span().through;
        let is_in_doubt = leading_at.is_none() || last.lock().behind_at == Some(own);
        *last.lock() =
            LeaderPoll { is_in_doubt, behind_at: (leading_at > Some(own)).then_some(own) };
        if is_in_doubt {
            *self.next_poll.lock() = runtime::now() + DOUBT_POLL_INTERVAL;
        }
    }
}
