//! Deletes an item unless that would erase a sale whose buyer has not got the units yet. See
//! `holds/item/deletion.rs`.

use super::delete_at_revision::DeletePlan;
use super::prelude::*;

/// As [`DeleteAtRevision`], and spares unshipped sales (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteUnsold {
    pub name: ItemName,
    /// The expected revision, from `If-Match`.
    pub if_revision: Option<u64>,
}

impl DeleteUnsold {
    /// The first schema version with this command.
    pub const SINCE: SchemaVersion = SchemaVersion(12);
}

impl Handler for DeleteUnsold {
    type Plan = (DeleteAtRevision, ItemRef, DeletePlan);

    fn destination(delete: &Self) -> Destination<'_> {
        Destination::Home(delete.name.borrowed())
    }

    fn check(delete: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (_, item) = ledger.item_at_home(&delete.name)?;
        let revision = delete.if_revision.unwrap_or(item.record.revision);
        let plain = DeleteAtRevision { name: delete.name.clone(), revision };
        let (key, plan) = DeleteAtRevision::check(&plain, ledger)?;
        if ledger.unshipped_here(key) > 0 {
            return refuse(Refusal::Undecided(Choice::EraseSales));
        }
        Ok((plain, key, plan))
    }

    fn apply(_: &Self, (plain, key, plan): Self::Plan, ledger: &mut Ledger) -> Answer {
        if matches!(plan, DeletePlan::Begin(_)) {
            ledger.change_settings(key, |settings| settings.spares_sales = true);
        }
        DeleteAtRevision::apply(&plain, (key, plan), ledger)
    }
}
