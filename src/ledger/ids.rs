//! Identifiers, names and units, each with its own type.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($($(#[$doc:meta])* $name:ident($inner:ty))*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )*};
}

number! {
    /// One Raft group: its log, its leader, its ledger. Counted from 0.
    ShardId(u16)

    /// One process of the cluster. Given out by the cluster, never reused. Counted from 1.
    NodeId(u64)

    /// The internal id of an item, from 1. The home shard assigns it and never reuses it, so a
    /// recreated item has a new number.
    ItemNumber(u64)

    /// The number of a bucket within its item, counted from 0 and never reused. Bucket 0 lives on
    /// the home shard permanently.
    BucketId(u16)

    /// The position of a region in its item's list, counted from 0 and never reused.
    RegionOrdinal(u16)

    /// An index of the Raft log.
    LogIndex(u64)

    /// Milliseconds since 1970-01-01T00:00:00Z.
    UnixMs(u64)
}

/// The largest quantity, total, or quota: 2^53 − 1 units, the largest integer that every JSON
/// reader keeps exact.
pub const QUANTITY_MAX: u64 = (1 << 53) - 1;

/// A leadership: two nodes may lead in one term, so it is compared by term *and* node.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LeaderId {
    /// The Raft term.
    pub term: u64,
    /// The leading node.
    pub node: NodeId,
}

impl fmt::Display for LeaderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.node)
    }
}

/// The position of an answer in a shard's log; printed `shard:term.node:index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CommitPoint {
    /// The shard.
    pub shard: ShardId,
    /// The leadership that wrote the entry.
    pub leader: LeaderId,
    /// The entry's index.
    pub index: LogIndex,
}

impl fmt::Display for CommitPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.shard, self.leader, self.index)
    }
}

/// An item as its callers name it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ItemName {
    /// The tenant, 1–128 bytes of printable ASCII without `/`.
    pub tenant: String,
    /// The tenant's name for the item, 1–128 bytes without control characters.
    pub item: String,
}

/// An [`ItemName`] that borrows its strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NameRef<'a> {
    /// See [`ItemName::tenant`].
    pub tenant: &'a str,
    /// See [`ItemName::item`].
    pub item: &'a str,
}

impl ItemName {
    /// Returns the borrowed form.
    pub fn borrowed(&self) -> NameRef<'_> {
        NameRef { tenant: &self.tenant, item: &self.item }
    }
}

impl NameRef<'_> {
    /// Like `==`, but compares pointers first: placements in a batch usually share their strings.
    pub fn is(&self, other: &NameRef<'_>) -> bool {
        let is_same = |one: &str, other: &str| std::ptr::eq(one, other) || one == other;
        is_same(self.tenant, other.tenant) && is_same(self.item, other.item)
    }

    /// Returns the owned form.
    pub fn owned(&self) -> ItemName {
        ItemName { tenant: self.tenant.to_owned(), item: self.item.to_owned() }
    }
}

impl fmt::Display for ItemName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.tenant, self.item)
    }
}

/// Identifies a bucket across the cluster.
#[derive(
    Default, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct BucketRef {
    /// The item's home shard.
    pub home: ShardId,
    /// The item.
    pub item: ItemNumber,
    /// The bucket.
    pub bucket: BucketId,
}

impl BucketRef {
    /// Returns the bucket's item.
    #[inline]
    pub fn item_ref(self) -> ItemRef {
        ItemRef { home: self.home, item: self.item }
    }
}

/// Identifies an item across the cluster.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ItemRef {
    /// The item's home shard.
    pub home: ShardId,
    /// The item.
    pub item: ItemNumber,
}
