//! A chunk: up to [`CHUNK_RECORDS`] consecutive records, as opaque bytes.
//!
//! Each entry is a position, a length and the record, in order of position. A record page is a
//! version byte followed by the chunk, so encoding a page is a copy.

use std::ops::Range;

use crate::format::page::varint::{VarintReader, put_bytes, put_u64};

/// Records per chunk, and so per page.
pub(crate) const CHUNK_RECORDS: u64 = 8;
/// Extra capacity reserved when a chunk must grow.
const SPARE_BYTES: usize = 32;
/// The maximum size of an entry's position and length: a record has fewer than 2^14 bytes.
pub(crate) const HEAD_BYTES_MAX: usize = 3;

pub(crate) fn chunk_of(sequence: u64) -> u64 {
    sequence / CHUNK_RECORDS
}

pub(crate) fn position_in_chunk(sequence: u64) -> u64 {
    sequence % CHUNK_RECORDS
}

pub(crate) struct ChunkEntries<'a> {
    reader: VarintReader<'a>,
    broken: bool,
}

/// Iterates over a chunk's entries, stopping at the first malformed one.
pub(crate) fn entries(chunk: &[u8]) -> ChunkEntries<'_> {
    ChunkEntries { reader: VarintReader::new(chunk), broken: false }
}

impl<'a> ChunkEntries<'a> {
    /// Returns whether the whole chunk was read without error.
    pub(crate) fn is_done(&self) -> bool {
        self.reader.is_done() && !self.broken
    }

    fn read(&mut self) -> Option<(u64, &'a [u8])> {
        let position = self.reader.u64().filter(|position| *position < CHUNK_RECORDS)?;
        Some((position, self.reader.bytes()?))
    }
}

impl<'a> Iterator for ChunkEntries<'a> {
    /// Position and record.
    type Item = (u64, &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<(u64, &'a [u8])> {
        if self.reader.is_done() {
            return None;
        }
        let entry = self.read();
        self.broken |= entry.is_none();
        entry
    }
}

pub(crate) fn record(chunk: &[u8], position: u64) -> Option<&[u8]> {
    entries(chunk).find(|(found, _)| *found == position).map(|(_, record)| record)
}

/// Appends a record. `position` must be greater than all others in the chunk.
#[inline]
pub(crate) fn append(chunk: &mut Vec<u8>, position: u64, record: &[u8]) {
    put_u64(chunk, position);
    put_bytes(chunk, record);
}

/// Inserts a record at a free position.
pub(crate) fn insert(chunk: &mut Vec<u8>, position: u64, record: &[u8]) {
    let next = (position..CHUNK_RECORDS).find_map(|later| entry(chunk, later));
    let later = chunk.split_off(next.map_or(chunk.len(), |next| next.start));
    append(chunk, position, record);
    chunk.extend(later);
}

pub(crate) fn replace(chunk: &mut Vec<u8>, position: u64, record: &[u8]) {
    let Some(old) = entry(chunk, position) else { return };
    // A position takes one byte, and a record's length at most two.
    let low = record.len() as u8 & 0x7f;
    let high = (record.len() >> 7) as u8;
    let head: &[u8] =
        if high == 0 { &[position as u8, low] } else { &[position as u8, low | 0x80, high] };
    let body = old.start.saturating_add(head.len());
    let end = body.saturating_add(record.len());
    let length = chunk.len();
    let more = end.saturating_sub(old.end);
    if length.saturating_add(more) > chunk.capacity() {
        chunk.reserve_exact(more.saturating_add(SPARE_BYTES));
    }
    chunk.resize(length.saturating_add(more), 0);
    chunk.copy_within(old.end..length, end);
    chunk.truncate(length.saturating_sub(old.end).saturating_add(end));
    chunk[old.start..body].copy_from_slice(head);
    chunk[body..end].copy_from_slice(record);
}

pub(crate) fn remove(chunk: &mut Vec<u8>, position: u64) {
    if let Some(range) = entry(chunk, position) {
        chunk.drain(range);
        if chunk.is_empty() {
            *chunk = Vec::new();
        }
    }
}

/// Returns the byte range of an entry, including its header.
fn entry(chunk: &[u8], position: u64) -> Option<Range<usize>> {
    let mut all = entries(chunk);
    loop {
        let start = chunk.len().saturating_sub(all.reader.rest().len());
        let (found, _) = all.next()?;
        if found == position {
            return Some(start..chunk.len().saturating_sub(all.reader.rest().len()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_found_at_their_places_through_every_change() {
        let mut chunk = Vec::new();
        let long = vec![7; 300];
        for position in 0..CHUNK_RECORDS {
            append(&mut chunk, position, &[position as u8; 5]);
        }
        replace(&mut chunk, 3, &long);
        remove(&mut chunk, 0);
        replace(&mut chunk, 7, b"");
        let positions: Vec<u64> = entries(&chunk).map(|entry| entry.0).collect();
        assert_eq!(positions, [1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(record(&chunk, 0), None);
        assert_eq!(record(&chunk, 3), Some(&long[..]));
        assert_eq!(record(&chunk, 4), Some(&[4; 5][..]));
        assert_eq!(record(&chunk, 7), Some(&b""[..]));
        for position in 1..CHUNK_RECORDS {
            remove(&mut chunk, position);
        }
        assert!(chunk.is_empty());
    }
}
