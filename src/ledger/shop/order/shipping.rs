//! Ships an order by one command.
//!
//! A shipment has no key, and a change can append lines between two copies of it. The head
//! therefore stores how many lines have shipped whole. Later lines ship only if the call names a
//! `line_count` that covers them.
//!
//! A `unit_count` keeps a cancelled unit from leaving. It must equal the *shippable* units of the
//! covered lines: those that are sold, or have come back in a parcel. Only a cancellation lowers
//! that sum; neither a shipment nor the parcel's return changes it. So a stale count never matches
//! again, and the repeat of a shipment always does. Without the counts, only an order ships that is
//! unchanged since its payment.

use serde::{Deserialize, Serialize};

use super::typed::{LineRecord, OrderRef, OrderedLine};
use crate::holds::hold::replace::Successor;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::parts::{OwnedParts, PartTag, RecordPart};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::shelf::departure::LeavingUnits;
use crate::shop::shelf::shipments::Shipped;
use crate::validate::{Checked, answer_now, invalid, refuse};
use crate::{Answer, Choice, HoldView, Ledger, RecordAddress, Refusal, Ship, ShipPlan};

/// A shipment reads no further exchange once it has this many of their lines.
const EXCHANGED_LINES_MAX: usize = 100;

/// The record part with the number of an order's lines that have shipped whole. A head needs none
/// if it has shipped with exactly the lines of its placement.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct ShippedLines(pub(super) usize);

impl RecordPart for ShippedLines {
    const TAG: PartTag = PartTag::ShippedLines;
}

#[derive(Debug, Default)]
pub(crate) struct OrderShipment {
    /// The local lines that ship, and the head if no unit is left to ship.
    records: Vec<ShipPlan>,
    /// The new record parts of a head that does not ship.
    head: Option<OwnedParts>,
    /// Whether later lines, or holds that the buyer has got in exchange, remain to be shipped.
    leaves_lines: bool,
}

impl OrderRef<'_> {
    /// Returns the number of lines that the order's shipments have covered so far.
    pub(super) fn shipped_lines(self) -> usize {
        match self.head.record.parts.get() {
            Some(ShippedLines(lines)) => lines,
            None if self.head.record.shipped() > 0 => self.placed_lines(),
            None => 0,
        }
    }

    /// Returns the number of lines that a shipment with this `line_count` covers.
    fn covered_lines(self, lines: &[OrderedLine<'_>], line_count: Option<usize>) -> Checked<usize> {
        let all = self.line_count();
        if let Some(count) = line_count {
            if (self.placed_lines()..=all).contains(&count) {
                return Ok(count);
            }
            let rule = format!(
                "must be the `line_count` that the order had when it was packed, which is now \
                 {all}. To ship a part, send the call for its lines"
            );
            return invalid("line_count", &rule);
        }
        // Without a count, the call may be a late copy of the last shipment.
        let shipped = self.shipped_lines();
        if shipped > 0 && awaits_shipment(lines, shipped) {
            let rule = format!(
                "is required, because the order has got further lines since its last shipment. \
                 Send {all} when these have left, or {shipped} to repeat that shipment"
            );
            return invalid("line_count", &rule);
        }
        Ok(all)
    }

    /// Returns whether the `covered` lines have a change that the shipment does not compare.
    fn lacks_counts(self, ship: &Ship, covered: &[OrderedLine<'_>]) -> bool {
        if ship.unit_count.is_some() {
            return false;
        }
        let mut lines = covered.iter().flat_map(OrderedLine::holds);
        lines.any(|line| line.record.has_cancelled_goods())
            || (ship.line_count.is_none() && awaits_shipment(covered, self.placed_lines()))
    }
}

/// Returns whether a line from the number `first` on has units to ship.
pub(super) fn awaits_shipment(lines: &[OrderedLine<'_>], first: usize) -> bool {
    let later = lines.iter().filter(|line| line.own.number >= first);
    later.flat_map(OrderedLine::holds).any(|line| line.record.awaits_shipment())
}

/// Returns the lines whose numbers are below `count`. `lines` must be sorted by number.
fn lines_below<'l, 'a>(lines: &'l [OrderedLine<'a>], count: usize) -> &'l [OrderedLine<'a>] {
    &lines[..lines.partition_point(|line| line.own.number < count)]
}

/// Sums the shippable units of the lines and parts that ship, as a `unit_count` does.
fn units_to_pack(lines: &[OrderedLine<'_>]) -> u64 {
    let shipping = lines.iter().flat_map(OrderedLine::holds).filter(|line| line.record.ships());
    shipping.map(|line| line.record.shippable()).fold(0, u64::saturating_add)
}

/// Iterates over those of a line and its parts that have units to ship, each with its new total.
fn raised_totals<'l, 'a>(
    line: &'l OrderedLine<'a>,
) -> impl Iterator<Item = (&'l LineRecord<'a>, u64)> {
    // Shipments are running totals, which include the units that have come back.
    let own = &line.own.record;
    let units = own.sold.saturating_add(own.parcel_totals().units());
    let parts = line.parts.iter().map(move |part| (&part.line, units.saturating_mul(part.each)));
    std::iter::once((&line.own, units))
        .chain(parts)
        .map(|(line, units)| (line, units.min(line.record.shippable())))
        .filter(|(line, total)| line.record.ships() && *total > line.record.shipped())
}

/// Returns whether a line, a part or a hold in `exchanged` has units that were not cancelled.
fn has_units(lines: &[OrderedLine<'_>], exchanged: &[HoldRecord<'_>]) -> bool {
    let own = lines.iter().flat_map(OrderedLine::holds).map(|line| &line.record);
    own.chain(exchanged).any(|record| record.shippable() > 0)
}

impl Ship {
    /// Returns whether an order's lines have the shipment's `unit_count`, if it names one.
    pub fn matches(&self, order: &HoldView, lines: &[HoldView]) -> bool {
        let (Some(line_count), Some(unit_count)) = (self.line_count, self.unit_count) else {
            return true;
        };
        let packed = order.numbers_of(lines).partition_point(|number| *number < line_count);
        HoldView::unit_count(&lines[..packed]) == unit_count
    }
}

impl Ledger {
    /// Checks the shipment of an order, or answers its repeat.
    pub(crate) fn plan_order_shipment(
        &self,
        order: OrderRef<'_>,
        ship: &Ship,
    ) -> Checked<OrderShipment> {
        let head = order.head;
        let is_sold = head.record.status == RecordStatus::Sold;
        let shipped_before = order.shipped_lines();
        if !is_sold && shipped_before == 0 {
            let shown = self.sale_instead_of(head)?.unwrap_or(*head);
            return self.ended(&shown);
        }
        let carried = order.check_carried(self, ship.carried.as_deref())?;
        let lines = order.lines(self, carried);
        if let (Some(line_count), Some(unit_count)) = (ship.line_count, ship.unit_count)
            && units_to_pack(lines_below(&lines, line_count)) != unit_count
        {
            return refuse(Refusal::OrderChanged { hold: self.view_with_lines(head) });
        }
        if !is_sold {
            // The report of a parcel may be repeated after the order has come back.
            return answer_now(Answer::Hold {
                hold: self.shipped_view(head, false),
                replayed: true,
            });
        }

        let count = order.covered_lines(&lines, ship.line_count)?;
        let covered = lines_below(&lines, count);
        let exchanged = self.exchanged_lines(head, &lines);
        // A line that is gone may have been sold.
        let lacks_line = order.lacks_line(&lines);
        if shipped_before == 0 && !lacks_line && !has_units(covered, &exchanged) {
            return refuse(Refusal::Emptied { hold: self.view_of(head) });
        }

        let has_later_lines = awaits_shipment(&lines, count);
        let leaves_lines = has_later_lines || exchanged.iter().any(HoldRecord::awaits_shipment);
        let mut plan = OrderShipment { records: Vec::new(), head: None, leaves_lines };
        let mut distant = order.distant();
        let mut leaving = Vec::new();
        for (line, total) in covered.iter().flat_map(raised_totals) {
            let units = total.saturating_sub(line.record.shipped());
            leaving.push(LeavingUnits { bucket: line.id.address().bucket, units });
            match line.local(self) {
                Some(sale) => plan.records.push(self.plan_shipment(&sale, total)),
                // The head will deliver the total.
                None => distant.raise(line.number, |totals| totals.shipped = total),
            }
        }
        let missing_count = order.lacks_counts(ship, covered).then_some(Choice::Counts);
        self.check_departure(ship, head, &leaving, missing_count)?;

        let shipped_after = count.max(shipped_before);
        let has_parcel = lacks_line || units_to_pack(covered) > 0;
        let head_ships = has_parcel && !has_later_lines && !head.record.parts.has::<Shipped>();
        if head_ships {
            let ShipPlan { at, mut parts } = self.plan_shipment(head, 1);
            if shipped_after > order.placed_lines() {
                parts.set(&ShippedLines(shipped_after));
            }
            distant.store(&mut parts)?;
            plan.records.push(ShipPlan { at, parts });
        } else if count > shipped_before || distant.is_owed {
            let mut parts = head.record.parts.with(&ShippedLines(shipped_after));
            distant.store(&mut parts)?;
            plan.head = Some(parts);
        } else if plan.records.is_empty() {
            let hold = self.shipped_view(head, leaves_lines);
            return answer_now(Answer::Hold { hold, replayed: true });
        }
        Ok(plan)
    }

    /// Returns the holds that the same buyer has got in exchange for these lines, and in exchange
    /// for those holds in turn. An order stands for its local lines.
    fn exchanged_lines(
        &self,
        head: &HoldRef<'_>,
        lines: &[OrderedLine<'_>],
    ) -> Vec<HoldRecord<'_>> {
        let successor_of = |record: &HoldRecord<'_>| {
            let Successor(id) = record.parts.get()?;
            let successor = self.hold(&id, &head.item.record.name.tenant).ok()?;
            (successor.record.buyer == head.record.buyer).then_some(successor)
        };
        let mut unread =
            Vec::from_iter(lines.iter().filter_map(|line| successor_of(&line.own.record)));
        let mut found = Vec::new();
        while found.len() < EXCHANGED_LINES_MAX {
            let Some(successor) = unread.pop() else { break };
            let holds = match successor.order() {
                Some(order) => order.holds(self).collect(),
                None => vec![successor],
            };
            for hold in holds {
                unread.extend(successor_of(&hold.record));
                found.push(hold.record);
            }
        }
        found
    }

    /// Checks and applies a shipment. Returns `None` if the record at `at` is not an order.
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
            self.note_distant_parcel(at);
            let book = at.bucket;
            self.schedule_forgetting(book);
        }
        let hold = self.shipped_view(&self.head_at(at)?, plan.leaves_lines);
        Some(Answer::Hold { hold, replayed: false })
    }

    /// Returns the view of an order for the answer to its shipment.
    fn shipped_view(&self, head: &HoldRef<'_>, leaves_lines: bool) -> Box<HoldView> {
        let mut view = self.view_with_lines(head);
        view.facts.get_or_insert_default().leaves_lines = leaves_lines;
        view
    }
}
