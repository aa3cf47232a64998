//! Cancels an item (`shop/cancellation.rs`). `Configure` brings the setting to its copies.

use super::prelude::*;

/// Closes an item for good, and has its unpaid holds and orders released.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelItem {
    pub name: ItemName,
}

impl Handler for CancelItem {
    type Plan = ItemRef;

    fn destination(cancel: &Self) -> Destination<'_> {
        Destination::Home(cancel.name.borrowed())
    }

    fn scope(cancel: &Self) -> Scope<'_> {
        Scope::Item(cancel.name.borrowed())
    }

    fn check(cancel: &Self, ledger: &Ledger) -> Checked<ItemRef> {
        let (key, item) = ledger.item_at_home(&cancel.name)?;
        require(cancel.name.stock_item().is_some(), "item", "must not be the order book")?;
        if item.is_cancelled() {
            return ledger.item_unchanged(key);
        }
        if item.record.home.as_ref().is_some_and(|home| home.deleting.is_some()) {
            return refuse(Refusal::UnderWay { operation: Operation::Deletion });
        }
        Ok(key)
    }

    fn apply(_: &Self, key: ItemRef, ledger: &mut Ledger) -> Answer {
        if let Some(item) = ledger.touch_item(key) {
            item.record.mode = Mode::Closed;
        }
        ledger.revise_settings(key, |settings| {
            settings.cancelled = true;
            settings.closed_in_pause = true;
        });
        ledger.answer_item(key, false, false)
    }
}
