//! The collapse: an item that was spread over several buckets sells from bucket 0 alone again.
//!
//! A spread item routes each buyer to one bucket, the *owner*. The owner has the buyer's records,
//! so it alone recognises a retried key and counts the buyer's units against the limit. (A key
//! without a buyer is routed by itself.) Bucket 0 is on the item's *home* shard.
//!
//! After a collapse, every other bucket is *dormant*, for good. It sends its free stock to bucket
//! 0, but keeps its records, because a hold's id names its bucket. Buyers are still routed to their
//! owners. A dormant bucket answers the keys that it knows, and *refers* every other key to bucket
//! 0. The [`Referral`] says: this key has no record here, and its buyer has so many units here.
//!
//! Two rules keep a key from buying twice, and a buyer within the limit:
//!
//! 1. A dormant bucket takes no new key, and no buyer's count rises there. A referral therefore
//!    stays safe however late it arrives: the key is still unknown, and the count is at worst too
//!    high. Only the lost sales that are recorded during a pause are exempt.
//! 2. Bucket 0 takes a new key of a dormant bucket's buyer only with a referral, and adds the
//!    referral's count to its own.
//!
//! For example, Ann has bought 3 units in bucket 1, and the limit is 4. After the collapse, she
//! asks for 2 more under a new key. Bucket 1 refers that key with `sold: 3`, and bucket 0 refuses
//! it for the limit, although it has no record of Ann. `referral.rs` continues this example.
//!
//! | file | job |
//! |---|---|
//! | `referral.rs` | finds a key in both buckets, and gives and checks referrals |
//! | `regions.rs` | keeps the keys and limits of the regions apart in bucket 0 |
//! | `command/collapse.rs` | the command |
//! | `command/end_referred.rs` | the void of a referred key |
//! | `command/move_line.rs` | lets a cart that is being placed expect a referred line in bucket 0 |

mod referral;
mod regions;

pub use self::referral::Referral;
pub(crate) use self::regions::ReferredHold;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::{BucketId, BucketRef, ItemView, Ledger, NameRef};

impl ItemView {
    /// Returns whether the item was spread, and now sells from bucket 0 alone.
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
    pub(crate) fn sells_from_one_bucket(&self) -> bool {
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
    pub fn is_collapsed(&self, name: NameRef<'_>) -> bool {
        self.named(name).is_some_and(|(_, item)| item.is_collapsed())
    }
}
