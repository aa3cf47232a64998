//! An event file: consecutive blocks of one shard.
//!
//! The file that is being written is named `SHARD-AFTER`. Once it is full and synced, it becomes
//! `SHARD-AFTER-THROUGH`. A name is only a claim: every read checks continuity and the checksum.

use std::io;
use std::sync::Arc;

use super::block::{EntrySpan, EventBlock, HEADER_BYTES, parse_header};
use crate::storage::DiskFile;

#[derive(Debug, Clone, Copy)]
pub(super) struct EventFile {
    /// The entries that count. The file may have further ones.
    pub(super) span: EntrySpan,
    /// The `THROUGH` of the name, if the file is closed.
    pub(super) closed_at: Option<u64>,
    pub(super) bytes: u64,
}

impl EventFile {
    /// Describes an empty file.
    pub(super) fn new(after: u64) -> EventFile {
        EventFile { span: EntrySpan { after, through: after }, closed_at: None, bytes: 0 }
    }

    pub(super) fn name(&self, shard: usize) -> String {
        let through = self.closed_at.map(|index| format!("-{index:016}")).unwrap_or_default();
        format!("{shard}-{:016}{through}", self.span.after)
    }

    /// Parses the name of one of the shard's files.
    pub(super) fn named(name: &str, shard: usize) -> Option<EventFile> {
        let mut numbers = name.split('-').skip(1).map_while(|number| number.parse().ok());
        let after = numbers.next()?;
        let closed_at = numbers.next();
        let file = EventFile { closed_at, ..EventFile::new(after) };
        (file.name(shard) == name).then_some(file)
    }
}

/// Reads a file's blocks in order.
pub(super) struct BlockReader {
    file: Arc<dyn DiskFile>,
    seed: u32,
    offset: u64,
    /// The last index of the blocks that were passed.
    pub(super) reached: u64,
}

impl BlockReader {
    pub(super) fn new(file: Arc<dyn DiskFile>, after: u64, seed: u32) -> BlockReader {
        BlockReader { file, seed, offset: 0, reached: after }
    }

    /// Returns the block with the entry after `index`, or `None` if the file ends or is damaged
    /// before the end of that block.
    pub(super) fn block_after(&mut self, index: u64) -> io::Result<Option<EventBlock>> {
        let file_bytes = self.file.length()?;
        while self.offset + HEADER_BYTES as u64 <= file_bytes {
            let mut header = [0; HEADER_BYTES];
            self.file.read_exact_at(self.offset, &mut header)?;
            let (length, span) = parse_header(&header);
            let start = self.offset + HEADER_BYTES as u64;
            self.offset = start + u64::from(length);
            if span.after != self.reached || span.through <= span.after || self.offset > file_bytes
            {
                break;
            }
            if span.through > index {
                let mut bytes = vec![0; length as usize];
                self.file.read_exact_at(start, &mut bytes)?;
                let block = EventBlock { span, bytes: bytes.into() };
                if block.header(self.seed) != header {
                    break;
                }
                self.reached = span.through;
                return Ok(Some(block));
            }
            self.reached = span.through;
        }
        Ok(None)
    }
}
