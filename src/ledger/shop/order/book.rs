//! The order book, and the ways in which it differs from an item.

use crate::holds::bucket::Bucket;
use crate::{HoldView, ItemName, Ledger, NameRef};

/// Names the order book.
#[derive(Debug)]
pub struct OrderBook;

impl OrderBook {
    /// No route accepts a leading space, so no user's item has this name. Stored data has it.
    const NAME: &str = " orders";

    /// Returns the name of a tenant's book.
    pub fn of(tenant: &str) -> NameRef<'_> {
        NameRef { tenant, item: OrderBook::NAME }
    }

    /// Returns whether an item's name is that of a book.
    #[inline]
    pub(crate) fn is_named(item: &str) -> bool {
        item == OrderBook::NAME
    }
}

impl<'a> NameRef<'a> {
    /// Returns the name under which users know the item's stock. A book has none.
    #[inline]
    pub fn stock_item(self) -> Option<&'a str> {
        if OrderBook::is_named(self.item) { None } else { Some(self.item) }
    }
}

impl ItemName {
    /// See [`NameRef::stock_item`].
    #[inline]
    pub fn stock_item(&self) -> Option<&str> {
        self.borrowed().stock_item()
    }
}

impl HoldView {
    /// Returns whether the hold is the head of an order.
    pub fn is_order(&self) -> bool {
        OrderBook::is_named(&self.name.item)
    }

    /// Returns false if only the hold's lines have stock, so that every call must reach them.
    pub fn has_own_units(&self) -> bool {
        !self.is_order()
    }
}

impl Bucket {
    /// Tells a new or loaded bucket the name of its item.
    pub(crate) fn belongs_to(&mut self, item: &ItemName) {
        self.is_book = OrderBook::is_named(&item.item);
    }

    /// Returns whether the bucket's units count in figures, movements and pick lists.
    #[inline]
    pub(crate) fn has_stock(&self) -> bool {
        !self.is_book
    }

    /// Returns whether each key is kept as long as a sale, and ends only by a verdict.
    pub(crate) fn keeps_every_key(&self) -> bool {
        self.is_book
    }
}

impl Ledger {
    /// Returns whether this shard has a tenant's book.
    pub fn has_book(&self, tenant: &str) -> bool {
        self.named(OrderBook::of(tenant)).is_some()
    }
}
