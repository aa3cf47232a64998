//! The late confirm: an expired order takes all its lines again, or none.
//!
//! The lines of an expired order become `expired` rather than `released`, because `released` is
//! final. The confirm goes by each line's stored state: a line that the order's expiry has not
//! reached yet is still held, and needs no units.

use std::collections::BTreeMap;

use super::typed::OrderRef;
use crate::holds::hold::transitions::{HoldRef, Transition};
use crate::holds::pool::PlannedUnits;
use crate::holds::record::RecordStatus;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::line_check::{EarlierUnits, Exemptions, LineClaim};
use crate::shop::cart::{CartPart, LinePart};
use crate::shop::seats::holds::HoldUnits;
use crate::validate::Checked;
use crate::{Answer, BucketRef, Confirm, ItemRef, Ledger, RecordAddress, RegionOrdinal};

/// The plan of a late confirm for the order's lines.
#[derive(Default)]
pub(crate) struct LateLines {
    lines: Vec<LateLine>,
    /// The units that the lines take again, by bucket.
    units: BTreeMap<BucketRef, u64>,
}

struct LateLine {
    at: RecordAddress,
    /// The record parts with the seats that the line takes again, if it does.
    seats: Option<OwnedParts>,
    /// The units that the line's bucket must find in its pool.
    pooled_units: u64,
}

impl Ledger {
    /// Returns whether a held line belongs to an expired order that may be confirmed late.
    pub(crate) fn is_line_of_late_order(&self, line: RecordAddress) -> bool {
        if !self.keeps_tenants_whole() {
            return false;
        }
        let Some(head) = self.head_of_line(line) else { return false };
        head.record.status_at(self.now().0) == RecordStatus::Expired
    }

    #[inline]
    fn head_of_line(&self, line: RecordAddress) -> Option<HoldRef<'_>> {
        let RecordAddress { bucket, slot, sequence } = line;
        let record = self.buckets.get(&bucket)?.record(slot, sequence)?;
        let LinePart { cart, .. } = record.parts.get()?;
        self.head_at(cart.address())
    }

    /// Checks that every expired line of an order can take its units again.
    pub(crate) fn plan_late_lines(&self, order: OrderRef<'_>) -> Checked<LateLines> {
        let Some(lines) = self.unchanged_lines(order) else { return self.ended(order.head) };
        let mut late = LateLines::default();
        let mut units_by_limit = BTreeMap::<(ItemRef, RegionOrdinal), u64>::new();
        for (number, line) in lines.iter().enumerate() {
            if line.record.status != RecordStatus::Expired {
                late.lines.push(LateLine { at: line.address(), seats: None, pooled_units: 0 });
                continue;
            }
            let bucket = line.bucket.key;
            let taken = |bucket| late.units.get(&bucket).copied().unwrap_or(0);
            let elsewhere = |bucket| PlannedUnits { taken: taken(bucket), given_back: 0 };
            let limit = (line.location.item, self.region_of_limit(line.location));
            let of_limit = units_by_limit.entry(limit).or_default();
            let earlier =
                EarlierUnits { of_bucket: taken(bucket), of_limit: *of_limit, freed_in_pool: 0 };
            let plan = self
                .check_line(LineClaim::Expired(line), earlier, None, &elsewhere, Exemptions::None)
                .map_err(|answer| answer.of_line(number, &line.item.record.name.item))?;
            late.units.insert(bucket, earlier.of_bucket.saturating_add(line.record.quantity));
            *of_limit = of_limit.saturating_add(line.record.quantity);

            let has_seats = !plan.parts.borrowed().is_empty();
            let seats = has_seats.then_some(plan.parts);
            let pooled_units = if line.bucket.is_pooled { line.record.quantity } else { 0 };
            late.lines.push(LateLine { at: line.address(), seats, pooled_units });
        }
        Ok(late)
    }

    /// Returns an order's lines if all exist, and their items would make the same local order.
    pub(super) fn unchanged_lines(&self, order: OrderRef<'_>) -> Option<Vec<HoldRef<'_>>> {
        let cart = order.head.record.parts.get::<CartPart>()?;
        if !cart.is_gathered {
            return None;
        }
        let mut lines = Vec::new();
        for line in order.line_refs(self) {
            let line = self.line_hold(&line)?;
            if !self.is_unchanged_line(&line) {
                return None;
            }
            lines.push(line);
        }
        order.head.is_expanded_like(&lines).then_some(lines)
    }

    /// Returns whether a line is undecided, and its item still sells as it did at the placement.
    fn is_unchanged_line(&self, line: &HoldRef<'_>) -> bool {
        let HoldRef { item, bucket, record, .. } = line;
        matches!(record.status, RecordStatus::Held | RecordStatus::Expired)
            && self.sells_at_home(item, bucket.region)
            && !item.is_dormant(bucket.key)
            && item.draw_rules().is_none()
            && bucket.hall.is_some() == record.parts.has::<HoldUnits>()
    }

    /// Sells an expired order with all its lines. `change` is the checked confirm of its head.
    #[inline(never)]
    pub(crate) fn confirm_late(
        &mut self,
        confirm: &Confirm,
        change: Transition,
    ) -> Checked<Answer> {
        let plan_lines = |ledger: &Ledger| {
            let head = ledger.hold(&confirm.hold, &confirm.tenant)?;
            ledger.plan_late_lines(OrderRef { head: &head })
        };
        let mut late = plan_lines(self)?;
        // Each line was checked as if it had the entry's whole budget for sweeping expired holds.
        let has_swept = self.sweep_for(std::mem::take(&mut late.units));
        if has_swept {
            late = plan_lines(self)?;
        }

        let order = change.at;
        self.transition(change, confirm.reference.as_deref());
        self.keep_verdict(order);
        for line in late.lines {
            self.sell_late_line(line);
        }
        self.settle_at_once(order);
        Ok(self.answer_with_lines(order))
    }

    fn sell_late_line(&mut self, line: LateLine) {
        let bucket_key = line.at.bucket;
        if let Some(seats) = line.seats
            && let Some(bucket) = self.buckets.get_mut(&bucket_key)
        {
            bucket.reclaim_units(seats.borrowed(), &mut self.context);
        }
        if line.pooled_units > 0 {
            self.borrow(bucket_key, line.pooled_units);
        }
        self.sell_at(line.at);
        self.schedule_forgetting(bucket_key);
    }
}
