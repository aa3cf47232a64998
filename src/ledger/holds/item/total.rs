//! Changes an item's total on its home shard. The commands decide what is allowed.

use super::HomeRecord;
use super::lookup::first_bucket;
use crate::{ItemRef, Ledger, Rule};

/// A checked change of an item's total.
#[derive(Debug, Clone)]
pub(crate) struct TotalDelta {
    pub(crate) raise: u64,
    pub(crate) lower: u64,
    /// The region whose quota changes with the total.
    pub(crate) region: Option<String>,
}

impl HomeRecord {
    /// Changes the total and the region's quota. The caller accounts for the units in a bucket.
    pub(crate) fn shift_total(&mut self, delta: &TotalDelta) {
        let TotalDelta { raise, lower, ref region } = *delta;
        self.total = self.total.saturating_add(raise).saturating_sub(lower);
        if let Some(plan) = region.as_ref().and_then(|region| self.plans.get_mut(region)) {
            plan.shift_quota(raise, lower);
        }
    }
}

impl Ledger {
    /// Changes the total, bucket 0 and the region's quota together. At most one of `raise` and
    /// `lower` may be above zero. Returns the previous total.
    pub(crate) fn shift_total(&mut self, key: ItemRef, delta: TotalDelta) -> Option<u64> {
        let TotalDelta { raise, lower, .. } = delta;
        let is_no_op = raise == 0 && lower == 0;
        if lower > 0 && self.has_pool(key) {
            let item = self.items.get(&key)?;
            let named = delta.region.as_deref().and_then(|name| item.region(Some(name)));
            let lost_in = named.and_then(|region| item.first_of(region.ordinal));
            self.gather_losses(key, lower, lost_in.map(|place| place.bucket));
        }
        if !is_no_op && let Some(bucket) = self.buckets.get_mut(&first_bucket(key)) {
            bucket.reclaim(lower, &mut self.context);
            bucket.touch(&mut self.context);
            bucket.stock.receive(raise);
            bucket.stock.write_off(lower);
        }
        let home = self.touch_item(key).and_then(|item| item.record.home.as_mut());
        let total_before = home.as_ref().map(|home| home.total);
        if let Some(home) = home {
            home.shift_total(&delta);
        }
        if lower > 0 && self.follows(Rule::LoweringFitsQuotas) {
            self.fit_quotas(key, delta.region.as_deref());
        }
        total_before
    }
}
