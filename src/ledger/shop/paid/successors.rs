//! Repeats the replacement by which a lost sale got its units.
//!
//! Without it, the predecessor would keep those units: a hold until its deadline, a sale for good.

use super::PaidSale;
use super::orders::{appended_to, members_of};
use super::shards::{Shards, hold_by_id, hold_of, is_sold, seats_of, unit_ids};
use crate::shop::seats::UnitChoice;
use crate::{HoldId, HoldState, HoldView, ItemName, KeyScope, Place, PlaceOptions, ReturnedUnits};

/// The hold that a paid sale has replaced, as the shop's records have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SalePredecessor {
    pub hold: PredecessorName,
    /// The sold units that it gave back; zero if it was not sold.
    pub returned: u64,
    /// The ids of those units, if they have names.
    pub seats: Vec<String>,
    /// Whether those units went on sale again, if the shop says so.
    pub restock: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PredecessorName {
    Id(HoldId),
    /// The key of another row, whose hold may be lost and get a new id.
    Key(Box<KeyScope>),
}

const UNSOLD: &str = "the order in its `replaces` is not sold. Give that order a row with the \
    units that were paid, and name it as `key:KEY`";

impl SalePredecessor {
    /// Finds the predecessor, or its substitute.
    pub fn find(&self, ledgers: Shards<'_>, tenant: &str) -> Option<HoldView> {
        let hold = match &self.hold {
            PredecessorName::Id(id) => hold_by_id(ledgers, *id, tenant)?.1,
            PredecessorName::Key(scope) => match hold_of(ledgers, scope) {
                Some(found) => found,
                None => {
                    let order = hold_of(ledgers, &scope.in_book())?;
                    return self.line_of(ledgers, &order, &scope.name);
                }
            },
        };
        if let Some(line) = self.instead_of_line(ledgers, &hold) {
            return Some(line);
        }
        let substitute = hold.replaced_by().filter(|_| self.returned > 0 && !is_sold(&hold));
        Some(substitute.and_then(|id| hold_by_id(ledgers, id, tenant)).map_or(hold, |it| it.1))
    }

    /// Finds the counterpart of an expired order's line in the substitute of that order.
    fn instead_of_line(&self, ledgers: Shards<'_>, line: &HoldView) -> Option<HoldView> {
        let (_, order) = hold_by_id(ledgers, line.facts.as_ref()?.line?.cart, &line.name.tenant)?;
        let substitute =
            order.replaced_by().filter(|_| !order.has_own_units() && !is_sold(line))?;
        self.line_of(ledgers, &hold_by_id(ledgers, substitute, &line.name.tenant)?.1, &line.name)
    }

    /// Finds an order's requested line on an item, if possible one that has the returned units.
    fn line_of(&self, ledgers: Shards<'_>, order: &HoldView, name: &ItemName) -> Option<HoldView> {
        let lines = members_of(ledgers, order).into_iter().filter(|it| !it.is_part);
        let has_units = |line: &HoldView| {
            line.sold >= self.returned && self.seats.iter().all(|it| seats_of(line).contains(it))
        };
        let added = appended_to(ledgers, order).into_iter().filter(|it| !it.is_part());
        let lines = lines.filter_map(|it| it.hold).chain(added);
        lines.filter(|it| it.name == *name).max_by_key(has_units)
    }
}

impl PaidSale {
    /// Returns the row's predecessor if sold units came back from it.
    pub fn exchange(&self) -> Option<&SalePredecessor> {
        self.predecessor.as_ref().filter(|it| it.returned > 0)
    }

    /// Refuses a sold row whose exchange was recorded without its return.
    pub(super) fn check_returned(&self, ledgers: Shards<'_>) -> Result<(), String> {
        let Some(named) = self.exchange() else { return Ok(()) };
        let Some(old) = named.find(ledgers, &self.scope.name.tenant) else { return Ok(()) };
        let own = hold_of(ledgers, &self.scope).or_else(|| hold_of(ledgers, &self.scope.in_book()));
        let is_successor = own.and_then(|hold| hold.facts?.replaces).is_some();
        let units_before = old.sold.saturating_add(named.returned);
        if is_successor || ledgers.confirmed_units(&old) >= Some(units_before) {
            return Ok(());
        }
        Err(format!(
            "it is sold, but without its return, so both sales count. Return {} of hold {}",
            named.returned, old.id
        ))
    }

    /// Returns the sale's placement. It is a replacement unless its predecessor is lost too.
    pub(super) fn placement(&self, ledgers: Shards<'_>) -> Result<Place, String> {
        let KeyScope { name, region, buyer, key } = self.scope.clone();
        let choice = unit_ids(&self.seats).map(UnitChoice::Named);
        let mut options = PlaceOptions { choice, paid: true, ..PlaceOptions::default() };
        if let Some(named @ SalePredecessor { hold, returned, seats, restock }) = &self.predecessor
        {
            let old = named.find(ledgers, &name.tenant);
            let is_row = matches!(hold, PredecessorName::Key(_));
            // `returns` shows that the predecessor was paid, so it must not be released as unpaid.
            if old.as_ref().map_or(is_row, |old| *returned > 0 && !is_sold(old)) {
                return Err(UNSOLD.to_owned());
            }
            let sold = old.as_ref().filter(|it| it.state == HoldState::Sold);
            if let Some(old) = sold.filter(|_| *returned > 0) {
                let (hold, quantity, units) = (old.id, *returned, unit_ids(seats));
                let write_off = *restock == Some(false);
                let returned =
                    ReturnedUnits { hold, quantity, units, write_off, after_shipment: false };
                options.returns = Some(Box::new(returned));
            } else {
                options.replaces = old.map(|old| old.id);
            }
        }
        Ok(Place { name, region, buyer, key, quantity: self.quantity, options, ..Place::default() })
    }
}
