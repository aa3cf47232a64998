//! Repeats the replacement by which a lost sale got its units.
//!
//! Without it, the predecessor would keep those units: a hold until its deadline, a sale for good.

use super::{PaidSale, unit_ids};
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::{
    Found, HoldId, HoldState, HoldView, KeyScope, Ledger, Place, PlaceOptions, Query,
    ReturnedUnits, ShardId,
};

/// The hold that a paid sale has replaced, as the shop's records have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SalePredecessor {
    /// The id in the successor's `replaces`.
    pub hold: HoldId,
    /// The sold units that it gave back; zero if it was not sold.
    pub returned: u64,
    /// The ids of those units, if they have names.
    pub seats: Vec<String>,
}

/// Finds a hold and its shard.
pub(super) fn hold_by_id(
    ledgers: &[Ledger],
    id: HoldId,
    tenant: &str,
) -> Option<(ShardId, Box<HoldView>)> {
    let query = Query::Hold { id, tenant: tenant.to_owned() };
    (0..).map(ShardId).zip(ledgers).find_map(|(shard, ledger)| {
        let Found::Hold(hold) = ledger.run_query(&query) else { return None };
        Some((shard, hold))
    })
}

impl PaidSale {
    /// Returns the sale's placement. It is a replacement unless its predecessor is lost too.
    pub(super) fn placement(&self, ledgers: &[Ledger]) -> Place {
        let KeyScope { name, region, buyer, key } = self.scope.clone();
        let choice = unit_ids(&self.seats).map(UnitChoice::Named);
        let mut options = PlaceOptions { choice, paid: true, ..PlaceOptions::default() };
        if let Some(SalePredecessor { hold, returned, seats }) = &self.predecessor
            && let Some((_, old)) = hold_by_id(ledgers, *hold, &name.tenant)
        {
            if old.state == HoldState::Sold && *returned > 0 {
                let (hold, quantity, units) = (*hold, *returned, unit_ids(seats));
                let returned = ReturnedUnits { hold, quantity, units, ..Default::default() };
                options.returns = Some(Box::new(returned));
            } else {
                options.replaces = Some(*hold);
            }
        }
        Place { name, region, buyer, key, quantity: self.quantity, options, ..Place::default() }
    }
}
