//! Repeats the shipments of paid sales, so that a return cannot restock units that have left.
//!
//! This is the last step, because a sale that is placed again has a new id, and because a successor
//! can take only unshipped units.

use holdfast_ledger::history::FetchedRows;
use holdfast_ledger::paid::PaidSale;
use holdfast_ledger::paid::Shards::WithFiled;
use holdfast_ledger::{Command, HoldId, Ledger};

use super::{SalesWork, decide, describe};

impl SalesWork<'_> {
    /// Ships the units of every row that is recorded.
    pub(super) fn ship_all(&mut self, ledgers: &mut [Ledger]) {
        for (row, holds) in std::mem::take(&mut self.found.holds) {
            let sale = self.found.by_row[&row];
            if !self.found.doubts.contains_key(&row) {
                match ship_row(ledgers, self.filed, sale, &holds) {
                    Ok(was_lost) => self.report.shipped += usize::from(was_lost),
                    Err(why) => self.found.doubt(sale, why),
                }
            }
        }
    }
}

/// Returns whether the ledgers lacked any of a row's shipment.
fn ship_row(
    ledgers: &mut [Ledger],
    filed: &FetchedRows,
    sale: &PaidSale,
    holds: &[HoldId],
) -> Result<bool, String> {
    let shares = sale.lost_shipments(WithFiled(ledgers, filed), holds);
    let was_lost = !shares.is_empty();
    for (shard, ship) in shares.into_iter().flat_map(|share| share.lacking) {
        decide(ledgers, shard, Command::Ship(ship))
            .map_err(|why| format!("it is sold, but not shipped: {}", describe(why)))?;
    }
    Ok(was_lost)
}
