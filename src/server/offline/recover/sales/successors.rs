//! Repeats the replacement by which a lost sale got its units.
//!
//! Without it, the predecessor would keep those units: a hold until its deadline, a sale for good.

use super::PaidSale;
use crate::server::ledger::seats::UnitIds;
use crate::server::ledger::{
    Found, HoldId, HoldState, HoldView, Ledger, Place, Query, ReturnedUnits, ShardId,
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
    /// Returns the predecessor and its present state, unless it is lost too.
    fn known_predecessor(&self, ledgers: &[Ledger]) -> Option<(&SalePredecessor, HoldState)> {
        let old = self.predecessor.as_ref()?;
        Some((old, hold_by_id(ledgers, old.hold, &self.scope.name.tenant)?.1.state))
    }

    /// Returns the units that the sale needs beyond those that a sold predecessor gives back.
    pub(super) fn further_units(&self, ledgers: &[Ledger]) -> Result<u64, String> {
        match self.known_predecessor(ledgers) {
            Some((old, HoldState::Sold)) if old.returned == 0 => Err(format!(
                "it replaces the sold hold {}. Give the units that came back in `returns`",
                old.hold
            )),
            Some((old, HoldState::Sold)) => Ok(self.quantity.saturating_sub(old.returned)),
            Some(_) | None => Ok(self.quantity),
        }
    }

    /// Makes the sale's placement a replacement, if its predecessor has not ended.
    pub(super) fn succeeding(&self, ledgers: &[Ledger], mut place: Place) -> Place {
        let Some((old, state)) = self.known_predecessor(ledgers) else { return place };
        match state {
            HoldState::Held | HoldState::Expired => place.options.replaces = Some(old.hold),
            HoldState::Sold => {
                let units = (!old.seats.is_empty()).then(|| UnitIds(old.seats.join("\n")));
                let returned = ReturnedUnits {
                    hold: old.hold,
                    quantity: old.returned,
                    units,
                    ..ReturnedUnits::default()
                };
                place.options.returns = Some(Box::new(returned));
            }
            HoldState::Released | HoldState::Returned | HoldState::Waiting => {}
        }
        place
    }
}
