//! Refuses a shipment whose plain form could book other units than those in the parcel.
//!
//! A line's explicit total says which units have left, so it passes. So does every shipment during
//! a recovery's pause, because it repeats one that a lost log has taken.

use std::collections::BTreeMap;

use super::ShelfFigures;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::HoldRecord;
use crate::validate::{Checked, refuse};
use crate::{BucketRef, Choice, HoldView, Ledger, Refusal, Rule, Ship};

/// The units that a shipment takes from one sale.
pub(crate) struct LeavingUnits {
    pub(crate) bucket: BucketRef,
    pub(crate) units: u64,
}

impl HoldRecord<'_> {
    /// Returns whether goods of the sale were cancelled or exchanged before they had shipped.
    pub(crate) fn has_cancelled_goods(&self) -> bool {
        self.ships() && self.shippable() < self.confirmed
    }
}

impl Ship {
    /// As [`Ledger::check_departure_of_hold`], for a cart whose `lines` the caller's node has read.
    pub fn open_choice(
        &self,
        cart: &HoldView,
        lines: &[HoldView],
        is_uncovered: impl Fn(&HoldView) -> bool,
    ) -> Option<Choice> {
        let mut sales = lines.iter().chain([cart]).filter(|sale| sale.ships());
        if sales.clone().all(|sale| sale.units_to_ship() == 0) {
            return None;
        }
        if sales.clone().any(|sale| sale.shippable() < sale.quantity) {
            return Some(Choice::ShippedUnits);
        }
        (!self.have_left && sales.any(is_uncovered)).then_some(Choice::HaveLeft)
    }
}

impl Ledger {
    /// Checks a shipment without `shipped`. `missing_count` is the choice that the call leaves
    /// open, if the sale has changed since its payment.
    pub(crate) fn check_departure(
        &self,
        ship: &Ship,
        head: &HoldRef<'_>,
        leaving: &[LeavingUnits],
        missing_count: Option<Choice>,
    ) -> Checked<()> {
        if leaving.is_empty() {
            return Ok(());
        }
        let choice = if missing_count.is_some() && self.follows(Rule::ChangedSaleNeedsCounts) {
            missing_count
        } else {
            let is_checked = !ship.have_left && self.follows(Rule::EmptyShelfShipsNothing);
            (is_checked && self.exceeds_shelf(leaving)).then_some(Choice::HaveLeft)
        };
        let Some(choice) = choice else { return Ok(()) };
        let items = leaving.iter().filter_map(|it| self.live_item(it.bucket.item_ref()));
        if items.chain([head.item]).any(|item| self.is_paused_by_recovery(item)) {
            return Ok(());
        }
        refuse(Refusal::Undecided(choice))
    }

    /// Checks the shipment of all units of a single hold, a line or a cart. The caller's node
    /// checks a cart's lines on other shards.
    pub(crate) fn check_departure_of_hold(&self, ship: &Ship, hold: &HoldRef<'_>) -> Checked<()> {
        let mut sales = vec![*hold];
        if ship.with_lines {
            let is_distant = hold.record.parts.get().is_some_and(|cart| !self.has_all_lines(&cart));
            if is_distant
                && self.follows(Rule::ChangedSaleNeedsCounts)
                && !self.is_paused_by_recovery(hold.item)
            {
                return refuse(Refusal::NotCompared { hold: self.view_of(hold) });
            }
            let view = self.full_view(hold);
            let mut lines = view.lines();
            if hold.record.is_line() {
                lines.extend(view.bundle_parts().into_iter().map(|part| view.line_of(part)));
            }
            sales.extend(lines.iter().filter_map(|line| self.line_hold(line)));
        }
        let is_changed = sales.iter().any(|sale| sale.record.has_cancelled_goods());
        let goods = sales.into_iter().filter(|sale| sale.record.awaits_shipment());
        let leaving = goods
            .map(|sale| LeavingUnits { bucket: sale.bucket.key, units: sale.record.unshipped() });
        let missing_count = is_changed.then_some(Choice::ShippedUnits);
        self.check_departure(ship, hold, &Vec::from_iter(leaving), missing_count)
    }

    /// Returns whether more units leave a tracked item of this shard than it has on hand.
    fn exceeds_shelf(&self, leaving: &[LeavingUnits]) -> bool {
        let mut taken = BTreeMap::new();
        leaving.iter().any(|&LeavingUnits { bucket, units }| {
            let item = bucket.item_ref();
            let Some(first) = self.buckets.get(&first_bucket(item)) else { return false };
            let shelf = self.shelf_view(first);
            let Some(ShelfFigures { on_hand, .. }) = shelf.figures(0) else { return false };
            if !shelf.has(bucket) {
                // The figure takes the sales of dormant buckets for shipped (`dormant.rs`), so it
                // only shows whether the shelf has the units for all of them.
                return on_hand < 0;
            }
            let sum: &mut u64 = taken.entry(item).or_default();
            *sum = sum.saturating_add(units);
            *sum > shelf.units_on_shelf()
        })
    }
}
