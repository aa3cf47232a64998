//! Recognises the rows of an order that was renewed after the backup.
//!
//! A renewal keeps the key and the body, but chooses `from` and the best seats again. The book
//! stores only a hash of that body, and an unsold order outlives its lines. Rows with other items
//! or seats are therefore accepted, unless the hash shows that the body left no choice.

use std::collections::BTreeSet;

use super::PaidSale;
use super::orders::CartMember;
use super::shards::{is_cancelled, seats_of, unit_ids};
use crate::collect::CollectTree;
use crate::shop::cart::CartOrder;
use crate::shop::order::placement::OrderHash;
use crate::shop::seats::UnitChoice;
use crate::{HoldState, HoldView, Place};

impl HoldView {
    /// Returns whether an order with these requested lines may have used `from` or the best seats.
    pub fn had_choice(&self, lines: &[HoldView]) -> bool {
        let stored = OrderHash(self.cart().map_or(0, |cart| cart.terms.request));
        // A body that left no choice has named exactly these lines, with or without their regions.
        let left_no_choice = [false, true].into_iter().any(|names_regions| {
            let body = self.body_without_choice(lines, names_regions);
            OrderHash(body.hash()).has_lines_of(stored)
        });
        !left_no_choice
    }

    /// Returns the body of an order that asks for exactly the items and seats of `lines`.
    fn body_without_choice(&self, lines: &[HoldView], names_regions: bool) -> CartOrder {
        let place = |line: &HoldView| {
            let mut place = line.placement();
            if !names_regions {
                place.region = None;
            }
            if line.reference != self.reference {
                place.reference = line.reference.clone();
            }
            place
        };
        CartOrder { cart: self.placement(), lines: lines.iter().map(place).collect() }
    }

    /// Returns a placement of exactly the hold's units, without a key.
    pub(super) fn placement(&self) -> Place {
        let mut place = Place {
            name: self.name.clone(),
            buyer: self.buyer.clone(),
            region: Some(self.region.clone()),
            quantity: self.quantity,
            ..Place::default()
        };
        place.options.choice = unit_ids(seats_of(self)).map(UnitChoice::Named);
        place
    }
}

/// Returns whether the rows come from a lost renewal of an unsold order with these `members`.
pub(super) fn is_renewal(order: &HoldView, members: &[CartMember], rows: &[&PaidSale]) -> bool {
    if is_cancelled(order) || members.iter().any(CartMember::is_sold) {
        return false;
    }
    let lines: Vec<_> = members.iter().filter(|member| member.is_requested_line()).collect();
    let holds: Option<Vec<_>> = lines.iter().map(|line| line.hold.clone()).collect();
    match holds {
        Some(holds) => is_renewal_of_known_lines(order, &holds, rows),
        None => is_renewal_of_absent_lines(order, &lines, rows),
    }
}

/// With all lines at hand, a renewal has as many units as they have, but other items or seats.
fn is_renewal_of_known_lines(order: &HoldView, lines: &[HoldView], rows: &[&PaidSale]) -> bool {
    if !rows.iter().any(|sale| sale.as_order) {
        return false;
    }
    if rows.iter().all(|sale| have_units_of(lines, sale)) {
        return false;
    }
    let paid_units = rows.iter().map(|sale| sale.quantity).fold(0, u64::saturating_add);
    let ordered_units: u64 = lines.iter().map(|line| line.quantity).sum();
    paid_units == ordered_units && order.had_choice(lines)
}

/// Returns whether the lines on a row's item have all its units and seats.
fn have_units_of(lines: &[HoldView], sale: &PaidSale) -> bool {
    let on_item = || lines.iter().filter(|line| line.name == sale.scope.name);
    let units: u64 = on_item().map(|line| line.quantity).sum();
    let has_seat = |seat| on_item().any(|line| seats_of(line).contains(seat));
    units >= sale.quantity && sale.seats.iter().all(has_seat)
}

/// Once a line is gone, only the items of the lines can be compared with the rows.
fn is_renewal_of_absent_lines(order: &HoldView, lines: &[&CartMember], rows: &[&PaidSale]) -> bool {
    if order.state == HoldState::Held {
        return false;
    }
    let ordered_items: BTreeSet<_> = lines.iter().map(|line| line.name.as_ref()).collect_tree();
    let paid_items: BTreeSet<_> = rows.iter().map(|sale| Some(&sale.scope.name)).collect_tree();
    if ordered_items == paid_items {
        return true;
    }
    // With `from`, each line may have got another item.
    let is_order = rows.iter().any(|sale| sale.as_order);
    let has_plausible_items = (ordered_items.len()..=lines.len()).contains(&paid_items.len());
    if !is_order || !has_plausible_items {
        return false;
    }
    // Guess each line's quantity from the row of its item, or else from a row of a new item.
    let mut rows_of_new_items =
        rows.iter().filter(|sale| !ordered_items.contains(&Some(&sale.scope.name)));
    let mut guessed_lines = Vec::new();
    for name in lines.iter().filter_map(|line| line.name.clone()) {
        let row_of_item = rows.iter().find(|sale| sale.scope.name == name);
        if let Some(sale) = row_of_item.or_else(|| rows_of_new_items.next()) {
            guessed_lines.push(HoldView { name, quantity: sale.quantity, ..HoldView::default() });
        }
    }
    order.had_choice(&guessed_lines)
}
