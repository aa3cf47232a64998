//! A request for events, and its results.

use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::events::{EventCursor, EventFilter, EventPosition};
use holdfast_ledger::{ShardId, UnixMs};
use serde::{Deserialize, Serialize};

pub(crate) const PAGE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone)]
pub(crate) enum FeedStart {
    /// The oldest point after which the members together have every event.
    Oldest,
    /// This node's applied position. The page has no events.
    Now,
    After(EventCursor),
}

#[derive(Debug, Clone)]
pub(crate) struct FeedQuery {
    pub(crate) filter: EventFilter,
    /// The most events.
    pub(crate) limit: usize,
    /// The most bytes of JSON, with a comma for each event. Only a lone event may be larger.
    pub(crate) bytes_max: usize,
    /// How long to wait for the first event.
    pub(crate) wait: Duration,
}

/// An event as callers receive it. Part of the peer format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FeedEvent {
    pub(crate) shard: ShardId,
    pub(crate) index: u64,
    pub(crate) step: u32,
    pub(crate) time: UnixMs,
    pub(crate) json: Bytes,
}

impl FeedEvent {
    /// Moves a cursor past this event.
    pub(crate) fn pass(&self, cursor: &mut EventCursor) {
        if let Some(position) = cursor.shards.get_mut(usize::from(self.shard.0)) {
            *position = EventPosition::before(self.index, self.step.saturating_add(1));
        }
    }
}

/// All wanted events between two cursors.
#[derive(Debug)]
pub(crate) struct EventPage {
    pub(crate) from: EventCursor,
    pub(crate) events: Vec<FeedEvent>,
    pub(crate) next: EventCursor,
    /// Whether the page ends before this node's applied position.
    pub(crate) more: bool,
}

impl EventPage {
    /// Returns the size of the events, with a comma for each.
    pub(crate) fn bytes(&self) -> usize {
        self.events.iter().map(|event| event.json.len() + 1).sum()
    }

    /// Appends the events as a JSON array.
    pub(crate) fn write_array(&self, out: &mut Vec<u8>) {
        out.reserve(self.bytes() + 2);
        out.push(b'[');
        for (at, event) in self.events.iter().enumerate() {
            if at > 0 {
                out.push(b',');
            }
            out.extend_from_slice(&event.json);
        }
        out.push(b']');
    }
}

/// The reason that no page can be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FeedError {
    /// No member has the events after the cursor.
    TooOld,
    /// The cursor belongs to another cluster, or to this one before `holdfast recover`.
    OtherCluster,
    /// This node records no events.
    Off,
    /// A retry or another node may succeed. Holds the cause as a sentence.
    Unavailable(String),
}
