//! Starts a deletion by pausing the item. See `holds/item/deletion.rs`.

use super::prelude::*;

/// Identifies the item for each step of a deletion (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    /// The item.
    pub name: ItemName,
    /// The number.
    pub item: ItemNumber,
}

pub(crate) struct DeleteBegin;

impl Handler<Delete> for DeleteBegin {
    type Plan = ItemRef;

    fn destination(delete: &Delete) -> Destination<'_> {
        Destination::Home(delete.name.borrowed())
    }

    fn check(delete: &Delete, ledger: &Ledger) -> Checked<ItemRef> {
        let (key, _, home) = ledger.item_of_number(&delete.name, delete.item)?;
        if home.deleting.is_some() {
            return ledger.item_unchanged(key);
        }
        ledger.check_idle(home)?;
        Ok(key)
    }

    fn apply(_: &Delete, key: ItemRef, ledger: &mut Ledger) -> Answer {
        if let Some(item) = ledger.touch_item(key) {
            let mode = std::mem::replace(&mut item.record.mode, Mode::Paused);
            item.revise_copies();
            if let Some(home) = &mut item.record.home {
                home.deleting = Some(mode);
            }
        }
        ledger.answer_item(key, false, false)
    }
}
