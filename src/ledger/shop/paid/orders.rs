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
use crate::shop::cart::{LineRef, is_lost_line};
use crate::{HoldId, HoldState, HoldView, ItemName, KeyScope, Receipt, ShardId, paid_line_key};

/// A cart's own hold, or one of its lines.
pub struct CartMember {
    pub(super) cart: HoldId,
    /// The line's index, or `None` for the cart's own hold.
    pub(super) line: Option<usize>,
    /// `None` if no shard knows the item.
    pub name: Option<ItemName>,
    /// `None` if it is lost or forgotten.
    pub hold: Option<HoldView>,
    /// `None` if the default region must be assumed. An absent part has that of its bucket.
    pub(super) region: Option<String>,
    /// Whether `hold` is the line's substitute from an earlier recovery.
    pub(super) is_substitute: bool,
    /// The row that stands for the member. Only [`PurchaseCarts`] sets it.
    pub(super) row: Option<usize>,
    /// Whether the ledger has added the line for a bundle.
    pub(super) is_part: bool,
    /// Whether the line is absent because its shard's log ends too early.
    pub(super) is_lost: bool,
}

impl CartMember {
    fn own_hold(cart: &HoldView) -> CartMember {
        CartMember {
            cart: cart.id,
            line: None,
            name: Some(cart.name.clone()),
            hold: Some(cart.clone()),
            region: Some(cart.region.clone()),
            is_substitute: false,
            row: None,
            is_part: false,
            is_lost: false,
        }
    }

    /// Looks up a cart's line, or the substitute that was sold in its place.
    fn find_line(ledgers: Shards<'_>, cart: &HoldView, index: usize, line: &LineRef) -> CartMember {
        let hold = ledgers.line(line);
        let name = ledgers.find(|ledger| ledger.name_at(line.site.bucket));
        let is_part = index >= cart.requested_lines();
        let mut region = hold.as_ref().map(|hold| hold.region.clone());
        if region.is_none() && is_part {
            region = ledgers.find(|it| it.sole_region_of(line.site.bucket).map(str::to_owned));
        }
        let mut member = CartMember {
            cart: cart.id,
            line: Some(index),
            name,
            hold,
            region,
            is_substitute: false,
            row: None,
            is_part,
            is_lost: false,
        };
        if !member.is_sold()
            && let Some(substitute) = member.sold_substitute(ledgers, cart)
        {
            member.region = Some(substitute.region.clone());
            member.hold = Some(substitute);
            member.is_substitute = true;
        }
        member.is_lost = member.hold.is_none() && is_lost_line(ledgers, cart, line);
        member
    }

    fn sold_substitute(&self, ledgers: Shards<'_>, cart: &HoldView) -> Option<HoldView> {
        let scope = KeyScope {
            name: self.name.clone()?,
            region: self.region.clone(),
            buyer: cart.buyer.clone(),
            key: self.substitute_key(),
        };
        let sold = hold_of(ledgers, &scope).filter(is_sold);
        if sold.is_some() || self.hold.is_some() || self.region.is_none() {
            return sold;
        }
        // An earlier recovery may have lacked the part's bucket, and assumed the default region.
        hold_of(ledgers, &KeyScope { region: None, ..scope }).filter(is_sold)
    }

    pub(super) fn is_sold(&self) -> bool {
        self.hold.as_ref().is_some_and(is_sold)
    }

    /// Returns whether the member is a line that the placement has named.
    pub(super) fn is_requested_line(&self) -> bool {
        self.line.is_some() && !self.is_part
    }

    pub(super) fn substitute_key(&self) -> String {
        paid_line_key(self.cart, self.line)
    }
}

/// Returns a cart's own hold and then the lines that it was paid with.
pub fn members_of(ledgers: Shards<'_>, cart: &HoldView) -> Vec<CartMember> {
    let mut members = vec![CartMember::own_hold(cart)];
    for (index, line) in cart.lines().iter().take(cart.placed_lines()).enumerate() {
        members.push(CartMember::find_line(ledgers, cart, index, line));
    }
    members
}

/// Returns the lines that changes have added to an order. No paid row stands for them.
pub(super) fn appended_to(ledgers: Shards<'_>, order: &HoldView) -> Vec<HoldView> {
    order.lines().iter().skip(order.placed_lines()).filter_map(|line| ledgers.line(line)).collect()
}

/// Returns a hold and, if it is a bundle, its parts: each with its units in one unit of the hold.
pub fn with_parts(ledgers: Shards<'_>, hold: &HoldView) -> Vec<(HoldId, u64)> {
    let mut holds = vec![(hold.id, 1)];
    let parts = hold.bundle_parts();
    if parts.is_empty() {
        return holds;
    }
    let Some((_, cart)) = hold_by_id(ledgers, cart_id(hold), &hold.name.tenant) else {
        return holds;
    };
    let members = members_of(ledgers, &cart);
    for part in parts {
        let member = members.iter().find(|member| member.line == Some(usize::from(part.line)));
        if let Some(line) = member.and_then(|member| member.hold.as_ref()) {
            holds.push((line.id, part.each));
        }
    }
    holds
}

/// An order's own hold, and the shard of its order book. No row stands for that hold.
pub(super) struct BookedOrder {
    pub(super) shard: ShardId,
    pub(super) hold: Box<HoldView>,
}

/// A line that holds one part of a bundle.
pub(super) struct PartMember<'a> {
    pub(super) member: &'a CartMember,
    /// The part's units in one unit of the bundle.
    pub(super) units_each: u64,
}

/// The carts of a purchase. A key is unique only within an item and a region, so there may be
/// several.
#[derive(Default)]
pub(super) struct PurchaseCarts<'a> {
    /// The members of all carts. Each cart's own hold comes directly before its lines.
    pub(super) members: Vec<CartMember>,
    /// The row by whose key each cart was found.
    pub(super) anchors: BTreeMap<HoldId, &'a PaidSale>,
    /// The one cart that is in the order book, if any.
    pub(super) booked: Option<BookedOrder>,
    /// Whether the rows are a lost renewal of that order, whose own lines then do not count.
    pub(super) is_renewed: bool,
}

impl<'a> PurchaseCarts<'a> {
    /// Finds the carts that the keys of `anchors` have placed, and assigns their members to `rows`.
    pub(super) fn find(ledgers: Shards<'_>, anchors: &[&'a PaidSale], rows: &[&PaidSale]) -> Self {
        let mut carts = PurchaseCarts::default();
        for &anchor in anchors {
            carts.add_cart(ledgers, anchor, rows);
        }
        carts.add_order(ledgers, anchors, rows);
        for sale in rows.iter().filter(|sale| sale.scope.region.is_none()) {
            carts.unassign_other_regions(ledgers, sale);
        }
        carts
    }

    /// Adds the hold that a row's key has placed on the row's item, if that hold is a cart.
    fn add_cart(&mut self, ledgers: Shards<'_>, anchor: &'a PaidSale, rows: &[&PaidSale]) {
        let Some(hold) = hold_of(ledgers, &anchor.scope) else { return };
        if hold.cart().is_none() || self.anchors.contains_key(&hold.id) {
            return;
        }
        self.anchors.insert(hold.id, anchor);
        for member in members_of(ledgers, &hold) {
            let row = match member.line {
                None => Some(anchor.row),
                Some(_) => row_of(ledgers, &member, rows),
            };
            self.members.push(CartMember { row, ..member });
        }
    }

    /// Adds the order of the rows' key, unless it is unsold and other holds explain every row.
    fn add_order(&mut self, ledgers: Shards<'_>, anchors: &[&'a PaidSale], rows: &[&PaidSale]) {
        let Some(first) = anchors.first() else { return };
        let found = receipt(ledgers, &first.scope.in_book());
        let Some((shard, Receipt::Committed(order))) = found else { return };
        let means_order = |sale: &&PaidSale| is_sold(&order) || self.is_order_only(ledgers, sale);
        let Some(anchor) = anchors.iter().copied().find(means_order) else { return };
        let mut members = members_of(ledgers, &order);
        self.is_renewed = self.members.is_empty() && is_renewal(&order, &members, rows);
        if self.is_renewed {
            // The renewal had other lines, so only the order's own hold counts.
            members.truncate(1);
        }
        for member in members {
            self.members.push(CartMember { row: row_of(ledgers, &member, rows), ..member });
        }
        self.anchors.insert(order.id, anchor);
        self.booked = Some(BookedOrder { shard, hold: order });
    }

    /// Unassigns the lines of other regions from a row without a region, if the row has lines in
    /// the default region and too few units for all. Their own row may be missing or misspelt.
    fn unassign_other_regions(&mut self, ledgers: Shards<'_>, sale: &PaidSale) {
        let default_region = region_of(ledgers, &sale.scope);
        let is_elsewhere = |hold: &HoldView| Some(&hold.region) != default_region.as_ref();
        if self.holds_of_row(sale.row).all(is_elsewhere) {
            return;
        }
        let units: u64 = self.holds_of_row(sale.row).map(|hold| hold.quantity).sum();
        if units <= sale.quantity {
            return;
        }
        for member in &mut self.members {
            if member.row == Some(sale.row) && member.hold.as_ref().is_some_and(is_elsewhere) {
                member.row = None;
            }
        }
    }

    /// Shows the `confirmed` carts, and the held lines of all sold carts, as already sold.
    pub(super) fn assume_confirmed(&mut self, confirmed: &BTreeSet<HoldId>) {
        let mut is_cart_sold = false;
        for member in &mut self.members {
            // A cart's own hold decides for the lines that follow it.
            if member.line.is_none() {
                is_cart_sold = member.is_sold() || confirmed.contains(&member.cart);
            }
            if is_cart_sold && let Some(hold) = &mut member.hold {
                show_as_sold(hold);
            }
        }
        if let Some(order) = &mut self.booked
            && confirmed.contains(&order.hold.id)
        {
            show_as_sold(&mut order.hold);
        }
    }

    /// Returns the own hold of the purchase's order.
    pub(super) fn order(&self) -> Option<&HoldView> {
        self.booked.as_ref().map(|order| &*order.hold)
    }

    /// Returns the own hold of a member's cart.
    pub(super) fn cart_of(&self, member: &CartMember) -> Option<&HoldView> {
        let own_hold = self.members.iter().find(|other| other.cart == member.cart)?;
        own_hold.hold.as_ref()
    }

    pub(super) fn is_of_order(&self, member: &CartMember) -> bool {
        self.order().is_some_and(|order| order.id == member.cart)
    }

    /// Returns whether a row stands for no hold outside an order.
    pub(super) fn is_order_only(&self, ledgers: Shards<'_>, sale: &PaidSale) -> bool {
        hold_of(ledgers, &sale.scope).is_none()
            && self.members_of_row(sale.row).all(|member| self.is_of_order(member))
    }

    /// Returns whether the order has a requested line for which no row stands.
    pub(super) fn has_line_without_row(&self) -> bool {
        let mut lines = self.members.iter().filter(|member| member.is_requested_line());
        lines.any(|line| line.row.is_none() && self.is_of_order(line))
    }

    /// Returns whether rows with `as_order` have other units than the order, as after a lost edit.
    pub(super) fn is_other_version(&self, rows: &[&PaidSale]) -> bool {
        let Some(order) = self.order() else { return false };
        let lacks_line = self.members.iter().any(|member| member.hold.is_none());
        if lacks_line || self.is_renewed || !rows.iter().any(|sale| sale.as_order) {
            return false;
        }
        if rows.iter().any(|sale| self.differs_from_its_lines(sale, order)) {
            return true;
        }
        !is_sold(order) && self.has_line_without_row()
    }

    fn differs_from_its_lines(&self, sale: &PaidSale, order: &HoldView) -> bool {
        let units: u64 = self.holds_of_row(sale.row).map(|line| line.quantity).sum();
        // The rows of a sold order may have fewer units, because units can have come back.
        if is_sold(order) {
            return sale.quantity > units;
        }
        let has_seat = |seat| self.holds_of_row(sale.row).any(|line| seats_of(line).contains(seat));
        sale.quantity != units || !sale.seats.iter().all(has_seat)
    }

    pub(super) fn members_of_row(&self, row: usize) -> impl Iterator<Item = &CartMember> {
        self.members.iter().filter(move |member| member.row == Some(row))
    }

    /// Iterates over the holds of a row's members, without the lost and the forgotten ones.
    pub(super) fn holds_of_row(&self, row: usize) -> impl Iterator<Item = &HoldView> {
        self.members_of_row(row).filter_map(|member| member.hold.as_ref())
    }

    /// Iterates over the rows that stand for a cart's members. A row can come more than once.
    pub(super) fn rows_of_cart(&self, cart: HoldId) -> impl Iterator<Item = usize> {
        let members = self.members.iter().filter(move |member| member.cart == cart);
        members.filter_map(|member| member.row)
    }

    /// Returns the parts of a member. Only a bundle has any.
    pub(super) fn parts_of(&self, bundle: &CartMember) -> Vec<PartMember<'_>> {
        let Some(cart) = self.cart_of(bundle) else { return Vec::new() };
        let bundle_line = bundle.line.and_then(|index| u8::try_from(index).ok());
        let mut parts = Vec::new();
        for part in cart.parts_of(bundle_line) {
            let line = Some(usize::from(part.line));
            let is_this_part = |it: &&CartMember| it.cart == bundle.cart && it.line == line;
            if let Some(member) = self.members.iter().find(is_this_part) {
                parts.push(PartMember { member, units_each: part.each });
            }
        }
        parts
    }

    /// Returns whether the shop has released one of the carts.
    pub(super) fn has_released(&self) -> bool {
        let mut carts = self.members.iter().filter(|member| member.line.is_none());
        carts.any(|cart| cart.hold.as_ref().is_some_and(is_cancelled))
    }
}

/// Changes a view as the confirm of its hold will.
pub(super) fn show_as_sold(hold: &mut HoldView) {
    if hold.state == HoldState::Held {
        hold.state = HoldState::Sold;
        hold.sold = hold.quantity;
    }
}

/// Returns the row of a line's item and region, or else the row of its item that names no region.
fn row_of(ledgers: Shards<'_>, line: &CartMember, rows: &[&PaidSale]) -> Option<usize> {
    if line.is_part {
        return None;
    }
    let name = line.name.as_ref()?;
    let rows_of_item = || rows.iter().filter(|sale| sale.scope.name == *name);
    let Some(hold) = &line.hold else {
        // The region of an absent line is unknown.
        return rows_of_item().next().map(|sale| sale.row);
    };
    for sale in rows_of_item() {
        if region_of(ledgers, &sale.scope).as_ref() == Some(&hold.region) {
            return Some(sale.row);
        }
    }
    rows_of_item().find(|sale| sale.scope.region.is_none()).map(|sale| sale.row)
}

/// Returns the part of a sale that `units` with these `seats` do not account for.
pub(super) fn without(sale: &PaidSale, units: u64, seats: &[&String]) -> PaidSale {
    let mut rest = sale.clone();
    rest.seats.retain(|seat| !seats.contains(&seat));
    rest.quantity = if sale.seats.is_empty() {
        sale.quantity.saturating_sub(units)
    } else {
        rest.seats.len() as u64
    };
    rest
}

/// Returns the part of a sale that its sold holds do not account for. `has_lost_member` says that
/// the row also stands for a member that is lost.
pub(super) fn unsold_part(
    ledgers: Shards<'_>,
    sale: &PaidSale,
    sold: &[&HoldView],
    has_lost_member: bool,
) -> Result<PaidSale, String> {
    let confirmed = |hold: &&HoldView| ledgers.confirmed_units(hold).unwrap_or(0).max(hold.sold);
    let units: u64 = sold.iter().map(confirmed).sum();
    let seats: Vec<_> = sold.iter().flat_map(|hold| seats_of(hold)).collect();
    let rest = without(sale, units, &seats);
    // A hold no longer names the seats that it has given back, but the shop's row may.
    let given_back = units.saturating_sub(seats.len() as u64);
    if rest.seats.is_empty() || given_back == 0 {
        return Ok(rest);
    }
    if !has_lost_member && rest.quantity <= given_back {
        return Ok(PaidSale { quantity: 0, seats: Vec::new(), ..rest });
    }
    Err("its order has given seats back, so it is not known which seats are lost".to_owned())
}
