//! Edits and exchanges: an order that takes over units of a predecessor in the same command.
//!
//! The units that the predecessor gives back are a *credit*: the new order may count on them,
//! although they are not free yet when it is checked. Credits are summed by bucket, and the rules
//! of a replacement then apply to each item alone. `holds/hold/replace.rs` ends the predecessor.
//!
//! | predecessor | credit |
//! |---|---|
//! | an order, in `replaces` | its lines that are still held, even if it has expired |
//! | a sold hold, line or bundle, in `returns` | the units named, and the parts that come back |
//! | the order's own lines, in a change (`change.rs`) | the same, for each return |
//!
//! The lines of an exchanged bundle's item get the parts that it was bought with.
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
use crate::shop::cart::{BundleLine, BundlePart, LinePart, ReturnTotals};
use crate::validate::{Checked, invalid, refuse, require};
use crate::{
    Answer, BucketRef, HoldId, ItemRef, Ledger, NameRef, PlacePlan, PlaceRef, RecordAddress,
    Refusal, ReturnedUnits, Rule,
};

const OF_AN_ORDER: &str = "must be the `id` of an order, not of a line, a cart or a single hold. \
                           An exchange needs `returns`";
const OF_ONE_BUCKET: &str = "must be on an item of one bucket, also at the time of its sale: \
    change its order, or return it and place the order without it";

/// The lifetime that an edit takes over from a held order, so that edits cannot keep units for
/// ever. Times are ledger times.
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
    /// An exchanged bundle's item and parts, if that item now includes others.
    bought_parts: Option<(ItemRef, Vec<BundlePart>)>,
}

impl InheritedLife {
    /// Returns whether the book's `hold_for_payment_ms` has moved the deadline beyond `longest_ms`.
    pub(crate) fn is_lengthened(self) -> bool {
        self.expires_at.saturating_sub(self.held_since) > self.longest_ms
    }
}

impl OrderHandover {
    /// Returns a handover of nothing but a record's reference.
    pub(super) fn of_reference(old: &HoldRecord<'_>) -> OrderHandover {
        OrderHandover { reference: old.reference.map(str::to_owned), ..OrderHandover::default() }
    }

    /// Credits the units that `hold` gives back to an order of `buyer`, and returns the credit of
    /// its bucket. Only restocked units add stock. All units free the limit of the same buyer.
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

    pub(super) fn credit_in(&self, bucket: BucketRef) -> Option<&BucketCredit> {
        self.credits.get(&bucket)
    }

    /// Returns the units that stop counting against the buyer's limit, in all regions of an item.
    pub(crate) fn allowance_of(&self, item: ItemRef) -> u64 {
        let credits = self.credits.range(first_bucket(item)..);
        let own = credits.take_while(|(bucket, _)| bucket.item_ref() == item);
        own.flat_map(|(_, credit)| credit.allowance.values()).copied().fold(0, u64::saturating_add)
    }

    /// Credits bucket 0 with a dormant line's share of the buyer's limit.
    pub(super) fn add_dormant(&mut self, line: HoldId, units: u64) {
        let credit = self.credits.entry(first_bucket(line.item_ref())).or_default();
        let share = credit.dormant.entry(line.region).or_default();
        *share = share.saturating_add(units);
    }
}

impl PlacePlan {
    pub(crate) fn credit_in(&self, bucket: BucketRef) -> Option<&BucketCredit> {
        self.handover.as_ref()?.credit_in(bucket)
    }

    /// Returns the parts that the lines of an item must have in place of its `includes`.
    pub(crate) fn bought_parts_of(&self, item: ItemRef) -> Option<&[BundlePart]> {
        let (bundle, parts) = self.handover.as_ref()?.bought_parts.as_ref()?;
        (*bundle == item).then_some(parts)
    }

    pub(crate) fn inherited_life(&self) -> Option<InheritedLife> {
        self.handover.as_ref()?.life
    }
}

/// Refuses further units of a bundle whose parts have changed. They would get its former parts.
fn check_only_exchanged_units(
    order: PlaceRef<'_>,
    bundle: &HoldRef<'_>,
    returned: &ReturnedUnits,
) -> Checked<()> {
    let lines = order.whole_lines().iter().filter(|line| line.item == bundle.item.record.name.item);
    let units = lines.map(|line| line.quantity).fold(0, u64::saturating_add);
    let rule = "must have no more units of this bundle than `returns`, because those keep its \
                former parts. Put further units into an order of their own";
    require(units <= returned.quantity || order.options.paid, "lines", rule)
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
        let options = order.options;
        let now = self.now().0;
        if options.replaces.is_some() && options.returns.is_some() {
            return invalid("returns", "cannot be combined with `replaces`");
        }
        if self.is_lost_predecessor(options, plan.location.bucket) {
            // A restore has lost the predecessor, so there is nothing to end or to credit.
            plan.parts.set(&Predecessor::new(id, now, options));
            return Ok(());
        }
        let old = self.find_predecessor(order, id)?;
        let mut handover = OrderHandover::of_reference(&old.record);
        let succession = match options.returns.as_deref() {
            Some(returned) => self.plan_exchange(order, &old, returned, &mut handover)?,
            None => self.plan_edit(order, &old, id, &mut handover)?,
        };
        let held_since = handover.life.map_or(now, |life| life.held_since);
        plan.parts.set(&Predecessor::new(id, held_since, options));
        plan.succession = Some(Box::new(succession));
        plan.handover = Some(Box::new(handover));
        Ok(())
    }

    /// Finds an order's predecessor. Never refuses with `NotOwner`, which would make the node route
    /// the placement again.
    fn find_predecessor(&self, order: PlaceRef<'_>, id: HoldId) -> Checked<HoldRef<'_>> {
        let refusal = match self.hold(&id, order.name.tenant) {
            Ok(hold) => return Ok(hold),
            Err(refusal) => refusal,
        };
        let is_on_other_shard = *refusal == Answer::Refused(Refusal::NotOwner)
            && self.live_item(id.item_ref()).is_some();
        if !is_on_other_shard {
            return refuse(Refusal::HoldNotFound);
        }
        if order.options.returns.is_some() {
            return invalid("returns.hold", OF_ONE_BUCKET);
        }
        invalid("replaces", OF_AN_ORDER)
    }

    /// Plans the release of the order `old`, and credits the lines that it still holds.
    fn plan_edit(
        &self,
        order: PlaceRef<'_>,
        old: &HoldRef<'_>,
        old_id: HoldId,
        handover: &mut OrderHandover,
    ) -> Checked<Succession> {
        let record = &old.record;
        let now = self.now().0;
        let Some(edited) = old.order() else { return invalid("replaces", OF_AN_ORDER) };
        if order.buyer != record.buyer && !self.follows(Rule::EditMayChangeBuyer) {
            return invalid("buyer", "must be that of the order in `replaces`");
        }
        if record.is_gathering(now) {
            return refuse(Refusal::Gathering);
        }
        if let Some(sale) = self.sale_instead_of(old)? {
            // A restore has sold the order under another id, and that sale explains the refusal.
            return self.plan_release_half(&sale, old_id);
        }
        let succession = self.plan_release_half(old, old_id)?;

        if record.status_at(now) == RecordStatus::Held {
            let life = InheritedLife {
                held_since: record.held_since(),
                expires_at: record.expires_at,
                longest_ms: record.rules.hold.lifetime_ms_max,
            };
            if !life.is_lengthened() {
                self.check_inherited_life(order, life)?;
            }
            handover.life = Some(life);
        }
        for line in edited.holds(self).filter(|line| line.record.open() > 0) {
            let back = ReturnTotals::of(line.record.quantity, false);
            let credit = handover.add(&line, back, order.buyer);
            credit.seats.extend(line.handed_over(None));
        }
        Ok(succession)
    }

    /// Refuses a line whose item does not allow the deadline that the order has.
    fn check_inherited_life(&self, order: PlaceRef<'_>, life: InheritedLife) -> Checked<()> {
        let needed = life.expires_at.saturating_sub(life.held_since);
        for (number, line) in order.whole_lines().iter().enumerate() {
            for item in line.items() {
                // The check of the line refuses an unknown item.
                let Some((_, stored)) = self.named(NameRef { item, ..order.name }) else {
                    continue;
                };
                let allowed = stored.rules.hold.lifetime_ms_max;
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

    /// Plans the return of units of the sold hold `old`, and credits them and their parts.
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
        if let Some(BundleLine::Part(_)) = old.record.parts.get()
            && let Some(LinePart { cart, .. }) = old.record.parts.get()
        {
            return refuse(Refusal::PartOfBundle { cart });
        }
        let succession = self.plan_return_half(old, returned)?;
        if let Some(parts) = self.former_parts(old) {
            check_only_exchanged_units(order, old, returned)?;
            handover.bought_parts = Some((old.location.item, parts));
        }

        let back = ReturnTotals::of(returned.quantity, returned.write_off);
        let credit = handover.add(old, back, order.buyer);
        if !returned.write_off {
            credit.seats.extend(old.handed_over(succession.parts.as_ref()));
        }

        let mut after_return = *old;
        if let Some(parts) = &succession.parts {
            after_return.record.parts = parts.borrowed();
        }
        for (part, back) in self.returning_parts(&after_return) {
            // A write-off reaches the parts only after the order is placed, so it frees no stock.
            let back = if returned.write_off { ReturnTotals::of(back.units(), true) } else { back };
            handover.add(&part, back, order.buyer);
        }
        Ok(succession)
    }

    /// Returns the parts that a sold bundle was bought with, unless its item still includes just
    /// those. A deleted part is left out.
    fn former_parts(&self, bundle: &HoldRef<'_>) -> Option<Vec<BundlePart>> {
        if !bundle.record.has_bundle_parts() || !self.follows(Rule::ExchangeKeepsParts) {
            return None;
        }
        let parts = self.full_view(bundle).bundle_parts().into_iter().filter_map(|part| {
            let name = &self.live_item(part.site.bucket.item_ref())?.record.name;
            Some(BundlePart { item: name.item.clone(), quantity: part.each })
        });
        let parts = Vec::from_iter(parts);
        (!bundle.item.settings().has_parts(&parts)).then_some(parts)
    }

    /// Returns the parts for the lines of `item` in an exchange that returns `sale`, if they differ
    /// from that item's `includes`.
    pub fn parts_for_exchange(&self, sale: &HoldId, item: NameRef<'_>) -> Option<Vec<BundlePart>> {
        let sale = self.hold(sale, item.tenant).ok()?;
        self.former_parts(&sale).filter(|_| sale.item.record.name.item == item.item)
    }

    /// Returns the local parts of a bundle, each with the units that it will give back when the
    /// bundle's returns reach it. Parts with seats are left out.
    pub(super) fn returning_parts(&self, bundle: &HoldRef<'_>) -> Vec<(HoldRef<'_>, ReturnTotals)> {
        let mut parts = Vec::new();
        let Some(owed) = self.full_view(bundle).owed_returns() else { return parts };
        for (_, message) in owed.lines {
            let Some(part) = self.line_hold(&message.line) else { continue };
            if part.bucket.hall.is_none() {
                parts.push((part, message.effect_on(&part, self)));
            }
        }
        parts
    }

    /// Ends an order's predecessor and places the order. `insert` adds the order as the next record
    /// of the slot in `location`.
    #[inline(never)]
    pub(crate) fn hand_over(
        &mut self,
        order: PlaceRef<'_>,
        succession: &Succession,
        location: KeyLocation,
        insert: impl FnOnce(&mut Ledger) -> Answer,
    ) -> Answer {
        let KeyLocation { bucket, slot, .. } = location;
        let Some(book) = self.buckets.get(&bucket) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        // The predecessor stores the id of its successor, and ends before that is inserted.
        let sequence = book.holds.slots.next_sequence(slot);
        let at = RecordAddress { bucket, slot, sequence };
        let id = self.id_of(book, slot, sequence, self.now().0);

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
