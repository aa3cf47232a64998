//! A shard's newest events, which are in memory until they are written.

use std::collections::VecDeque;

use bytes::Bytes;

use super::block::{EntrySpan, EventBlock, entries_after, put_entry};

/// The block that is being filled, and the full ones that wait for the disk.
#[derive(Debug, Default)]
pub(super) struct EventTail {
    pub(super) sealed: VecDeque<EventBlock>,
    open: Vec<u8>,
    open_after: u64,
    /// The index of the last applied entry.
    pub(super) end: u64,
    /// No entry after this index has events.
    pub(super) quiet_after: u64,
    /// Events up to this index came from a wrong replica. `u64::MAX` until it is replaced.
    pub(super) valid_after: u64,
}

impl EventTail {
    /// Adds an entry. Returns whether it has events.
    pub(super) fn push(&mut self, index: u64, notes: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.end = index;
        let has_events = put_entry(&mut self.open, index, notes);
        if has_events {
            self.quiet_after = index;
        }
        if self.valid_after == u64::MAX {
            self.restart_at(index);
        }
        has_events
    }

    pub(super) fn open_bytes(&self) -> usize {
        self.open.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.sealed.iter().map(|block| block.bytes.len()).sum::<usize>() + self.open.len()
    }

    /// Ends the open block at the last applied entry.
    pub(super) fn seal(&mut self) {
        if let Some(block) = self.copy_open(self.open_after) {
            self.sealed.push_back(block);
        }
        self.open.clear();
        self.open_after = self.end;
    }

    /// Drops the open block and continues after `index`.
    pub(super) fn restart_at(&mut self, index: u64) {
        self.open.clear();
        self.open_after = index;
        self.end = index;
        self.quiet_after = index;
    }

    /// Drops the open block and continues after `quiet`, whose entries are known to have no events.
    pub(super) fn restart_with(&mut self, quiet: EntrySpan) {
        self.restart_at(quiet.after);
        self.end = quiet.through;
    }

    pub(super) fn block_after(&self, index: u64) -> Option<EventBlock> {
        let sealed = self.sealed.iter().find(|block| block.span.continues(index));
        sealed.cloned().or_else(|| self.copy_open(index))
    }

    /// Returns the spans of all blocks. The last is empty if the open block is.
    pub(super) fn spans(&self) -> Vec<EntrySpan> {
        self.sealed.iter().map(|block| block.span).chain([self.open_span()]).collect()
    }

    pub(super) fn open_span(&self) -> EntrySpan {
        EntrySpan { after: self.open_after, through: self.end }
    }

    fn copy_open(&self, after: u64) -> Option<EventBlock> {
        self.open_span().continues(after).then(|| EventBlock {
            span: EntrySpan { after, through: self.end },
            bytes: Bytes::copy_from_slice(entries_after(&self.open, after)),
        })
    }
}
