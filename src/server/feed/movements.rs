//! Reads an item's movements from this node's events, the newest first.
//!
//! Each of the item's shards is read backwards, block by block, and the shard with the latest entry
//! goes next. A shard ends at the item's creation or at a hole. No peer is asked.
//!
//! A cursor is `m1.CLUSTER.HOME-NUMBER`, and `.SHARD-INDEX-ROWS-TIME` for each shard that has not
//! reached the creation. A shard at a hole stays in it, because another node may have its events.

use std::fmt::Write;
use std::io;

use bytes::Bytes;
use holdfast_ledger::events::{MovementFinder, StockMovement, entry_time};
use holdfast_ledger::{BucketId, ItemView, ShardId, UnixMs};

use super::page::FeedError;
use super::scan::EventScanner;
use crate::storage::events::ShardEvents;

/// A page ends after this many bytes of notes.
const READ_BYTES_MAX: usize = 16 << 20;
/// Other readers get their turn after this many bytes.
const TURN_BYTES: usize = 1 << 20;
/// The least cost of a block, in bytes. To find a small one, a reader walks many headers.
const BLOCK_BYTES_MIN: usize = 32 << 10;

#[derive(Debug, Clone, Copy)]
pub(crate) struct MovementQuery<'a> {
    pub(crate) item: &'a ItemView,
    pub(crate) shards: &'a [ShardId],
    pub(crate) cursor: Option<&'a str>,
    pub(crate) limit: usize,
    /// A time that is not before any applied entry.
    pub(crate) now: UnixMs,
}

#[derive(Debug)]
pub(crate) struct MovementBatch {
    pub(crate) movements: Vec<StockMovement>,
    pub(crate) end: MovementsEnd,
}

/// The reason that a page ends.
#[derive(Debug)]
pub(crate) enum MovementsEnd {
    /// Older movements may follow this cursor.
    Cursor(String),
    Creation,
    /// This node may lack movements up to this time.
    Hole(UnixMs),
}

/// The backward reading of one shard.
#[derive(Debug)]
struct ShardWalk {
    shard: ShardId,
    events: ShardEvents,
    /// The item's oldest bucket on this shard.
    first_bucket: Option<BucketId>,
    /// No earlier entry concerns the item. Only the clock of the home shard tells that.
    not_before: UnixMs,
    /// The newest entry that is not read completely; 0 after the item's creation.
    index: u64,
    /// The number of that entry's movements that were read.
    rows: usize,
    /// The time of the oldest entry that was read.
    time: UnixMs,
    /// The index, time and notes of the present block's unread entries, the newest last.
    entries: Vec<(u64, UnixMs, Bytes)>,
    /// The index before the present block.
    block_after: u64,
    is_at_hole: bool,
}

#[derive(Debug)]
struct MovementWalk {
    finder: MovementFinder,
    shards: Vec<ShardWalk>,
    limit: usize,
    movements: Vec<StockMovement>,
    read_bytes: usize,
    /// Whether the cursor has moved. No page ends before that, however large the blocks are.
    has_moved: bool,
}

impl EventScanner {
    /// Reads a page. Returns `None` if the cursor is not one of this item in this cluster.
    pub(super) async fn movements(
        &self,
        query: MovementQuery<'_>,
    ) -> Result<Option<MovementBatch>, FeedError> {
        let MovementQuery { item, limit, .. } = query;
        let head = format!("m1.{:08x}.{}-{}", self.cluster, item.home, item.number.0);
        let Some(shards) = self.shard_walks(query, &head) else { return Ok(None) };
        if shards.iter().any(|walk| walk.index > walk.events.quiet_span().through) {
            return Err(FeedError::Unavailable("This node is behind the cursor.".to_owned()));
        }
        let finder = MovementFinder::new(item, self.tag_key);
        let movements = Vec::new();
        let read_bytes = 0;
        let has_moved = false;
        let mut walk =
            Box::new(MovementWalk { finder, shards, limit, movements, read_bytes, has_moved });
        while !walk.is_done() {
            let turn = self.worker.run(move || walk.take_turn().map(|()| walk));
            walk = turn.await.flatten().map_err(|error| {
                crate::warn!(%error, "cannot read events");
                FeedError::Unavailable("This node cannot read its event files.".to_owned())
            })?;
        }
        Ok(Some(MovementBatch { end: walk.end(head), movements: walk.movements }))
    }

    /// Puts each shard at the position that the cursor names, or else at its newest entry.
    fn shard_walks(&self, query: MovementQuery<'_>, head: &str) -> Option<Vec<ShardWalk>> {
        let newest = |shard: &ShardId| ShardWalk::new(query, *shard, self.store.shard(*shard));
        let mut walks = query.shards.iter().map(newest);
        let Some(cursor) = query.cursor else { return Some(walks.collect()) };
        let resume = |text: &str| {
            let numbers: Option<Vec<u64>> = text.split('-').map(|it| it.parse().ok()).collect();
            let [shard, index, rows, time] = numbers?.try_into().ok()?;
            let walk = walks.find(|walk| u64::from(walk.shard.0) == shard)?;
            let rows = rows.try_into().ok()?;
            let time = UnixMs(time).min(query.now);
            Some(ShardWalk { index, rows, time, ..walk })
        };
        cursor.strip_prefix(head)?.strip_prefix('.')?.split('.').map(resume).collect()
    }
}

impl MovementWalk {
    fn is_done(&self) -> bool {
        self.movements.len() >= self.limit
            || (self.has_moved && self.read_bytes >= READ_BYTES_MAX)
            || !self.shards.iter().any(ShardWalk::has_more)
    }

    /// Reads about [`TURN_BYTES`]. Blocks on the disk.
    fn take_turn(&mut self) -> io::Result<()> {
        let until = self.read_bytes + TURN_BYTES;
        while !self.is_done() && self.read_bytes < until {
            // A shard without a block goes first, because its next entry may be the latest.
            let rank = |walk: &&mut ShardWalk| walk.entries.last().map_or(u64::MAX, |it| it.1.0);
            let open = self.shards.iter_mut().filter(|walk| walk.has_more());
            let Some(walk) = open.max_by_key(rank) else { break };
            let before = (walk.index, walk.rows);
            if walk.entries.is_empty() {
                self.read_bytes += walk.load_block(&self.finder)?;
            } else {
                let room = self.limit - self.movements.len();
                self.movements.extend(walk.read_entry(&self.finder, room)?);
            }
            self.has_moved |= before != (walk.index, walk.rows);
        }
        Ok(())
    }

    fn end(&self, mut cursor: String) -> MovementsEnd {
        let unfinished = self.shards.iter().filter(|walk| walk.index > 0);
        if !self.shards.iter().any(ShardWalk::has_more) {
            let since = unfinished.map(|walk| walk.time).max();
            return since.map_or(MovementsEnd::Creation, MovementsEnd::Hole);
        }
        for ShardWalk { shard, index, rows, time, .. } in unfinished {
            write!(cursor, ".{shard}-{index}-{rows}-{}", time.0).expect("a string takes any text");
        }
        MovementsEnd::Cursor(cursor)
    }
}

impl ShardWalk {
    fn new(query: MovementQuery<'_>, shard: ShardId, events: ShardEvents) -> ShardWalk {
        let here = query.item.buckets.iter().filter(|bucket| bucket.shard == shard);
        ShardWalk {
            shard,
            first_bucket: here.map(|placement| placement.bucket).min(),
            not_before: if shard == query.item.home_shard() {
                query.item.created_at
            } else {
                UnixMs(0)
            },
            index: events.quiet_span().through,
            events,
            rows: 0,
            time: query.now,
            entries: Vec::new(),
            block_after: 0,
            is_at_hole: false,
        }
    }

    fn has_more(&self) -> bool {
        self.index > 0 && !self.is_at_hole
    }

    /// Loads the entries of a block that may have movements, and its oldest one for its time.
    /// Returns the cost in bytes.
    fn load_block(&mut self, finder: &MovementFinder) -> io::Result<usize> {
        let Some(block) = self.events.block_with(self.index)? else {
            self.is_at_hole = true;
            return Ok(0);
        };
        for (index, notes) in block.entries().take_while(|(index, _)| *index <= self.index) {
            if self.entries.is_empty() || finder.may_find(notes) {
                let time = entry_time(notes).ok_or_else(|| malformed(index))?;
                self.entries.push((index, time, block.bytes.slice_ref(notes)));
            }
        }
        self.block_after = block.span.after;
        if self.entries.is_empty() {
            self.index = self.block_after;
            self.rows = 0;
        }
        Ok(block.bytes.len().max(BLOCK_BYTES_MIN))
    }

    /// Returns up to `room` movements of the newest loaded entry, and moves past them.
    fn read_entry(
        &mut self,
        finder: &MovementFinder,
        room: usize,
    ) -> io::Result<Vec<StockMovement>> {
        let Some((index, time, notes)) = self.entries.pop() else { return Ok(Vec::new()) };
        let found = finder.find(index, &notes).ok_or_else(|| malformed(index))?;
        let passed = if index == self.index { self.rows } else { 0 };
        let is_first = self.first_bucket.is_some_and(|bucket| found.created.contains(&bucket));
        self.time = time;
        (self.index, self.rows) = if found.movements.len().saturating_sub(passed) > room {
            (index, passed + room)
        } else if is_first || time < self.not_before {
            (0, 0)
        } else {
            (self.entries.last().map_or(self.block_after, |next| next.0), 0)
        };
        Ok(found.movements.into_iter().rev().skip(passed).take(room).collect())
    }
}

fn malformed(index: u64) -> io::Error {
    io::Error::other(format!("the events of entry {index} are malformed"))
}
