//! Stores the steps of a transfer. `stock/escrow.rs` has their rules.

use super::Bucket;
use super::pages::PAIRS_PER_PAGE;
use crate::format::page::{PageId, PageKind};
use crate::stock::{StockCounters, TransferCounters, TransferRefusal};
use crate::validate::{Checked, refuse};
use crate::{Answer, BucketId, BucketRef, Ledger, Refusal};

impl From<TransferRefusal> for Box<Answer> {
    fn from(refusal: TransferRefusal) -> Box<Answer> {
        Box::new(Answer::Refused(Refusal::TransferRefused { rule: refusal.to_string() }))
    }
}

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
        if self.live_item(key.item_ref()).is_none() {
            return refuse(Refusal::NotOwner);
        }
        let Some(bucket) = self.buckets.get(&key) else { return refuse(Refusal::NotOwner) };
        Ok(bucket)
    }

    pub(crate) fn pair(&self, bucket: BucketRef, peer: BucketId) -> TransferCounters {
        self.buckets.get(&bucket).map(|bucket| bucket.stock.pair(peer)).unwrap_or_default()
    }

    /// Runs one step of a transfer with `peer`, and updates the pages and the digest. Returns the
    /// new running totals.
    pub(crate) fn apply_transfer_step(
        &mut self,
        key: BucketRef,
        peer: BucketId,
        step: impl FnOnce(&mut StockCounters),
    ) -> TransferCounters {
        let Ledger { buckets, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&key) else { return TransferCounters::default() };
        bucket.touch(context);
        let page = peer.0 / PAIRS_PER_PAGE;
        let name = PageId::of_bucket(PageKind::Pairs, key, 0, u64::from(page));
        context.pages.touch(name, || bucket.encode_pairs(page));

        let name = PageId::of_bucket(PageKind::Pairs, key, 0, u64::from(peer.0));
        let before = bucket.stock.pairs().get(&peer);
        let old_hash = before.map_or(0, |pair| context.hash(name, |out| pair.encode(out)));
        step(&mut bucket.stock);
        let after = bucket.stock.pair(peer);
        let new_hash = context.hash(name, |out| after.encode(out));
        context.digest.replace(old_hash, new_hash);
        after
    }
}
