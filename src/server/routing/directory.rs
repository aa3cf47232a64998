//! Caches the layouts of spread items.
//!
//! An item with one bucket needs no entry: its name determines its home shard. A stale entry is
//! safe, because the wrong shard answers `not-owner` and the router then fetches the layout again.
//!
//! The layout of a living item is never evicted, so the cache grows with the spread items.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use holdfast_ledger::{
    BucketId, BucketPlacement, BucketRef, ItemRef, ItemView, NameRef, RegionOrdinal, ScopeRef,
    ShardId,
};
use parking_lot::RwLock;

/// Beyond this number of cached layouts, those of deleted items are evicted.
const LAYOUTS_MAX: usize = 65_536;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SpreadLayout {
    view: ItemView,
}

impl SpreadLayout {
    pub(crate) fn item(&self) -> ItemRef {
        self.view.item_ref()
    }

    /// Returns the item as it was read.
    pub(crate) fn view(&self) -> &ItemView {
        &self.view
    }

    /// Returns the bucket that owns a buyer or key, or `None` for an unknown region.
    pub(crate) fn owner(&self, scope: ScopeRef<'_>) -> Option<BucketPlacement> {
        self.view.owner(scope.region, scope.buyer, scope.key)
    }

    pub(crate) fn place_of(&self, bucket: BucketId) -> Option<BucketPlacement> {
        self.view.place_of(bucket)
    }

    pub(crate) fn region_of(&self, bucket: BucketId) -> Option<RegionOrdinal> {
        self.place_of(bucket).map(|place| place.region)
    }

    pub(crate) fn buckets(&self) -> &[BucketPlacement] {
        &self.view.buckets
    }

    pub(crate) fn bucket(&self, bucket: BucketId) -> BucketRef {
        self.view.bucket_ref(bucket)
    }

    /// Returns the distinct shards of the item's buckets, home shard first.
    pub(crate) fn shards(&self) -> Vec<ShardId> {
        let mut shards = vec![self.view.home_shard()];
        for place in &self.view.buckets {
            if !shards.contains(&place.shard) {
                shards.push(place.shard);
            }
        }
        shards
    }
}

#[derive(Debug, Default)]
struct Layouts {
    /// By tenant, then by item.
    by_name: HashMap<String, HashMap<String, ItemRef>>,
    by_number: BTreeMap<ItemRef, Arc<SpreadLayout>>,
}

impl Layouts {
    fn named(&self, name: NameRef<'_>) -> Option<ItemRef> {
        self.by_name.get(name.tenant)?.get(name.item).copied()
    }

    fn remove_name(&mut self, name: NameRef<'_>) {
        let Some(tenant) = self.by_name.get_mut(name.tenant) else { return };
        tenant.remove(name.item);
        if tenant.is_empty() {
            self.by_name.remove(name.tenant);
        }
    }
}

/// One node's cache of layouts. Shared by all threads.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    known: RwLock<Layouts>,
    count: AtomicUsize,
    has_collapsed: AtomicBool,
}

impl Directory {
    /// Returns whether the cache is empty, without taking the lock.
    pub(crate) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    /// Returns whether the cache has ever had a collapsed item.
    pub(crate) fn has_collapsed(&self) -> bool {
        self.has_collapsed.load(Ordering::Relaxed)
    }

    /// Returns the layout of an item, if it is spread and known here.
    pub(crate) fn named(&self, name: NameRef<'_>) -> Option<Arc<SpreadLayout>> {
        if self.is_empty() {
            return None;
        }
        let known = self.known.read();
        known.named(name).and_then(|item| known.by_number.get(&item)).cloned()
    }

    /// Returns the layout of the item with this number, if it is spread and known here.
    pub(crate) fn numbered(&self, item: ItemRef) -> Option<Arc<SpreadLayout>> {
        if self.is_empty() {
            return None;
        }
        self.known.read().by_number.get(&item).cloned()
    }

    /// Caches an item's layout unless the cached one is at least as new.
    pub(crate) fn learn(&self, view: &ItemView) {
        let name = view.name.borrowed();
        if view.buckets.len() <= 1 {
            return self.forget(name, view.number.0);
        }
        let item = view.item_ref();
        let is_newer = |known: &Layouts| {
            known.by_number.get(&item).is_none_or(|old| old.view.revision < view.revision)
        };
        if !is_newer(&self.known.read()) {
            return;
        }
        self.has_collapsed.fetch_or(view.is_collapsed(), Ordering::Relaxed);
        let layout = SpreadLayout { view: view.clone() };
        let mut known = self.known.write();
        if !is_newer(&known) {
            return;
        }
        // A deleted item stays cached by number, because hold ids refer to it.
        known.by_number.insert(item, Arc::new(layout));
        if known.named(name).is_none_or(|old| old.item <= view.number) {
            let tenant = known.by_name.entry(view.name.tenant.clone()).or_default();
            tenant.insert(view.name.item.clone(), item);
        }
        self.count.store(known.by_number.len(), Ordering::Release);
    }

    /// Drops a name's mapping unless it refers to an item newer than `number`.
    fn forget(&self, name: NameRef<'_>, number: u64) {
        if self.is_empty() {
            return;
        }
        let mut known = self.known.write();
        if known.named(name).is_some_and(|item| item.item.0 <= number) {
            known.remove_name(name);
        }
    }

    /// Examines up to `steps` layouts, and evicts those of deleted items. Does nothing within
    /// [`LAYOUTS_MAX`]. Returns the item at which the next call continues.
    pub(crate) fn evict_deleted(
        &self,
        from: Option<ItemRef>,
        steps: usize,
        is_deleted: impl Fn(ItemRef) -> bool,
    ) -> Option<ItemRef> {
        if self.count.load(Ordering::Acquire) <= LAYOUTS_MAX {
            return from;
        }
        let range = (from.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded);
        let items: Vec<ItemRef> =
            self.known.read().by_number.range(range).map(|it| *it.0).take(steps + 1).collect();
        for item in items.iter().take(steps).filter(|item| is_deleted(**item)) {
            let mut known = self.known.write();
            let Some(layout) = known.by_number.remove(item) else { continue };
            let name = layout.view.name.borrowed();
            if known.named(name) == Some(*item) {
                known.remove_name(name);
            }
            self.count.store(known.by_number.len(), Ordering::Release);
        }
        items.get(steps).copied()
    }

    /// Drops the mapping of a name that its home shard does not know.
    pub(crate) fn forget_name(&self, name: NameRef<'_>) {
        self.forget(name, u64::MAX);
    }

    /// Returns the home shard of an item. Without its layout, assumes that it has never moved.
    pub(crate) fn home_of(&self, item: ItemRef) -> ShardId {
        self.numbered(item).map_or(item.home, |layout| layout.view.home_shard())
    }

    /// Returns the shard of a bucket, if known. Bucket 0 always lives on the home shard.
    pub(crate) fn shard_of_bucket(&self, bucket: BucketRef) -> Option<ShardId> {
        if bucket.bucket == BucketId(0) {
            return Some(self.home_of(item_of(bucket)));
        }
        Some(self.numbered(item_of(bucket))?.place_of(bucket.bucket)?.shard)
    }
}

pub(crate) fn item_of(bucket: BucketRef) -> ItemRef {
    ItemRef { home: bucket.home, item: bucket.item }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{ItemName, ItemNumber};

    use super::*;

    fn item(number: u64) -> ItemRef {
        ItemRef { home: ShardId(0), item: ItemNumber(number) }
    }

    fn view(name: u64, number: u64) -> ItemView {
        let region = RegionOrdinal(0);
        let place = |n| BucketPlacement { bucket: BucketId(n), shard: ShardId(n), region };
        ItemView {
            name: ItemName { tenant: "t".into(), item: name.to_string() },
            number: ItemNumber(number),
            buckets: vec![place(0), place(1)],
            ..ItemView::default()
        }
    }

    #[test]
    fn full_cache_evicts_only_the_layouts_of_deleted_items() {
        let (directory, full) = (Directory::default(), LAYOUTS_MAX as u64);
        let is_deleted = |it: ItemRef| [2, 3].contains(&it.item.0);
        (1..=full).for_each(|number| directory.learn(&view(number, number)));
        directory.evict_deleted(None, 10, is_deleted);
        assert!(directory.numbered(item(2)).is_some(), "hold ids still refer to it");

        // The first of these takes over the name of item 3.
        for (name, number) in [(3, full + 1), (full + 2, full + 2), (full + 3, full + 3)] {
            directory.learn(&view(name, number));
        }
        assert_eq!(directory.evict_deleted(None, 2, is_deleted), Some(item(3)));
        assert_eq!(directory.evict_deleted(Some(item(3)), LAYOUTS_MAX * 2, is_deleted), None);
        let gone = (1..=full + 3).filter(|number| directory.numbered(item(*number)).is_none());
        assert_eq!(gone.collect::<Vec<_>>(), [2, 3]);
        let named = |item| directory.known.read().named(NameRef { tenant: "t", item });
        assert_eq!(["1", "2", "3"].map(named), [Some(item(1)), None, Some(item(full + 1))]);
    }
}
