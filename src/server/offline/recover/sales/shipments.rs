//! Repeats the shipments of paid sales, so that a return cannot restock units that have left.
//!
//! This is the last step, because a sale that is placed again has a new id, and because a successor
//! can take only unshipped units.

use super::orders::members_of;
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
            let Some((_, view)) = hold_by_id(ledgers, hold, tenant) else { continue };
            let units = left.min(view.shippable());
            left -= units;
            for (hold, each) in with_parts(ledgers, &view) {
                was_lost |= ship(ledgers, hold, tenant, units.saturating_mul(each))?;
            }
        }
        Ok(was_lost)
    }
}

/// Returns a hold and, if it is a bundle, its parts: each with its units in one unit of the hold.
pub(super) fn with_parts(ledgers: &[Ledger], hold: &HoldView) -> Vec<(HoldId, u64)> {
    let (mut all, parts) = (vec![(hold.id, 1)], hold.bundle_parts());
    let cart = hold.facts.as_ref().and_then(|facts| facts.line).map_or(hold.id, |line| line.cart);
    if !parts.is_empty()
        && let Some((_, cart)) = hold_by_id(ledgers, cart, &hold.name.tenant)
    {
        let members = members_of(ledgers, &cart);
        all.extend(parts.iter().filter_map(|part| {
            let member = members.iter().find(|it| it.line == Some(usize::from(part.line)))?;
            Some((member.hold.as_ref()?.id, part.each))
        }));
    }
    all
}

/// Raises the running total of a sale to at most `units`. Returns whether it was lower.
fn ship(ledgers: &mut [Ledger], hold: HoldId, tenant: &str, units: u64) -> Result<bool, String> {
    let found = hold_by_id(ledgers, hold, tenant).filter(|(_, it)| it.state == HoldState::Sold);
    let Some((shard, view)) = found else { return Ok(false) };
    let ship = Ship { hold, tenant: tenant.to_owned(), shipped: Some(units.min(view.shippable())) };
    let answer = decide(ledgers, shard, Command::Ship(ship))
        .map_err(|why| format!("it is sold, but not shipped: {}", describe(why)))?;
    Ok(matches!(answer, Answer::Hold { replayed: false, .. }))
}
