//! Keeps the unshipped sales of a shop that reports its parcels.
//!
//! A sale that leaves memory counts as shipped. That keeps the memory flat for a shop that never
//! reports a parcel. After a shop's first report, its sales stay until they ship or come back.
//!
//! The tenant's book remembers that report. On a shard without the book, each bucket does so for
//! itself.

use crate::holds::bucket::Bucket;
use crate::holds::hold::transitions::HoldRef;
use crate::shop::order::typed::OrderRef;
use crate::{BucketRef, ItemRef, Ledger, RecordAddress, Rule};

impl HoldRef<'_> {
    /// Returns whether the hold has units of its own that its shop expects to ship.
    pub(crate) fn has_units_to_ship(&self) -> bool {
        let is_line = self.record.is_line();
        self.bucket.has_stock() && self.record.awaits_shipment() && (is_line || self.item.ships())
    }
}

impl Ledger {
    /// Notes a shipment of a record in this bucket.
    pub(crate) fn note_parcel(&mut self, at: BucketRef) {
        if !self.follows(Rule::UnshippedSaleStays) {
            return;
        }
        let key = self.book_beside(at.item_ref()).unwrap_or(at);
        if let Some(bucket) = self.buckets.get_mut(&key)
            && !bucket.reports_parcels
        {
            bucket.touch(&mut self.context);
            bucket.reports_parcels = true;
        }
    }

    /// Notes a shipment that an order has decided for a line on another shard.
    pub(crate) fn note_distant_parcel(&mut self, head: RecordAddress) {
        let has_parcel = |order: OrderRef<'_>| {
            order.distant().totals.iter().any(|(_, totals)| totals.shipped > 0)
        };
        if self.head_at(head).is_some_and(|head| head.order().is_some_and(has_parcel)) {
            self.note_parcel(head.bucket);
        }
    }

    /// Notes the earlier shipments that are still in memory, in the entry that switches the rules.
    pub(crate) fn note_earlier_parcels(&mut self) {
        // A recalled sale has shipped only by being filed.
        let has_parcel = |bucket: &&Bucket| {
            bucket.holds.shipped > 0
                && bucket.records().any(|(_, sale)| sale.shipped() > 0 && !sale.is_recalled())
        };
        for key in Vec::from_iter(self.buckets.values().filter(has_parcel).map(|it| it.key)) {
            self.note_parcel(key);
        }
    }

    /// Returns whether the shop of a bucket has ever reported a parcel.
    pub(crate) fn reports_parcels(&self, bucket: &Bucket) -> bool {
        let book = || self.buckets.get(&self.book_beside(bucket.key.item_ref())?);
        bucket.reports_parcels || book().is_some_and(|book| book.reports_parcels)
    }

    /// Returns whether a hold or an order must stay in memory until its parcel is reported.
    pub(crate) fn awaits_parcel(&self, hold: &HoldRef<'_>) -> bool {
        if hold.record.sold == 0 || !self.reports_parcels(hold.bucket) {
            return false;
        }
        match hold.order() {
            // With homes by item, an order knows nothing of its lines, and waits for them anyway.
            Some(order) => self.keeps_tenants_whole() && order.awaits_shipment(self),
            None => hold.has_units_to_ship(),
        }
    }

    /// Returns the book of an item's tenant, if this shard has it.
    fn book_beside(&self, item: ItemRef) -> Option<BucketRef> {
        self.book_of(&self.items.get(&item)?.record.name.tenant)
    }
}
