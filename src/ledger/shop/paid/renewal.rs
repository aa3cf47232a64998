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
        let known = OrderHash(self.cart().map_or(0, |cart| cart.terms.request));
        [false, true].into_iter().all(|names_regions| {
            let place = |line: &HoldView| Place {
                region: names_regions.then(|| line.region.clone()),
                reference: line.reference.clone().filter(|_| line.reference != self.reference),
                ..line.placement()
            };
            let plain =
                CartOrder { cart: self.placement(), lines: lines.iter().map(place).collect() };
            !OrderHash(plain.hash()).has_lines_of(known)
        })
    }

    /// Returns a placement of exactly the hold's units, without a key.
    pub(super) fn placement(&self) -> Place {
        let (name, buyer, region) =
            (self.name.clone(), self.buyer.clone(), Some(self.region.clone()));
        let mut place = Place { name, buyer, region, quantity: self.quantity, ..Place::default() };
        place.options.choice = unit_ids(seats_of(self)).map(UnitChoice::Named);
        place
    }
}

/// Returns whether the rows come from a lost renewal of an unsold order with these `members`.
pub(super) fn is_renewal(order: &HoldView, members: &[CartMember], rows: &[&PaidSale]) -> bool {
    if is_cancelled(order) || members.iter().any(CartMember::is_sold) {
        return false;
    }
    let lines = || members.iter().filter(|it| it.line.is_some() && !it.is_part);
    let items: BTreeSet<_> = lines().map(|line| line.name.as_ref()).collect_tree();
    let paid: BTreeSet<_> = rows.iter().map(|sale| Some(&sale.scope.name)).collect_tree();
    let is_order = rows.iter().any(|sale| sale.as_order);
    if let Some(holds) = lines().map(|line| line.hold.clone()).collect::<Option<Vec<_>>>() {
        let is_held = |sale: &&PaidSale| {
            let own = || holds.iter().filter(|it| it.name == sale.scope.name);
            own().map(|it| it.quantity).sum::<u64>() >= sale.quantity
                && sale.seats.iter().all(|seat| own().any(|it| seats_of(it).contains(seat)))
        };
        let units = rows.iter().map(|sale| sale.quantity).fold(0, u64::saturating_add);
        return is_order
            && !rows.iter().all(is_held)
            && units == holds.iter().map(|it| it.quantity).sum::<u64>()
            && order.had_choice(&holds);
    }
    // The lines are gone, so only the rows can suggest their quantities.
    let mut moved = rows.iter().filter(|sale| !items.contains(&Some(&sale.scope.name)));
    let guess = |line: &CartMember| {
        let name = line.name.clone()?;
        let sale = rows.iter().find(|sale| sale.scope.name == name).or_else(|| moved.next())?;
        Some(HoldView { name, quantity: sale.quantity, ..HoldView::default() })
    };
    let guessed: Vec<_> = lines().filter_map(guess).collect();
    let may_have_moved = is_order && (items.len()..=lines().count()).contains(&paid.len());
    order.state != HoldState::Held
        && (items == paid || may_have_moved && order.had_choice(&guessed))
}
