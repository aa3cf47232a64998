//! Deletes an item only if it has not changed. See `holds/item/deletion.rs`.

use super::prelude::*;

/// Removes an item of one bucket at once, and begins the deletion of any other (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteAtRevision {
    pub name: ItemName,
    pub revision: u64,
}

pub(crate) enum DeletePlan {
    Retire(Retire),
    Begin(Delete),
}

impl Handler for DeleteAtRevision {
    type Plan = (ItemRef, DeletePlan);

    fn destination(delete: &Self) -> Destination<'_> {
        Destination::Home(delete.name.borrowed())
    }

    fn check(delete: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (key, item) = ledger.item_at_home(&delete.name)?;
        check_revision(delete.revision, item.record.revision)?;
        ledger.check_no_open_holds(key)?;
        let name = delete.name.clone();
        if item.record.layout.len() == 1 {
            let retire = Retire { name };
            return Ok((Retire::check(&retire, ledger)?, DeletePlan::Retire(retire)));
        }
        let begin = Delete { name, item: key.item };
        Ok((DeleteBegin::check(&begin, ledger)?, DeletePlan::Begin(begin)))
    }

    fn apply(_: &Self, (key, plan): Self::Plan, ledger: &mut Ledger) -> Answer {
        match plan {
            DeletePlan::Retire(retire) => Retire::apply(&retire, key, ledger),
            DeletePlan::Begin(begin) => DeleteBegin::apply(&begin, key, ledger),
        }
    }
}
