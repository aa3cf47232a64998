//! Pages: the units in which the ledger is written to disk. A page's name never changes.

pub(crate) mod checkpoint;
pub(crate) mod digest;
pub(crate) mod dirty;
pub(crate) mod load;
mod set;
pub(crate) mod singleton;
pub(crate) mod tagged;
pub(crate) mod value;
pub(crate) mod varint;

use crate::{BucketId, BucketRef, ItemNumber, ItemRef, PageKey, ShardId};

#[cfg(test)]
pub(crate) const PAGE_BYTES_MAX: usize = 16 << 10;
/// The format version, in the first byte of every page. Version 2 omits default fields from records
/// (`holds/record/encoding.rs`), because memory uses the same encoding.
pub(crate) const PAGE_VERSION: u8 = 2;

/// The type of a page and of its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum PageKind {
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
    /// The watermarks of a bucket's slots.
    Watermarks = 5,
    /// Holds and voids of a slot.
    Records = 6,
    /// The roster of nodes, on shard 0.
    Roster = 7,
    /// The schema version, on shard 0.
    Schema = 8,
    /// The times of recoveries from an incomplete log.
    Recoveries = 9,
    /// The last revisions of deleted items.
    Revisions = 10,
    /// The access mode and revision, on shard 0.
    Access = 11,
    /// Tokens, on shard 0.
    Tokens = 12,
    /// Tenants' limits, on shard 0.
    Tenants = 13,
    /// The audit log, on shard 0.
    Actions = 14,
    /// A section of a distinct item.
    Section = 15,
    /// The value and the mark of a draw. See [`PageId::at_home`].
    Draw = 16,
    /// A webhook, on shard 0.
    Webhooks = 17,
    /// The schema version whose rules the shard follows.
    RulesVersion = 18,
    /// The index of the last entry that changed an item.
    LastChange = 19,
    Limits = 20,
    /// An item's links to other clusters. See [`PageId::at_home`].
    Links = 21,
    /// The rule for the items' homes.
    Homes = 22,
    /// The header of the list of volumes.
    History = 23,
    /// The volumes of history.
    Volumes = 24,
    /// The units of a bucket's buyers whose sales have left memory.
    FiledUnits = 25,
    /// The distance from ledger time to the calendar.
    Calendar = 26,
    /// The deleted tenants, on shard 0.
    Removals = 27,
}

/// The name of a page or of one record, ordered by item so a scan has locality. `number` counts
/// pages in a page's name and records in a record's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageId {
    pub(crate) home: ShardId,
    pub(crate) item: ItemNumber,
    pub(crate) kind: PageKind,
    pub(crate) bucket: BucketId,
    pub(crate) slot: u16,
    pub(crate) number: u64,
}

pub(crate) const NAME_BYTES: usize = 23;

impl PageId {
    pub(crate) const META: PageId = PageId {
        kind: PageKind::Meta,
        home: ShardId(0),
        item: ItemNumber(0),
        bucket: BucketId(0),
        slot: 0,
        number: 0,
    };

    /// Names a page or record of an item.
    pub(crate) fn of_item(kind: PageKind, item: ItemRef, number: u64) -> PageId {
        PageId { kind, home: item.home, item: item.item, bucket: BucketId(0), slot: 0, number }
    }

    /// Names a page that only an item's `home` has. The number alone names an item that this shard
    /// has numbered. A moved item needs its whole key, because numbers repeat among the shards.
    pub(crate) fn at_home(kind: PageKind, item: ItemRef, home: ShardId) -> PageId {
        match item.home == home {
            true => PageId { kind, number: item.item.0, ..PageId::META },
            false => PageId::of_item(kind, item, 0),
        }
    }

    /// Returns the item of such a page.
    pub(crate) fn item_at_home(&self, home: ShardId) -> ItemRef {
        if self.number == 0 {
            self.item_ref()
        } else {
            ItemRef { home, item: ItemNumber(self.number) }
        }
    }

    /// Returns the item that the page belongs to.
    #[inline]
    pub(crate) fn item_ref(&self) -> ItemRef {
        ItemRef { home: self.home, item: self.item }
    }

    /// Names a page or record of a bucket.
    pub(crate) fn of_bucket(kind: PageKind, bucket: BucketRef, slot: u16, number: u64) -> PageId {
        let BucketRef { home, item, bucket } = bucket;
        PageId { kind, home, item, bucket, slot, number }
    }

    pub(crate) fn bucket_ref(&self) -> BucketRef {
        BucketRef { home: self.home, item: self.item, bucket: self.bucket }
    }

    pub(crate) fn bytes(&self) -> [u8; NAME_BYTES] {
        let mut bytes = [0; NAME_BYTES];
        bytes[0] = self.kind as u8;
        bytes[1..3].copy_from_slice(&self.home.0.to_be_bytes());
        bytes[3..11].copy_from_slice(&self.item.0.to_be_bytes());
        bytes[11..13].copy_from_slice(&self.bucket.0.to_be_bytes());
        bytes[13..15].copy_from_slice(&self.slot.to_be_bytes());
        bytes[15..23].copy_from_slice(&self.number.to_be_bytes());
        bytes
    }

    pub(crate) fn key(&self) -> PageKey {
        PageKey(self.bytes().to_vec())
    }

    /// Decodes a name. Returns `None` if it is malformed.
    pub(crate) fn parse(bytes: &[u8]) -> Option<PageId> {
        let bytes: &[u8; NAME_BYTES] = bytes.try_into().ok()?;
        let kinds = [
            PageKind::Meta,
            PageKind::Item,
            PageKind::Adjustments,
            PageKind::Bucket,
            PageKind::Pairs,
            PageKind::Watermarks,
            PageKind::Records,
            PageKind::Roster,
            PageKind::Schema,
            PageKind::Recoveries,
            PageKind::Revisions,
            PageKind::Access,
            PageKind::Tokens,
            PageKind::Tenants,
            PageKind::Actions,
            PageKind::Section,
            PageKind::Draw,
            PageKind::Webhooks,
            PageKind::RulesVersion,
            PageKind::LastChange,
            PageKind::Limits,
            PageKind::Links,
            PageKind::Homes,
            PageKind::History,
            PageKind::Volumes,
            PageKind::FiledUnits,
            PageKind::Calendar,
            PageKind::Removals,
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
