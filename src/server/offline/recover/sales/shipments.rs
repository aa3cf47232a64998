//! Repeats the shipments of paid sales, so that a return cannot restock units that have left.
//!
//! This is the last step, because a sale that is placed again has a new id, and because a successor
//! can take only unshipped units.

use super::{SalesWork, decide, describe};
use crate::server::ledger::paid::Shards::Offline;
use crate::server::ledger::paid::{PaidSale, hold_by_id, with_parts};
use crate::server::ledger::{Answer, Command, HoldId, HoldState, Ledger, Ship};

impl SalesWork<'_> {
    /// Ships the units of every row that is recorded.
    pub(super) fn ship_all(&mut self, ledgers: &mut [Ledger]) {
        for (row, holds) in std::mem::take(&mut self.found.holds) {
            let sale = self.found.by_row[&row];
            if sale.shipped > 0 && !self.found.doubts.contains_key(&row) {
                match ship_row(ledgers, sale, &holds) {
                    Ok(was_lost) => self.report.shipped += usize::from(was_lost),
                    Err(why) => self.found.doubt(sale, why),
                }
            }
        }
    }
}

/// Returns whether the ledgers lacked any of a row's shipment.
fn ship_row(ledgers: &mut [Ledger], sale: &PaidSale, holds: &[HoldId]) -> Result<bool, String> {
    let (tenant, mut left) = (&sale.scope.name.tenant, sale.shipped);
    let mut was_lost = false;
    for &hold in holds {
        let Some((_, view)) = hold_by_id(Offline(ledgers), hold, tenant) else { continue };
        let units = left.min(view.shippable());
        left -= units;
        for (hold, each) in with_parts(Offline(ledgers), &view) {
            was_lost |= ship(ledgers, hold, tenant, units.saturating_mul(each))?;
        }
    }
    Ok(was_lost)
}

/// Raises the running total of a sale to at most `units`. Returns whether it was lower.
fn ship(ledgers: &mut [Ledger], hold: HoldId, tenant: &str, units: u64) -> Result<bool, String> {
    let found =
        hold_by_id(Offline(ledgers), hold, tenant).filter(|(_, it)| it.state == HoldState::Sold);
    let Some((shard, view)) = found else { return Ok(false) };
    let ship = Ship { hold, tenant: tenant.to_owned(), shipped: Some(units.min(view.shippable())) };
    let answer = decide(ledgers, shard, Command::Ship(ship))
        .map_err(|why| format!("it is sold, but not shipped: {}", describe(why)))?;
    Ok(matches!(answer, Answer::Hold { replayed: false, .. }))
}
