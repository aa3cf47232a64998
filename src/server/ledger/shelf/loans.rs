//! Lets a recovery record a paid sale that a tracked item has no stock for.
//!
//! The next count would put the units of an unrecorded sale on sale again, whatever the operator
//! has taken off. A recorded one stays promised, and `short` shows it.

use super::{ShelfChange, signed};
use crate::server::ledger::{Ledger, NameRef};

/// Stock that an item does not have. It holds the shelf as it was before.
#[derive(Debug)]
pub(crate) struct ShelfLoan(ShelfChange);

impl Ledger {
    /// Puts `units` of a tracked item on sale, unless the end of its holds could free that many.
    pub(crate) fn lend_stock(&mut self, name: NameRef<'_>, units: u64) -> Option<ShelfLoan> {
        let (item, _) = self.named(name)?;
        let bucket = self.tracked(item).filter(|bucket| bucket.unsold() < units)?;
        let before =
            ShelfChange { item, wanted: bucket.wanted(), allowance: bucket.shelf_allowance() };
        let promised = bucket.stock.held.saturating_add(bucket.stock.sold);
        self.set_shelf(ShelfChange { wanted: signed(promised.saturating_add(units)), ..before });
        self.finish_entry();
        Some(ShelfLoan(before))
    }

    /// Gives the item its former shelf again. The sales made meanwhile stay.
    pub(crate) fn end_loan(&mut self, ShelfLoan(before): ShelfLoan) {
        self.set_shelf(before);
        self.finish_entry();
    }
}
