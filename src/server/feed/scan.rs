//! Reads one shard's events from this node's record and encodes them.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::ShardId;
use holdfast_ledger::events::{ALL_TENANTS, EntryEvents, EventFilter, EventPosition, LedgerEvent};
use serde::{Deserialize, Serialize};

use super::page::{FeedEvent, PAGE_BYTES_MAX};
use crate::access::{AccessControl, Removals};
use crate::storage::events::{EventStore, ShardEvents};
use crate::storage::{Identity, PageWorker};

/// A scan ends after this many bytes of notes, so that other readers get their turn.
const SCAN_BYTES_MAX: usize = 512 << 10;
/// The cost of finding a block, in bytes of notes.
const BLOCK_COST_BYTES: usize = 4 << 10;

/// The cluster, shard and feed that an event comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EventSource {
    pub(crate) cluster: u32,
    pub(crate) shard: ShardId,
    /// Whether the feed is that of all tenants.
    pub(crate) has_all_tenants: bool,
}

/// Appends an event as one line of JSON.
pub(crate) type EventEncoder = fn(EventSource, LedgerEvent<'_>, &mut Vec<u8>);

/// Requests the next events of a shard. Part of the peer format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ScanRequest {
    pub(super) shard: ShardId,
    pub(super) from: EventPosition,
    pub(super) filter: EventFilter,
    pub(super) limit: usize,
    pub(super) bytes_max: usize,
    /// Whether the first event may exceed `bytes_max`, because the page is still empty.
    pub(super) is_first: bool,
}

/// The result of a [`ScanRequest`]. Part of the peer format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ScanOutcome {
    /// All wanted events before `next`.
    Events { events: Vec<FeedEvent>, next: EventPosition },
    /// The replica has not applied the next entry yet.
    NotYet,
    /// The next entry lies in a hole, or its events were deleted.
    Missing,
}

/// Runs scans on a thread of its own.
#[derive(Debug, Clone)]
pub(super) struct EventScanner {
    pub(super) store: Arc<EventStore>,
    pub(super) cluster: u32,
    pub(super) tag_key: [u8; 16],
    encode: EventEncoder,
    pub(super) access: Arc<AccessControl>,
    pub(super) worker: PageWorker,
}

/// The events of a scan in progress, each with its length in `json`.
#[derive(Default)]
struct EncodedEvents {
    events: Vec<(FeedEvent, usize)>,
    json: Vec<u8>,
}

impl EventScanner {
    pub(super) fn start(
        store: Arc<EventStore>,
        identity: &Identity,
        access: Arc<AccessControl>,
        encode: EventEncoder,
    ) -> io::Result<EventScanner> {
        let [a, b, c, d, ..] = identity.cluster_id;
        let cluster = u32::from_be_bytes([a, b, c, d]);
        let tag_key = identity.settings.tag_key;
        let worker = PageWorker::named("events-read")?;
        Ok(EventScanner { store, cluster, tag_key, encode, access, worker })
    }

    pub(super) async fn scan(&self, request: &ScanRequest) -> io::Result<ScanOutcome> {
        let shard = self.store.shards().nth(request.shard.0.into());
        let Some(shard) = shard.filter(|_| self.store.is_on()) else {
            return Ok(ScanOutcome::Missing);
        };
        let quiet = shard.quiet_span();
        if request.from.index >= quiet.through {
            return Ok(ScanOutcome::NotYet);
        }
        let next = EventPosition::end_of(quiet.through);
        let skipped = ScanOutcome::Events { events: Vec::new(), next };
        if quiet.continues(request.from.index) {
            return Ok(skipped);
        }
        let scanner = self.clone();
        let request = request.clone();
        let scan = move || scanner.scan_blocks(&shard, &request, quiet.through);
        self.worker.run(scan).await?
    }

    fn scan_blocks(
        &self,
        shard: &ShardEvents,
        request: &ScanRequest,
        end: u64,
    ) -> io::Result<ScanOutcome> {
        let removals = self.access.removals();
        let mut found = EncodedEvents::default();
        let mut next = request.from;
        let mut scanned = 0;
        'blocks: while next.index < end && scanned < SCAN_BYTES_MAX {
            let Some(block) = shard.block_after(next.index)? else {
                if let Some(through) = shard.end_of_harmless_loss(next.index, &request.filter) {
                    next = EventPosition::end_of(through.min(end));
                    scanned += BLOCK_COST_BYTES;
                    continue;
                }
                if scanned == 0 {
                    return Ok(ScanOutcome::Missing);
                }
                break;
            };
            scanned += BLOCK_COST_BYTES;
            let from = next;
            for (index, notes) in block.entries().filter(|(index, _)| *index > from.index) {
                scanned += notes.len();
                let first = if index - 1 == from.index { from.steps } else { 0 };
                let rest = self.encode_entry(request, &removals, (index, first), notes, &mut found);
                if let Some(step) = rest? {
                    next = EventPosition::before(index, step);
                    break 'blocks;
                }
            }
            next = EventPosition::end_of(block.span.through);
        }
        let mut json = Bytes::from(found.json);
        let attach = |(event, length)| FeedEvent { json: json.split_to(length), ..event };
        Ok(ScanOutcome::Events { events: found.events.into_iter().map(attach).collect(), next })
    }

    /// Encodes an entry's events from step `first` on. Returns the first step that does not fit.
    fn encode_entry(
        &self,
        request: &ScanRequest,
        removals: &Removals,
        (index, first): (u64, u32),
        notes: &[u8],
        EncodedEvents { events, json }: &mut EncodedEvents,
    ) -> io::Result<Option<u32>> {
        let malformed = || io::Error::other(format!("the events of entry {index} are malformed"));
        let entry = EntryEvents::parse(index, notes, &request.filter, &self.tag_key);
        let entry = entry.ok_or_else(malformed)?;
        let shard = request.shard;
        let has_all_tenants = request.filter.tenant == ALL_TENANTS;
        let source = EventSource { cluster: self.cluster, shard, has_all_tenants };
        for event in entry.events(first) {
            let event = event.ok_or_else(malformed)?;
            if removals.get(event.tenant).is_some_and(|it| it.hides(self.cluster, shard, index)) {
                continue;
            }
            let step = event.step;
            let time = event.time;
            let start = json.len();
            (self.encode)(source, event, json);
            let fits = json.len() + events.len() < request.bytes_max.min(PAGE_BYTES_MAX)
                || (request.is_first && events.is_empty());
            if !fits || events.len() == request.limit {
                return Ok(Some(step));
            }
            let event = FeedEvent { shard, index, step, time, json: Bytes::new() };
            events.push((event, json.len() - start));
        }
        Ok(None)
    }
}
