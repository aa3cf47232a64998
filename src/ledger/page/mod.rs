//! Pages: the pieces in which the ledger's state is written to disk, and what they are called.
//!
//! Promises: a page's name never changes. Which of them are dirty is said in `page/dirty.rs`.

pub(super) mod checkpoint;
pub(super) mod digest;
pub(super) mod dirty;
pub(super) mod load;
pub(super) mod singleton;
pub(super) mod value;
pub(super) mod varint;

use super::{BucketId, BucketRef, ItemNumber, PageKey, ShardId};

/// The most bytes of a page.
#[cfg(test)]
pub(super) const PAGE_BYTES_MAX: usize = 16 << 10;
/// The first byte of every page: the version of its form. 2: records leave out what most of them
/// do not say (`record/encoding.rs`), because memory holds them in that form.
pub(super) const PAGE_VERSION: u8 = 2;

/// What a page, or a record in one, is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(super) enum PageKind {
    /// Ledger time, applied index, next item number.
    Meta = 0,
    /// An item's definition, and at home its total.
    Item = 1,
    /// Receipts of an item's adjustments.
    Adjustments = 2,
    /// A bucket's counters.
    Bucket = 3,
    /// A bucket's transfer counters by peer.
    Pairs = 4,
    /// The least next sequences of a bucket's slots.
    Floors = 5,
    /// Holds and voids of a slot.
    Records = 6,
    /// The roster of nodes, on shard 0.
    Roster = 7,
    /// The schema version, on shard 0.
    Schema = 8,
    /// When the ledger was recovered without all of its log.
    Recoveries = 9,
    /// The last revisions of deleted items.
    Revisions = 10,
}

/// A page's name, ordered by item, so that a walk over all of them finds the next one close by
/// ([`super::walk`]). `number` counts chunks in a page's name and records in a record's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PageId {
    pub(super) home: ShardId,
    pub(super) item: ItemNumber,
    pub(super) kind: PageKind,
    pub(super) bucket: BucketId,
    pub(super) slot: u16,
    pub(super) number: u64,
}

/// Bytes of a page's name.
pub(super) const NAME_BYTES: usize = 23;

impl PageId {
    /// The one page, or record, of the whole ledger.
    pub(super) const META: PageId = PageId {
        kind: PageKind::Meta,
        home: ShardId(0),
        item: ItemNumber(0),
        bucket: BucketId(0),
        slot: 0,
        number: 0,
    };

    /// A page, or record, of an item.
    pub(super) fn of_item(kind: PageKind, item: (ShardId, ItemNumber), number: u64) -> PageId {
        PageId { kind, home: item.0, item: item.1, bucket: BucketId(0), slot: 0, number }
    }

    /// A page, or record, of a bucket.
    pub(super) fn of_bucket(kind: PageKind, bucket: BucketRef, slot: u16, number: u64) -> PageId {
        let BucketRef { home, item, bucket } = bucket;
        PageId { kind, home, item, bucket, slot, number }
    }

    /// The bucket that it names.
    pub(super) fn bucket_ref(&self) -> BucketRef {
        BucketRef { home: self.home, item: self.item, bucket: self.bucket }
    }

    /// Its bytes, in the order of its parts.
    pub(super) fn bytes(&self) -> [u8; NAME_BYTES] {
        let mut bytes = [0; NAME_BYTES];
        bytes[0] = self.kind as u8;
        bytes[1..3].copy_from_slice(&self.home.0.to_be_bytes());
        bytes[3..11].copy_from_slice(&self.item.0.to_be_bytes());
        bytes[11..13].copy_from_slice(&self.bucket.0.to_be_bytes());
        bytes[13..15].copy_from_slice(&self.slot.to_be_bytes());
        bytes[15..23].copy_from_slice(&self.number.to_be_bytes());
        bytes
    }

    /// As callers of the ledger carry it.
    pub(super) fn key(&self) -> PageKey {
        PageKey(self.bytes().to_vec())
    }

    /// Reads a name; `None` when the bytes are none.
    pub(super) fn parse(bytes: &[u8]) -> Option<PageId> {
        let bytes: &[u8; NAME_BYTES] = bytes.try_into().ok()?;
        let kinds = [
            PageKind::Meta,
            PageKind::Item,
            PageKind::Adjustments,
            PageKind::Bucket,
            PageKind::Pairs,
            PageKind::Floors,
            PageKind::Records,
            PageKind::Roster,
            PageKind::Schema,
            PageKind::Recoveries,
            PageKind::Revisions,
        ];
        let u16_at = |at: usize| bytes[at..].first_chunk().copied().map(u16::from_be_bytes);
        let u64_at = |at: usize| bytes[at..].first_chunk().copied().map(u64::from_be_bytes);
        Some(PageId {
            kind: *kinds.get(usize::from(bytes[0]))?,
            home: ShardId(u16_at(1)?),
            item: ItemNumber(u64_at(3)?),
            bucket: BucketId(u16_at(11)?),
            slot: u16_at(13)?,
            number: u64_at(15)?,
        })
    }
}
