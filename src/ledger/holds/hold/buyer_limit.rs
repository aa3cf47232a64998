//! The limit on units per buyer (`limit_per_buyer`), and `buyer_required`.
//!
//! A buyer's unexpired holds and purchases count against the limit. Each region has them in one
//! slot of one bucket, and a pool has all its buckets on one shard, so the check is local. Regions
//! on several shards cannot share a limit, so their item needs `limit_per_region`.
//! `holds/slot/buyer_counts.rs` keeps the counts.
//!
//! | the item has | a sale counts | because |
//! |---|---|---|
//! | no period | until the item is closed | it leaves its units to `holds/bucket/filed_units.rs` |
//! | a period | for that time from its placement | the item keeps it in memory for as long |

use super::grant::KeyLocation;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::SlotHasher;
use crate::validate::{Checked, invalid, refuse};
use crate::{Answer, Choice, Definition, ItemRef, Ledger, Mode, Refusal, RegionOrdinal, Rule};

/// The units that count against a buyer's limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BuyerUnits {
    /// The units in unexpired holds.
    pub(crate) held: u64,
    pub(crate) sold: u64,
}

impl BuyerUnits {
    pub(crate) const NONE: BuyerUnits = BuyerUnits { held: 0, sold: 0 };

    #[inline]
    pub(crate) fn total(self) -> u64 {
        self.held.saturating_add(self.sold)
    }
}

/// Returns how many more units a buyer with this usage may take, or refuses if that is less than
/// `quantity`.
#[inline]
pub(crate) fn check_limit(limit: u64, usage: BuyerUnits, quantity: u64) -> Checked<u64> {
    let left = limit.saturating_sub(usage.total());
    if quantity > left {
        return refuse(Refusal::BuyerLimit { limit, held: usage.held, sold: usage.sold });
    }
    Ok(left)
}

/// Refuses to take stock without a buyer if the item requires one.
pub(crate) fn check_buyer(item: &StoredItem, buyer: Option<&str>) -> Checked<()> {
    if buyer.is_none() && item.record.definition.terms.buyer_required {
        return invalid("buyer", "must be given at placement: the item has `buyer_required`");
    }
    if buyer.is_none() && item.draw_rules().is_some() {
        return invalid("buyer", "must be given at placement: the item has a draw");
    }
    Ok(())
}

impl Answer {
    /// Returns whether a buyer's earlier sales have caused a refusal. Their period may end, and no
    /// timer advances ledger time for that.
    pub fn depends_on_earlier_sales(&self) -> bool {
        let Answer::Refused(refusal) = self else { return false };
        matches!(refusal.without_line(), Refusal::BuyerLimit { sold: 1.., .. })
    }
}

impl StoredItem {
    /// Returns the period of the item's limit, if it has both.
    #[inline]
    pub(crate) fn limit_period_ms(&self) -> Option<u64> {
        self.rules.limit.and(self.settings().limit_period_ms)
    }
}

impl Ledger {
    /// Returns whether a new hold needs a buyer, because it would otherwise escape a limit. An
    /// older hold without one can still be paid late.
    #[inline]
    pub(crate) fn limit_needs_buyer(&self, item: &StoredItem) -> bool {
        item.rules.limit.is_some() && self.follows(Rule::LimitNeedsBuyer)
    }

    /// Returns whether the limit at a location counts the buyer's units in all regions of a pool.
    #[inline]
    pub(crate) fn has_one_limit(&self, at: KeyLocation) -> bool {
        at.is_pooled && self.items.get(&at.item).is_some_and(|item| self.limit_covers_pool(item))
    }

    /// As [`Ledger::has_one_limit`], for an item that is pooled.
    pub(crate) fn limit_covers_pool(&self, item: &StoredItem) -> bool {
        item.settings().limit_per_region.is_none() && self.follows(Rule::LimitCoversRegions)
    }

    /// Returns the region in which a location's units count against the limit.
    #[inline]
    pub(crate) fn region_of_limit(&self, at: KeyLocation) -> RegionOrdinal {
        if self.has_one_limit(at) { RegionOrdinal(0) } else { at.region }
    }

    /// Returns a buyer's units in all buckets of a pool. After a collapse, bucket 0 has records of
    /// every region.
    pub(crate) fn usage_in_pool(&self, at: KeyLocation, buyer: &str) -> BuyerUnits {
        let mut sum = BuyerUnits::NONE;
        let Some(item) = self.items.get(&at.item) else { return sum };
        for bucket in self.buckets_of(at.item) {
            let has_all_regions = item.is_collapsed() && !item.is_dormant(bucket.key);
            let mut units = bucket.usage(at.slot, buyer, self.now().0, &self.context.hasher);
            for region in item.record.regions.iter().map(|region| region.ordinal) {
                if has_all_regions || region == bucket.region {
                    units = self.counted_units(bucket, at.slot, region, buyer, units);
                }
            }
            sum.held = sum.held.saturating_add(units.held);
            sum.sold = sum.sold.saturating_add(units.sold);
        }
        sum
    }

    /// Refuses a limit that the item's regions cannot share, unless the definition says so.
    pub(crate) fn check_limit_of_regions(
        &self,
        definition: &Definition,
        can_share_limit: bool,
    ) -> Checked<()> {
        let wants_one_limit = definition.limit_per_buyer.is_some()
            && definition.settings.limit_per_region != Some(true);
        if wants_one_limit && !can_share_limit && self.follows(Rule::LimitCoversRegions) {
            return refuse(Refusal::Undecided(Choice::LimitPerRegion));
        }
        Ok(())
    }

    /// Lets each item whose regions cannot share its limit say so, in the entry that switches the
    /// rules. The copies follow their home.
    pub(crate) fn mark_limits_per_region(&mut self) {
        let cannot_share = |item: &StoredItem| {
            let is_at_home = item.record.home.is_some() && !item.record.retired;
            let has_regions = item.record.regions.len() > 1;
            is_at_home && has_regions && item.rules.limit.is_some() && !self.has_local_regions(item)
        };
        let keys = self.items.iter().filter(|(_, item)| cannot_share(item)).map(|(key, _)| key);
        for key in Vec::from_iter(keys) {
            self.revise_settings(key, |settings| settings.limit_per_region = Some(true));
        }
    }

    /// Returns whether an item counts the units of the sales that leave memory.
    pub(crate) fn counts_old_sales(&self, key: ItemRef) -> bool {
        let Some(item) = self.live_item(key) else { return false };
        let has_lasting_limit = item.rules.limit.is_some() && item.limit_period_ms().is_none();
        has_lasting_limit
            && item.record.mode != Mode::Closed
            && self.follows(Rule::LimitOutlastsRetention)
    }

    /// Turns the units of a buyer's records in one slot and region into those that count now.
    #[inline]
    pub(crate) fn counted_units(
        &self,
        bucket: &Bucket,
        slot: u16,
        region: RegionOrdinal,
        buyer: &str,
        in_memory: BuyerUnits,
    ) -> BuyerUnits {
        let mut sold = in_memory.sold;
        if sold > 0 {
            sold = sold.saturating_sub(self.units_before_period(bucket, slot, region, buyer));
        }
        let filed = bucket.filed_units_of(region, buyer, &self.context);
        BuyerUnits { held: in_memory.held, sold: sold.saturating_add(filed) }
    }

    /// Sums a buyer's sales whose period is over. Reads only the slot's records of that age.
    fn units_before_period(
        &self,
        bucket: &Bucket,
        slot: u16,
        region: RegionOrdinal,
        buyer: &str,
    ) -> u64 {
        let item = self.items.get(&bucket.key.item_ref());
        let Some(period_ms) = item.and_then(StoredItem::limit_period_ms) else { return 0 };
        let Some(slot) = bucket.slot(slot) else { return 0 };
        let records = slot.records_from(0).map(|(_, record)| record);
        let old = records.take_while(|it| it.placed_at.saturating_add(period_ms) <= self.now().0);
        let own = old.filter(|it| it.buyer == Some(buyer) && bucket.region_of(it) == region);
        own.map(|it| it.units_to_count()).fold(0, u64::saturating_add)
    }

    /// Gives each limit whose item has its own retention the time that it has lasted so far as its
    /// period, in the entry that switches the rules. The copies follow their home.
    pub(crate) fn begin_limit_periods(&mut self) {
        let periods = self.items.iter().filter_map(|(key, item)| {
            let is_at_home = item.record.home.is_some() && !item.record.retired;
            let own_ms = item.rules.limit.and(item.settings().sold_retention_ms)?;
            is_at_home.then_some((key, own_ms.max(self.sold_retention_ms())))
        });
        for (key, period_ms) in Vec::from_iter(periods) {
            self.revise_settings(key, |settings| settings.limit_period_ms = Some(period_ms));
        }
    }
}

impl Bucket {
    /// Returns a buyer's units at `now`.
    pub(crate) fn usage(
        &self,
        slot: u16,
        buyer: &str,
        now: u64,
        hasher: &SlotHasher,
    ) -> BuyerUnits {
        let Some(records) = self.slot(slot) else { return BuyerUnits::NONE };
        let (held, sold) = records.usage(hasher.buyer(buyer), buyer, now);
        BuyerUnits { held, sold }
    }
}
