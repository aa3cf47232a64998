//! Completes a deletion once every copy is paused and has no open hold.

use super::prelude::*;

pub(crate) struct DeleteCommit;

impl Handler<Delete> for DeleteCommit {
    type Plan = ItemRef;

    fn destination(delete: &Delete) -> Destination<'_> {
        Destination::Home(delete.name.borrowed())
    }

    fn check(delete: &Delete, ledger: &Ledger) -> Checked<Self::Plan> {
        let (key, _) = ledger.deletion(delete)?;
        let (_, _, home) = ledger.item_of_number(&delete.name, delete.item)?;
        let behind = home.copies.iter().filter(|copy| copy.revision != home.config);
        let shards: Vec<_> = behind.map(|copy| copy.shard).collect();
        if !shards.is_empty() {
            return refuse(Refusal::NotAnswered { shards });
        }
        let held = ledger.held_known(key);
        if held > 0 {
            return refuse(Refusal::OpenHolds { held });
        }
        Ok(key)
    }

    fn apply(_: &Delete, key: Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.retire_item(key, UnixMs(0));
        Answer::Retired { item: key.item }
    }
}
