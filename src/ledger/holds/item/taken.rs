//! Counts the units that were taken or missing before a protected delivery (`command/protect.rs`).
//!
//! A restore records the lost sales first, and the operator repeats the lost deliveries afterwards.
//! The sales may have taken the delivery's own units, which the floor would then cover twice. So
//! they do not count while the recovery's pause lasts. Nothing else can sell during that pause, so
//! the lost sales are the holds that were placed after the recovery.

use crate::holds::bucket::Bucket;
use crate::{ItemRef, Ledger, Protection, RegionOrdinal, Rule, UnixMs};

impl Ledger {
    /// Returns the held and sold units over which a protected delivery raises the region's floor.
    /// Lost sales on other shards count, because `protection` does not tell them apart.
    pub(crate) fn taken_before_delivery(
        &self,
        key: ItemRef,
        region: RegionOrdinal,
        protection: Protection,
    ) -> u64 {
        let recovery = self.recovery_that_pauses(key);
        let mut taken = protection.taken_elsewhere;
        for bucket in self.buckets_of(key).filter(|bucket| bucket.region == region) {
            let lost = recovery.map_or(0, |moment| bucket.sold_by_holds_after(moment));
            let sold = bucket.stock.sold().saturating_sub(lost);
            taken = taken.saturating_add(bucket.live(self.now().0)).saturating_add(sold);
        }
        taken
    }

    /// Returns the promised units that a delivery to the bucket `first` covers before any floor.
    pub(crate) fn shortage_before_delivery(&self, first: &Bucket) -> u64 {
        let key = first.key.item_ref();
        let shortage = first.stock.excess().saturating_sub(first.stock.available());
        let Some(moment) = self.recovery_that_pauses(key) else { return shortage };
        let lost = self.buckets_of(key).map(|bucket| bucket.sold_by_holds_after(moment));
        lost.fold(shortage, u64::saturating_sub)
    }

    /// Returns the time of the recovery whose pause lasts on the item.
    fn recovery_that_pauses(&self, key: ItemRef) -> Option<UnixMs> {
        if !self.follows(Rule::RepeatedDeliveryPrecedesLostSales) {
            return None;
        }
        let name = self.live_item(key)?.record.name.borrowed();
        self.recovered_at().filter(|_| self.item_awaits_reopening(name) == Some(true))
    }
}

impl Bucket {
    /// Returns the sold units of the holds that were placed after `moment`. Reads each slot from
    /// its end, so older holds cost nothing.
    fn sold_by_holds_after(&self, UnixMs(moment): UnixMs) -> u64 {
        let mut sold = 0_u64;
        for (number, slot) in self.holds.slots.iter() {
            let sequences = (0..self.holds.slots.next_sequence(number)).rev();
            let newest = sequences.map_while(|sequence| slot.summary(sequence));
            for hold in newest.take_while(|hold| hold.placed_at > moment) {
                sold = sold.saturating_add(hold.sold);
            }
        }
        sold
    }
}
