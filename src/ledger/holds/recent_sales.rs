//! The units that each tenant and each item has sold in the last hour, by ledger time.
//!
//! This is derived state: not stored, not in the digest, and never read by a command. A loaded
//! ledger knows the sales since its checkpoint, because it applies their entries again. A series
//! has at most one point for each entry that sold, and at most a few hundred.

use std::collections::BTreeMap;

use crate::holds::item::map::ItemMap;
use crate::{ItemRef, Ledger, NameRef, UnixMs};

/// The number of seconds for which a series keeps each second apart.
pub const SECONDS_KEPT: u64 = 180;
/// The number of minutes that a series keeps, including the present one.
pub const MINUTES_KEPT: u64 = 60;
/// The most items whose series are checked for their age in one second.
const SWEPT_MAX: usize = 1024;

/// The units sold in a second since 1970, or in the minute that begins with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SalesPoint {
    pub second: u64,
    pub units: u64,
}

/// The units sold lately.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SalesRate {
    pub last_minute: u64,
    pub last_hour: u64,
}

impl SalesRate {
    pub fn of(points: &[SalesPoint], now: UnixMs) -> SalesRate {
        let second = now.0 / 1000;
        let since = |first: u64| {
            let recent = points.iter().rev().take_while(|point| point.second >= first);
            recent.fold(0_u64, |sum, point| sum.saturating_add(point.units))
        };
        let last_minute = since(second.saturating_sub(59));
        SalesRate { last_minute, last_hour: since(start_of_hour(second)) }
    }

    pub fn plus(self, other: SalesRate) -> SalesRate {
        SalesRate {
            last_minute: self.last_minute.saturating_add(other.last_minute),
            last_hour: self.last_hour.saturating_add(other.last_hour),
        }
    }
}

/// Returns the first second of the oldest minute that is kept at `second`.
pub fn start_of_hour(second: u64) -> u64 {
    (second / 60).saturating_add(1).saturating_sub(MINUTES_KEPT).saturating_mul(60)
}

/// Points in ascending order.
#[derive(Debug)]
struct SalesSeries(Vec<SalesPoint>);

impl SalesSeries {
    fn add(&mut self, point: SalesPoint) {
        if let Some(last) = self.0.last_mut().filter(|last| last.second >= point.second) {
            last.units = last.units.saturating_add(point.units);
            return;
        }
        if self.0.len() == self.0.capacity() {
            self.coarsen(point.second);
            self.0.reserve_exact(self.0.len() / 2);
        }
        self.0.push(point);
    }

    /// Drops the points from before the hour, and joins the older seconds into minutes.
    fn coarsen(&mut self, second: u64) {
        self.0.retain(|point| point.second >= start_of_hour(second));
        let old = |point: &&mut SalesPoint| point.second.saturating_add(SECONDS_KEPT) <= second;
        for point in self.0.iter_mut().take_while(old) {
            point.second = (point.second / 60).saturating_mul(60);
        }
        self.0.dedup_by(|later, first| {
            let is_same = later.second == first.second;
            if is_same {
                first.units = first.units.saturating_add(later.units);
            }
            is_same
        });
    }

    fn is_outdated(&self, second: u64) -> bool {
        self.0.last().is_none_or(|last| last.second < start_of_hour(second))
    }
}

#[derive(Debug, Default)]
pub(crate) struct RecentSales {
    /// Sales up to this time may be missing.
    pub(crate) complete_from: UnixMs,
    tenants: BTreeMap<Box<str>, SalesSeries>,
    items: ItemMap<SalesSeries>,
    /// The second of the last sweep.
    swept_second: u64,
    /// The item with which the next sweep begins.
    sweep_from: ItemRef,
}

impl RecentSales {
    /// Notes that an entry has raised an item's sold units.
    pub(crate) fn record(&mut self, item: ItemRef, tenant: &str, units: u64, now: UnixMs) {
        let point = SalesPoint { second: now.0 / 1000, units };
        if point.second != self.swept_second {
            self.sweep(point.second);
        }
        match self.items.get_mut(&item) {
            Some(series) => series.add(point),
            None => self.items.insert(item, SalesSeries(vec![point])),
        }
        if let Some(series) = self.tenants.get_mut(tenant) {
            series.add(point);
        } else {
            self.tenants.insert(tenant.into(), SalesSeries(vec![point]));
        }
    }

    pub(crate) fn forget_tenant(&mut self, tenant: &str) {
        self.tenants.remove(tenant);
    }

    pub(crate) fn of_item(&self, item: ItemRef) -> &[SalesPoint] {
        self.items.get(&item).map_or(&[], |series| &series.0)
    }

    /// Frees some of the series that have had no sale for an hour.
    #[cold]
    fn sweep(&mut self, second: u64) {
        let from = self.sweep_from;
        if self.swept_second / 60 != second / 60 {
            self.tenants.retain(|_, series| !series.is_outdated(second));
        }
        let next = self.items.iter_from(from).nth(SWEPT_MAX).map(|(key, _)| key);
        self.swept_second = second;
        self.sweep_from = next.unwrap_or_default();
        let items = self.items.iter_from(from).take(SWEPT_MAX);
        let outdated = items.filter(|(_, series)| series.is_outdated(second));
        let outdated: Vec<ItemRef> = outdated.map(|(key, _)| key).collect();
        for key in outdated {
            self.items.remove(&key);
        }
    }
}

impl Ledger {
    /// Returns the recent sales of a tenant, or of one of its items, on this shard. Some points may
    /// be older than an hour.
    pub fn recent_sales(&self, tenant: &str, item: Option<&str>) -> &[SalesPoint] {
        let sales = &self.context.totals.sales;
        match item {
            Some(item) => {
                self.named(NameRef { tenant, item }).map_or(&[], |(key, _)| sales.of_item(key))
            }
            None => sales.tenants.get(tenant).map_or(&[], |series| &series.0),
        }
    }

    /// Returns the time after which [`Ledger::recent_sales`] has every sale.
    pub fn sales_complete_from(&self) -> UnixMs {
        self.context.totals.sales.complete_from
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ItemNumber, ShardId};

    fn item(number: u64) -> ItemRef {
        ItemRef { home: ShardId(0), item: ItemNumber(number) }
    }

    #[test]
    fn steady_sale_keeps_exact_rates_in_bounded_memory() {
        let mut sales = RecentSales::default();
        for second in 0..3 * 3600 {
            let now = UnixMs(second * 1000);
            sales.record(item(1), "t", 1, now);
            sales.record(item(1), "t", 2, UnixMs(now.0 + 999));
            let last_minute = 3 * (second + 1).min(60);
            let last_hour = 3 * (second + 1).min(59 * 60 + second % 60 + 1);
            let points = sales.of_item(item(1));
            assert_eq!(SalesRate::of(points, now), SalesRate { last_minute, last_hour });
            let fine = points.iter().filter(|point| point.second + SECONDS_KEPT > second);
            assert_eq!(fine.count() as u64, (second + 1).min(SECONDS_KEPT));
        }
        assert!(sales.tenants["t"].0.capacity() < 400);
    }

    #[test]
    fn series_without_a_sale_for_an_hour_are_freed() {
        let mut sales = RecentSales::default();
        (0..3000).for_each(|number| sales.record(item(number), "old", 1, UnixMs(0)));
        (3590..3600).for_each(|second| sales.record(item(7), "new", 1, UnixMs(second * 1000)));
        assert_eq!((sales.items.len(), sales.tenants.len()), (3000, 2));
        (3600..3604).for_each(|second| sales.record(item(7), "new", 1, UnixMs(second * 1000)));
        assert_eq!((sales.items.len(), sales.tenants.len()), (1, 1));
    }
}
