//! The features that a shop builds on holds.
//!
//! | module | content |
//! |---|---|
//! | `cart/` | holds on several items that end together |
//! | `order/` | carts on the order book: search, edits, exchanges, late confirms |
//! | `seats/` | distinct items: sections, named and best units, the map |
//! | `shelf/` | shipments, counts, allowances, write-offs |
//! | `waiting/` | waiting lists |
//! | `draw/` | draws: buyers' numbers and the mark |
//! | `paid/` | the comparison of a shop's paid sales with all shards |
//! | `history/` | the sales that have left memory for files, and their recall |
//! | `link/` | stock that clusters in several regions trade |
//! | `sales.rs` | an item's sales by their time |
//! | `cancellation.rs` | the end of the unpaid orders of a cancelled item |
//! | `lack.rs` | the stock that a command lacks at a dry bucket |
//! | `record_indexes.rs` | the calls by which a bucket tells these features of a changed record |

pub mod cancellation;
pub mod cart;
pub mod draw;
pub mod history;
pub(crate) mod lack;
pub mod link;
pub mod order;
pub mod paid;
mod record_indexes;
pub mod sales;
pub mod seats;
pub(crate) mod shelf;
pub(crate) mod waiting;
