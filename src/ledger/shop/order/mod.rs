//! Orders: carts on the *order book*, a hidden item that each tenant gets with its first order.
//!
//! An idempotency key belongs to an item. The book gives an order's key one place, whatever its
//! lines become. The book has the largest possible total, and each order holds one unit of it, so
//! an order's record, id, receipts and events have the form of a cart's. That unit is not stock:
//! only the lines hold stock.
//!
//! The files of this folder use these words:
//!
//! | word | meaning |
//! |---|---|
//! | head | the order's own record, in the book |
//! | line | a hold of the order on an item with stock. It is a record of that item |
//! | part of a bundle | a line that the ledger adds for an item which a bundle includes |
//! | record part | an optional stored field of a record, in `record.parts` |
//! | local, distant | on the shard of the head, or on another shard |
//! | gathering | placed in steps, and still without some of its lines (`shop/cart/mod.rs`) |
//! | settle | pass the sale, end or return of a hold on to its local lines |
//! | verdict | the final outcome of a key: it has bought, or it can never buy |
//! | substitute | a sale recorded for a hold that had ended (`holds/hold/substitutes.rs`) |
//! | gate | the leader's check of a command before it enters the log |
//!
//! | file | job | needs the tenant's items on one shard |
//! |---|---|---|
//! | `book.rs` | the ways in which a book differs from an item | no |
//! | `typed.rs` | an order and its lines, as the rules see them | for the lines |
//! | `placement.rs` | the placement of an order, and its retry | no |
//! | `references.rs` | the search by `reference` | no |
//! | `listing.rs` | the list of all orders, newest first | no |
//! | `payment.rs` | the deadline of a payment | no |
//! | `renewal.rs` | the repeat of an expired order | no |
//! | `rows.rs` | the records that are forgotten together | for the lines |
//! | `handover.rs` | edits and exchanges | yes |
//! | `late.rs` | the confirm of an expired order | yes |
//! | `locations.rs` | a line's choice among items | yes |
//! | `change.rs`, `change_returns.rs` | the change of a paid order | yes |
//! | `lost_change.rs` | the repeat of a change after a restore | yes |
//! | `shipping.rs`, `returns.rs` | the shipment and the return of an order | for one command |
//! | `carried.rs`, `distant.rs` | the lines on other shards, after the sale | no |
//! | `unshipped.rs` | the list of the orders to ship | yes |
//! | `erased.rs` | the unshipped lines of deleted items | yes |
//! | `billing.rs` | the units that the buyer pays for | no |

pub(crate) mod billing;
mod book;
mod carried;
pub(crate) mod change;
mod change_returns;
pub(crate) mod distant;
pub(crate) mod erased;
pub(crate) mod handover;
mod late;
pub(crate) mod listing;
mod locations;
mod lost_change;
pub(crate) mod payment;
pub(crate) mod placement;
pub(crate) mod references;
pub(crate) mod renewal;
mod returns;
mod rows;
mod shipping;
pub(crate) mod typed;
pub(crate) mod unshipped;

pub use self::book::OrderBook;
pub use self::carried::Carried;
pub use self::listing::OrderScan;
pub use self::locations::LOCATIONS_MAX;
pub use self::lost_change::ChangeObstacle;
pub use self::payment::PAYMENT_MS_MAX;
pub use self::references::{FoundOrders, OrderPosition};
pub use self::rows::ArchiveCursor;
pub use crate::shop::shelf::cover::ShelfCover;

/// The most lines of one order, parts included. A line's key has two digits.
pub const ORDER_LINES_MAX: usize = 100;
