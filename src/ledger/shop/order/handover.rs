//! Edits and exchanges: an order that takes over units of a predecessor in the same command.
//!
//! `holds/hold/replace.rs` has the predecessor's half. Its units are *credited* to the order by
//! bucket, and the rules of a replacement then apply to each item alone.
//!
//! | predecessor | credit |
//! |---|---|
//! | an order, in `replaces` | its lines that are still held, even if it has expired |
//! | a sold hold, line or bundle, in `returns` | the units named, and the parts that come back |
//! | the order's own lines, in a change (`change.rs`) | the same, for each return |
//!
//! The credited units come back within the command, whatever the entry's budget, so no waiting list
//! sees them.

use std::collections::BTreeMap;

use crate::holds::hold::grant::KeyLocation;
use crate::holds::hold::replace::{Predecessor, Succession};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::line_check::BucketCredit;
use crate::shop::cart::{BundleLine, LinePart, ReturnTotals};
use crate::validate::{Checked, invalid, refuse, require};
use crate::{
    Answer, BucketRef, HoldId, Ledger, NameRef, PlacePlan, PlaceRef, Refusal, ReturnedUnits,
};

const OF_AN_ORDER: &str = "must be the `id` of an order, not of a line, a cart or a single hold. \
                           An exchange needs `returns`";
const OF_ONE_BUCKET: &str = "must be on an item of one bucket, also at the time of its sale: \
    change its order, or return it and place the order without it";

/// The life that an order continues. Times are ledger times.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InheritedLife {
    pub(crate) held_since: u64,
    pub(crate) expires_at: u64,
    /// The longest time from `held_since` to a deadline, in ms.
    pub(crate) longest_ms: u64,
}

/// Everything that an order takes over from its predecessor.
#[derive(Debug, Default)]
pub(crate) struct OrderHandover {
    credits: BTreeMap<BucketRef, BucketCredit>,
    pub(crate) reference: Option<String>,
    /// Present if the predecessor is live.
    pub(crate) life: Option<InheritedLife>,
}

impl InheritedLife {
    /// Returns whether the book's `hold_for_payment_ms` has moved the deadline beyond the latest.
    pub(crate) fn is_lengthened(self) -> bool {
        self.expires_at.saturating_sub(self.held_since) > self.longest_ms
    }
}

impl OrderHandover {
    /// Returns a handover of nothing but a record's reference.
    pub(super) fn of_reference(old: &HoldRecord<'_>) -> OrderHandover {
        OrderHandover { reference: old.reference.map(str::to_owned), ..OrderHandover::default() }
    }

    pub(super) fn add(
        &mut self,
        hold: &HoldRef<'_>,
        back: ReturnTotals,
        buyer: Option<&str>,
    ) -> &mut BucketCredit {
        let credit = self.credits.entry(hold.bucket.key).or_default();
        credit.units = credit.units.saturating_add(back.restocked);
        if hold.record.buyer == buyer {
            let allowance = credit.allowance.entry(hold.location.region).or_default();
            *allowance = allowance.saturating_add(back.units());
        }
        credit
    }

    /// Credits bucket 0 with a dormant line's share of the buyer's limit.
    pub(super) fn add_dormant(&mut self, line: HoldId, units: u64) {
        let credit = self.credits.entry(first_bucket((line.home, line.item))).or_default();
        let share = credit.dormant.entry(line.region).or_default();
        *share = share.saturating_add(units);
    }
}

impl PlacePlan {
    pub(crate) fn credit_in(&self, bucket: BucketRef) -> Option<&BucketCredit> {
        self.handover.as_ref()?.credits.get(&bucket)
    }

    pub(crate) fn inherited_life(&self) -> Option<InheritedLife> {
        self.handover.as_ref()?.life
    }
}

impl Ledger {
    /// Adds the predecessor `id` to the plan of an order, before any line is planned.
    #[inline(never)]
    pub(crate) fn plan_handover(
        &self,
        order: PlaceRef<'_>,
        id: HoldId,
        plan: &mut PlacePlan,
    ) -> Checked<()> {
        let (options, now) = (order.options, self.now().0);
        let is_alone = options.replaces.is_none() || options.returns.is_none();
        require(is_alone, "returns", "cannot be combined with `replaces`")?;
        if self.is_lost_predecessor(options, plan.location.bucket) {
            plan.parts.set(&Predecessor::new(id, now, options));
            return Ok(());
        }
        let old = self.hold(&id, order.name.tenant).or_else(|answer| {
            // `NotOwner` would route the placement again.
            let is_elsewhere = *answer == Answer::Refused(Refusal::NotOwner)
                && self.live_item((id.home, id.item)).is_some();
            require(!is_elsewhere || options.returns.is_none(), "returns.hold", OF_ONE_BUCKET)?;
            require(!is_elsewhere, "replaces", OF_AN_ORDER)?;
            refuse(Refusal::HoldNotFound)
        })?;
        let mut handover = OrderHandover::of_reference(&old.record);
        let succession = match options.returns.as_deref() {
            Some(returned) => self.plan_exchange(order, &old, returned, &mut handover)?,
            None => self.plan_edit(order, (&old, id), &mut handover)?,
        };
        let held_since = handover.life.map_or(now, |life| life.held_since);
        plan.parts.set(&Predecessor::new(id, held_since, options));
        (plan.succession, plan.handover) = (Some(Box::new(succession)), Some(Box::new(handover)));
        Ok(())
    }

    fn plan_edit(
        &self,
        order: PlaceRef<'_>,
        (old, id): (&HoldRef<'_>, HoldId),
        handover: &mut OrderHandover,
    ) -> Checked<Succession> {
        let (record, now) = (&old.record, self.now().0);
        let Some(edited) = old.order() else { return invalid("replaces", OF_AN_ORDER) };
        let may_take = order.buyer == record.buyer || self.has_v8_rules();
        require(may_take, "buyer", "must be that of the order in `replaces`")?;
        if record.is_gathering(now) {
            return refuse(Refusal::Gathering);
        } else if let Some(sale) = self.sale_instead_of(old)? {
            // A restore has sold the order under another id.
            return self.plan_release_half(&sale, id);
        }
        let succession = self.plan_release_half(old, id)?;
        if record.status_at(now) == RecordStatus::Held {
            let (held_since, longest_ms) = (record.held_since(), record.rules.hold.lifetime_ms_max);
            let life = InheritedLife { held_since, expires_at: record.expires_at, longest_ms };
            if !life.is_lengthened() {
                self.check_inherited_life(order, life)?;
            }
            handover.life = Some(life);
        }
        for line in edited.holds(self).filter(|it| it.record.open() > 0) {
            let back = ReturnTotals::of(line.record.quantity, false);
            handover.add(&line, back, order.buyer).seats.extend(line.handed_over(None));
        }
        Ok(succession)
    }

    /// Refuses a line whose item does not allow the deadline that the order has.
    fn check_inherited_life(&self, order: PlaceRef<'_>, life: InheritedLife) -> Checked<()> {
        let needed = life.expires_at.saturating_sub(life.held_since);
        for (number, line) in order.whole_lines().iter().enumerate() {
            for item in line.items() {
                let found = self.named(NameRef { item, ..order.name });
                let allowed = found.map_or(needed, |(_, it)| it.rules.hold.lifetime_ms_max);
                if allowed < needed {
                    let rule = format!(
                        "must allow holds of {needed} ms, which the edited order has; its \
                         max_lifetime_ms is {allowed}. Put it into an order of its own"
                    );
                    return invalid("item", &rule).map_err(|it| it.of_line(number, item));
                }
            }
        }
        Ok(())
    }

    fn plan_exchange(
        &self,
        order: PlaceRef<'_>,
        old: &HoldRef<'_>,
        returned: &ReturnedUnits,
        handover: &mut OrderHandover,
    ) -> Checked<Succession> {
        let rule = "must be the `id` of one of the order's `lines`, not of the order";
        require(old.order().is_none(), "returns.hold", rule)?;
        require(self.sells_at_home(old.item, old.location.region), "returns.hold", OF_ONE_BUCKET)?;
        let parts = old.record.parts;
        if let (Some(BundleLine::Part(_)), Some(LinePart { cart, .. })) = (parts.get(), parts.get())
        {
            return refuse(Refusal::PartOfBundle { cart });
        }
        let succession = self.plan_return_half(old, returned)?;
        let back = ReturnTotals::of(returned.quantity, returned.write_off);
        let seats = old.handed_over(succession.parts.as_ref()).filter(|_| !returned.write_off);
        handover.add(old, back, order.buyer).seats.extend(seats);
        let parts = succession.parts.as_ref().map_or(parts, |after| after.borrowed());
        let after = HoldRef { record: HoldRecord { parts, ..old.record }, ..*old };
        for (part, back) in self.returning_parts(&after) {
            let back = if returned.write_off { ReturnTotals::of(back.units(), true) } else { back };
            handover.add(&part, back, order.buyer);
        }
        Ok(succession)
    }

    /// Returns the units that the parts of a bundle give back for the returns that it owes them.
    pub(super) fn returning_parts(&self, bundle: &HoldRef<'_>) -> Vec<(HoldRef<'_>, ReturnTotals)> {
        let messages = self.full_view(bundle).owed_returns().into_iter().flat_map(|it| it.lines);
        let parts = messages.filter_map(|(_, message)| {
            let part = self.line_hold(&message.line).filter(|it| it.bucket.hall.is_none())?;
            Some((part, message.effect_on(&part, self)))
        });
        parts.collect()
    }

    /// Ends an order's predecessor. `insert` adds the order as the next record of its slot.
    #[inline(never)]
    pub(crate) fn hand_over(
        &mut self,
        order: PlaceRef<'_>,
        succession: &Succession,
        KeyLocation { bucket, slot, .. }: KeyLocation,
        insert: impl FnOnce(&mut Ledger) -> Answer,
    ) -> Answer {
        let Some(book) = self.buckets.get(&bucket) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        let sequence = book.holds.slots.next_sequence(slot);
        let (at, id) = ((bucket, slot, sequence), self.id_of(book, slot, sequence, self.now().0));
        let returned = order.options.returns.as_ref().map(|it| it.options()).unwrap_or_default();
        self.forbid_substitute(succession.at);
        self.take_back(succession.at, returned, |ledger| {
            ledger.end_predecessor(succession, id);
            // A write-off credits no stock, and may remove free units that the order counts on.
            if !returned.write_off {
                ledger.settle_at_once(succession.at);
            }
            insert(ledger)
        });
        self.settle_at_once(succession.at);
        if order.options.replaces.is_some() {
            self.keep_verdict(succession.at);
        }
        if order.options.confirm {
            self.sell_at(at);
            self.settle_at_once(at);
        }
        self.answer_with_lines(at)
    }
}
