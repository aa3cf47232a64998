//! Starts a deletion by pausing the item. See `item/deletion.rs`.

use super::prelude::*;

/// Identifies the item for each step of a deletion (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    /// The item.
    pub name: ItemName,
    /// The number.
    pub item: ItemNumber,
}

pub(crate) enum DeletePlan {
    /// A conditional deletion removes an item of one bucket at once.
    Retire(Retire),
    Pause,
}

pub(crate) struct DeleteBegin;

impl Handler<Delete> for DeleteBegin {
    type Plan = (ItemKey, DeletePlan);

    fn since(delete: &Delete) -> SchemaVersion {
        delete.if_revision().map_or(SchemaVersion::FIRST, |_| SchemaVersion::DELETE_AT_REVISION)
    }

    fn destination(delete: &Delete) -> Destination<'_> {
        Destination::Home(delete.name.borrowed())
    }

    fn check(delete: &Delete, ledger: &Ledger) -> Checked<Self::Plan> {
        let mut number = delete.item;
        if let Some(expected) = delete.if_revision() {
            let (key, item) = ledger.item_at_home(&delete.name)?;
            check_revision(expected, item.record.revision)?;
            ledger.check_no_open_holds(key)?;
            if item.record.layout.len() == 1 {
                let retire = Retire { name: delete.name.clone() };
                return Ok((Retire::check(&retire, ledger)?, DeletePlan::Retire(retire)));
            }
            number = key.1;
        }
        let (key, _, home) = ledger.item_of_number(&delete.name, number)?;
        if home.deleting.is_some() {
            return ledger.item_unchanged(key);
        }
        ledger.check_idle(home)?;
        Ok((key, DeletePlan::Pause))
    }

    fn apply(_: &Delete, (key, plan): Self::Plan, ledger: &mut Ledger) -> Answer {
        if let DeletePlan::Retire(retire) = plan {
            return Retire::apply(&retire, key, ledger);
        }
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
