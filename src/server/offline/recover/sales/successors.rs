//! Repeats the replacement by which a lost sale got its units.
//!
//! Without it, the predecessor would keep those units: a hold until its deadline, a sale for good.

use super::book::order_of;
use super::orders::members_of;
use super::{PaidSale, hold_of, is_sold, seats_of, unit_ids};
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::{
    Found, HoldId, HoldState, HoldView, ItemName, KeyScope, Ledger, Place, PlaceOptions, Query,
    ReturnedUnits, ShardId,
};

/// The hold that a paid sale has replaced, as the shop's records have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SalePredecessor {
    /// The successor's `replaces`.
    pub hold: PredecessorName,
    /// The sold units that it gave back; zero if it was not sold.
    pub returned: u64,
    /// The ids of those units, if they have names.
    pub seats: Vec<String>,
}

/// The way in which a row names the hold that it has replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PredecessorName {
    /// The hold's id.
    Id(HoldId),
    /// The key of another row, whose hold may be lost and get a new id.
    Key(Box<KeyScope>),
}

impl SalePredecessor {
    /// The reason to list an exchange whose predecessor is not sold.
    pub(crate) const UNSOLD: &str = "the order in its `replaces` is not sold. Give that order a \
                                     row with the units that were paid, and name it as `key:KEY`";

    pub(super) fn find(&self, ledgers: &[Ledger], tenant: &str) -> Option<Box<HoldView>> {
        let (_, hold) = match &self.hold {
            PredecessorName::Id(id) => hold_by_id(ledgers, *id, tenant)?,
            PredecessorName::Key(scope) => match hold_of(ledgers, scope) {
                Some(found) => found,
                None => return self.line_of(ledgers, &order_of(ledgers, scope)?.1, &scope.name),
            },
        };
        if let Some(line) = self.instead_of_line(ledgers, &hold) {
            return Some(line);
        }
        let substitute = hold.replaced_by().filter(|_| self.returned > 0 && !is_sold(&hold));
        Some(substitute.and_then(|id| hold_by_id(ledgers, id, tenant)).map_or(hold, |it| it.1))
    }

    /// Finds the counterpart of an expired order's line in the substitute of that order.
    fn instead_of_line(&self, ledgers: &[Ledger], line: &HoldView) -> Option<Box<HoldView>> {
        let (_, order) = hold_by_id(ledgers, line.facts.as_ref()?.line?.cart, &line.name.tenant)?;
        let substitute = order.replaced_by().filter(|_| order.is_order() && !is_sold(line))?;
        self.line_of(ledgers, &hold_by_id(ledgers, substitute, &line.name.tenant)?.1, &line.name)
    }

    /// Finds an order's requested line on an item, if possible one that has the returned units.
    fn line_of(
        &self,
        ledgers: &[Ledger],
        order: &HoldView,
        name: &ItemName,
    ) -> Option<Box<HoldView>> {
        let lines = members_of(ledgers, order).into_iter().filter(|it| !it.is_part);
        let has_units = |line: &HoldView| {
            line.sold >= self.returned && self.seats.iter().all(|it| seats_of(line).contains(it))
        };
        lines
            .filter_map(|it| it.hold)
            .filter(|it| it.name == *name)
            .max_by_key(has_units)
            .map(Box::new)
    }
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
    pub(super) fn placement(&self, ledgers: &[Ledger]) -> Result<Place, String> {
        let KeyScope { name, region, buyer, key } = self.scope.clone();
        let choice = unit_ids(&self.seats).map(UnitChoice::Named);
        let mut options = PlaceOptions { choice, paid: true, ..PlaceOptions::default() };
        if let Some(named @ SalePredecessor { hold, returned, seats }) = &self.predecessor {
            let old = named.find(ledgers, &name.tenant);
            let is_row = matches!(hold, PredecessorName::Key(_));
            // `returns` proves a payment, which the release of the predecessor would deny.
            if old.as_ref().map_or(is_row, |old| *returned > 0 && !is_sold(old)) {
                return Err(SalePredecessor::UNSOLD.to_owned());
            }
            if let Some(old) =
                old.as_ref().filter(|it| it.state == HoldState::Sold && *returned > 0)
            {
                let (hold, quantity, units) = (old.id, *returned, unit_ids(seats));
                let returned = ReturnedUnits { hold, quantity, units, ..Default::default() };
                options.returns = Some(Box::new(returned));
            } else {
                options.replaces = old.map(|old| old.id);
            }
        }
        Ok(Place { name, region, buyer, key, quantity: self.quantity, options, ..Place::default() })
    }
}
