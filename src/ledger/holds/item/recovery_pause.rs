//! Tells the pause that a recovery has put on an item from an operator's own pause.
//!
//! The recovery's pause lasts until the item is resumed or closed. Before
//! [`Rule::ReopeningIsRemembered`], every pause of an item that the backup had counts as the
//! recovery's.

use std::collections::BTreeSet;
use std::ops::Bound;

use xxhash_rust::xxh3::xxh3_64;

use super::StoredItem;
use crate::{ItemName, ItemRef, Ledger, Mode, NameRef, Rule, UnixMs};

/// The items at home that [`StoredItem::has_first_pause`], by tenant hash and age. Derived.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PausedItems(BTreeSet<PausedItem>);

/// The order of the fields puts a tenant's items together, oldest first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PausedItem {
    tenant_hash: u64,
    created_at: UnixMs,
    key: ItemRef,
}

impl PausedItems {
    /// Adds or removes an item, according to its state.
    pub(crate) fn note(&mut self, key: ItemRef, item: &StoredItem) {
        let record = &item.record;
        let tenant_hash = xxh3_64(record.name.tenant.as_bytes());
        let entry = PausedItem { tenant_hash, created_at: record.created_at, key };
        if item.has_first_pause() && record.home.is_some() && !record.retired {
            self.0.insert(entry);
        } else {
            self.0.remove(&entry);
        }
    }

    /// Iterates over the items of all tenants that have this tenant's hash, oldest first.
    fn candidates(&self, tenant: &str) -> impl Iterator<Item = &PausedItem> {
        let tenant_hash = xxh3_64(tenant.as_bytes());
        let first = PausedItem { tenant_hash, created_at: UnixMs(0), key: ItemRef::default() };
        self.0.range(first..).take_while(move |paused| paused.tenant_hash == tenant_hash)
    }
}

impl StoredItem {
    /// Returns whether the item is paused, and was not resumed since the last recovery.
    pub(crate) fn has_first_pause(&self) -> bool {
        self.record.mode == Mode::Paused && !self.record.is_reopened
    }
}

impl Ledger {
    /// Notes which items a recovery has just paused. The pause of an earlier recovery lasts too.
    pub fn note_recovery_pause(&mut self, has_paused: &dyn Fn(&ItemName) -> bool) {
        let mut outdated = Vec::new();
        for (key, item) in self.items.iter() {
            if item.record.is_reopened != self.is_paused_by_operator(item, has_paused) {
                outdated.push(key);
            }
        }
        for key in outdated {
            if let Some(item) = self.touch_item(key) {
                item.record.is_reopened = !item.record.is_reopened;
            }
        }
        self.finish_entry();
    }

    /// Returns whether an item has a pause that neither this recovery nor an earlier one has set.
    fn is_paused_by_operator(
        &self,
        item: &StoredItem,
        has_paused: &dyn Fn(&ItemName) -> bool,
    ) -> bool {
        let record = &item.record;
        if record.mode != Mode::Paused || has_paused(&record.name) {
            return false;
        }
        if record.is_reopened {
            return true;
        }
        if !self.follows(Rule::ReopeningIsRemembered) {
            return false;
        }
        // No earlier recovery can have paused an item that was created after it.
        record.home.is_some() && Some(record.created_at) > self.recovered_at()
    }

    /// Returns whether the recovery's pause lasts on an item of this home shard. Returns `None` if
    /// the item may be lost: it is unknown, or was created since and is not ready to sell.
    pub fn item_awaits_reopening(&self, name: NameRef<'_>) -> Option<bool> {
        let (key, item) = self.named(name)?;
        if Some(item.record.created_at) <= self.recovered_at() {
            return Some(item.has_first_pause());
        }
        let is_empty =
            item.record.layout.len() == 1 && self.buckets_of(key).all(|it| it.stock.units() == 0);
        if item.has_first_pause() || is_empty {
            return None;
        }
        Some(false)
    }

    /// Returns whether an item has a pause that a recovery may have set.
    pub(crate) fn is_paused_by_recovery(&self, item: &StoredItem) -> bool {
        self.is_recovered() && item.has_first_pause()
    }

    /// Returns whether the recovery's pause lasts on a tenant, and none of its items is on sale.
    pub fn is_tenant_still_shut(&self, tenant: &str) -> bool {
        let items = self.names.of_tenant(tenant, Bound::Unbounded);
        let mut items = items.filter_map(|(_, key)| self.live_item(key));
        self.keeps_tenants_whole()
            && self.tenant_awaits_reopening(tenant)
            && items.all(|item| item.record.mode != Mode::Open)
    }

    /// Returns whether the recovery's pause lasts on any of a tenant's items that are at home here.
    pub fn tenant_awaits_reopening(&self, tenant: &str) -> bool {
        self.context
            .paused_items
            .candidates(tenant)
            .take_while(|paused| Some(paused.created_at) <= self.recovered_at())
            .filter_map(|paused| self.live_item(paused.key))
            .any(|item| item.record.name.tenant == tenant)
    }
}
