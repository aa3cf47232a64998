//! The items of a recovery whose figures depend on deliveries and counts that may be lost.

use std::collections::BTreeMap;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{ItemName, Ledger};

use super::ItemWarning;

/// Returns the units that each item has promised beyond its stock.
pub(super) fn deficits(ledgers: &[Ledger]) -> BTreeMap<ItemName, u64> {
    ledgers.iter().flat_map(Ledger::deficits).collect_tree()
}

/// Warns about the items whose deficits the paid sales have raised.
pub(super) fn warnings(ledgers: &[Ledger], before: &BTreeMap<ItemName, u64>) -> Vec<ItemWarning> {
    let warn = |(name, units): (ItemName, u64)| {
        let why = format!(
            "its paid sales are recorded although it lacks {units} of their units, which `short` \
             shows. Repeat its lost returns, changes of orders, deliveries, transfers and \
             allowances, or count it"
        );
        (before.get(&name) < Some(&units)).then(|| ItemWarning::new(&name, units, why))
    };
    deficits(ledgers).into_iter().filter_map(warn).collect()
}
