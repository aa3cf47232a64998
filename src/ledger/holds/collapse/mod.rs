//! A *collapsed* item sells from bucket 0 again. Its other buckets are *dormant*, for good.
//!
//! No record moves, and buyers are still routed to their old buckets. A dormant bucket answers the
//! keys that it knows, and *refers* all others to bucket 0, with the buyer's count.
//!
//! 1. A dormant bucket takes no new key, and no count rises there, so a referral stays true. Only
//!    the sales that are recorded during a pause are exempt.
//! 2. Bucket 0 takes a dormant bucket's key or buyer only with a referral.
//!
//! | file | job |
//! |---|---|
//! | `referral.rs` | finds a key in both buckets, and gives and checks referrals |
//! | `regions.rs` | keeps the keys and limits of the regions apart in bucket 0 |
//! | `command/collapse.rs` | the command |
//! | `command/end_referred.rs` | the void of a referred key |
//! | `command/move_line.rs` | a cart that was gathering |

mod referral;
mod regions;

pub use self::referral::Referral;
pub(crate) use self::regions::ReferredHold;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::{BucketId, BucketRef, ItemView, Ledger, NameRef};

impl ItemView {
    pub fn is_collapsed(&self) -> bool {
        self.definition.settings.collapsed
    }
}

impl StoredItem {
    #[inline]
    pub(crate) fn is_collapsed(&self) -> bool {
        self.settings().collapsed
    }

    /// Returns whether bucket 0 takes all new holds.
    pub(crate) fn is_whole(&self) -> bool {
        self.record.layout.len() == 1 || self.is_collapsed()
    }

    /// Returns whether this bucket has always had all of the item's units.
    pub(crate) fn has_only(&self, bucket: &Bucket) -> bool {
        self.record.layout.len() <= 1 && bucket.stock.pairs().is_empty()
    }

    #[inline]
    pub(crate) fn is_dormant(&self, bucket: BucketRef) -> bool {
        bucket.bucket != BucketId(0) && self.is_collapsed()
    }
}

impl Ledger {
    #[doc(hidden)]
    pub fn is_collapsed(&self, name: NameRef<'_>) -> bool {
        self.named(name).is_some_and(|(_, item)| item.is_collapsed())
    }
}
