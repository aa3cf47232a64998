//! Repeats the shipments of paid sales, so that a return cannot restock units that have left.
//!
//! This is the last step, because a sale that is placed again has a new id, and because a successor
//! can take only unshipped units.

use super::successors::hold_by_id;
use super::{PaidSale, SalesWork, decide, describe};
use crate::server::ledger::{Answer, Command, HoldId, HoldState, HoldView, Ledger, Ship};

/// The holds of one row, which share its shipped units in this order.
pub(super) struct Shipment {
    sale: PaidSale,
    holds: Vec<HoldId>,
}

impl SalesWork<'_> {
    /// Notes a row's shipment, with those of its holds that the ledgers have.
    pub(super) fn note_shipment(&mut self, sale: &PaidSale, holds: &[&HoldView]) {
        if sale.shipped > 0 {
            let holds = holds.iter().map(|hold| hold.id).collect();
            self.shipments.insert(sale.row, Shipment { sale: sale.clone(), holds });
        }
    }

    /// Adds the hold that has taken a row's lost units.
    pub(super) fn note_placed(&mut self, sale: &PaidSale, hold: HoldId) {
        let is_own = |it: &&mut Shipment| it.sale.scope == sale.scope;
        let Some(shipment) = self.shipments.get_mut(&sale.row).filter(is_own) else { return };
        shipment.holds.extend(Some(hold).filter(|id| !shipment.holds.contains(id)));
    }

    /// Ships the units of every row that is recorded.
    pub(super) fn ship_all(&mut self, ledgers: &mut [Ledger]) {
        for unfit in &self.report.unfit {
            self.shipments.remove(&unfit.row);
        }
        for shipment in std::mem::take(&mut self.shipments).into_values() {
            match shipment.repeat(ledgers) {
                Ok(was_lost) => self.report.shipped += usize::from(was_lost),
                Err(why) => self.refuse(ledgers, &shipment.sale, why),
            }
        }
    }
}

impl Shipment {
    /// Returns whether the ledgers lacked any of the shipment.
    fn repeat(&self, ledgers: &mut [Ledger]) -> Result<bool, String> {
        let (tenant, mut left) = (&self.sale.scope.name.tenant, self.sale.shipped);
        let mut was_lost = false;
        for &hold in &self.holds {
            let found = hold_by_id(ledgers, hold, tenant);
            let Some((shard, view)) = found else { continue };
            let units = left.min(view.sold + view.came_back());
            left -= units;
            if view.state != HoldState::Sold {
                continue;
            }
            let ship = Ship { hold, tenant: tenant.clone(), shipped: Some(units) };
            let answer = decide(ledgers, shard, Command::Ship(ship))
                .map_err(|why| format!("it is sold, but not shipped: {}", describe(why)))?;
            was_lost |= matches!(answer, Answer::Hold { replayed: false, .. });
        }
        Ok(was_lost)
    }
}
