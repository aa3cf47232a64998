//! History: the sales that have left memory, and can come back.
//!
//! Where the ledger would forget a row (`shop/order/rows.rs`), `Archive` *files* it into a
//! *volume*. A call that may change a filed row first brings it back through the log, by `Recall`.
//!
//! | law | kept by |
//! |---|---|
//! | Apply reads no file. A volume's bytes follow from the log. | `filing.rs` |
//! | A sale is wholly in memory, or in exactly one unrecalled row. | `filing.rs`, `recall.rs` |
//! | A row is recalled at most once. The list decides that, never an index. | `list.rs` |
//! | No byte of a volume is used before its hash matches the list. | `volume.rs` |
//! | No command takes a filed id or key for an unknown one. | `uses.rs`, and the gate |
//!
//! `terms.rs` has the keys under which `storage/history/` indexes the rows, and `reads.rs` their
//! views. `known.rs` shows them to the comparison of paid sales, and `adjustment_keys.rs` answers
//! the repeat of a filed adjustment.

mod adjustment_keys;
mod filing;
mod gaps;
mod known;
mod list;
mod reads;
mod recall;
mod sales;
mod search;
mod terms;
mod uses;
mod volume;

pub(crate) use self::filing::VolumeDraft;
pub use self::known::FetchedRows;
pub(crate) use self::known::KnownRecords;
pub(crate) use self::known::MissListener;
pub(crate) use self::list::VolumeList;
pub use self::list::{HistoryFigures, HistoryPoint, RowStatus};
pub use self::search::FiledHolds;
pub use self::terms::{IndexRange, IndexTerms, KeyLevel, RecordPlace, Sought};
pub use self::uses::HistoryUse;
pub(crate) use self::volume::RowId;
pub use self::volume::{FiledHit, Volume, VolumeName};
use crate::Ledger;

/// The history of a new shop, in ms: ten years.
pub const SHOP_HISTORY_MS: u64 = 3_660 * 86_400_000;
/// The longest history, in ms: a hundred years.
pub const HISTORY_MS_MAX: u64 = 10 * SHOP_HISTORY_MS;

/// The reads of a ledger that concern its history.
#[derive(Debug, Clone, Copy)]
pub struct HistoryView<'a> {
    ledger: &'a Ledger,
}

impl Ledger {
    #[inline]
    pub fn history(&self) -> HistoryView<'_> {
        HistoryView { ledger: self }
    }
}
