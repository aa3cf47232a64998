//! Keeps the shop's indexes and sums in step with a bucket's records.
//!
//! A bucket calls this file whenever it adds, changes or removes a record, and so needs to know no
//! feature. Each feature derives a *share* from a record: the record's entry in that feature's
//! index. A change replaces the old share by the new one.

use super::cart::index::CartShare;
use super::order::OrderPosition;
use super::order::erased::ErasedLine;
use super::order::references::ReferenceShare;
use super::seats::UnitShare;
use super::shelf::claims::Claim;
use super::shelf::shipments::ShipShare;
use super::waiting::WaitListEntry;
use crate::RecordAddress;
use crate::context::LedgerContext;
use crate::holds::bucket::Bucket;
use crate::holds::record::{HoldRecord, RecordStatus};

/// The indexes that only some buckets have. A copy lets the bucket's records stay borrowed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OptionalIndexes {
    is_book: bool,
    has_claim_queue: bool,
}

/// A record's shares before a change.
pub(crate) struct ShopShares {
    indexes: OptionalIndexes,
    references: ReferenceShare,
    claim: Option<Claim>,
    wait: Option<WaitListEntry>,
    awaits_shipment: bool,
    sums: BucketShares,
}

/// A record's shares of the state that its bucket keeps.
pub(crate) struct BucketShares {
    cart: CartShare,
    shipments: ShipShare,
    seats: Option<UnitShare>,
    time_of_sale: Option<u64>,
}

impl BucketShares {
    #[inline]
    fn of(record: &HoldRecord<'_>) -> BucketShares {
        BucketShares {
            cart: CartShare::of(record),
            shipments: ShipShare::of(record),
            seats: UnitShare::of(record),
            time_of_sale: record.time_of_sale(),
        }
    }
}

impl OptionalIndexes {
    /// Returns the shares of a record that is about to change.
    #[inline]
    pub(crate) fn shares_of(
        self,
        at: RecordAddress,
        record: &HoldRecord<'_>,
        context: &LedgerContext,
    ) -> ShopShares {
        let RecordAddress { slot, sequence, .. } = at;
        let references = self.is_book.then(|| ReferenceShare::of(at, record, &context.hasher));
        ShopShares {
            indexes: self,
            references: references.unwrap_or_default(),
            claim: if self.has_claim_queue { Claim::of(record) } else { None },
            wait: WaitListEntry::of(slot, sequence, record),
            awaits_shipment: record.awaits_shipment(),
            sums: BucketShares::of(record),
        }
    }

    /// Takes a record out of the shard's indexes. Returns the shares for
    /// [`Bucket::remove_shop_shares`].
    pub(crate) fn remove(
        self,
        at: RecordAddress,
        record: &HoldRecord<'_>,
        context: &mut LedgerContext,
    ) -> BucketShares {
        let bucket = at.bucket;
        let shares = BucketShares::of(record);
        context.carts.replace(at, shares.cart, CartShare::default(), context.now);
        if self.has_claim_queue {
            context.claims.note(at, Claim::of(record), None);
        }
        if self.is_book {
            context.claims.note_head(at);
            let references = ReferenceShare::of(at, record, &context.hasher);
            context.references.replace(bucket, references, ReferenceShare::default());
            context.shipping.remove(bucket, OrderPosition::of(at, record));
        } else if record.awaits_shipment() {
            context.shipping.note(at, record, self.is_book, false);
            if let Some(erased) = &mut context.erased_lines {
                erased.extend(ErasedLine::of(record));
            }
        }
        shares
    }
}

impl ShopShares {
    /// Updates the shard's indexes to the changed record. Returns the shares for
    /// [`Bucket::replace_shop_shares`], which must wait until the bucket has stored the record.
    #[inline]
    pub(crate) fn replace_in_indexes(
        &self,
        at: RecordAddress,
        changed: &HoldRecord<'_>,
        context: &mut LedgerContext,
    ) -> BucketShares {
        let bucket = at.bucket;
        if let Some(wait) = self.wait.filter(|_| changed.status != RecordStatus::Waiting) {
            context.waiting.remove(bucket, wait);
        }
        if self.indexes.is_book {
            let references = ReferenceShare::of(at, changed, &context.hasher);
            context.references.replace(bucket, self.references, references);
        }
        let shares = BucketShares::of(changed);
        context.carts.replace(at, self.sums.cart, shares.cart, context.now);
        if changed.awaits_shipment() != self.awaits_shipment {
            context.shipping.note(at, changed, self.indexes.is_book, !self.awaits_shipment);
        }
        if self.indexes.has_claim_queue {
            context.claims.note(at, self.claim, Claim::of(changed));
        }
        shares
    }
}

impl Bucket {
    pub(crate) fn optional_indexes(&self) -> OptionalIndexes {
        OptionalIndexes { is_book: self.is_book, has_claim_queue: self.has_claim_queue }
    }

    /// Marks the seats of a new record as taken. A load skips this, because a hall has own pages.
    #[inline]
    pub(crate) fn take_seats(
        &mut self,
        at: RecordAddress,
        record: &HoldRecord<'_>,
        context: &mut LedgerContext,
    ) {
        let RecordAddress { slot, sequence, .. } = at;
        self.move_units((slot, sequence), None, UnitShare::of(record).as_ref(), context);
    }

    /// Adds a new, loaded or recalled record to the shop's indexes and to the sums of shipments.
    #[inline]
    pub(crate) fn index_for_shop(
        &mut self,
        at: RecordAddress,
        record: &HoldRecord<'_>,
        context: &mut LedgerContext,
    ) {
        let RecordAddress { slot, sequence, .. } = at;
        let cart = CartShare::of(record);
        context.carts.replace(at, CartShare::default(), cart, context.now);
        self.count_unfinished(CartShare::default(), cart);
        if record.awaits_shipment() {
            context.shipping.note(at, record, self.is_book, true);
        }
        if self.has_claim_queue {
            context.claims.note(at, None, Claim::of(record));
        }
        if self.is_book {
            context.claims.note_head(at);
            let references = ReferenceShare::of(at, record, &context.hasher);
            context.references.replace(self.key, ReferenceShare::default(), references);
        }
        if record.status == RecordStatus::Waiting {
            let wait = WaitListEntry::of(slot, sequence, record);
            let is_listed = wait.is_some_and(|wait| context.waiting.insert(self.key, wait));
            self.fault |= !is_listed;
        }
        self.count_shipments(slot, ShipShare::default(), ShipShare::of(record));
        self.list_sale(at, None, record.time_of_sale());
    }

    /// Updates the bucket's carts, shipments, times of sale and seats to a changed record.
    #[inline]
    pub(crate) fn replace_shop_shares(
        &mut self,
        at: RecordAddress,
        before: &ShopShares,
        after: &BucketShares,
        context: &mut LedgerContext,
    ) {
        let RecordAddress { slot, sequence, .. } = at;
        self.count_unfinished(before.sums.cart, after.cart);
        self.count_shipments(slot, before.sums.shipments, after.shipments);
        self.list_sale(at, before.sums.time_of_sale, after.time_of_sale);
        self.move_units(
            (slot, sequence),
            before.sums.seats.as_ref(),
            after.seats.as_ref(),
            context,
        );
    }

    /// Takes a record that leaves memory out of the bucket's sums. Its seats stay as they are.
    pub(crate) fn remove_shop_shares(&mut self, at: RecordAddress, shares: &BucketShares) {
        self.count_unfinished(shares.cart, CartShare::default());
        self.count_shipments(at.slot, shares.shipments, ShipShare::default());
        self.list_sale(at, shares.time_of_sale, None);
    }
}
