//! Reports the result of each row, and plans the calls that record it on a running cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::book::{order_from, reference_of};
use super::orders::{CartMember, members_of, without};
use super::screening::{PaidHold, is_undecided};
use super::shards::{Shards, hold_of, is_sold, seats_of};
use super::{LostSale, PaidSale, RowResult, SalesMatch};
use crate::collect::CollectTree;
use crate::shop::cart::CartOrder;
use crate::shop::seats::UnitChoice;
use crate::{HoldId, HoldState, HoldView, KeyScope, Place};

/// A fact that the shop must check after a row is recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowWarning {
    /// The row has no time, and its item has forgotten sales.
    Undated,
    /// The hold in `replaces` is unknown, so `returns` takes nothing back.
    UnknownPredecessor,
    /// A parcel came back, and the row does not say whether it was restocked.
    RestockAssumed,
    /// See `misspelt.rs`.
    Misspelt,
}

/// The finding for one row.
pub struct CheckedRow {
    /// `None` if the row is listed.
    pub result: Option<RowResult>,
    /// The reason why the row is listed, or has no call yet.
    pub why: Option<String>,
    /// The last of the holds that the row stands for, or the cart of a forgotten line.
    pub hold: Option<HoldId>,
    pub warnings: Vec<RowWarning>,
}

/// A change that the ledgers lack.
pub enum SaleCall {
    Sale(Box<CartOrder>),
    Refund(KeyScope),
    /// A hold, and the running total of its shipped units.
    Shipment(HoldId, u64),
}

/// The findings by row, and the calls that can be made now, each with its rows.
pub struct SalesCheck {
    pub rows: BTreeMap<usize, CheckedRow>,
    pub calls: Vec<(BTreeSet<usize>, SaleCall)>,
}

impl SalesMatch<'_> {
    /// Concludes the comparison for a caller that has changed nothing.
    pub fn into_check(mut self, ledgers: Shards<'_>) -> SalesCheck {
        let mut placements = self.conclude(ledgers);
        for lost in placements.iter().flatten() {
            self.settle(lost.sale.row, RowResult::Placed);
        }
        let rows = self.by_row.values().map(|sale| (sale.row, self.checked(ledgers, sale)));
        let mut check = SalesCheck { rows: rows.collect_tree(), calls: Vec::new() };

        self.add_refunds(ledgers, &mut check);
        self.add_confirms(ledgers, &mut check);
        // A confirm uses up the row's key, so the row's other units wait for the next check.
        let waiting: BTreeSet<&usize> = self.held.iter().flat_map(|paid| &paid.rows).collect_tree();
        placements.retain(|sales| !sales.iter().any(|lost| waiting.contains(&lost.sale.row)));
        check.add_placements(ledgers, &placements);
        self.add_shipments(ledgers, &mut check);

        check.calls.retain(|(rows, _)| !rows.iter().any(|row| self.is_listed(*row)));
        check
    }

    fn add_refunds(&self, ledgers: Shards<'_>, check: &mut SalesCheck) {
        for (scope, rows) in self.refunds() {
            if is_undecided(ledgers, scope) {
                check.calls.push((rows.clone(), SaleCall::Refund(scope.clone())));
            }
        }
    }

    fn add_confirms(&self, ledgers: Shards<'_>, check: &mut SalesCheck) {
        for paid in &self.held {
            let unlisted = paid.rows.iter().filter(|row| !self.is_listed(**row));
            let rows: Vec<_> = unlisted.map(|row| self.by_row[row]).collect();
            if !rows.is_empty() {
                check.add_sale(&rows, Ok(paid.order(ledgers, &rows)));
            }
        }
    }

    /// Adds the shipments of known rows. The shipments of other rows wait for their sales.
    fn add_shipments(&self, ledgers: Shards<'_>, check: &mut SalesCheck) {
        for (&row, holds) in &self.holds {
            if check.rows[&row].result != Some(RowResult::Known) {
                continue;
            }
            for shipment in self.by_row[&row].lost_shipments(ledgers, holds) {
                if shipment.hold.state == HoldState::Sold {
                    let call = SaleCall::Shipment(shipment.hold.id, shipment.units);
                    check.calls.push((BTreeSet::from([row]), call));
                }
            }
        }
    }

    fn checked(&self, ledgers: Shards<'_>, sale: &PaidSale) -> CheckedRow {
        let why = self.listed.get(&sale.row).cloned();
        let result = if why.is_some() { None } else { self.results.get(&sale.row).copied() };
        let mut warnings = Vec::new();
        if result == Some(RowResult::Placed) {
            warnings = self.warnings(ledgers, sale, HoldView::unshipped);
        }
        if self.misspelt.contains(&sale.row) {
            warnings.push(RowWarning::Misspelt);
        }
        let last_hold = self.holds.get(&sale.row).and_then(|holds| holds.last());
        let hold = last_hold.or(self.carts_of_forgotten_lines.get(&sale.row)).copied();
        CheckedRow { result, why, hold, warnings }
    }

    /// Returns the warnings for a sale that is about to be placed. `unshipped` gives the units of a
    /// hold that have not left.
    pub fn warnings(
        &self,
        ledgers: Shards<'_>,
        sale: &PaidSale,
        unshipped: impl Fn(&HoldView) -> u64,
    ) -> Vec<RowWarning> {
        let mut warnings = Vec::new();
        if let Some(exchange) = sale.exchange() {
            if let Some(old) = exchange.find(ledgers, &sale.scope.name.tenant) {
                // If more units came back than were unshipped, some came back in a parcel.
                let is_parcel =
                    exchange.returned <= old.sold && exchange.returned > unshipped(&old);
                if is_parcel && exchange.restock.is_none() {
                    warnings.push(RowWarning::RestockAssumed);
                }
            } else {
                warnings.push(RowWarning::UnknownPredecessor);
            }
        }
        if self.undated.contains(&sale.row) {
            warnings.push(RowWarning::Undated);
        }
        warnings
    }
}

impl PaidHold {
    /// Returns the paid placement that confirms the hold.
    fn order(&self, ledgers: Shards<'_>, rows: &[&PaidSale]) -> CartOrder {
        let mut cart = Place { key: rows[0].scope.key.clone(), ..self.hold.placement() };
        cart.reference = reference_of(rows).map(str::to_owned);
        if let Some(quantity) = self.confirm.quantity {
            cart.quantity = quantity;
            cart.options.choice = self.confirm.units.clone().map(UnitChoice::Named);
        }
        let lines = members_of(ledgers, &self.hold)
            .into_iter()
            .filter(CartMember::is_requested_line)
            .filter_map(|line| line.hold)
            .map(|hold| hold.placement())
            .collect();
        CartOrder { cart, lines }
    }
}

/// A cart that has ended unsold, and the lost sales that take the place of its members.
struct EndedCart<'a> {
    cart: HoldView,
    /// The first one stands for the cart's own hold.
    rows: Vec<&'a PaidSale>,
}

impl SalesCheck {
    /// Adds the call that sells `order`, or tells each row why it has no call yet.
    fn add_sale(&mut self, sales: &[&PaidSale], order: Result<CartOrder, String>) {
        let rows: BTreeSet<_> = sales.iter().map(|sale| sale.row).collect_tree();
        match order {
            Ok(order) => self.calls.push((rows, SaleCall::Sale(Box::new(order)))),
            Err(why) => {
                for row in rows {
                    self.rows.entry(row).and_modify(|checked| checked.why = Some(why.clone()));
                }
            }
        }
    }

    /// Adds the lost sales. A running cluster accepts the members of an ended cart only together.
    fn add_placements(&mut self, ledgers: Shards<'_>, placements: &[Vec<LostSale>]) {
        let mut ended_carts = BTreeMap::new();
        let mut separate_sales = Vec::new();
        for sales in placements {
            let is_order = sales.len() != 1 || sales[0].joins_order;
            if is_order {
                let rows: Vec<_> = sales.iter().map(|lost| &lost.sale).collect();
                self.add_sale(&rows, order_from(ledgers, &rows));
                continue;
            }
            let lost = &sales[0];
            if let Some(cart) = hold_of(ledgers, &lost.sale.scope)
                && lost.has_own_row()
                && cart.requested_lines() > 0
                && !is_sold(&cart)
            {
                ended_carts.insert(cart.id.to_string(), EndedCart { cart, rows: vec![&lost.sale] });
            } else {
                separate_sales.push(lost);
            }
        }
        for lost in separate_sales {
            if let Some((cart_id, _)) = lost.replaces.first()
                && let Some(ended) = ended_carts.get_mut(cart_id)
            {
                ended.rows.push(&lost.sale);
                continue;
            }
            let order = lost.placement(ledgers).map(|cart| CartOrder { cart, lines: Vec::new() });
            self.add_sale(&[&lost.sale], order);
        }
        for ended in ended_carts.into_values() {
            self.add_sale(&ended.rows, ended.substitute(ledgers));
        }
    }
}

impl EndedCart<'_> {
    /// Returns the cart that sells the rows. If the first row has more units than the old cart's
    /// own hold, the surplus becomes lines.
    fn substitute(&self, ledgers: Shards<'_>) -> Result<CartOrder, String> {
        let first_row = self.rows[0];
        let mut own_hold = first_row.clone();
        own_hold.quantity = first_row.quantity.min(self.cart.quantity);
        own_hold.seats.truncate(seats_of(&self.cart).len());
        let surplus = without(first_row, own_hold.quantity, &Vec::from_iter(&own_hold.seats));

        let mut line_rows = self.rows[1..].to_vec();
        if surplus.quantity > 0 {
            line_rows.push(&surplus);
        }
        let cart = own_hold.placement(ledgers)?;
        let mut lines = Vec::new();
        for line in line_rows.into_iter().flat_map(PaidSale::lines) {
            lines.push(line.placement(ledgers)?);
        }
        Ok(CartOrder { cart, lines })
    }
}
