//! The results of audits.

use serde::{Deserialize, Serialize};

use super::Freeze;
use crate::{self as engine, BucketId, ItemNumber, UnixMs};

/// One item's sums on one shard, by cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audit {
    /// The item's number.
    pub number: ItemNumber,
    /// The total; `None` except on the home shard.
    pub total: Option<u64>,
    /// Each bucket's equation.
    pub buckets: Vec<BucketAudit>,
    /// Ledger time of this answer.
    pub as_of: UnixMs,
    /// The applied log index of this answer.
    pub applied: u64,
}

/// The result of recounting some slots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recount {
    /// The item's number.
    pub number: ItemNumber,
    /// Buckets in which a slot's holds do not add up to its sums.
    pub astray: Vec<CountMismatch>,
    /// The bucket and slot at which to resume; `None` when the recount is complete.
    pub next: Option<(BucketId, u16)>,
}

/// The difference between a slot's recounted holds and its running sums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountMismatch {
    /// The bucket.
    pub bucket: BucketId,
    /// Units held: recounted minus running sum.
    pub held: i64,
    /// Units sold: recounted minus running sum.
    pub sold: i64,
}

/// received + accepted = available + held + sold + written off + sent, for one bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAudit {
    /// The bucket.
    pub bucket: BucketId,
    /// The region's name.
    pub region: String,
    /// Units added by creation and adjustments.
    pub received: u64,
    /// Units accepted, by donor.
    pub accepted: Vec<(BucketId, u64)>,
    /// Units that can be held (due ones still count as held here).
    pub available: u64,
    /// Units held.
    pub held: u64,
    /// The part of `held` that is past its deadline but not yet swept.
    pub due: u64,
    /// Units sold.
    pub sold: u64,
    /// Units written off.
    pub written_off: u64,
    /// Units sent, by receiver.
    pub sent: Vec<(BucketId, u64)>,
    /// Units held, recounted from the records.
    pub held_counted: u64,
    /// Units sold, recounted from the records. Excludes `sold_forgotten`.
    pub sold_counted: u64,
    /// Units sold by holds that were forgotten after their retention.
    pub sold_forgotten: u64,
    /// Whether every equation holds.
    pub holds: bool,
}

/// Converts structs with equal fields. The engine's may have more, which are zero before version 6.
macro_rules! convert_sums {
    ($($name:ident { $($same:ident)* $(; $list:ident)? })*) => {$(
        impl From<$name> for engine::$name {
            fn from(old: $name) -> Self {
                $(let $list = old.$list.into_iter().map(Into::into).collect();)?
                Self { $($same: old.$same,)* $($list,)? ..Self::default() }
            }
        }

        impl Freeze for engine::$name {
            type Old = $name;

            fn freeze(self, is_exact: &mut bool) -> $name {
                let new = self.clone();
                let old = $name { $($same: new.$same,)* $($list: new.$list.roughly(),)? };
                *is_exact &= Self::from(old.clone()) == self;
                old
            }
        }
    )*};
}

convert_sums! {
    Audit { number total as_of applied; buckets }
    Recount { number next; astray }
    CountMismatch { bucket held sold }
    BucketAudit {
        bucket region received accepted available held due sold written_off sent held_counted
        sold_counted sold_forgotten holds
    }
}
