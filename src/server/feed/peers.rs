//! Asks the other members for events that this node lacks. A member never asks further.
//!
//! Members exchange finished JSON, so their builds need not agree on the format of their files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::format::codec;
use holdfast_ledger::{NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::page::FeedError;
use super::scan::{ScanOutcome, ScanRequest};
use crate::routing::{MemberSpec, Router};
use crate::runtime::{self, Instant};
use crate::storage::events::EntrySpan;

/// The frame kind of a [`FeedRequest`]. Builds without events refuse it.
pub(crate) const EVENTS_FRAME: u16 = 60;
const SCAN_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a silent member, which may be restarting, keeps a cursor from expiring.
const SILENCE_TOLERATED: Duration = Duration::from_secs(30);
/// After this long, a member's silence counts as a new one.
const SILENCE_REMEMBERED: Duration = Duration::from_secs(3_600);

/// Part of the peer format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FeedRequest {
    Spans,
    Scan(ScanRequest),
    Leading(ShardId),
}

/// Part of the peer format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum FeedResponse {
    Spans(KeptSpans),
    Scan(ScanOutcome),
    /// The member's build has no events.
    Off,
    /// The member could not read its files.
    Failed,
    /// The member's applied index, if it leads the shard.
    Leading(Option<u64>),
}

/// The entries whose events a member has, by shard.
pub(super) type KeptSpans = Vec<Vec<EntrySpan>>;

#[derive(Debug)]
pub(super) struct FeedPeers {
    pub(super) router: Arc<Router>,
    /// The time since which a member has given no definite answer about a shard.
    silent_since: Mutex<BTreeMap<(NodeId, ShardId), Instant>>,
    /// The number of scans that a peer has served.
    pub(super) hops: AtomicU64,
}

impl FeedPeers {
    pub(super) fn new(router: Arc<Router>) -> FeedPeers {
        FeedPeers { router, silent_since: Mutex::default(), hops: AtomicU64::new(0) }
    }

    /// Runs a scan on the first member that has its events.
    pub(super) async fn scan(&self, request: ScanRequest) -> Result<ScanOutcome, FeedError> {
        let shard = request.shard;
        let request = FeedRequest::Scan(request);
        let mut members = self.router.others();
        let mut awaited = None;
        let mut answers = 0;
        let silent = self.silent_since.lock().clone();
        members.sort_by_key(|member| silent.contains_key(&(member.node, shard)));
        for member in &members {
            // Noted first, in case the caller gives up before the timeout.
            let silence = self.note_silence(member.node, shard);
            match self.send_request(member, &request, SCAN_TIMEOUT).await {
                FeedResponse::Scan(found @ ScanOutcome::Events { .. }) => {
                    self.silent_since.lock().remove(&(member.node, shard));
                    self.hops.fetch_add(1, Ordering::Relaxed);
                    return Ok(found);
                }
                FeedResponse::Scan(ScanOutcome::Missing) | FeedResponse::Off => {
                    self.silent_since.lock().remove(&(member.node, shard));
                    answers += 1;
                }
                FeedResponse::Scan(ScanOutcome::NotYet)
                | FeedResponse::Spans(_)
                | FeedResponse::Leading(_)
                | FeedResponse::Failed => {
                    awaited = awaited.or((silence < SILENCE_TOLERATED).then_some(member.node));
                }
            }
        }
        if let Some(node) = awaited {
            let cause = format!("Node {node} may have these events and cannot serve them now.");
            return Err(FeedError::Unavailable(cause));
        }
        require_half(answers, members.len()).and(Err(FeedError::TooOld))
    }

    /// Returns the spans of every other member, or `None` for one that does not answer.
    pub(super) async fn spans(&self, within: Duration) -> Vec<(NodeId, Option<KeptSpans>)> {
        join_all(self.router.others().into_iter().map(|member| async move {
            let spans = match self.send_request(&member, &FeedRequest::Spans, within).await {
                FeedResponse::Spans(spans) => Some(spans),
                FeedResponse::Off => Some(Vec::new()),
                FeedResponse::Scan(_) | FeedResponse::Leading(_) | FeedResponse::Failed => None,
            };
            (member.node, spans)
        }))
        .await
    }

    /// Marks a member as silent, and returns for how long it has been.
    fn note_silence(&self, node: NodeId, shard: ShardId) -> Duration {
        let mut silent_since = self.silent_since.lock();
        let now = runtime::now();
        silent_since.retain(|_, since| now - *since < SILENCE_REMEMBERED);
        now - *silent_since.entry((node, shard)).or_insert(now)
    }

    pub(super) async fn send_request(
        &self,
        to: &MemberSpec,
        request: &FeedRequest,
        within: Duration,
    ) -> FeedResponse {
        let Ok(body) = codec::encode(request) else { return FeedResponse::Failed };
        match self.router.link(to).send(EVENTS_FRAME, body.into(), runtime::now() + within).await {
            Ok(bytes) => codec::decode(&bytes).unwrap_or(FeedResponse::Failed),
            Err(_) => FeedResponse::Failed,
        }
    }
}

/// Fails unless this node and those that answered are at least half of the members. A node that is
/// cut off must not judge what the cluster keeps.
pub(super) fn require_half(answers: usize, others: usize) -> Result<(), FeedError> {
    if (answers + 1) * 2 > others {
        return Ok(());
    }
    let cause = "This node lacks older events and cannot reach the members that may have them.";
    Err(FeedError::Unavailable(cause.to_owned()))
}
