//! Collapses a spread item (`holds/collapse/mod.rs`). `Configure` brings the setting to its copies.

use super::prelude::*;

/// Makes every bucket but 0 dormant, and ends the floors. An item of one bucket stays as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collapse {
    pub name: ItemName,
}

impl Handler for Collapse {
    type Plan = ItemRef;

    fn destination(collapse: &Self) -> Destination<'_> {
        Destination::Home(collapse.name.borrowed())
    }

    fn scope(collapse: &Self) -> Scope<'_> {
        Scope::Item(collapse.name.borrowed())
    }

    fn check(collapse: &Self, ledger: &Ledger) -> Checked<ItemRef> {
        let (key, item) = ledger.item_at_home(&collapse.name)?;
        if item.sells_from_one_bucket() {
            return ledger.item_unchanged(key);
        }
        if let Some(home) = &item.record.home {
            ledger.check_idle(home)?;
        }
        Ok(key)
    }

    fn apply(_: &Self, key: ItemRef, ledger: &mut Ledger) -> Answer {
        if let Some(item) = ledger.touch_item(key) {
            item.revise_copies();
            item.record.has_moved_quotas = false;
            if let Some(HomeRecord { plans, .. }) = &mut item.record.home {
                let without_floor = |(name, plan)| (name, RegionPlan { floor: 0, ..plan });
                *plans = plans.to_tree().into_iter().map(without_floor).collect();
            }
            let mut definition = item.record.definition.to_definition();
            definition.settings.collapsed = true;
            ledger.redefine(key, &definition);
        }
        ledger.answer_item(key, false, false)
    }
}
