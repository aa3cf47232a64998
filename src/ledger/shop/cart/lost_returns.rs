//! Brings bundles and their parts, and orders and their distant lines, into agreement after
//! `holdfast recover`, in which either may have lost a return that the other has.

use super::bundle::{BundleLine, PartSite};
use super::returns::{ReturnDebt, ReturnDelivery, ReturnTotals};
use super::{LinePart, line_number};
use crate::holds::record::HoldRecord;
use crate::shop::order::Carried;
use crate::shop::order::distant::{DistantLines, SeenTotals};
use crate::{
    Command, HoldView, Ledger, LineNote, NoteLines, RecordAddress, Return, ReturnOptions, Ship,
};

/// A return that a bundle's shard has lost, and that a part proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostReturn {
    /// The bundle's hold after the recovery. It still has sold units, so a retry of the return
    /// would take back more.
    pub hold: HoldView,
    pub units: u64,
    /// False if the return could not be repeated, because it does not name its seats.
    pub is_repeated: bool,
}

/// Raises each order's totals to those that its lines have applied, and delivers them again.
/// Otherwise the order's next return would vanish in a line's greater total. Returns each line that
/// has followed a lost decision, with the units that it gave back. Run this before
/// [`reconcile_returns`].
pub fn reconcile_totals(ledgers: &mut [Ledger]) -> Vec<(HoldView, u64)> {
    let lines = find(ledgers, |record| record.parts.has::<SeenTotals>()).into_iter();
    let lost = lines.filter_map(|(shard, at)| raise_head(ledgers, shard, at)).collect();
    for (shard, at) in find(ledgers, |record| record.parts.has::<DistantLines>()) {
        deliver(ledgers, shard, at, HoldView::all_totals);
    }
    lost
}

fn raise_head(ledgers: &mut [Ledger], shard: usize, at: RecordAddress) -> Option<(HoldView, u64)> {
    let view = *ledgers[shard].view_at(at)?;
    let record = ledgers[shard].hold_at(at)?.record;
    let LinePart { cart: order, .. } = record.parts.get()?;
    let line = line_number(record.key)?.into();
    let seen = record.seen_totals();
    let tenant = view.name.tenant.clone();
    let home = ledgers.iter_mut().find(|it| it.hold(&order, &tenant).is_ok())?;
    let known = home.head_at(order.address())?.order()?.distant().totals_of(line);
    let totals = seen.max(known);
    let lost = totals.returned().checked_sub(known.returned()).filter(|units| *units > 0)?;
    let note = LineNote::Wants { line, totals };
    home.decide_now(Command::NoteLines(NoteLines { order, tenant, note }));
    Some((view, lost))
}

/// Repeats the returns that only parts know of, and delivers every return again. `ledgers` are all
/// shards, in order, and their carts must be reconciled. Returns those that need an operator.
pub fn reconcile_returns(ledgers: &mut [Ledger]) -> Vec<LostReturn> {
    let bundles = find(ledgers, |record| record.has_bundle_parts()).into_iter();
    let lost = bundles.filter_map(|(shard, at)| repeat_lost(ledgers, shard, at)).collect();
    // A cart's delivery may give one of its lines a return to pass on.
    for _ in 0..2 {
        for (shard, at) in find(ledgers, |record| record.parts.has::<ReturnDebt>()) {
            deliver(ledgers, shard, at, HoldView::all_returns);
        }
    }
    lost
}

/// Returns the shard and the address of each sold or returned record of some kind.
fn find(ledgers: &[Ledger], is_wanted: fn(&HoldRecord<'_>) -> bool) -> Vec<(usize, RecordAddress)> {
    let mut found = Vec::new();
    for (shard, ledger) in ledgers.iter().enumerate() {
        for (at, record) in ledger.sold_records() {
            if is_wanted(&record) {
                found.push((shard, at));
            }
        }
    }
    found
}

fn repeat_lost(ledgers: &mut [Ledger], shard: usize, at: RecordAddress) -> Option<LostReturn> {
    let hold = ledgers[shard].view_at(at)?;
    let facts = hold.bundle()?;
    let tenant = &hold.name.tenant;
    let mut lost_units = 0_u64;
    let unshipped = facts.returns.unwrap_or_default().owed.own;
    for (known, after_shipment) in [(unshipped, false), (facts.came_back, true)] {
        let parts = hold.bundle_parts().into_iter();
        let seen = parts.filter_map(|part| seen_by(ledgers, &hold, part, after_shipment));
        let proven = seen.fold(known, |most, seen| most.with(seen, u64::max));
        if after_shipment && proven.units() > hold.shipped().max(known.units()) {
            // Named units ship together.
            let shipped = hold.facts.as_ref()?.units.is_none().then_some(proven.units());
            let tenant = tenant.clone();
            let carried = Some(Box::new(Carried::Nothing));
            let ship = Ship { hold: hold.id, tenant, shipped, carried, ..Ship::default() };
            ledgers[shard].decide_now(Command::Ship(ship));
        }
        for (units, write_off) in proven.with(known, u64::saturating_sub).by_write_off() {
            lost_units = lost_units.saturating_add(units);
            ledgers[shard].decide_now(Command::Return(Return {
                hold: hold.id,
                tenant: tenant.clone(),
                key: format!("holdfast recover {} {write_off} {after_shipment}", proven.units()),
                quantity: Some(units),
                options: ReturnOptions { write_off, lines: false, after_shipment },
                ..Return::default()
            }));
        }
    }
    let after = *ledgers[shard].view_at(at)?;
    if lost_units == 0 || after.sold == 0 {
        return None;
    }
    Some(LostReturn { units: lost_units, is_repeated: after.sold < hold.sold, hold: after })
}

/// Returns one pair of totals, in units of the bundle, that one of its parts has received.
fn seen_by(
    ledgers: &[Ledger],
    bundle: &HoldView,
    part: PartSite,
    after_shipment: bool,
) -> Option<ReturnTotals> {
    let ledger = ledgers.get(usize::from(part.site.shard.0))?;
    let record = ledger.line_hold(&bundle.line_of(part))?.record;
    let Some(BundleLine::Part(unshipped)) = record.parts.get() else { return None };
    let mut seen = unshipped;
    if after_shipment {
        // Only an orphan has receipts. Its parcel proves nothing about the other parts.
        if record.operations.len() > 0 {
            return None;
        }
        // Such a part restocks the units that its bundle has written off.
        if bundle.ships() && !record.ships() {
            return None;
        }
        seen = record.parcel_totals();
    }
    Some(seen.scaled(part.each, |units, each| units.checked_div(each).unwrap_or(0)))
}

fn deliver(
    ledgers: &mut [Ledger],
    shard: usize,
    at: RecordAddress,
    delivery_of: fn(&HoldView) -> Option<ReturnDelivery>,
) -> Option<()> {
    let delivery = delivery_of(&*ledgers[shard].view_at(at)?)?;
    let answers = delivery
        .messages()
        .map(|(shard, command)| Some(ledgers.get_mut(usize::from(shard.0))?.decide_now(command)));
    let answers: Vec<_> = answers.collect();
    ledgers[shard].decide_now(delivery.conclusion_from(&answers)?);
    Some(())
}
