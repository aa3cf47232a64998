//! Tells the pause that a recovery has put on an item from an operator's own pause.
//!
//! The recovery's pause lasts until the item is resumed or closed. Before schema version 8, every
//! pause of an item that the backup had counts as the recovery's.

use std::collections::BTreeSet;
use std::ops::Bound;

use xxhash_rust::xxh3::xxh3_64;

use super::StoredItem;
use crate::{ItemName, ItemRef, Ledger, Mode, NameRef, Rule, UnixMs};

/// The items at home that [`StoredItem::has_first_pause`], by tenant hash and age. Derived.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PausedItems(BTreeSet<(u64, UnixMs, ItemRef)>);

impl PausedItems {
    pub(crate) fn note(&mut self, key: ItemRef, item @ StoredItem { record, .. }: &StoredItem) {
        let entry = (xxh3_64(record.name.tenant.as_bytes()), record.created_at, key);
        if item.has_first_pause() && record.home.is_some() && !record.retired {
            self.0.insert(entry);
        } else {
            self.0.remove(&entry);
        }
    }
}

impl StoredItem {
    /// Returns whether the item is paused, and was not resumed since the last recovery.
    pub(crate) fn has_first_pause(&self) -> bool {
        self.record.mode == Mode::Paused && !self.record.is_reopened
    }
}

#[doc(hidden)]
impl Ledger {
    /// Notes which items a recovery has just paused. The pause of an earlier recovery lasts too.
    pub fn note_recovery_pause(&mut self, has_paused: &dyn Fn(&ItemName) -> bool) {
        let is_operators = |StoredItem { record, .. }: &StoredItem| {
            let was_paused = record.mode == Mode::Paused && !has_paused(&record.name);
            let is_new = Some(record.created_at) > self.recovered_at() && record.home.is_some();
            was_paused
                && (record.is_reopened || (is_new && self.follows(Rule::ReopeningIsRemembered)))
        };
        let wrong = self.items.iter().filter(|(_, it)| it.record.is_reopened != is_operators(it));
        for key in Vec::from_iter(wrong.map(|(key, _)| key)) {
            if let Some(item) = self.touch_item(key) {
                item.record.is_reopened ^= true;
            }
        }
        self.finish_entry();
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
        (!item.has_first_pause() && !is_empty).then_some(false)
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
        let hash = xxh3_64(tenant.as_bytes());
        let paused = self.context.paused_items.0.range((hash, UnixMs(0), ItemRef::default())..);
        let old = paused.take_while(|it| it.0 == hash && Some(it.1) <= self.recovered_at());
        old.filter_map(|it| self.live_item(it.2)).any(|it| it.record.name.tenant == tenant)
    }
}
