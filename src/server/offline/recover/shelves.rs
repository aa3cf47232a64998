//! The tracked items of a recovery, whose figures depend on shipments and counts that may be lost.

use std::collections::BTreeSet;

use super::ItemWarning;
use crate::server::ledger::{Found, ItemName, Ledger, Query, ShelfFigures};

fn shelf_of(ledger: &Ledger, name: &ItemName) -> Option<ShelfFigures> {
    let Found::Stock(_, facts) = ledger.run_query(&Query::Stock(name.clone())) else { return None };
    facts.shelf
}

pub(super) fn count_tracked(ledgers: &[Ledger]) -> usize {
    let count = |ledger: &Ledger| {
        ledger.roll().iter().filter(|item| shelf_of(ledger, &item.name).is_some()).count()
    };
    ledgers.iter().map(count).sum()
}

/// Warns about the items that had too little stock for their paid sales.
pub(super) fn warnings(ledgers: &[Ledger], overdrawn: &BTreeSet<ItemName>) -> Vec<ItemWarning> {
    let warn = |name| {
        let ShelfFigures { short, .. } = ledgers.iter().find_map(|it| shelf_of(it, name))?;
        let why = format!(
            "its paid sales are recorded although they exceed its stock, and `short` is {short}. \
             Repeat its lost deliveries and allowances, or count it"
        );
        Some(ItemWarning::new(name, short, why))
    };
    overdrawn.iter().filter_map(warn).collect()
}
