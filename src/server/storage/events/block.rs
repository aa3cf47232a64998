//! A block: the event notes of a range of log entries, the same bytes in memory and on disk.
//!
//! ```text
//! block   crc32: u32, length of the entries: u32, after: u64, through: u64, entries
//! entry   index: u64, length of the notes: u32, notes
//! ```
//!
//! Numbers are little-endian. Entries without events are left out.

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

pub(super) const HEADER_BYTES: usize = 24;
const ENTRY_HEADER_BYTES: usize = 12;

/// The log entries whose index is above `after` and at most `through`. Part of the peer format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EntrySpan {
    pub(crate) after: u64,
    pub(crate) through: u64,
}

impl EntrySpan {
    /// Returns whether the span has the entry that follows `index`.
    pub(crate) fn continues(self, index: u64) -> bool {
        (self.after..self.through).contains(&index)
    }

    /// Returns the part of the span after `index`, which may be empty.
    pub(super) fn beyond(self, index: u64) -> EntrySpan {
        EntrySpan { after: self.after.max(index).min(self.through), ..self }
    }

    /// Sorts spans and joins those that touch or overlap.
    pub(crate) fn merged(mut spans: Vec<EntrySpan>) -> Vec<EntrySpan> {
        spans.sort_unstable();
        spans.dedup_by(|next, kept| {
            let touches = next.after <= kept.through;
            if touches {
                kept.through = kept.through.max(next.through);
            }
            touches
        });
        spans
    }
}

/// The notes of all entries of a span.
#[derive(Debug, Clone)]
pub(crate) struct EventBlock {
    pub(crate) span: EntrySpan,
    pub(crate) bytes: Bytes,
}

impl EventBlock {
    /// Iterates over the index and notes of each entry.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || take_entry(&mut rest))
            .take_while(|(index, _)| *index <= self.span.through)
    }

    /// Returns the header. `seed` ties the checksum to the cluster, the shard and the format.
    pub(super) fn header(&self, seed: u32) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        let mut fields = &mut header[4..];
        fields.put_u32_le(self.bytes.len() as u32);
        fields.put_u64_le(self.span.after);
        fields.put_u64_le(self.span.through);
        let mut crc = crc32fast::Hasher::new_with_initial(seed);
        crc.update(&header[4..]);
        crc.update(&self.bytes);
        header[..4].copy_from_slice(&crc.finalize().to_le_bytes());
        header
    }
}

/// Returns the length and the span that a header claims.
pub(super) fn parse_header(header: &[u8; HEADER_BYTES]) -> (u32, EntrySpan) {
    let mut fields = &header[4..];
    (fields.get_u32_le(), EntrySpan { after: fields.get_u64_le(), through: fields.get_u64_le() })
}

/// Appends an entry, unless `notes` appends nothing. Returns whether it did.
pub(super) fn put_entry(out: &mut Vec<u8>, index: u64, notes: impl FnOnce(&mut Vec<u8>)) -> bool {
    out.put_u64_le(index);
    out.put_u32_le(0);
    let start = out.len();
    notes(out);
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
    if length == 0 {
        out.truncate(start - ENTRY_HEADER_BYTES);
    }
    length > 0
}

pub(super) fn entries_after(mut entries: &[u8], index: u64) -> &[u8] {
    let mut rest = entries;
    while take_entry(&mut rest).is_some_and(|(at, _)| at <= index) {
        entries = rest;
    }
    entries
}

fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let mut header = bytes.split_off(..ENTRY_HEADER_BYTES)?;
    Some((header.get_u64_le(), bytes.split_off(..header.get_u32_le() as usize)?))
}
