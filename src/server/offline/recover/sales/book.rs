//! The rows of an order, whose key lies in the order book instead of on their items.
//!
//! | the book has, for the rows' buyer and key | result |
//! |---|---|
//! | a sold or held order | as for a cart |
//! | an expired order | a substitute with all its lines, which also answers a late confirm |
//! | nothing, and a row has `as_order` or replaces an order | a new order |
//! | nothing | separate sales, because the rows may as well be holds or a cart |
//!
//! A new order has all its rows or none: no line can be added to it later.

use std::collections::{BTreeMap, BTreeSet};

use super::bundles::includes_of;
use super::orders::{OrderCarts, members_of};
use super::placing::SalePlacer;
use super::shipments::with_parts;
use super::successors::hold_by_id;
use super::{
    LostSale, PaidSale, SalesWork, confirm, decide, describe, hold_of, is_sold, receipt, seats_of,
    unit_ids,
};
use crate::server::collect::CollectTree;
use crate::server::ledger::cart::CartOrder;
use crate::server::ledger::seats::{HOLD_UNITS_MAX, UnitChoice};
use crate::server::ledger::{
    Answer, Command, Gathered, HoldId, HoldState, HoldView, KeyScope, Ledger, Place, PlaceOptions,
    Receipt, SchemaVersion, SetOrderBook, ShardId, home_shard,
};

impl PaidSale {
    /// Returns the row as lines of an order. It takes several only if it has many seats.
    pub(crate) fn lines(&self) -> Vec<PaidSale> {
        let line = |units, seats: &[String]| {
            PaidSale::new(self.row, self.scope.clone(), units, seats.to_vec())
        };
        match self.seats.is_empty() {
            true => vec![line(self.quantity, &[])],
            false => {
                self.seats.chunks(HOLD_UNITS_MAX).map(|it| line(it.len() as u64, it)).collect()
            }
        }
    }
}

/// Finds the order of a row's buyer and key, or its substitute.
pub(super) fn order_of(ledgers: &[Ledger], row: &KeyScope) -> Option<(ShardId, Box<HoldView>)> {
    hold_of(ledgers, &row.in_book())
}

fn reference_of<'a>(rows: &[&'a PaidSale]) -> Option<&'a str> {
    rows.iter().find_map(|sale| sale.order_reference.as_deref())
}

/// Confirms the order of these rows if it is held.
///
/// # Errors
///
/// The reason to list the rows that have no hold of their own.
pub(super) fn confirm_order(
    ledgers: &mut [Ledger],
    carts: &OrderCarts<'_>,
    rows: &[&PaidSale],
) -> Result<(), String> {
    let Some((shard, order)) = &carts.order else {
        let found = rows.first().and_then(|sale| receipt(ledgers, &sale.scope.in_book()));
        let is_voided = matches!(found, Some((_, Receipt::Voided)));
        return if is_voided { Err("its order's key was voided".to_owned()) } else { Ok(()) };
    };
    let (cart, tenant) = (order.id, order.name.tenant.clone());
    match (order.state, order.replaced_by()) {
        (state, _) if state != HoldState::Released && carts.is_other_version(rows) => Err(format!(
            "order {cart} has its key, but other items or units. Give the order a row for each \
             item that it has got, with the key of its last edit"
        )),
        (HoldState::Held, _) => {
            let gathered = Command::Gathered(Gathered { cart, tenant, has_all: true });
            decide(ledgers, *shard, gathered).map_err(describe)?;
            confirm(ledgers, *shard, order.paid_confirm_as(reference_of(rows)))
        }
        (HoldState::Released, Some(edit)) => Err(format!(
            "its order was replaced by {edit}. Give the row the key of the order's last edit"
        )),
        (HoldState::Released, None) => Err(format!("its order {cart} was released")),
        (HoldState::Sold | HoldState::Returned | HoldState::Expired | HoldState::Waiting, _) => {
            Ok(())
        }
    }
}

/// Finds a sold order without rows that has the buyer, the reference and one line of these rows.
pub(super) fn sold_under_other_key(
    ledgers: &[Ledger],
    rows: &[&PaidSale],
    paid: &BTreeSet<HoldId>,
) -> Option<HoldId> {
    // An exchange inherits its reference.
    let reference =
        reference_of(rows).filter(|_| rows.iter().all(|it| it.predecessor.is_none()))?;
    let KeyScope { name, buyer, .. } = &rows[0].scope;
    let has_row = |line: HoldView| {
        rows.iter().any(|it| it.scope.name == line.name && it.quantity == line.quantity)
    };
    let found =
        ledgers.iter().flat_map(|it| it.find_orders((&name.tenant, reference), None, 100).orders);
    let mut sold = found
        .filter(|it| it.state == HoldState::Sold && it.buyer == *buyer && !paid.contains(&it.id));
    sold.find(|it| members_of(ledgers, it).into_iter().filter_map(|it| it.hold).any(has_row))
        .map(|it| it.id)
}

/// Returns whether the lost units of these rows are sold as one order.
pub(super) fn needs_new_order(
    ledgers: &[Ledger],
    carts: &OrderCarts<'_>,
    rows: &[&PaidSale],
) -> bool {
    if let Some((_, order)) = &carts.order {
        return !is_sold(order);
    }
    let replaces_order = |PaidSale { predecessor, scope, .. }: &PaidSale| {
        let old = predecessor.as_ref().and_then(|it| it.find(ledgers, &scope.name.tenant));
        old.is_some_and(|old| old.is_order())
    };
    // The backup may be older than the upgrade that allowed orders.
    rows.iter().any(|sale| sale.as_order || replaces_order(sale))
        && ledgers.iter().all(|ledger| ledger.rules_version() >= SchemaVersion::SEVENTH)
}

impl SalesWork<'_> {
    /// Groups the lost sales by placement. Lists the rest of each order that has a listed row.
    pub(super) fn take_placements(&mut self, ledgers: &[Ledger]) -> Vec<Vec<LostSale>> {
        let listed = self.report.unfit.iter().filter_map(|it| self.by_row.get(&it.row));
        let listed: BTreeMap<_, _> = listed.map(|sale| (sale.purchase(), sale.row)).collect_tree();
        let (mut placements, mut orders) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for lost in std::mem::take(&mut self.lost) {
            if !lost.joins_order {
                placements.push(vec![lost]);
            } else if let Some(row) = listed.get(&lost.sale.purchase()) {
                self.refuse(ledgers, &lost.sale, format!("row {row} of its order is not recorded"));
            } else {
                orders.entry(lost.sale.purchase()).or_default().push(lost);
            }
        }
        let has_predecessor =
            |sales: &Vec<LostSale>| sales.iter().any(|it| it.sale.predecessor.is_some());
        let (successors, others): (Vec<_>, Vec<_>) =
            orders.into_values().partition(has_predecessor);
        // A successor may take units of a predecessor that is sold again only now.
        others.into_iter().chain(placements).chain(successors).collect()
    }
}

impl SalePlacer<'_> {
    /// Sells rows as one order, or nothing. Returns the ids of each row's lines.
    pub(super) fn place_order(&mut self, rows: &[&PaidSale]) -> Result<Vec<Vec<HoldId>>, String> {
        let order = order_from(self.ledgers, rows)?;
        let shards = u16::try_from(self.ledgers.len()).unwrap_or(u16::MAX);
        if let Some(ability) = order.sole_command_for().filter(|_| shards > 1) {
            return Err(format!("an order with {ability} needs a cluster of one shard"));
        }
        let home = home_shard(order.cart.name.borrowed(), shards);
        let open = Command::SetOrderBook(SetOrderBook::open(&order.cart.name.tenant));
        decide(self.ledgers, home, open).map_err(describe)?;
        for need in needs_of(self.ledgers, &order) {
            let of_line = |why| format!("its order's {:?} does not fit: {why}", need.name.item);
            self.make_room(&need, &need.probe()).map_err(of_line)?;
        }
        let sold = match order.sole_command_for() {
            Some(_) => self.sell_whole(home, &order)?,
            None => self.sell_by_steps(home, &order)?,
        };
        let lines = members_of(self.ledgers, &sold).into_iter().skip(1);
        let mut ids = lines.filter_map(|line| Some(line.hold?.id));
        Ok(rows.iter().map(|sale| ids.by_ref().take(sale.lines().len()).collect()).collect())
    }

    fn sell_whole(&mut self, home: ShardId, order: &CartOrder) -> Result<Box<HoldView>, String> {
        let answer = decide(self.ledgers, home, order.whole()).map_err(describe)?;
        let Answer::Hold { hold, replayed: false } = answer else {
            return Err("its key bought other units".to_owned());
        };
        confirm(self.ledgers, home, hold.paid_confirm()).map(|()| hold)
    }
}

/// Returns the paid order of some rows, with the parts of its bundles.
fn order_from(ledgers: &[Ledger], rows: &[&PaidSale]) -> Result<CartOrder, String> {
    let first = rows.iter().find(|sale| sale.predecessor.is_some()).unwrap_or(&rows[0]);
    let own = PaidSale::new(first.row, first.scope.in_book(), 1, Vec::new());
    let mut cart = PaidSale { predecessor: first.predecessor.clone(), ..own }.placement(ledgers)?;
    cart.reference = reference_of(rows).map(str::to_owned);
    let lines = rows.iter().flat_map(|sale| sale.lines()).map(|line| line.placement(ledgers));
    let mut order = CartOrder { cart, lines: lines.collect::<Result<_, _>>()? };
    order.expand(|_, place| includes_of(ledgers, &place.name).to_vec());
    Ok(order)
}

/// Returns placements of the units that an order needs together, beyond those of its predecessor.
fn needs_of(ledgers: &[Ledger], order: &CartOrder) -> Vec<Place> {
    let given = given_back(ledgers, &order.cart);
    let need = |line: &Place| {
        let (given, mut need) = (given.iter().filter(|(it, _)| it.name == line.name), line.clone());
        if let Some(UnitChoice::Named(ids)) = &line.options.choice {
            let kept: BTreeSet<_> = given.flat_map(|(it, _)| seats_of(it)).collect_tree();
            let seats: Vec<_> =
                ids.iter().map(str::to_owned).filter(|it| !kept.contains(it)).collect();
            need.quantity = seats.len() as u64;
            need.options.choice = unit_ids(&seats).map(UnitChoice::Named);
        } else {
            let same =
                order.lines.iter().filter(|it| it.name == line.name && it.region == line.region);
            let units = same.map(|it| it.quantity).fold(0, u64::saturating_add);
            need.quantity = given.map(|(_, units)| *units).fold(units, u64::saturating_sub);
        }
        need
    };
    order.lines.iter().map(need).filter(|need| need.quantity > 0).collect()
}

/// Returns the holds from which an edit or an exchange gets units, with those units.
fn given_back(ledgers: &[Ledger], order: &Place) -> Vec<(HoldView, u64)> {
    let find = |id| Some(*hold_by_id(ledgers, id, &order.name.tenant)?.1);
    let Some(old) = order.options.predecessor().and_then(find) else { return Vec::new() };
    if let PlaceOptions { returns: Some(returned), .. } = &order.options {
        let share = |(id, each)| Some((find(id)?, returned.quantity.saturating_mul(each)));
        return with_parts(ledgers, &old).into_iter().filter_map(share).collect();
    }
    let lines = members_of(ledgers, &old).into_iter().filter_map(|member| member.hold);
    lines.filter(|it| it.state == HoldState::Held).map(|it| (it.clone(), it.quantity)).collect()
}
