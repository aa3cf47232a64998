//! Deletes an item of one bucket. Its number is never reused.

use super::prelude::*;

/// Deletes an item that has no open hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retire {
    /// The item.
    pub name: ItemName,
}

impl Handler for Retire {
    type Plan = ItemRef;

    fn destination(retire: &Self) -> Destination<'_> {
        Destination::Home(retire.name.borrowed())
    }

    fn scope(retire: &Self) -> Scope<'_> {
        Scope::Item(retire.name.borrowed())
    }

    fn check(retire: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (key, item) = ledger.item_at_home(&retire.name)?;
        ledger.check_no_open_holds(key)?;
        let is_sole = item.record.layout.len() == 1
            && ledger.buckets_of(key).all(|bucket| bucket.stock.pairs().is_empty());
        require(is_sole, "item", "an item of several buckets is deleted in steps")?;
        if let Some(home) = &item.record.home {
            ledger.check_idle(home)?;
        }
        Ok(key)
    }

    fn apply(_: &Self, key: Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.retire_item(key, UnixMs(0));
        Answer::Retired { item: key.item }
    }
}
