//! Walks a tenant's items in short steps, for the list of tenants and for a deletion.

use std::ops::Bound;

use super::catalog::STEP_NAMES;
use crate::{ItemName, Ledger};

/// A tenant's stock, as far as it has been walked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TenantFigures {
    pub items: u64,
    pub held: u64,
    pub sold: u64,
    /// The sold units that have yet to leave. Units that never ship do not count.
    pub to_ship: u64,
}

/// An item or the order book of a deleted tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DoomedItem {
    pub name: ItemName,
    pub revision: u64,
    /// Whether holds or waits may prevent the deletion until the item is cancelled.
    pub must_cancel: bool,
}

impl Ledger {
    /// Iterates over the tenants that have an item or an order book on this shard.
    pub fn tenants_with_data(&self) -> impl Iterator<Item = &str> {
        self.names.all_tenants()
    }

    pub fn has_data_of(&self, tenant: &str) -> bool {
        self.names.has_tenant(tenant)
    }

    /// Adds the next items of a tenant, with their units on this shard. Returns the `after` of the
    /// next step, unless this one was the last.
    pub fn add_tenant_figures(
        &self,
        tenant: &str,
        after: Option<&str>,
        figures: &mut TenantFigures,
    ) -> Option<String> {
        let names = self.names.of_tenant(tenant, after.map_or(Bound::Unbounded, Bound::Excluded));
        for (visited, (name, key)) in (1..).zip(names) {
            let Some(item) = self.items.get(&key) else { continue };
            figures.items = figures.items.saturating_add(item.record.home.is_some().into());
            for bucket in self.buckets_of(key) {
                figures.held = figures.held.saturating_add(bucket.stock.held());
                figures.sold = figures.sold.saturating_add(bucket.stock.sold());
            }
            if item.ships() {
                figures.to_ship = figures.to_ship.saturating_add(self.unshipped_here(key));
            }
            if visited >= STEP_NAMES {
                return Some(name.to_owned());
            }
        }
        None
    }

    /// Returns the first of a tenant's items that are at home here. The order book is among them.
    pub fn first_items_of(&self, tenant: &str) -> Vec<DoomedItem> {
        let at_home = self.names.with_book(tenant, Bound::Unbounded).filter_map(|(_, key)| {
            let item = self.items.get(&key).filter(|item| item.record.home.is_some())?;
            let name = item.record.name.clone();
            let may_be_busy =
                item.record.layout.len() > 1 || self.check_no_open_holds(key).is_err();
            let must_cancel = may_be_busy && !item.is_cancelled() && name.stock_item().is_some();
            Some(DoomedItem { name, revision: item.record.revision, must_cancel })
        });
        at_home.take(STEP_NAMES).collect()
    }
}
