//! Lists the items that cannot be reserved, at once or in short steps.
//!
//! Only the home shard lists an item. It cannot determine alone whether an item on several shards
//! is sold out, or whether a bundle's parts are.

use super::catalog::STEP_NAMES;
use crate::holds::item::{RegionRecord, StoredItem};
use crate::{DEFAULT_REGION, ItemRef, Ledger, Mode, PauseReason, SoldOutItem};

/// The result of one step through a tenant's items.
#[derive(Debug, Default)]
pub struct SoldOutStep {
    /// The items that their own stock or mode takes off sale, by name.
    pub items: Vec<SoldOutItem>,
    /// The names of all bundles that the step has visited.
    pub bundles: Vec<String>,
    /// The names of the visited items that have regions or several buckets. A region may get
    /// nothing of such an item although `items` lacks it.
    pub regional: Vec<String>,
    /// The `after` of the next step, unless this one was the last.
    pub next: Option<String>,
}

impl Ledger {
    /// Visits a bounded number of a tenant's items that follow `after`.
    pub fn sold_out_step(&self, tenant: &str, after: Option<&str>) -> SoldOutStep {
        let mut step = SoldOutStep::default();
        let mut items = self.items_of_tenant(tenant, after);
        let mut last = None;
        for (key, item) in items.by_ref().take(STEP_NAMES) {
            let name = &item.record.name.item;
            last = Some(name);
            step.items.extend(self.sold_out_entry(key, item));
            if item.record.home.is_some() && item.is_bundle() {
                step.bundles.push(name.clone());
            }
            if item.record.home.is_some() && is_regional(item) {
                step.regional.push(name.clone());
            }
        }
        step.next = items.next().and(last).cloned();
        step
    }

    /// Returns `None` unless the item is at home here, and is empty, closed or paused.
    pub(super) fn sold_out_entry(&self, key: ItemRef, item: &StoredItem) -> Option<SoldOutItem> {
        item.record.home.as_ref()?;
        let closed = item.record.mode == Mode::Closed;
        let paused = if item.record.invariant_broken {
            Some(PauseReason::Invariant)
        } else {
            (item.record.mode == Mode::Paused).then_some(PauseReason::Operator)
        };
        let empty = (item.sells_from_one_bucket() || self.has_pool(key))
            && self.buckets_of(key).all(|bucket| self.on_sale_with(bucket) == 0);
        (empty || closed || paused.is_some()).then(|| SoldOutItem {
            item: item.record.name.item.clone(),
            number: key.item,
            paused,
            // A dormant bucket may have holds, or stock on its way home.
            may_return: !closed
                && (self.is_linked(key)
                    || item.is_collapsed()
                    || self.buckets_of(key).any(|bucket| self.may_return_to(bucket))),
        })
    }
}

fn is_regional(item: &StoredItem) -> bool {
    let is_plain = |region: &RegionRecord| *region.name == *DEFAULT_REGION && !region.closed;
    item.record.layout.len() > 1 || !item.record.regions.iter().all(is_plain)
}
