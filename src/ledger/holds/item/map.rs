//! An ordered map by item, with lookups in constant time.

use crate::compact::{SmallMap, SparseArray};
use crate::{ItemNumber, ItemRef, ShardId};

#[derive(Debug)]
pub(crate) struct ItemMap<T> {
    /// Each home shard numbers its items consecutively.
    homes: SmallMap<ShardId, SparseArray<T>>,
    len: usize,
}

impl<T> Default for ItemMap<T> {
    fn default() -> Self {
        ItemMap { homes: SmallMap::new(), len: 0 }
    }
}

impl<T> ItemMap<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn get(&self, key: &ItemRef) -> Option<&T> {
        self.homes.get(&key.home)?.get(key.item.0)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: &ItemRef) -> Option<&mut T> {
        self.homes.get_mut(&key.home)?.get_mut(key.item.0)
    }

    pub(crate) fn contains_key(&self, key: &ItemRef) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn insert(&mut self, key: ItemRef, value: T) {
        if self.homes.or_default(key.home).insert(key.item.0, value).is_none() {
            self.len = self.len.saturating_add(1);
        }
    }

    pub(crate) fn remove(&mut self, key: &ItemRef) -> Option<T> {
        let removed = self.homes.get_mut(&key.home)?.remove(key.item.0)?;
        self.len = self.len.saturating_sub(1);
        Some(removed)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ItemRef, &T)> {
        self.iter_from(ItemRef::default())
    }

    /// Iterates over the items from `from` on.
    pub(crate) fn iter_from(&self, from: ItemRef) -> impl Iterator<Item = (ItemRef, &T)> {
        self.homes.range(from.home..).flat_map(move |(home, items)| {
            let items = items.iter_from(if *home == from.home { from.item.0 } else { 0 });
            items.map(|(number, value)| (ItemRef { home: *home, item: ItemNumber(number) }, value))
        })
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.homes.values_mut().flat_map(SparseArray::values_mut)
    }
}
