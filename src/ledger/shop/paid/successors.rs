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

/// The way in which a row names its predecessor.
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
            PredecessorName::Id(id) => view_by_id(ledgers, *id, tenant)?,
            PredecessorName::Key(scope) => match hold_of(ledgers, scope) {
                Some(hold) => hold,
                None => {
                    let order = hold_of(ledgers, &scope.in_book())?;
                    return self.line_of(ledgers, &order, &scope.name);
                }
            },
        };
        if let Some(line) = self.line_in_substitute(ledgers, &hold) {
            return Some(line);
        }
        // Units came back, so the predecessor was sold: if not as this hold, then as a substitute.
        if self.returned > 0
            && !is_sold(&hold)
            && let Some(id) = hold.replaced_by()
            && let Some(substitute) = view_by_id(ledgers, id, tenant)
        {
            return Some(substitute);
        }
        Some(hold)
    }

    /// Finds the counterpart of an expired order's line in the substitute of that order.
    fn line_in_substitute(&self, ledgers: Shards<'_>, line: &HoldView) -> Option<HoldView> {
        let tenant = &line.name.tenant;
        let order_id = line.cart_of_line()?;
        let order = view_by_id(ledgers, order_id, tenant)?;
        if order.has_own_units() || is_sold(line) {
            return None;
        }
        let substitute = view_by_id(ledgers, order.replaced_by()?, tenant)?;
        self.line_of(ledgers, &substitute, &line.name)
    }

    /// Finds an order's requested line on an item, if possible one that has the returned units.
    fn line_of(&self, ledgers: Shards<'_>, order: &HoldView, name: &ItemName) -> Option<HoldView> {
        let members = members_of(ledgers, order).into_iter().filter(|member| !member.is_part);
        let placed = members.filter_map(|member| member.hold);
        let added = appended_to(ledgers, order).into_iter().filter(|line| !line.is_part());
        let on_item = placed.chain(added).filter(|line| line.name == *name);
        // `true` is the greater value, and the last of equal lines wins.
        on_item.max_by_key(|line| self.may_have_come_from(line))
    }

    /// Returns whether a line has sold the returned units, and has their seats.
    fn may_have_come_from(&self, line: &HoldView) -> bool {
        line.sold >= self.returned && self.seats.iter().all(|seat| seats_of(line).contains(seat))
    }

    /// Makes a placement take back the returned units, or else replace the predecessor.
    fn add_to(
        &self,
        ledgers: Shards<'_>,
        tenant: &str,
        options: &mut PlaceOptions,
    ) -> Result<(), String> {
        let Some(old) = self.find(ledgers, tenant) else {
            return match self.hold {
                // The key is that of another row, which must be recorded first.
                PredecessorName::Key(_) => Err(UNSOLD.to_owned()),
                PredecessorName::Id(_) => Ok(()),
            };
        };
        // `returns` shows that the predecessor was paid, so it must not be released as unpaid.
        if self.returned > 0 && !is_sold(&old) {
            return Err(UNSOLD.to_owned());
        }
        if self.returned > 0 && old.state == HoldState::Sold {
            options.returns = Some(Box::new(ReturnedUnits {
                hold: old.id,
                quantity: self.returned,
                units: unit_ids(&self.seats),
                write_off: self.restock == Some(false),
                after_shipment: false,
                ..ReturnedUnits::default()
            }));
        } else {
            options.replaces = Some(old.id);
        }
        Ok(())
    }
}

fn view_by_id(ledgers: Shards<'_>, id: HoldId, tenant: &str) -> Option<HoldView> {
    hold_by_id(ledgers, id, tenant).map(|(_, hold)| hold)
}

impl PaidSale {
    /// Returns the row's predecessor if sold units came back from it.
    pub fn exchange(&self) -> Option<&SalePredecessor> {
        self.predecessor.as_ref().filter(|predecessor| predecessor.returned > 0)
    }

    /// Refuses a sold row whose exchange was recorded without its return.
    pub(super) fn check_returned(&self, ledgers: Shards<'_>) -> Result<(), String> {
        let Some(exchange) = self.exchange() else { return Ok(()) };
        let Some(old) = exchange.find(ledgers, &self.scope.name.tenant) else { return Ok(()) };
        let own = hold_of(ledgers, &self.scope).or_else(|| hold_of(ledgers, &self.scope.in_book()));
        let was_placed_as_replacement = own.and_then(|hold| hold.facts?.replaces).is_some();
        if was_placed_as_replacement {
            return Ok(());
        }
        // The shop may have returned the units by a call of its own.
        let units_before_return = old.sold.saturating_add(exchange.returned);
        if ledgers.confirmed_units(&old).is_some_and(|units| units >= units_before_return) {
            return Ok(());
        }
        Err(format!(
            "it is sold, but without its return, so both sales count. Return {} of hold {}",
            exchange.returned, old.id
        ))
    }

    /// Returns the sale's placement. It is a replacement unless its predecessor is lost too.
    pub(super) fn placement(&self, ledgers: Shards<'_>) -> Result<Place, String> {
        let KeyScope { name, region, buyer, key } = self.scope.clone();
        let choice = unit_ids(&self.seats).map(UnitChoice::Named);
        let mut options = PlaceOptions { choice, paid: true, ..PlaceOptions::default() };
        if let Some(predecessor) = &self.predecessor {
            predecessor.add_to(ledgers, &name.tenant, &mut options)?;
        }
        Ok(Place { name, region, buyer, key, quantity: self.quantity, options, ..Place::default() })
    }
}
