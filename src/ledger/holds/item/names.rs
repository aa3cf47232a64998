//! The names of a shard's items: hashed for commands, and in order for listings.

use std::collections::BTreeMap;
use std::ops::Bound;

use siphasher::sip::SipHasher13;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::compact::SmallMap;
use crate::holds::slot::table::{ProbeTable, TableEntry};
use crate::{ItemName, ItemNumber, ItemRef, NameRef, OrderBook, Settings, ShardId};

/// Invariant: `tenants` and `hashed` list the same items.
#[derive(Debug)]
pub(crate) struct ItemNames {
    tenants: BTreeMap<Box<str>, SmallMap<Box<str>, ItemRef>>,
    hashed: ProbeTable<HashedName>,
    /// Derived from the cluster's secret, so callers cannot force collisions.
    seed: u64,
    order_books: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HashedName {
    /// Never zero.
    hash: u32,
    home: ShardId,
    item: ItemNumber,
}

impl TableEntry for HashedName {
    const EMPTY: HashedName = HashedName { hash: 0, home: ShardId(0), item: ItemNumber(0) };

    fn is_vacant(&self) -> bool {
        self.hash == 0
    }

    fn hash(&self) -> u32 {
        self.hash
    }
}

impl ItemNames {
    pub(crate) fn new(settings: &Settings) -> ItemNames {
        let seed = SipHasher13::new_with_key(&settings.tag_key).hash(b"names\0");
        ItemNames { tenants: BTreeMap::new(), hashed: ProbeTable::default(), seed, order_books: 0 }
    }

    /// Returns the number of items other than order books.
    pub(crate) fn len(&self) -> usize {
        self.hashed.len().saturating_sub(self.order_books)
    }

    pub(crate) fn order_books(&self) -> usize {
        self.order_books
    }

    /// Looks a name up in the ordered index. `Ledger::named` is faster.
    pub(crate) fn get(&self, name: &ItemName) -> Option<&ItemRef> {
        self.tenants.get(name.tenant.as_str())?.get(name.item.as_str())
    }

    #[inline]
    pub(crate) fn hash(&self, name: NameRef<'_>) -> u32 {
        let tenant = xxh3_64_with_seed(name.tenant.as_bytes(), self.seed);
        (xxh3_64_with_seed(name.item.as_bytes(), tenant) as u32).max(1)
    }

    #[inline]
    pub(crate) fn prefetch(&self, hash: u32) -> bool {
        self.hashed.prefetch(hash)
    }

    /// Iterates over the items whose names have this hash.
    #[inline]
    pub(crate) fn candidates(&self, hash: u32) -> impl Iterator<Item = ItemRef> {
        let found = self.hashed.candidates(hash).filter(move |entry| entry.hash == hash);
        found.map(|entry| ItemRef { home: entry.home, item: entry.item })
    }

    /// Gives a name to an item, and takes it from any other.
    pub(crate) fn insert(&mut self, name: &ItemName, key: ItemRef) {
        let items = self.tenants.entry(name.tenant.as_str().into()).or_default();
        if let Some(previous) = items.insert(name.item.as_str().into(), key) {
            self.remove_hashed(name, previous);
        }
        self.hashed.insert(self.entry(name, key));
        self.order_books = self.order_books.saturating_add(OrderBook::is_named(&name.item).into());
    }

    pub(crate) fn remove(&mut self, name: &ItemName) {
        let Some(items) = self.tenants.get_mut(name.tenant.as_str()) else { return };
        let Some(key) = items.remove(name.item.as_str()) else { return };
        if items.is_empty() {
            self.tenants.remove(name.tenant.as_str());
        }
        self.remove_hashed(name, key);
    }

    /// Iterates over a tenant's items from a name on.
    pub(crate) fn of_tenant<'a>(
        &'a self,
        tenant: &str,
        from: Bound<&str>,
    ) -> impl Iterator<Item = (&'a str, ItemRef)> + use<'a> {
        self.with_book(tenant, from).filter(|(name, _)| !OrderBook::is_named(name))
    }

    /// As [`ItemNames::of_tenant`], and includes the order book.
    pub(crate) fn with_book<'a>(
        &'a self,
        tenant: &str,
        from: Bound<&str>,
    ) -> impl Iterator<Item = (&'a str, ItemRef)> + use<'a> {
        let names = (from.map(Box::<str>::from), Bound::Unbounded);
        let items = self.tenants.get(tenant).map(|items| items.range(names));
        items.into_iter().flatten().map(|(name, key)| (&**name, *key))
    }

    /// Iterates over the tenants that have items, in order.
    pub(crate) fn tenants(&self) -> impl Iterator<Item = &str> {
        let used = self
            .tenants
            .iter()
            .filter(|(_, items)| items.keys().any(|name| !OrderBook::is_named(name)));
        used.map(|(tenant, _)| &**tenant)
    }

    pub(crate) fn has_tenant(&self, tenant: &str) -> bool {
        self.tenants.contains_key(tenant)
    }

    /// As [`ItemNames::tenants`], and includes those that have only a book.
    pub(crate) fn all_tenants(&self) -> impl Iterator<Item = &str> {
        self.tenants.keys().map(|tenant| &**tenant)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &ItemRef> {
        self.tenants.values().flat_map(SmallMap::values)
    }

    fn entry(&self, name: &ItemName, key: ItemRef) -> HashedName {
        HashedName { hash: self.hash(name.borrowed()), home: key.home, item: key.item }
    }

    fn remove_hashed(&mut self, name: &ItemName, key: ItemRef) {
        let entry = self.entry(name, key);
        if let Some(position) = self.hashed.find(entry.hash, |other| *other == entry) {
            self.hashed.remove(position);
            self.order_books =
                self.order_books.saturating_sub(OrderBook::is_named(&name.item).into());
        }
    }
}
