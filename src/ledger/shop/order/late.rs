//! The late confirm: an expired order takes all its lines again, or none.
//!
//! The lines of such an order become `expired`, because `released` is final. Each is judged by its
//! stored state: a line that the order's expiry has not reached yet still has its units.

use std::collections::BTreeMap;

use super::typed::OrderRef;
use crate::holds::hold::transitions::{HoldRef, Transition};
use crate::holds::record::RecordStatus;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::line_check::{Exemptions, LineClaim};
use crate::shop::cart::{CartPart, LinePart, RecordAddress};
use crate::shop::seats::holds::HoldUnits;
use crate::validate::Checked;
use crate::{Answer, BucketRef, Confirm, Ledger};

#[derive(Default)]
pub(crate) struct LateLines {
    /// Each line, with its parts if it takes named units again.
    lines: Vec<(RecordAddress, Option<OwnedParts>)>,
    /// The units that the lines take again.
    units: BTreeMap<BucketRef, u64>,
}

impl Ledger {
    /// Returns whether a held line belongs to an expired order that may be confirmed late.
    pub(crate) fn is_line_of_late_order(&self, (bucket, slot, sequence): RecordAddress) -> bool {
        let order = || {
            let LinePart { cart, .. } =
                self.buckets.get(&bucket)?.record(slot, sequence)?.parts.get()?;
            self.head_at(cart.address()).map(|head| head.record)
        };
        self.keeps_tenants_whole()
            && order().is_some_and(|it| it.status_at(self.now().0) == RecordStatus::Expired)
    }

    pub(crate) fn plan_late_lines(&self, order: OrderRef<'_>) -> Checked<LateLines> {
        let Some(lines) = self.unchanged_lines(order) else { return self.ended(order.head) };
        let (mut late, mut regions) = (LateLines::default(), BTreeMap::<_, u64>::new());
        for (number, line) in lines.iter().enumerate() {
            let mut seats = None;
            if line.record.status == RecordStatus::Expired {
                let units = late.units.entry(line.bucket.key).or_default();
                let of_region = regions.entry((line.bucket.key, line.location.region)).or_default();
                let (claim, earlier) = (LineClaim::Expired(line), (*units, *of_region));
                let checked = self.check_line(claim, earlier, None, Exemptions::None);
                let plan = checked.map_err(|it| it.of_line(number, &line.item.record.name.item))?;
                seats = Some(plan.parts).filter(|parts| !parts.borrowed().is_empty());
                *units = units.saturating_add(line.record.quantity);
                *of_region = of_region.saturating_add(line.record.quantity);
            }
            late.lines.push((line.address(), seats));
        }
        Ok(late)
    }

    /// Returns an order's lines if all exist, and their items would make the same local order.
    pub(super) fn unchanged_lines(&self, order: OrderRef<'_>) -> Option<Vec<HoldRef<'_>>> {
        order.head.record.parts.get::<CartPart>().filter(|cart| cart.is_gathered)?;
        let is_unchanged = |HoldRef { item, bucket, record, .. }: &HoldRef<'_>| {
            matches!(record.status, RecordStatus::Held | RecordStatus::Expired)
                && self.sells_at_home(item, bucket.region)
                && !item.is_dormant(bucket.key)
                && item.draw_rules().is_none()
                && bucket.hall.is_some() == record.parts.has::<HoldUnits>()
        };
        let lines = order.line_refs(self).map(|line| self.line_hold(&line).filter(is_unchanged));
        lines.collect::<Option<Vec<_>>>().filter(|lines| order.head.is_expanded_like(lines))
    }

    #[inline(never)]
    pub(crate) fn confirm_late(
        &mut self,
        confirm: &Confirm,
        change: Transition,
    ) -> Checked<Answer> {
        let plan = |it: &Ledger| {
            it.plan_late_lines(OrderRef { head: &it.hold(&confirm.hold, &confirm.tenant)? })
        };
        let mut late = plan(self)?;
        if self.sweep_for(std::mem::take(&mut late.units)) {
            late = plan(self)?;
        }
        let order = change.at;
        self.transition(change, confirm.reference.as_deref());
        self.keep_verdict(order);
        for (at, seats) in late.lines {
            if let Some((bucket, seats)) = self.buckets.get_mut(&at.0).zip(seats) {
                bucket.reclaim_units(seats.borrowed(), &mut self.context);
            }
            self.sell_at(at);
            self.schedule_forgetting(at.0);
        }
        self.settle_at_once(order);
        Ok(self.answer_with_lines(order))
    }
}
