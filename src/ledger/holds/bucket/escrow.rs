//! The cumulative counters by which stock moves between buckets.
//!
//! Each ordered pair of buckets counts units sent (S), floor sent (F) and units acknowledged (A) at
//! the donor, and units accepted (R) at the receiver. A transfer is `SendStock` at the donor,
//! `AcceptStock` at the receiver, then `SettleStock` at the donor.
//!
//! The counters only grow, so late, repeated and reordered messages change nothing. The receiver
//! passes its R as `if_sent`, so a repeated pull sends nothing. The donor's leader repeats the
//! latest S and F while S > A. It reads them from applied state only, so S ≥ R always holds. Every
//! precondition is checked when the entry is applied. Transfer sizes are decided outside the
//! ledger.

use super::pages::PAIRS_PER_PAGE;
use super::{Bucket, TransferCounters};
use crate::format::page::{PageId, PageKind};
use crate::validate::{Checked, refuse};
use crate::{BucketId, BucketRef, Ledger, Refusal};

pub(crate) fn refuse_transfer<T>(rule: &str) -> Checked<T> {
    refuse(Refusal::TransferRefused { rule: rule.to_owned() })
}

pub(crate) fn refuse_transfer_if(is_violated: bool, rule: &str) -> Checked<()> {
    if is_violated { refuse_transfer(rule) } else { Ok(()) }
}

impl Ledger {
    /// Finds a bucket whose item is not deleted.
    pub(crate) fn live_bucket(&self, key: BucketRef) -> Checked<&Bucket> {
        // The answer is the same before and after a deleted item's bucket is erased.
        let bucket = self.live_item((key.home, key.item)).and(self.buckets.get(&key));
        bucket.map_or_else(|| refuse(Refusal::NotOwner), Ok)
    }

    pub(crate) fn pair(&self, bucket: BucketRef, peer: BucketId) -> TransferCounters {
        self.buckets.get(&bucket).map(|bucket| bucket.pair(peer)).unwrap_or_default()
    }

    /// Updates the counters with `peer`, their page and the digest. Returns the new counters.
    pub(crate) fn set_pair(
        &mut self,
        key: BucketRef,
        peer: BucketId,
        change: impl FnOnce(&mut TransferCounters),
    ) -> TransferCounters {
        let Ledger { buckets, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&key) else { return TransferCounters::default() };
        bucket.touch(context);
        let page = peer.0 / PAIRS_PER_PAGE;
        let name = PageId::of_bucket(PageKind::Pairs, key, 0, u64::from(page));
        context.pages.touch(name, || bucket.encode_pairs(page));
        let name = PageId::of_bucket(PageKind::Pairs, key, 0, u64::from(peer.0));
        let known = bucket.pairs.get(&peer.0).copied();
        let old = known.map_or(0, |pair| context.hash(name, |out| pair.encode(out)));
        let mut pair = known.unwrap_or_default();
        change(&mut pair);
        let new = context.hash(name, |out| pair.encode(out));
        context.digest.replace(old, new);
        bucket.pairs.insert(peer.0, pair);
        pair
    }
}

/// Returns the units that a bucket has sent and that are not yet acknowledged.
pub(crate) fn in_transit(bucket: &Bucket) -> u64 {
    let unacked = bucket.pairs.values().map(|pair| pair.sent.saturating_sub(pair.acked));
    unacked.fold(0, u64::saturating_add)
}

impl Bucket {
    /// Returns the transfer counters with `peer`; zeros before the first transfer.
    pub(crate) fn pair(&self, peer: BucketId) -> TransferCounters {
        self.pairs.get(&peer.0).copied().unwrap_or_default()
    }
}
