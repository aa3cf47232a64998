//! Orders: carts on the *order book*, a hidden item that each tenant gets with its first order.
//!
//! A key belongs to an item. The book keeps an order's key in one place, whatever its lines become.
//! It has the largest total, and each order takes one unit, so an order's record, id, receipts and
//! events are those of a cart.
//!
//! | file | job | needs the tenant's items on one shard |
//! |---|---|---|
//! | `references.rs` | the search by `reference` | no |
//! | `payment.rs` | the deadline of a payment | no |
//! | `renewal.rs` | the repeat of an expired order | no |
//! | `rows.rs` | the records that are forgotten together | for the lines |
//! | `handover.rs` | edits and exchanges | yes |
//! | `late.rs` | the confirm of an expired order | yes |
//! | `locations.rs` | a line's choice among items | yes |

pub(super) mod handover;
mod late;
mod locations;
pub(super) mod payment;
pub(super) mod references;
pub(super) mod renewal;
mod rows;

use super::cart::{CartRole, LINES_MAX};
use super::hold::transitions::HoldRef;
use super::item::StoredItem;
use super::record::HoldRecord;
use super::validate::{Checked, require};
use super::{HoldView, Ledger, NameRef, PlaceRef};

pub(crate) use self::locations::LOCATIONS_MAX;
pub(crate) use self::payment::PAYMENT_MS_MAX;
pub(crate) use self::references::{FoundOrders, OrderPosition};
pub(crate) use self::rows::ArchiveCursor;

/// The most lines of one order, parts included. A line's key has two digits.
pub(crate) const ORDER_LINES_MAX: usize = 100;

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

impl HoldView {
    pub(crate) fn is_order(&self) -> bool {
        OrderBook::is_named(&self.name.item)
    }
}

impl PlaceRef<'_> {
    #[inline]
    pub(crate) fn is_order(&self) -> bool {
        OrderBook::is_named(self.name.item)
    }

    /// Returns the most lines that this cart can have, parts included.
    pub(crate) fn lines_max(&self) -> usize {
        if self.is_order() { ORDER_LINES_MAX } else { LINES_MAX }
    }

    /// Names the ability for which an order with these lines must be placed by one command.
    pub(crate) fn sole_command_for(&self, lines: usize, has_from: bool) -> Option<&'static str> {
        let abilities = [
            (self.options.replaces.is_some(), "`replaces`"),
            (self.options.returns.is_some(), "`returns`"),
            (has_from, "`from`"),
            (lines > LINES_MAX, "more than 32 lines"),
        ];
        abilities.into_iter().find(|it| it.0 && self.is_order()).map(|it| it.1)
    }

    /// Refuses a placement on the book that is no order.
    pub(super) fn check_order(&self) -> Checked<()> {
        let is_cart = match self.options.cart.as_deref() {
            Some(CartRole::Whole { .. }) => true,
            Some(CartRole::Probe { .. } | CartRole::Cart(_)) => {
                self.options.predecessor().is_none()
            }
            Some(CartRole::Line { .. }) | None => false,
        };
        require(is_cart && self.quantity == 1, "lines", "is required in an order")
    }
}

/// The hash by which an order's retries are compared. A shop may send the lines in any sequence, so
/// only the lowest bits depend on that.
#[derive(Debug, Clone, Copy)]
pub(super) struct OrderHash(pub(super) u64);

impl OrderHash {
    const SEQUENCE: u64 = 0xffff;

    /// Combines the hashes of the requested lines.
    pub(super) fn of(lines: impl Iterator<Item = u64>) -> OrderHash {
        let (set, sequence) = lines.fold((0_u64, 0), |(set, sequence), line| {
            let next = xxhash_rust::xxh3::xxh3_64_with_seed(&line.to_le_bytes(), sequence);
            (set.wrapping_add(line), next)
        });
        OrderHash(set & !OrderHash::SEQUENCE | sequence & OrderHash::SEQUENCE)
    }

    pub(super) fn has_lines_of(self, other: OrderHash) -> bool {
        self.0 ^ other.0 <= OrderHash::SEQUENCE
    }
}

impl Ledger {
    /// Returns whether this shard has all lines of an order, and would have them for any buyer.
    fn keeps_order_whole(&self, order: &HoldRecord<'_>) -> bool {
        let is_here =
            |it: &StoredItem| it.record.layout.iter().all(|it| it.shard == self.context.shard);
        self.keeps_tenants_whole()
            && order.parts.get().is_none_or(|cart| self.has_all_lines(&cart))
            && self.items_of_local_lines(order).all(is_here)
    }

    /// Returns whether a sold order has shipped: as a whole or, on one shard, line by line.
    pub(super) fn has_order_shipped(&self, order: &HoldRef<'_>) -> bool {
        let lines = if self.keeps_order_whole(&order.record) {
            self.full_view(order).lines()
        } else {
            Vec::new()
        };
        let lines = || lines.iter().filter_map(|line| self.line_hold(line)).map(|it| it.record);
        order.record.shipped() > 0
            || (lines().all(|it| it.unshipped() == 0 && it.open() == 0)
                && lines().any(|it| it.with_buyer() > 0))
    }

    /// Returns whether this shard has a tenant's book.
    pub(crate) fn has_book(&self, tenant: &str) -> bool {
        self.named(OrderBook::of(tenant)).is_some()
    }
}
