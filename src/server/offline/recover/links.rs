//! The linked items of a recovery. Each may have forgotten units that it sent to another cluster.

use holdfast_ledger::Ledger;

use super::ItemWarning;

pub(super) fn warnings(ledgers: &[Ledger]) -> Vec<ItemWarning> {
    let why = "it is linked to other clusters, and may have sent them units that it counts as its \
               own again. Resume it only after `holdfast link run --once` has passed";
    let items = ledgers.iter().flat_map(Ledger::linked_items);
    items.map(|name| ItemWarning::new(&name, 0, why.to_owned())).collect()
}
