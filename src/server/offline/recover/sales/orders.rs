//! Gives each row of an order the holds that it stands for. No hold counts for two rows.
//!
//! A row stands for the hold with its key, and for the lines that its order's carts have on its
//! item. The parts of a bundle belong to that bundle, never to a row of their own item.

use std::collections::BTreeSet;

use super::book::order_of;
use super::{PaidSale, hold_of, is_sold, region_of, seats_of};
use crate::server::ledger::{
    HoldId, HoldState, HoldView, ItemName, KeyScope, Ledger, ShardId, paid_line_key,
};

/// A cart's own hold, or one of its lines.
pub(super) struct CartMember {
    pub(super) cart: HoldId,
    /// The line's index, or `None` for the cart's own hold.
    pub(super) line: Option<usize>,
    /// `None` if no shard knows the item.
    pub(super) name: Option<ItemName>,
    /// `None` if it is lost or forgotten.
    pub(super) hold: Option<HoldView>,
    /// Whether `hold` is a sale that an earlier recovery has placed instead of the line.
    pub(super) is_replaced: bool,
    /// For a bundle, the index of each part's line, with its units in one unit of the bundle.
    pub(super) parts: Vec<(usize, u64)>,
    pub(super) is_part: bool,
}

impl CartMember {
    pub(super) fn is_sold(&self) -> bool {
        self.hold.as_ref().is_some_and(is_sold)
    }

    /// Returns the key under which the member is sold again if it has no row.
    pub(super) fn substitute_key(&self) -> String {
        paid_line_key(self.cart, self.line)
    }
}

/// Returns a cart's own hold and then its lines.
pub(super) fn members_of(ledgers: &[Ledger], cart: &HoldView) -> Vec<CartMember> {
    let parts = |of: Option<usize>| -> Vec<(usize, u64)> {
        let parts = cart.parts_of(of.and_then(|at| u8::try_from(at).ok()));
        parts.iter().map(|part| (usize::from(part.line), part.each)).collect()
    };
    let member = |line: Option<usize>, name, hold| CartMember {
        cart: cart.id,
        line,
        name,
        hold,
        is_replaced: false,
        parts: parts(line),
        is_part: line.is_some_and(|at| at >= cart.requested_lines()),
    };
    let mut members = vec![member(None, Some(cart.name.clone()), Some(cart.clone()))];
    for (at, line) in cart.lines().iter().enumerate() {
        let hold = ledgers.get(usize::from(line.site.shard.0)).and_then(|it| it.line_view(line));
        let name = ledgers.iter().find_map(|ledger| ledger.name_at(line.site.bucket));
        let mut member = member(Some(at), name, hold.map(|hold| *hold));
        if let Some(name) = member.name.clone().filter(|_| !member.is_sold()) {
            let region = member.hold.as_ref().map(|hold| hold.region.clone());
            let (buyer, key) = (cart.buyer.clone(), member.substitute_key());
            if let Some((_, hold)) = hold_of(ledgers, &KeyScope { name, region, buyer, key })
                && is_sold(&hold)
            {
                (member.hold, member.is_replaced) = (Some(*hold), true);
            }
        }
        members.push(member);
    }
    members
}

/// The carts that the rows of one buyer and key lead to. Keys count within an item and a region,
/// so there may be several.
pub(super) struct OrderCarts<'a> {
    /// Each member, with the row that leads to its cart and the row that stands for it.
    pub(super) members: Vec<(CartMember, &'a PaidSale, Option<usize>)>,
    /// The one among the carts that lies in the order book. No row stands for its own hold.
    pub(super) order: Option<(ShardId, Box<HoldView>)>,
}

impl<'a> OrderCarts<'a> {
    /// Finds the carts of the `anchors`, and assigns their members to the order's `rows`.
    pub(super) fn find(
        ledgers: &[Ledger],
        anchors: &[&'a PaidSale],
        rows: &[&PaidSale],
    ) -> OrderCarts<'a> {
        let (mut members, mut seen) = (Vec::new(), BTreeSet::new());
        for &anchor in anchors {
            let Some((_, cart)) = hold_of(ledgers, &anchor.scope) else { continue };
            if cart.cart().is_none() || !seen.insert(cart.id) {
                continue;
            }
            for member in members_of(ledgers, &cart) {
                let row = match member.line {
                    None => Some(anchor.row),
                    Some(_) if member.is_part => None,
                    Some(_) => row_of(ledgers, &member, rows),
                };
                members.push((member, anchor, row));
            }
        }
        let mut carts = OrderCarts { members, order: None };
        carts.add_order(ledgers, anchors, rows);
        for sale in rows.iter().filter(|sale| sale.scope.region.is_none()) {
            carts.give_up_other_regions(ledgers, sale);
        }
        carts
    }

    /// Adds the order of the rows' key, unless it is unsold and other holds explain every row.
    fn add_order(&mut self, ledgers: &[Ledger], anchors: &[&'a PaidSale], rows: &[&PaidSale]) {
        let Some((shard, order)) = anchors.first().and_then(|it| order_of(ledgers, &it.scope))
        else {
            return;
        };
        let leads_here = |sale: &&PaidSale| is_sold(&order) || self.has_no_other(ledgers, sale);
        let Some(anchor) = anchors.iter().copied().find(leads_here) else { return };
        for member in members_of(ledgers, &order) {
            let row = row_of(ledgers, &member, rows).filter(|_| !member.is_part);
            self.members.push((member, anchor, row));
        }
        self.order = Some((shard, order));
    }

    pub(super) fn is_of_order(&self, member: &CartMember) -> bool {
        self.order.as_ref().is_some_and(|(_, order)| order.id == member.cart)
    }

    /// Returns whether a row stands for no hold outside an order.
    pub(super) fn has_no_other(&self, ledgers: &[Ledger], sale: &PaidSale) -> bool {
        hold_of(ledgers, &sale.scope).is_none()
            && self.of_row(sale.row).all(|member| self.is_of_order(member))
    }

    /// Returns whether the order has a requested line for which no row stands.
    pub(super) fn has_line_without_row(&self) -> bool {
        let mut lines = self.members.iter().filter(|(it, ..)| it.line.is_some() && !it.is_part);
        lines.any(|(line, _, row)| row.is_none() && self.is_of_order(line))
    }

    /// Returns whether rows that call themselves an order are another version of this one. The rows
    /// of a sold order may have less, because units can have come back.
    pub(super) fn is_other_version(&self, rows: &[&PaidSale]) -> bool {
        let Some((_, order)) = &self.order else { return false };
        let is_whole = self.members.iter().all(|(member, ..)| member.hold.is_some());
        let differs = |sale: &&PaidSale| {
            let lines = || self.of_row(sale.row).filter_map(|line| line.hold.as_ref());
            let units: u64 = lines().map(|line| line.quantity).sum();
            let has_seat = |seat| lines().any(|line| seats_of(line).contains(seat));
            sale.quantity > units
                || !is_sold(order) && (sale.quantity < units || !sale.seats.iter().all(has_seat))
        };
        is_whole
            && rows.iter().any(|sale| sale.as_order)
            && (rows.iter().any(differs) || !is_sold(order) && self.has_line_without_row())
    }

    /// Takes the lines of other regions from a row that has units of its own region, and too few
    /// for all. Their row may be missing or misspelt.
    fn give_up_other_regions(&mut self, ledgers: &[Ledger], sale: &PaidSale) {
        let region = region_of(ledgers, &sale.scope);
        let is_other = |hold: &HoldView| Some(&*hold.region) != region;
        let holds = || self.of_row(sale.row).filter_map(|member| member.hold.as_ref());
        if holds().all(is_other) || holds().map(|it| it.quantity).sum::<u64>() <= sale.quantity {
            return;
        }
        for (member, _, row) in &mut self.members {
            row.take_if(|row| *row == sale.row && member.hold.as_ref().is_some_and(is_other));
        }
    }

    pub(super) fn of_row(&self, row: usize) -> impl Iterator<Item = &CartMember> {
        self.members.iter().filter(move |(.., own)| *own == Some(row)).map(|(member, ..)| member)
    }

    /// Returns a bundle's parts, each with its units in one unit of the bundle.
    pub(super) fn parts_of(&self, bundle: &CartMember) -> Vec<(&CartMember, u64)> {
        let find = |&(line, each): &(usize, u64)| {
            let mut members = self.members.iter().map(|(member, ..)| member);
            Some((members.find(|it| it.cart == bundle.cart && it.line == Some(line))?, each))
        };
        bundle.parts.iter().filter_map(find).collect()
    }

    pub(super) fn has_released(&self) -> bool {
        let mut carts = self.members.iter().filter(|(member, ..)| member.line.is_none());
        carts.any(|(it, ..)| it.hold.as_ref().is_some_and(|it| it.state == HoldState::Released))
    }
}

/// Returns the row of a line's item and region, or else the row of its item that names no region.
fn row_of(ledgers: &[Ledger], line: &CartMember, rows: &[&PaidSale]) -> Option<usize> {
    let of_item = || rows.iter().filter(|sale| Some(&sale.scope.name) == line.name.as_ref());
    let Some(hold) = &line.hold else { return of_item().next().map(|sale| sale.row) };
    let exact = of_item().find(|sale| region_of(ledgers, &sale.scope) == Some(&*hold.region));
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
    ledgers: &[Ledger],
    sale: &PaidSale,
    sold: &[&HoldView],
    is_whole: bool,
) -> Result<PaidSale, String> {
    let confirmed = |hold: &&HoldView| ledgers.iter().find_map(|it| it.confirmed_units(hold));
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
