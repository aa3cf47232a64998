//! The repeat of an order that has no verdict: it can begin the payment, or *renew* the order.
//!
//! | the repeat has | held | expired |
//! |---|---|---|
//! | neither | a replay | refused |
//! | `pay_within_ms`, for the first time | the payment begins | renewed, and the payment begins |
//! | `pay_within_ms`, again | a replay | refused |
//! | `reacquire` | a replay | renewed |
//!
//! A renewal places the order under the same key with a new id, and forgets the expired one in the
//! same command. Three rules keep a caller from refunding a key that can still buy:
//!
//! - The old id is unknown afterwards. "Released" would allow a refund.
//! - A refusal shows the expired order, which the caller must release. "Sold out" would say that
//!   the key has no order.
//! - If a line on another shard is refused, the new order expires. It is never released.

use super::handover::OrderHandover;
use super::payment::PayBy;
use super::placement::OrderPlacement;
use super::typed::OrderRef;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::hold::replace::{Predecessor, Successor};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;
pub(crate) use crate::holds::record::order_parts::Renews;
use crate::shop::cart::CartPart;
use crate::validate::{Checked, refuse};
use crate::{
    Answer, Demand, HoldView, Ledger, PlaceOptions, PlacePlan, PlaceRef, RecordAddress, Refusal,
    Rule,
};

/// The effect of a placement on the order that its key has.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OrderRepeat {
    /// The order gets the plan's parts, and nothing is placed.
    BeginsPayment(RecordAddress),
    /// The new order takes the place of this one.
    Renews(RecordAddress),
    /// The order, or any other hold, is released because an item is cancelled.
    IsCalledOff(RecordAddress),
}

impl Refusal {
    /// Restates the refusal of a renewal so that it shows the `expired` order. A refusal that gives
    /// no caller a reason to refund stays as it is.
    pub(crate) fn of_renewal(self, expired: Box<HoldView>) -> Refusal {
        if self.stops_renewal() {
            return Refusal::NotRenewed { hold: expired, why: Box::new(self) };
        }
        self
    }

    /// Returns false if the refusal asks for a retry, or shows the key's sale.
    pub(crate) fn stops_renewal(&self) -> bool {
        let asks_for_retry = matches!(
            self.without_line(),
            Refusal::ItemPaused { .. }
                | Refusal::Throttled(_)
                | Refusal::NotOwner
                | Refusal::NotLocal
                | Refusal::Unexpanded { .. }
                | Refusal::Unreferred { .. }
        );
        let shows_sale =
            matches!(self, Refusal::HoldConfirmed { .. } | Refusal::HoldReleased { .. });
        !asks_for_retry && !shows_sale
    }
}

impl Answer {
    /// Returns whether the answer shows an expired order, or one that awaits its payment. The
    /// repeat of such an order depends on ledger time, and no timer advances that time for it.
    pub fn shows_waiting_order(&self) -> bool {
        matches!(self, Answer::Refused(Refusal::HoldExpired { hold }) if hold.is_order())
            || matches!(self, Answer::Hold { hold, .. } if hold.open_payment().is_some())
    }
}

impl Ledger {
    /// Plans a placement whose key has a held or expired order. `same_request` is the result of its
    /// comparison with the first request.
    #[inline(never)]
    pub(super) fn plan_repeat(
        &self,
        place: PlaceRef<'_>,
        order: OrderRef<'_>,
        same_request: Checked<()>,
    ) -> Checked<PlacePlan> {
        let head = order.head;
        let record = &head.record;
        if same_request.is_ok()
            && !place.options.paid
            && let Some(plan) = self.plan_calling_off(head)
        {
            return Ok(plan);
        }
        if record.status_at(self.now().0) == RecordStatus::Held {
            same_request?;
            return self.plan_repeat_of_held(place, head);
        }

        // The key cannot buy anew if it is an exchange, which has made its return, or if its
        // substitute is about to be sold.
        let is_bound = record.has_returned_units()
            || self.substitute_for(place.key_scope(), record.quantity).is_some();
        if let Err(key_reused) = same_request {
            let is_key_free = record.compacted && !record.parts.has::<PayBy>() && !is_bound;
            if !is_key_free || self.outlasts_its_receipt(place) {
                return Err(key_reused);
            }
            return self.plan_other_request(place, order, key_reused);
        }
        if !is_bound && self.is_renewed_by(place, head) {
            return self.plan_renewal(place, head);
        }
        self.ended(head)
    }

    /// Plans the beginning of a held order's payment, or answers with a replay.
    fn plan_repeat_of_held(&self, place: PlaceRef<'_>, head: &HoldRef<'_>) -> Checked<PlacePlan> {
        let record = &head.record;
        let has_begun_payment = record.parts.has::<PayBy>();
        if has_begun_payment || place.options.reacquire || record.is_gathering(self.now().0) {
            return self.already_done(head);
        }
        let Some(pay_by) = place.pay_by(self.now(), record.expires_at) else {
            return self.already_done(head);
        };
        let mut plan = PlacePlan::new(head.location, Demand::default());
        plan.parts = record.parts.with(&pay_by);
        plan.repeat = Some(OrderRepeat::BeginsPayment(head.address()));
        Ok(plan)
    }

    /// Returns whether an expired order answers a placement as on its first day. Otherwise its key
    /// is free once the time of its receipt is over, as it always is for a recorded sale.
    fn outlasts_its_receipt(&self, place: PlaceRef<'_>) -> bool {
        self.follows(Rule::ExpiredOrderStaysExpired) && !place.options.paid
    }

    /// Plans another request under the free key of an expired order.
    fn plan_other_request(
        &self,
        place: PlaceRef<'_>,
        expired: OrderRef<'_>,
        key_reused: Box<Answer>,
    ) -> Checked<PlacePlan> {
        let refusal = match self.plan_instead_of(place, expired.head) {
            Ok(plan) => return Ok(plan),
            Err(refusal) => refusal,
        };
        // A caller who is shown the expired order might confirm it late, and buy its old lines.
        let shows_order = matches!(*refusal, Answer::Refused(Refusal::NotRenewed { .. }));
        if shows_order && self.unchanged_lines(expired).is_some() {
            return Err(key_reused);
        }
        Err(refusal)
    }

    /// Decides the last column of the table at the top of this file.
    fn is_renewed_by(&self, place: PlaceRef<'_>, expired: &HoldRef<'_>) -> bool {
        let record = &expired.record;
        let now = self.now().0;
        if place.options.reacquire {
            return true;
        }
        if place.options.pay_within_ms.is_some() {
            let Some(PayBy(pay_by)) = record.parts.get() else { return true };
            // The payment has a deadline, but nobody has charged for an order that never had all
            // its lines.
            return !was_gathered(expired) && now < pay_by;
        }
        if self.outlasts_its_receipt(place) {
            return false;
        }
        // From this time on, a line can be forgotten before the caller's late confirm arrives.
        let latest_expiry = record.held_since().saturating_add(record.rules.hold.lifetime_ms_max);
        let receipt_end = latest_expiry.saturating_add(self.context.settings.receipt_retention_ms);
        receipt_end <= now
    }

    /// Plans the renewal of `old`. The new order keeps its reference, its payment's deadline and
    /// its predecessor.
    fn plan_renewal(&self, place: PlaceRef<'_>, old: &HoldRef<'_>) -> Checked<PlacePlan> {
        let parts = old.record.parts;
        let renewed_id = match parts.get() {
            // `old` is itself a renewal, which never got all its lines.
            Some(Renews(earlier)) if !was_gathered(old) => earlier,
            Some(_) | None => old.id(self),
        };
        let options = &PlaceOptions {
            // The expired order has already ended its predecessor.
            replaces: None,
            renews: Some(renewed_id.into()),
            ..place.options.clone()
        };
        let mut plan = self.plan_instead_of(PlaceRef { options, ..place }, old)?;
        plan.handover = Some(Box::new(OrderHandover::of_reference(&old.record)));
        plan.parts.set(&Renews(renewed_id));
        if let Some(pay_by) = parts.get::<PayBy>() {
            plan.parts.set(&pay_by);
        }
        if let Some(mut predecessor) = parts.get::<Predecessor>() {
            predecessor.held_since = self.now().0;
            plan.parts.set(&predecessor);
        }
        Ok(plan)
    }

    /// Plans an order as if its key did not have the expired order `old`.
    fn plan_instead_of(&self, place: PlaceRef<'_>, old: &HoldRef<'_>) -> Checked<PlacePlan> {
        // Only the old order can end its lines, so it must not be forgotten before it has done so.
        if !old.record.parts.get::<CartPart>().is_some_and(|cart| cart.lines_ended) {
            return refuse(Refusal::LinesEnding);
        }
        let request = OrderPlacement { head: place };
        let unused_key = KeyLocation { sequence: None, ..old.location };
        match self.plan_new_order(request, (unused_key, old.item, old.bucket)) {
            Ok(plan) => Ok(PlacePlan { repeat: Some(OrderRepeat::Renews(old.address())), ..plan }),
            Err(answer) => {
                let expired = self.view_of(old);
                if let Answer::Refused(why) = *answer {
                    return refuse(why.of_renewal(expired));
                }
                // Only a probe ends without a plan or a refusal (`CartRole::Probe`).
                refuse(Refusal::Renewable { hold: expired })
            }
        }
    }

    /// Applies a plan that places nothing. Returns `None` for any other.
    #[inline]
    pub(crate) fn apply_repeat(&mut self, plan: &PlacePlan) -> Option<Answer> {
        match plan.repeat? {
            OrderRepeat::BeginsPayment(at) => {
                self.change_deadline(at, &plan.parts, |_| {});
                Some(Answer::Hold { hold: self.view_at(at)?, replayed: true })
            }
            OrderRepeat::IsCalledOff(at) => Some(self.refuse_as_called_off(at)),
            OrderRepeat::Renews(_) => None,
        }
    }

    /// Forgets the expired order `old`, whose key now has the order `new`.
    #[inline(never)]
    pub(crate) fn finish_renewal(&mut self, old: RecordAddress, new: RecordAddress) {
        self.forget_at(old);
        self.link_predecessor_to(new);
    }

    /// Stores a renewed order's new id as the successor of its predecessor, if it has one.
    fn link_predecessor_to(&mut self, renewed: RecordAddress) -> Option<()> {
        let head = self.hold_at(renewed)?;
        let Predecessor { hold: id, .. } = head.record.parts.get()?;
        let predecessor = self.hold(&id, &head.item.record.name.tenant).ok()?;
        let parts = predecessor.record.parts.with(&Successor(head.id(self)));
        self.set_parts(predecessor.address(), Some(&parts));
        Some(())
    }

    /// Ends a gathering cart whose line was refused. A renewed order expires instead of being
    /// released, because its key can still buy.
    pub(crate) fn give_up_gathering(&mut self, at: RecordAddress) -> Answer {
        let is_renewed = self.hold_at(at).is_some_and(|cart| cart.record.parts.has::<Renews>());
        if is_renewed { self.expire_at(at) } else { self.release_at(at) }
    }

    /// Ends a held order now, without a verdict.
    pub(crate) fn expire_at(&mut self, at: RecordAddress) -> Answer {
        let now = self.now().0;
        self.change_at(at, None, |record| {
            record.status = RecordStatus::Expired;
            record.expires_at = now;
        })
    }
}

/// Returns whether an order has ever had all its lines.
fn was_gathered(order: &HoldRef<'_>) -> bool {
    order.record.parts.get::<CartPart>().is_some_and(|cart| cart.is_gathered)
}
