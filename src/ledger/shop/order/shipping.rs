//! Ships an order by one command.
//!
//! A shipment has no key, and a change can append lines between two copies of it. The head
//! therefore stores how many lines have shipped whole. Later lines ship only if the call names a
//! `line_count` that covers them.
//!
//! A `unit_count` keeps a cancelled unit from leaving. The shippable units of the covered lines
//! fall only by a cancellation: neither their shipment nor the parcel's return changes the sum. So
//! a stale count never matches again, and the repeat of a shipment always does.

use serde::{Deserialize, Serialize};

use super::typed::{OrderRef, OrderedLine};
use crate::holds::hold::replace::Successor;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::parts::{OwnedParts, PartTag, RecordPart};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::RecordAddress;
use crate::shop::shelf::shipments::Shipped;
use crate::validate::{Checked, answer_now, invalid, refuse};
use crate::{Answer, HoldView, Ledger, Refusal, Ship, ShipPlan};

/// A shipment reads no further exchange once it has this many of their lines.
const EXCHANGED_LINES_MAX: usize = 100;

/// The record part with the number of an order's lines that have shipped whole. A head that has
/// shipped with the lines of its placement does without.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct ShippedLines(pub(super) usize);

impl RecordPart for ShippedLines {
    const TAG: PartTag = PartTag::ShippedLines;
}

#[derive(Debug, Default)]
pub(crate) struct OrderShipment {
    /// The lines, and the head if no unit is left to ship.
    records: Vec<ShipPlan>,
    /// The new parts of a head that does not ship.
    head: Option<OwnedParts>,
    leaves_lines: bool,
}

impl OrderRef<'_> {
    pub(super) fn shipped_lines(self) -> usize {
        match self.head.record.parts.get() {
            Some(ShippedLines(lines)) => lines,
            None if self.head.record.shipped() > 0 => self.placed_lines(),
            None => 0,
        }
    }

    /// Returns the number of lines that a shipment covers.
    fn reach(self, lines: &[OrderedLine<'_>], line_count: Option<usize>) -> Checked<usize> {
        let (all, shipped) = (self.line_count(), self.shipped_lines());
        let rule = match line_count {
            Some(count) if (self.placed_lines()..=all).contains(&count) => return Ok(count),
            None if shipped == 0 || !awaits_shipment(lines, shipped) => return Ok(all),
            Some(_) => format!(
                "must be the `line_count` that the order had when it was packed, which is now \
                 {all}. To ship a part, send the call for its lines"
            ),
            None => format!(
                "is required, because the order has got further lines since its last shipment. \
                 Send {all} when these have left, or {shipped} to repeat that shipment"
            ),
        };
        invalid("line_count", &rule)
    }
}

/// Returns whether a line from the number `first` on has units to ship.
pub(super) fn awaits_shipment(lines: &[OrderedLine<'_>], first: usize) -> bool {
    let later = lines.iter().filter(|line| line.own.number >= first);
    later.flat_map(OrderedLine::holds).any(|it| it.record.awaits_shipment())
}

impl Ship {
    /// Returns whether an order's lines have the shipment's `unit_count`, if it names one.
    pub fn matches(&self, order: &HoldView, lines: &[HoldView]) -> bool {
        self.line_count.zip(self.unit_count).is_none_or(|(count, units)| {
            let packed = order.numbers_of(lines).partition_point(|number| *number < count);
            HoldView::unit_count(&lines[..packed]) == units
        })
    }
}

impl Ledger {
    pub(crate) fn plan_order_shipment(
        &self,
        order @ OrderRef { head }: OrderRef<'_>,
        ship: &Ship,
    ) -> Checked<OrderShipment> {
        let (is_sold, before) = (head.record.status == RecordStatus::Sold, order.shipped_lines());
        if !is_sold && before == 0 {
            return self.ended(&self.sale_instead_of(head)?.unwrap_or(*head));
        }
        let lines = order.lines(self, order.check_carried(self, ship.carried.as_deref())?);
        if let Some((count, units)) = ship.line_count.zip(ship.unit_count) {
            let packed =
                lines.iter().filter(|it| it.own.number < count).flat_map(OrderedLine::holds);
            let shippable = packed.filter(|it| it.record.ships()).map(|it| it.record.shippable());
            if shippable.fold(0, u64::saturating_add) != units {
                return refuse(Refusal::OrderChanged { hold: self.view_with_lines(head) });
            }
        }
        if !is_sold {
            // The report of a parcel may be repeated after the order has come back.
            return answer_now(self.shipment_answer(head, false, true));
        }
        let count = order.reach(&lines, ship.line_count)?;
        let covered = || lines.iter().filter(|line| line.own.number < count);
        let own = || covered().flat_map(OrderedLine::holds).map(|it| &it.record);
        let exchanged = self.exchanged_lines(head, &lines);
        // A line that is gone may have been sold.
        let lacks_line = lines.iter().flat_map(OrderedLine::holds).count() < order.line_count();
        let has_units = |it: &HoldRecord<'_>| it.shippable() > 0;
        if before == 0 && !lacks_line && !own().chain(&exchanged).any(has_units) {
            return refuse(Refusal::Emptied { hold: self.view_of(head) });
        }
        let (mut plan, has_later) = (OrderShipment::default(), awaits_shipment(&lines, count));
        plan.leaves_lines = has_later || exchanged.iter().any(HoldRecord::awaits_shipment);
        let mut distant = order.distant();
        for OrderedLine { own, parts } in covered() {
            let units = own.record.sold.saturating_add(own.record.parcel_totals().units());
            for (line, each) in [(*own, 1)].iter().chain(parts) {
                let total = units.saturating_mul(*each).min(line.record.shippable());
                if line.record.ships() && total > line.record.shipped() {
                    match line.local(self) {
                        Some(hold) => plan.records.push(self.plan_shipment(&hold, total)),
                        None => distant.raise(line.number, |totals| totals.shipped = total),
                    }
                }
            }
        }
        let has_parcel = lacks_line || own().any(|it| has_units(it) && it.ships());
        let counted = ShippedLines(count.max(before));
        if has_parcel && !has_later && !head.record.parts.has::<Shipped>() {
            let (at, mut parts) = self.plan_shipment(head, 1);
            if counted.0 > order.placed_lines() {
                parts.set(&counted);
            }
            distant.store(&mut parts)?;
            plan.records.push((at, parts));
        } else if count > before || distant.is_owed {
            distant.store(plan.head.insert(head.record.parts.with(&counted)))?;
        } else if plan.records.is_empty() {
            return answer_now(self.shipment_answer(head, plan.leaves_lines, true));
        }
        Ok(plan)
    }

    /// Returns the holds that the same buyer has got in exchange for these lines, and for those.
    fn exchanged_lines(
        &self,
        head: &HoldRef<'_>,
        lines: &[OrderedLine<'_>],
    ) -> Vec<HoldRecord<'_>> {
        let successor = |record: &HoldRecord<'_>| {
            let Successor(id) = record.parts.get()?;
            let hold = self.hold(&id, &head.item.record.name.tenant).ok();
            hold.filter(|it| it.record.buyer == head.record.buyer)
        };
        let mut unread = Vec::from_iter(lines.iter().filter_map(|it| successor(&it.own.record)));
        let mut found = Vec::new();
        while let Some(next) = unread.pop().filter(|_| found.len() < EXCHANGED_LINES_MAX) {
            let holds = next.order().map_or_else(|| vec![next], |it| it.holds(self).collect());
            unread.extend(holds.iter().filter_map(|it| successor(&it.record)));
            found.extend(holds.iter().map(|it| it.record));
        }
        found
    }

    pub(crate) fn ship_order(&mut self, at: RecordAddress, ship: &Ship) -> Option<Answer> {
        self.settle_order(at);
        let plan = match self.plan_order_shipment(self.head_at(at)?.order()?, ship) {
            Ok(plan) => plan,
            Err(answer) => return Some(*answer),
        };
        for record in plan.records {
            self.record_shipment(record);
        }
        if let Some(parts) = &plan.head {
            self.set_parts(at, Some(parts));
            self.schedule_forgetting(at.0);
        }
        Some(self.shipment_answer(&self.head_at(at)?, plan.leaves_lines, false))
    }

    fn shipment_answer(&self, head: &HoldRef<'_>, leaves_lines: bool, replayed: bool) -> Answer {
        let mut hold = self.view_with_lines(head);
        hold.facts.get_or_insert_default().leaves_lines = leaves_lines;
        Answer::Hold { hold, replayed }
    }
}
