//! Assigns the holds of a purchase to its rows. No hold counts for two rows.
//!
//! A row stands for the hold with its key, and for the lines that its order's carts have on its
//! item. The parts of a bundle belong to that bundle, never to a row of their own item.

use std::collections::{BTreeMap, BTreeSet};

use super::PaidSale;
use super::renewal::is_renewal;
use super::shards::{
    Shards, cart_id, hold_by_id, hold_of, is_cancelled, is_sold, receipt, region_of, seats_of,
};
use crate::shop::cart::is_lost_line;
use crate::{HoldId, HoldState, HoldView, ItemName, KeyScope, Receipt, ShardId, paid_line_key};

pub struct CartMember {
    pub(super) cart: HoldId,
    /// The line's index, or `None` for the cart's own hold.
    pub(super) line: Option<usize>,
    /// `None` if no shard knows the item.
    pub name: Option<ItemName>,
    /// `None` if it is lost or forgotten.
    pub hold: Option<HoldView>,
    /// Whether `hold` is the line's substitute from an earlier recovery.
    pub(super) is_substitute: bool,
    /// The row that stands for the member. Only [`OrderCarts`] sets it.
    pub(super) row: Option<usize>,
    pub(super) is_part: bool,
    /// Whether the line is absent because its shard's log ends too early.
    pub(super) is_lost: bool,
}

impl CartMember {
    pub(super) fn is_sold(&self) -> bool {
        self.hold.as_ref().is_some_and(is_sold)
    }

    pub(super) fn substitute_key(&self) -> String {
        paid_line_key(self.cart, self.line)
    }
}

/// Returns a cart's own hold and then the lines that it was paid with.
pub fn members_of(ledgers: Shards<'_>, cart: &HoldView) -> Vec<CartMember> {
    let member = |line: Option<usize>, name, hold| CartMember {
        cart: cart.id,
        line,
        name,
        hold,
        is_substitute: false,
        is_lost: false,
        row: None,
        is_part: line.is_some_and(|at| at >= cart.requested_lines()),
    };
    let mut members = vec![member(None, Some(cart.name.clone()), Some(cart.clone()))];
    for (at, line) in cart.lines().iter().take(cart.placed_lines()).enumerate() {
        let hold = ledgers.line(line);
        let name = ledgers.find(|ledger| ledger.name_at(line.site.bucket));
        let mut member = member(Some(at), name, hold);
        if let Some(name) = member.name.clone().filter(|_| !member.is_sold()) {
            let region = member.hold.as_ref().map(|hold| hold.region.clone());
            let (buyer, key) = (cart.buyer.clone(), member.substitute_key());
            let scope = KeyScope { name, region, buyer, key };
            if let Some(hold) = hold_of(ledgers, &scope).filter(is_sold) {
                (member.hold, member.is_substitute) = (Some(hold), true);
            }
        }
        member.is_lost = member.hold.is_none() && is_lost_line(ledgers, cart, line);
        members.push(member);
    }
    members
}

/// Returns the lines that changes have added to an order. No row stands for them.
pub(super) fn appended_to(ledgers: Shards<'_>, order: &HoldView) -> Vec<HoldView> {
    order.lines().iter().skip(order.placed_lines()).filter_map(|it| ledgers.line(it)).collect()
}

/// Returns a hold and, if it is a bundle, its parts: each with its units in one unit of the hold.
pub fn with_parts(ledgers: Shards<'_>, hold: &HoldView) -> Vec<(HoldId, u64)> {
    let (mut all, parts) = (vec![(hold.id, 1)], hold.bundle_parts());
    if !parts.is_empty()
        && let Some((_, cart)) = hold_by_id(ledgers, cart_id(hold), &hold.name.tenant)
    {
        let members = members_of(ledgers, &cart);
        all.extend(parts.iter().filter_map(|part| {
            let member = members.iter().find(|it| it.line == Some(usize::from(part.line)))?;
            Some((member.hold.as_ref()?.id, part.each))
        }));
    }
    all
}

/// The carts of a purchase. A key is unique only within an item and a region, so there may be
/// several.
#[derive(Default)]
pub(super) struct OrderCarts<'a> {
    pub(super) members: Vec<CartMember>,
    pub(super) anchors: BTreeMap<HoldId, &'a PaidSale>,
    /// The cart in the order book, with its shard. No row stands for its own hold.
    pub(super) order: Option<(ShardId, Box<HoldView>)>,
    /// Whether the rows are a lost renewal of that order, whose own lines then do not count.
    pub(super) is_renewed: bool,
}

impl<'a> OrderCarts<'a> {
    /// Finds the carts of the `anchors`, and assigns their members to the order's `rows`.
    pub(super) fn find(ledgers: Shards<'_>, anchors: &[&'a PaidSale], rows: &[&PaidSale]) -> Self {
        let mut carts = OrderCarts::default();
        for &anchor in anchors {
            let is_new = |it: &HoldView| it.cart().is_some() && !carts.anchors.contains_key(&it.id);
            let Some(cart) = hold_of(ledgers, &anchor.scope).filter(is_new) else { continue };
            carts.anchors.insert(cart.id, anchor);
            for member in members_of(ledgers, &cart) {
                let row = member.line.map_or(Some(anchor.row), |_| row_of(ledgers, &member, rows));
                carts.members.push(CartMember { row, ..member });
            }
        }
        carts.add_order(ledgers, anchors, rows);
        for sale in rows.iter().filter(|sale| sale.scope.region.is_none()) {
            carts.unassign_other_regions(ledgers, sale);
        }
        carts
    }

    /// Adds the order of the rows' key, unless it is unsold and other holds explain every row.
    fn add_order(&mut self, ledgers: Shards<'_>, anchors: &[&'a PaidSale], rows: &[&PaidSale]) {
        let found = anchors.first().and_then(|it| receipt(ledgers, &it.scope.in_book()));
        let Some((shard, Receipt::Committed(order))) = found else { return };
        let leads_here = |sale: &&PaidSale| is_sold(&order) || self.is_order_only(ledgers, sale);
        let Some(anchor) = anchors.iter().copied().find(leads_here) else { return };
        let mut members = members_of(ledgers, &order);
        self.is_renewed = self.members.is_empty() && is_renewal(&order, &members, rows);
        if self.is_renewed {
            members.truncate(1);
        }
        for member in members {
            self.members.push(CartMember { row: row_of(ledgers, &member, rows), ..member });
        }
        self.anchors.insert(order.id, anchor);
        self.order = Some((shard, order));
    }

    /// Shows the `confirmed` carts, and the held lines of all sold carts, as already sold.
    pub(super) fn assume_confirmed(&mut self, confirmed: &BTreeSet<HoldId>) {
        let mut sells = false;
        for member in &mut self.members {
            if member.line.is_none() {
                sells = member.is_sold() || confirmed.contains(&member.cart);
            }
            member.hold.iter_mut().filter(|_| sells).for_each(show_as_sold);
        }
        if let Some((_, order)) = self.order.as_mut().filter(|it| confirmed.contains(&it.1.id)) {
            show_as_sold(order);
        }
    }

    /// Returns the own hold of a member's cart.
    pub(super) fn cart_of(&self, member: &CartMember) -> Option<&HoldView> {
        self.members.iter().find(|it| it.cart == member.cart)?.hold.as_ref()
    }

    pub(super) fn is_of_order(&self, member: &CartMember) -> bool {
        self.order.as_ref().is_some_and(|(_, order)| order.id == member.cart)
    }

    /// Returns whether a row stands for no hold outside an order.
    pub(super) fn is_order_only(&self, ledgers: Shards<'_>, sale: &PaidSale) -> bool {
        hold_of(ledgers, &sale.scope).is_none()
            && self.of_row(sale.row).all(|member| self.is_of_order(member))
    }

    /// Returns whether the order has a requested line for which no row stands.
    pub(super) fn has_line_without_row(&self) -> bool {
        let mut lines = self.members.iter().filter(|it| it.line.is_some() && !it.is_part);
        lines.any(|line| line.row.is_none() && self.is_of_order(line))
    }

    /// Returns whether rows with `as_order` have other units than the order, as after a lost edit.
    /// The rows of a sold order may have fewer, because units can have come back.
    pub(super) fn is_other_version(&self, rows: &[&PaidSale]) -> bool {
        let Some((_, order)) = &self.order else { return false };
        let is_whole = self.members.iter().all(|member| member.hold.is_some());
        let differs = |sale: &&PaidSale| {
            let lines = || self.of_row(sale.row).filter_map(|line| line.hold.as_ref());
            let units: u64 = lines().map(|line| line.quantity).sum();
            let has_seat = |seat| lines().any(|line| seats_of(line).contains(seat));
            sale.quantity > units
                || !is_sold(order) && (sale.quantity < units || !sale.seats.iter().all(has_seat))
        };
        is_whole
            && !self.is_renewed
            && rows.iter().any(|sale| sale.as_order)
            && (rows.iter().any(differs) || !is_sold(order) && self.has_line_without_row())
    }

    /// Unassigns the lines of other regions from a row without a region, if the row has lines in
    /// the default region and too few units for all. Their own row may be missing or misspelt.
    fn unassign_other_regions(&mut self, ledgers: Shards<'_>, sale: &PaidSale) {
        let region = region_of(ledgers, &sale.scope);
        let is_other = |hold: &HoldView| Some(&hold.region) != region.as_ref();
        let holds = || self.of_row(sale.row).filter_map(|member| member.hold.as_ref());
        if holds().all(is_other) || holds().map(|it| it.quantity).sum::<u64>() <= sale.quantity {
            return;
        }
        for CartMember { row, hold, .. } in &mut self.members {
            row.take_if(|row| *row == sale.row && hold.as_ref().is_some_and(is_other));
        }
    }

    pub(super) fn of_row(&self, row: usize) -> impl Iterator<Item = &CartMember> {
        self.members.iter().filter(move |member| member.row == Some(row))
    }

    /// Returns a bundle's parts, each with its units in one unit of the bundle.
    pub(super) fn parts_of(&self, bundle: &CartMember) -> Vec<(&CartMember, u64)> {
        let line = bundle.line.and_then(|at| u8::try_from(at).ok());
        let parts = self.cart_of(bundle).into_iter().flat_map(|cart| cart.parts_of(line));
        let find = |at| self.members.iter().find(|it| it.cart == bundle.cart && it.line == at);
        parts.filter_map(|part| Some((find(Some(usize::from(part.line)))?, part.each))).collect()
    }

    pub(super) fn has_released(&self) -> bool {
        let mut carts = self.members.iter().filter(|member| member.line.is_none());
        carts.any(|it| it.hold.as_ref().is_some_and(is_cancelled))
    }
}

/// Changes a view as the confirm of its hold will.
pub(super) fn show_as_sold(hold: &mut HoldView) {
    if hold.state == HoldState::Held {
        (hold.state, hold.sold) = (HoldState::Sold, hold.quantity);
    }
}

/// Returns the row of a line's item and region, or else the row of its item that names no region.
fn row_of(ledgers: Shards<'_>, line: &CartMember, rows: &[&PaidSale]) -> Option<usize> {
    let name = line.name.as_ref().filter(|_| !line.is_part)?;
    let of_item = || rows.iter().filter(|sale| sale.scope.name == *name);
    let Some(hold) = &line.hold else { return of_item().next().map(|sale| sale.row) };
    let exact =
        of_item().find(|sale| region_of(ledgers, &sale.scope).as_ref() == Some(&hold.region));
    exact.or_else(|| of_item().find(|sale| sale.scope.region.is_none())).map(|sale| sale.row)
}

/// Returns the part of a sale that `units` with these `seats` do not account for.
pub(super) fn without(sale: &PaidSale, units: u64, seats: &[&String]) -> PaidSale {
    let mut rest = sale.clone();
    rest.seats.retain(|seat| !seats.contains(&seat));
    rest.quantity = match sale.seats.is_empty() {
        true => sale.quantity.saturating_sub(units),
        false => rest.seats.len() as u64,
    };
    rest
}

/// Returns the part of a sale that its sold holds do not account for. `is_whole` says that the row
/// has no other hold, not even a lost one.
pub(super) fn unsold_part(
    ledgers: Shards<'_>,
    sale: &PaidSale,
    sold: &[&HoldView],
    is_whole: bool,
) -> Result<PaidSale, String> {
    let confirmed = |hold: &&HoldView| ledgers.confirmed_units(hold).max(Some(hold.sold));
    let units: u64 = sold.iter().filter_map(confirmed).sum();
    let seats: Vec<_> = sold.iter().flat_map(|hold| seats_of(hold)).collect();
    let rest = without(sale, units, &seats);
    // A hold no longer names the seats that it has given back, but the shop's row may.
    let given_back = units.saturating_sub(seats.len() as u64);
    if rest.seats.is_empty() || given_back == 0 {
        Ok(rest)
    } else if is_whole && rest.quantity <= given_back {
        Ok(PaidSale { quantity: 0, seats: Vec::new(), ..rest })
    } else {
        Err("its order has given seats back, so it is not known which seats are lost".to_owned())
    }
}
