//! Reports the result of each row, and plans the calls that record it on a running cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::book::{order_from, reference_of};
use super::orders::{members_of, without};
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
        placements.iter().flatten().for_each(|it| self.settle(it.sale.row, RowResult::Placed));
        let rows = self.by_row.values().map(|sale| (sale.row, self.checked(ledgers, sale)));
        let mut check = SalesCheck { rows: rows.collect_tree(), calls: Vec::new() };
        for (scope, rows) in self.refunds().filter(|(scope, _)| is_undecided(ledgers, scope)) {
            check.calls.push((rows.clone(), SaleCall::Refund(scope.clone())));
        }
        for paid in &self.held {
            let open = paid.rows.iter().filter(|row| !self.listed.contains_key(row));
            let rows: Vec<_> = open.map(|row| self.by_row[row]).collect();
            if !rows.is_empty() {
                check.add_sale(&rows, Ok(paid.order(ledgers, &rows)));
            }
        }
        // A confirm uses up the row's key, so the row's other units wait for the next check.
        let waiting: BTreeSet<&usize> = self.held.iter().flat_map(|paid| &paid.rows).collect_tree();
        let waits = |lost: &LostSale| waiting.contains(&lost.sale.row);
        placements.retain(|sales| !sales.iter().any(waits));
        check.add_placements(ledgers, &placements);
        for (&row, holds) in &self.holds {
            if check.rows[&row].result == Some(RowResult::Known) {
                let lost = self.by_row[&row].lost_shipments(ledgers, holds).into_iter();
                for it in lost.filter(|it| it.hold.state == HoldState::Sold) {
                    check.calls.push(([row].into(), SaleCall::Shipment(it.hold.id, it.units)));
                }
            }
        }
        check.calls.retain(|(rows, _)| rows.iter().all(|row| !self.listed.contains_key(row)));
        check
    }

    fn checked(&self, ledgers: Shards<'_>, sale: &PaidSale) -> CheckedRow {
        let why = self.listed.get(&sale.row).cloned();
        let result = self.results.get(&sale.row).copied().filter(|_| why.is_none());
        let mut warnings = Vec::new();
        if result == Some(RowResult::Placed) {
            warnings = self.warnings(ledgers, sale, HoldView::unshipped);
        }
        warnings.extend(self.misspelt.contains(&sale.row).then_some(RowWarning::Misspelt));
        let last = self.holds.get(&sale.row).and_then(|holds| holds.last());
        CheckedRow { result, why, hold: last.or(self.outlived.get(&sale.row)).copied(), warnings }
    }

    /// Returns the warnings for a sale that is about to be placed. `unshipped` gives the units of a
    /// hold that have not left.
    pub fn warnings(
        &self,
        ledgers: Shards<'_>,
        sale: &PaidSale,
        unshipped: impl Fn(&HoldView) -> u64,
    ) -> Vec<RowWarning> {
        let of_exchange = sale.exchange().and_then(|named| {
            let Some(old) = named.find(ledgers, &sale.scope.name.tenant) else {
                return Some(RowWarning::UnknownPredecessor);
            };
            let is_parcel = named.returned <= old.sold && named.returned > unshipped(&old);
            (is_parcel && named.restock.is_none()).then_some(RowWarning::RestockAssumed)
        });
        let undated = self.undated.contains(&sale.row).then_some(RowWarning::Undated);
        of_exchange.into_iter().chain(undated).collect()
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
        let lines = members_of(ledgers, &self.hold).into_iter().skip(1).filter(|it| !it.is_part);
        CartOrder { cart, lines: lines.filter_map(|it| Some(it.hold?.placement())).collect() }
    }
}

impl SalesCheck {
    fn add_sale(&mut self, sales: &[&PaidSale], order: Result<CartOrder, String>) {
        let rows: BTreeSet<_> = sales.iter().map(|sale| sale.row).collect_tree();
        match order {
            Ok(order) => self.calls.push((rows, SaleCall::Sale(Box::new(order)))),
            Err(why) => {
                for row in rows {
                    self.rows.entry(row).and_modify(|it| it.why = Some(why.clone()));
                }
            }
        }
    }

    /// Adds the lost sales. A running cluster accepts the members of an ended cart only together.
    fn add_placements(&mut self, ledgers: Shards<'_>, placements: &[Vec<LostSale>]) {
        let (mut carts, mut singles) = (BTreeMap::new(), Vec::new());
        for sales in placements {
            let [lost @ LostSale { joins_order: false, .. }] = &sales[..] else {
                let rows: Vec<_> = sales.iter().map(|lost| &lost.sale).collect();
                self.add_sale(&rows, order_from(ledgers, &rows));
                continue;
            };
            let own = hold_of(ledgers, &lost.sale.scope).filter(|_| lost.key.is_none());
            match own.filter(|it| it.requested_lines() > 0 && !is_sold(it)) {
                Some(cart) => drop(carts.insert(cart.id.to_string(), (cart, vec![&lost.sale]))),
                None => singles.push(lost),
            }
        }
        for lost in singles {
            if let Some((_, rows)) = lost.replaces.first().and_then(|(id, _)| carts.get_mut(id)) {
                rows.push(&lost.sale);
            } else {
                let order =
                    lost.placement(ledgers).map(|cart| CartOrder { cart, lines: Vec::new() });
                self.add_sale(&[&lost.sale], order);
            }
        }
        for (cart, rows) in carts.into_values() {
            self.add_sale(&rows, cart_from(ledgers, &cart, &rows));
        }
    }
}

/// Returns the substitute of an ended cart. `rows[0]` stands for the cart's own hold, and its
/// further units become lines.
fn cart_from(ledgers: Shards<'_>, old: &HoldView, rows: &[&PaidSale]) -> Result<CartOrder, String> {
    let mut own = PaidSale { quantity: rows[0].quantity.min(old.quantity), ..rows[0].clone() };
    own.seats.truncate(seats_of(old).len());
    let rest = without(rows[0], own.quantity, &Vec::from_iter(&own.seats));
    let others = rows.iter().copied().skip(1).chain(Some(&rest).filter(|it| it.quantity > 0));
    let lines = others.flat_map(PaidSale::lines).map(|line| line.placement(ledgers));
    Ok(CartOrder { cart: own.placement(ledgers)?, lines: lines.collect::<Result<_, _>>()? })
}
