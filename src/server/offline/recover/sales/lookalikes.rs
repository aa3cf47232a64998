//! Finds the sales that seem lost only because the file spells them differently.
//!
//! A key counts within its buyer and region. An export that lacks one of them, or a spreadsheet
//! that has dropped leading zeros, would make every known sale count twice.

use std::collections::{BTreeMap, BTreeSet};

use super::PaidSale;
use crate::server::ledger::{HoldId, HoldView, ItemName, Ledger};

/// Returns, by row, a hold on the sale's item that has nearly its key and buyer. Holds in `claimed`
/// belong to other rows. Visits each hold of the sales' items once.
pub(super) fn lookalikes<'a>(
    ledgers: &[Ledger],
    sales: impl Iterator<Item = &'a PaidSale>,
    claimed: &BTreeSet<HoldId>,
) -> BTreeMap<usize, (String, HoldView)> {
    let mut wanted: BTreeMap<&ItemName, BTreeMap<_, BTreeMap<_, Vec<usize>>>> = BTreeMap::new();
    for PaidSale { row, scope, .. } in sales {
        let buyers = wanted.entry(&scope.name).or_default().entry(loose(&scope.key)).or_default();
        buyers.entry(scope.buyer.as_deref().map(loose)).or_default().push(*row);
    }
    let mut found = BTreeMap::new();
    for (name, mut keys) in wanted {
        for ledger in ledgers {
            ledger.visit_keys(name.borrowed(), &mut |key, view| {
                let Some(buyers) = keys.get_mut(&loose(key)) else { return };
                let Some(hold) = view().filter(|hold| !claimed.contains(&hold.id)) else { return };
                let rows: Vec<_> = match hold.buyer.as_deref().map(loose) {
                    Some(buyer) => {
                        [Some(buyer), None].iter().filter_map(|it| buyers.remove(it)).collect()
                    }
                    None => std::mem::take(buyers).into_values().collect(),
                };
                let entry = |row| (row, (key.to_owned(), hold.clone()));
                found.extend(rows.into_iter().flatten().map(entry));
            });
        }
    }
    found
}

/// Removes what spreadsheets and exports add to a name or take from it.
fn loose(name: &str) -> String {
    name.trim_start_matches(['\'', '0']).to_lowercase()
}
