//! Finds the items that a misspelt row may need.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::shop::paid::loose;
use holdfast_ledger::{ItemName, Ledger};

/// The items of all tenants, by their loose names.
pub(super) struct ItemSpellings {
    items: BTreeMap<String, BTreeSet<ItemName>>,
    pub(super) tenants: BTreeSet<String>,
}

impl ItemSpellings {
    pub(super) fn of(ledgers: &[Ledger]) -> ItemSpellings {
        let mut all = ItemSpellings { items: BTreeMap::new(), tenants: BTreeSet::new() };
        for item in ledgers.iter().flat_map(Ledger::stock_items) {
            all.tenants.insert(item.name.tenant.clone());
            all.items.entry(loose(&item.name.item)).or_default().insert(item.name);
        }
        all
    }

    /// Returns the item of this name or, if there is none, the items that may be meant.
    pub(super) fn meant_by(&self, name: &ItemName) -> Vec<&ItemName> {
        let Some(similar) = self.items.get(&loose(&name.item)) else { return Vec::new() };
        if let Some(exact) = similar.get(name) {
            return vec![exact];
        }
        // A file without the column `tenant` gets the default one.
        let is_open = name.tenant == "default" || !self.tenants.contains(&name.tenant);
        similar.iter().filter(|it| is_open || it.tenant == name.tenant).collect()
    }
}
