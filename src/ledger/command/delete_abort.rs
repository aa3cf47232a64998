//! Cancels a deletion and restores the item's previous mode.

use super::prelude::*;

pub(crate) struct DeleteAbort;

impl Handler<Delete> for DeleteAbort {
    type Plan = (ItemRef, Mode);

    fn destination(delete: &Delete) -> Destination<'_> {
        Destination::Home(delete.name.borrowed())
    }

    fn check(delete: &Delete, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.deletion(delete)
    }

    fn apply(_: &Delete, (key, mode): Self::Plan, ledger: &mut Ledger) -> Answer {
        if let Some(item) = ledger.touch_item(key) {
            item.record.mode = mode;
            item.revise_copies();
            if let Some(home) = &mut item.record.home {
                home.deleting = None;
            }
        }
        if ledger.items.get(&key).is_some_and(|item| item.settings().spares_sales) {
            ledger.change_settings(key, |settings| settings.spares_sales = false);
        }
        ledger.answer_item(key, false, false)
    }
}
