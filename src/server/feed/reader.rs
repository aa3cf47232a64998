//! Assembles a page from all shards, and waits for events.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_ledger::events::{EventCursor, EventPosition};
use holdfast_ledger::{NodeId, ROSTER_SHARD, ShardId};
use parking_lot::Mutex;
use serde::Serialize;

use super::freshness::Freshness;
use super::movements::{MovementBatch, MovementQuery};
use super::page::{EventPage, FeedError, FeedQuery, FeedStart};
use super::peers::{FeedPeers, FeedRequest, FeedResponse, KeptSpans, require_half};
use super::readers::ReaderLimit;
use super::removal::RemovalDelay;
use super::retention::{EventLoss, complete_after, kept_by_each, loss_warning};
use super::scan::{EventEncoder, EventScanner, ScanOutcome, ScanRequest};
use crate::access::AccessControl;
use crate::routing::Router;
use crate::runtime::{self, Instant};
use crate::storage::Identity;
use crate::storage::events::{EventFigures, EventStore};

/// The least time between two scans of a waiting reader. Without it, a reader that keeps up would
/// make a request for every log entry.
const SCAN_INTERVAL: Duration = Duration::from_millis(10);
/// The time between a waiting reader's checks of the leaders.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A reader is sent away once it has seen a shard cut off for this long. A handover is shorter.
const CUT_OFF_TOLERATED: Duration = Duration::from_millis(500);
/// The timeout for a member's report of the events that it has.
const SPANS_TIMEOUT: Duration = Duration::from_millis(500);
/// A request returns after this many scans that found nothing before the end: about 16 MiB.
const FRUITLESS_SCANS_MAX: usize = 32;

/// A node's reader of events. It has no public methods; use `GET /v1/events`.
#[derive(Debug)]
pub struct EventFeed {
    pub(crate) readers: Arc<ReaderLimit>,
    scanner: EventScanner,
    peers: Arc<FeedPeers>,
    freshness: Arc<Freshness>,
    removal: Mutex<Option<RemovalDelay>>,
    is_closed: AtomicBool,
    served: AtomicU64,
    expired: AtomicU64,
}

/// The feed's figures for metrics. Counts are since the start.
#[derive(Debug, Default)]
pub(crate) struct FeedFigures {
    pub(crate) readers: u64,
    pub(crate) served: u64,
    pub(crate) expired: u64,
    pub(crate) hops: u64,
    pub(crate) shards: Vec<EventFigures>,
}

impl EventFeed {
    pub(crate) fn start(
        store: Arc<EventStore>,
        router: Arc<Router>,
        identity: &Identity,
        access: &Arc<AccessControl>,
        readers_max: usize,
        encode: EventEncoder,
    ) -> io::Result<Arc<EventFeed>> {
        let peers = Arc::new(FeedPeers::new(router));
        Ok(Arc::new(EventFeed {
            freshness: Freshness::new(Arc::clone(&peers), Arc::clone(&store)),
            readers: ReaderLimit::new(readers_max),
            scanner: EventScanner::start(store, identity, Arc::clone(access), encode)?,
            peers,
            removal: Mutex::default(),
            is_closed: AtomicBool::new(false),
            served: AtomicU64::new(0),
            expired: AtomicU64::new(0),
        }))
    }

    pub(crate) fn store(&self) -> &Arc<EventStore> {
        &self.scanner.store
    }

    /// Returns the cursor of this node's applied position.
    pub(crate) fn now(&self) -> EventCursor {
        let ends = self.store().shards().map(|shard| shard.quiet_span().through);
        let shards = ends.map(EventPosition::end_of).collect();
        EventCursor { cluster: self.scanner.cluster, shards }
    }

    /// Reads a page. A cursor that is ahead of this node's replicas waits like any other.
    pub(crate) async fn read(
        &self,
        start: FeedStart,
        query: &FeedQuery,
    ) -> Result<EventPage, FeedError> {
        if !self.store().is_on() {
            return Err(FeedError::Off);
        }
        let read = match start {
            FeedStart::Now => self.read_now().await,
            FeedStart::After(from) if from.matches(&self.now()) => self.resume(from, query).await,
            FeedStart::After(_) => Err(FeedError::OtherCluster),
            FeedStart::Oldest => self.read_oldest(query).await,
        };
        if let Ok(page) = &read {
            self.served.fetch_add(page.events.len() as u64, Ordering::Relaxed);
        } else if let Err(FeedError::TooOld | FeedError::OtherCluster) = read {
            self.expired.fetch_add(1, Ordering::Relaxed);
        }
        read
    }

    /// Reads a page of an item's movements. Returns `None` if the cursor is not the item's.
    pub(crate) async fn movements(
        &self,
        query: MovementQuery<'_>,
    ) -> Result<Option<MovementBatch>, FeedError> {
        if self.store().is_on() { self.scanner.movements(query).await } else { Err(FeedError::Off) }
    }

    async fn read_now(&self) -> Result<EventPage, FeedError> {
        let mut cut_off_since = None;
        while !self.is_current(&mut cut_off_since)? {
            runtime::sleep(CHECK_INTERVAL).await;
        }
        Ok(empty_page(self.now()))
    }

    async fn read_oldest(&self, query: &FeedQuery) -> Result<EventPage, FeedError> {
        let mut page = empty_page(self.oldest().await?);
        match self.poll(&mut page, query).await {
            Err(FeedError::TooOld) => Err(unavailable("The oldest events were just deleted.")),
            polled => polled.map(|()| page),
        }
    }

    /// A reader that must leave first gets the cursor that its wait has reached. If this node is
    /// being removed, no other may be able to serve the cursor that it came with.
    async fn resume(&self, from: EventCursor, query: &FeedQuery) -> Result<EventPage, FeedError> {
        let mut page = empty_page(from);
        match self.poll(&mut page, query).await {
            Err(FeedError::Unavailable(_)) if page.next != page.from => {
                Ok(EventPage { more: true, ..page })
            }
            polled => polled.map(|()| page),
        }
    }

    /// Extends a page until it has events or the wait is over.
    async fn poll(&self, page: &mut EventPage, query: &FeedQuery) -> Result<(), FeedError> {
        let mut fruitless = 0;
        let mut cut_off_since = None;
        let mut pause_until = runtime::now() + SCAN_INTERVAL.min(query.wait);
        let deadline = runtime::now() + query.wait;
        loop {
            // Created first, so that no event and no closing is missed from here on.
            let appended = self.store().appended.notified();
            if self.is_closed.load(Ordering::Acquire) {
                return Err(unavailable("This node is stopping."));
            }
            let unfinished = self.fill(page, query).await?;
            page.more = unfinished > 0;
            fruitless += unfinished;
            if !page.more && runtime::now() < pause_until {
                runtime::sleep_until(pause_until).await;
            }
            if !page.events.is_empty() || fruitless >= FRUITLESS_SCANS_MAX {
                return Ok(());
            }
            if page.more {
                continue;
            }
            let now = runtime::now();
            let mut wake_at = now + CHECK_INTERVAL;
            if self.is_current(&mut cut_off_since)? {
                if now >= deadline {
                    return Ok(());
                }
                wake_at = wake_at.min(deadline);
            }
            pause_until = now + SCAN_INTERVAL;
            runtime::timeout_at(wake_at, appended).await.ok();
        }
    }

    /// Scans each shard once. Returns the number of shards that have more entries.
    async fn fill(&self, page: &mut EventPage, query: &FeedQuery) -> Result<usize, FeedError> {
        self.skip_former_owner(&mut page.next, &query.filter.tenant);
        let ends = self.now().shards;
        // The first shard varies with the cursor, so that a busy shard cannot starve the others.
        let first = xxhash_rust::xxh3::xxh3_64(page.next.to_string().as_bytes()) as usize;
        for at in (0..ends.len()).cycle().skip(first % ends.len()).take(ends.len()) {
            if page.next.shards[at] >= ends[at] {
                continue;
            }
            let request = ScanRequest {
                shard: ShardId(at as u16),
                from: page.next.shards[at],
                filter: query.filter.clone(),
                limit: query.limit.saturating_sub(page.events.len()),
                bytes_max: query.bytes_max.saturating_sub(page.bytes()),
                is_first: page.events.is_empty(),
            };
            match self.scan(request).await {
                Ok(ScanOutcome::Events { events, next }) => {
                    page.events.extend(events);
                    page.next.shards[at] = next;
                }
                Ok(ScanOutcome::NotYet | ScanOutcome::Missing) => {}
                Err(FeedError::Unavailable(_)) if !page.events.is_empty() => break,
                Err(error) => return Err(error),
            }
            if page.events.len() >= query.limit && page.next.shards[at] < ends[at] {
                break;
            }
        }
        Ok(page.next.shards.iter().zip(&ends).filter(|(at, end)| at < end).count())
    }

    /// Moves a cursor past the events of a deleted tenant that had this name. Their loss is no gap.
    fn skip_former_owner(&self, cursor: &mut EventCursor, tenant: &str) {
        let removals = self.scanner.access.removals();
        let Some(removal) = removals.get(tenant) else { return };
        for (position, shard) in cursor.shards.iter_mut().zip((0..).map(ShardId)) {
            *position = removal.hidden_end(cursor.cluster, shard).max(*position);
        }
    }

    /// Scans this node's record, or else a peer's.
    async fn scan(&self, request: ScanRequest) -> Result<ScanOutcome, FeedError> {
        match self.scanner.scan(&request).await {
            Ok(ScanOutcome::Missing) => Box::pin(self.peers.scan(request)).await,
            Ok(outcome) => Ok(outcome),
            Err(error) => {
                crate::warn!(shard = %request.shard, %error, "cannot read events");
                let failed = |_| unavailable("This node cannot read its event files.");
                Box::pin(self.peers.scan(request)).await.map_err(failed)
            }
        }
    }

    /// Returns whether every replica follows its leader, and fails if one has not for too long. A
    /// node that is cut off would otherwise look like a quiet shop.
    fn is_current(&self, cut_off_since: &mut Option<Instant>) -> Result<bool, FeedError> {
        let cut_off = self.freshness.stale_shard();
        let Some(shard) = cut_off else {
            *cut_off_since = None;
            return Ok(true);
        };
        let now = runtime::now();
        if now - *cut_off_since.get_or_insert(now) < CUT_OFF_TOLERATED {
            return Ok(false);
        }
        Err(unavailable(&format!("This node is not in step with a leader of shard {shard}.")))
    }

    async fn oldest(&self) -> Result<EventCursor, FeedError> {
        let mut cursor = self.now();
        let mut members = vec![self.spans()];
        if (0..cursor.shards.len()).any(|shard| complete_after(&members, shard) != Some(0)) {
            let others = self.peers.spans(SPANS_TIMEOUT).await;
            let count = others.len();
            members.extend(others.into_iter().filter_map(|(_, spans)| spans));
            require_half(members.len() - 1, count)?;
        }
        for (shard, position) in cursor.shards.iter_mut().enumerate() {
            position.index = complete_after(&members, shard).unwrap_or(position.index);
        }
        Ok(cursor)
    }

    fn spans(&self) -> KeptSpans {
        let recorded = self.store().shards().filter(|_| self.store().is_on());
        recorded.map(|shard| shard.spans()).collect()
    }

    /// Answers another member.
    pub(crate) async fn serve(&self, request: FeedRequest) -> impl Serialize + Send + use<> {
        match request {
            FeedRequest::Spans => FeedResponse::Spans(self.spans()),
            FeedRequest::Leading(shard) => FeedResponse::Leading(self.freshness.leading_at(shard)),
            FeedRequest::Scan(request) => {
                self.scanner.scan(&request).await.map_or(FeedResponse::Failed, FeedResponse::Scan)
            }
        }
    }

    /// Returns a warning if the cluster would keep fewer events without a node.
    pub(crate) async fn loss_warning(&self, leaving: NodeId, within: Duration) -> Option<String> {
        let members = self.spans_of_members(within.min(SPANS_TIMEOUT)).await;
        loss_warning(&members, leaving, self.peers.router.shards().len())
    }

    /// Returns whether an operation must wait before it removes a node, because readers need it.
    pub(crate) async fn delays_removal(&self, operation: u64, leaving: NodeId) -> bool {
        let members = self.spans_of_members(SPANS_TIMEOUT).await;
        let router = &self.peers.router;
        let loss = EventLoss::without(&members, leaving, router.shards().len());
        let led = router.shard(ROSTER_SHARD).and_then(|shard| shard.group.leadership());
        let leadership = led.map(|leadership| leadership.id);
        let now = runtime::now();
        let mut last = self.removal.lock();
        !loss.is_empty()
            && RemovalDelay::resume(&mut last, operation, leadership, now).lasts(&loss, router)
    }

    /// Returns the oldest cursor that each answering member can serve without the others.
    pub(crate) async fn kept_by_each(&self) -> EventCursor {
        let members = self.spans_of_members(SPANS_TIMEOUT).await;
        let start = |shard| EventPosition::end_of(kept_by_each(&members, shard));
        let shards = (0..self.peers.router.shards().len()).map(start).collect();
        EventCursor { cluster: self.scanner.cluster, shards }
    }

    async fn spans_of_members(&self, within: Duration) -> Vec<(NodeId, Option<KeptSpans>)> {
        let mut members = self.peers.spans(within).await;
        members.push((self.peers.router.own(), Some(self.spans())));
        members
    }

    pub(crate) fn figures(&self) -> FeedFigures {
        FeedFigures {
            readers: self.readers.count() as u64,
            served: self.served.load(Ordering::Relaxed),
            expired: self.expired.load(Ordering::Relaxed),
            hops: self.peers.hops.load(Ordering::Relaxed),
            shards: self.store().shards().map(|shard| shard.figures()).collect(),
        }
    }

    /// Sends all present and future readers to another node.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.store().appended.notify_waiters();
    }
}

fn empty_page(from: EventCursor) -> EventPage {
    EventPage { next: from.clone(), from, events: Vec::new(), more: false }
}

fn unavailable(cause: &str) -> FeedError {
    FeedError::Unavailable(cause.to_owned())
}
