//! The ledger's share of the released paths, which the server's `compat` exports.
//!
//! These modules are frozen: they change only to correct a wrong result. No other module of this
//! crate imports them.

mod entry;
pub mod ledger;
mod packing;

pub use self::entry::EntryBuilder;
pub use self::packing::{PackedCommand, PackedPlace, PackedPlaces, Packer, packed};
