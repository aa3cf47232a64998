//! Events: the changes that an entry makes to holds, stock figures and items.
//!
//! Events are output, not state: they are in no page and no digest, and every replica derives the
//! same ones. The ledger writes compact notes while it applies an entry. Ids, order and views are
//! computed only when the notes are read.
//!
//! The notes of an entry are length-prefixed parts:
//!
//! 1. Ledger time, then the times of all recoveries, which hold ids depend on.
//! 2. A summary of each bucket and item that the entry touched.
//! 3. The changes of holds, in the order in which the ledger made them.
//! 4. From schema version 7 on, the causes of the changes of stock (`causes.rs`).

mod causes;
mod cursor;
mod figures;
mod filter;
mod form;
mod latest;
mod movements;
mod reader;
pub(super) mod recorder;

pub use causes::MovementKind;
pub use cursor::{EventCursor, EventPosition};
pub use figures::StockFigures;
pub(crate) use filter::EventKind;
pub use filter::{ALL_TENANTS, ALL_TENANTS_SINCE, EventFilter, EventKinds};
pub use latest::LatestEvents;
pub use movements::{MovementFinder, StockMovement, entry_time};
pub use reader::{EntryEvents, EventData, HoldMovement, LedgerEvent};

/// The version of the notes. A node discards event files of any other version.
pub const NOTES_VERSION: u8 = 1;

/// The first byte of a note.
mod tag {
    /// Summary: a bucket's key, names and, if they changed, figures.
    pub(super) const BUCKET: u8 = 1;
    /// Summary: the view of an item that changed.
    pub(super) const ITEM: u8 = 2;
    /// Summary: the last view of an item that was deleted.
    pub(super) const DELETED: u8 = 3;
    /// Selects the bucket of the holds that follow.
    pub(super) const SELECT: u8 = 4;
    /// The kind, slot, sequence and record of a changed hold.
    pub(super) const HOLD: u8 = 5;
    /// The record that the following placements share.
    pub(super) const RUN: u8 = 6;
    /// The slot, sequence, quantity and buyer of a placement in a run.
    pub(super) const PLACED: u8 = 7;
    /// As `PLACED`, followed by the reference.
    pub(super) const PLACED_WITH_REFERENCE: u8 = 8;
    /// The facts of a hold with parts, after the offset at which its `HOLD` note ends. Without
    /// this note, they follow from the record.
    pub(super) const FACTS: u8 = 9;
    /// Added to `ITEM`, `DELETED` and `FACTS` if the value has no old form, and is tagged.
    pub(super) const TAGGED: u8 = 0x80;
}
