//! Walks a tenant's items in short steps, for the totals and filters of the catalogue.

use std::ops::Bound;

use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::recent_sales::SalesRate;
use crate::shop::shelf::view::ShelfView;
use crate::{ItemRef, Ledger, Mode, UnixMs};

/// The most names that one step visits. The shard waits for the step.
pub(super) const STEP_NAMES: usize = 256;

/// An item's stock, as far as the catalogue needs it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CatalogFigures {
    pub is_paused: bool,
    /// Whether the item is open and within its sale window. It may be sold out.
    pub is_selling: bool,
    pub available: u64,
    pub held: u64,
    pub sold: u64,
    pub short: u64,
    pub has_deficit: bool,
    pub rate: SalesRate,
}

impl CatalogFigures {
    /// Returns whether an item is short of more units than it may sell as pre-orders.
    pub fn is_deficit(short: u64, allowance: i64) -> bool {
        short > allowance.max(0).unsigned_abs()
    }
}

impl Ledger {
    /// Iterates over the tenants that have items here, in order.
    pub fn tenants_with_items(&self) -> impl Iterator<Item = &str> {
        self.names.tenants()
    }

    /// Visits the next items at home here whose names begin with `prefix`. Spread items and bundles
    /// come without figures, because those depend on other shards. Returns the `after` of the next
    /// step, unless this one was the last.
    pub fn catalog_step(
        &self,
        (tenant, prefix): (&str, &str),
        after: Option<&str>,
        now: UnixMs,
        visit: &mut dyn FnMut(&str, Option<CatalogFigures>),
    ) -> Option<String> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let names = self.names.of_tenant(tenant, from);
        let mut names = names.take_while(|(name, _)| name.starts_with(prefix));
        let mut last = None;
        for (name, key) in names.by_ref().take(STEP_NAMES) {
            last = Some(name);
            if let Some(item) = self.items.get(&key).filter(|item| item.record.home.is_some()) {
                let is_whole = item.record.layout.len() == 1 && !item.is_bundle();
                visit(name, is_whole.then(|| self.catalog_figures(key, item, now)));
            }
        }
        names.next().and(last).map(str::to_owned)
    }

    fn catalog_figures(&self, key: ItemRef, item: &StoredItem, now: UnixMs) -> CatalogFigures {
        let record = &item.record;
        let applied = self.now();
        let is_paused = record.invariant_broken || record.mode == Mode::Paused;
        let is_open = !is_paused && record.mode == Mode::Open;
        let bucket = self.buckets_of(key).next();
        let units = |read: fn(&Bucket, u64) -> u64| bucket.map_or(0, |it| read(it, applied.0));
        let shelf = bucket.map(ShelfView::of_one);
        let short = shelf.map_or(0, |shelf| shelf.short(applied.0));
        CatalogFigures {
            is_paused,
            is_selling: is_open && self.check_sale_window(item).is_ok(),
            available: units(Bucket::sellable),
            held: units(Bucket::live),
            sold: bucket.map_or(0, |it| it.stock.sold()),
            short,
            has_deficit: shelf.is_some_and(|it| CatalogFigures::is_deficit(short, it.allowance())),
            rate: SalesRate::of(self.context.totals.sales.of_item(key), now.max(applied)),
        }
    }
}
