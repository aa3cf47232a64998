//! The repeat of an order that has no verdict: it can begin the payment, or *renew* the order.
//!
//! | the repeat has | held | expired |
//! |---|---|---|
//! | neither | a replay | refused; renewed once the time of its receipt is over |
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

use serde::{Deserialize, Serialize};

use super::handover::OrderHandover;
use super::payment::PayBy;
use super::placement::OrderPlacement;
use super::typed::OrderRef;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::hold::replace::{Predecessor, Successor};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::shop::cart::{CartPart, RecordAddress};
use crate::validate::{Checked, refuse};
use crate::{Answer, Demand, HoldId, HoldView, Ledger, PlaceOptions, PlacePlan, PlaceRef, Refusal};

/// The record part of a renewed order: the id under which it last had all its lines.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Renews(pub(crate) HoldId);

impl RecordPart for Renews {
    const TAG: PartTag = PartTag::Renews;
}

/// The effect of a placement on the order that its key has.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OrderRepeat {
    /// The order gets the plan's parts, and nothing is placed.
    BeginsPayment(RecordAddress),
    /// The new order takes the place of this one.
    Renews(RecordAddress),
}

impl Refusal {
    /// Restates the refusal of a renewal. One that gives no caller a reason to refund stays.
    pub(crate) fn of_renewal(self, expired: Box<HoldView>) -> Refusal {
        if self.stops_renewal() {
            return Refusal::NotRenewed { hold: expired, why: Box::new(self) };
        }
        self
    }

    /// Returns false if the refusal asks for a retry, or shows the key's sale.
    pub(crate) fn stops_renewal(&self) -> bool {
        use Refusal::{HoldConfirmed, HoldReleased, ItemPaused, NotLocal, NotOwner, Throttled};
        let why = self.without_line();
        !matches!(why, ItemPaused { .. } | Throttled(_) | NotOwner | NotLocal)
            && !matches!(why, Refusal::Unexpanded { .. } | Refusal::Unreferred { .. })
            && !matches!(self, HoldConfirmed { .. } | HoldReleased { .. })
    }
}

impl Answer {
    /// Returns whether the answer shows an order whose repeat depends on a time that no timer has.
    pub fn shows_waiting_order(&self) -> bool {
        matches!(self, Answer::Refused(Refusal::HoldExpired { hold }) if hold.is_order())
            || matches!(self, Answer::Hold { hold, .. } if hold.open_payment().is_some())
    }
}

impl Ledger {
    /// Plans a placement whose key has a held or expired order. `compared` is the result of its
    /// comparison with the first request.
    #[inline(never)]
    pub(super) fn plan_repeat(
        &self,
        place: PlaceRef<'_>,
        known @ OrderRef { head: order }: OrderRef<'_>,
        compared: Checked<()>,
    ) -> Checked<PlacePlan> {
        let (record, now) = (&order.record, self.now());
        let has_begun = record.parts.has::<PayBy>();
        if record.status_at(now.0) == RecordStatus::Held {
            compared?;
            let may_begin = !has_begun && !place.options.reacquire && !record.is_gathering(now.0);
            let Some(pay_by) = place.pay_by(now, record.expires_at).filter(|_| may_begin) else {
                return self.already_done(order);
            };
            let mut plan = PlacePlan::new(order.location, Demand::default());
            plan.parts = record.parts.with(&pay_by);
            plan.repeat = Some(OrderRepeat::BeginsPayment(order.address()));
            return Ok(plan);
        }
        // An exchange has made its return, and a substitute is about to be sold.
        let is_bound = record.has_returned_units()
            || self.substitute_for(place.key_scope(), record.quantity).is_some();
        match compared {
            Ok(()) if !is_bound && self.is_renewed_by(place, order) => {
                self.plan_renewal(place, order)
            }
            Ok(()) => self.ended(order),
            // The receipt is over, so the key is free. Its caller must not confirm the old lines.
            Err(reused) if record.compacted && !has_begun && !is_bound => {
                self.plan_instead_of(place, order).map_err(|answer| {
                    let shows_order =
                        matches!(*answer, Answer::Refused(Refusal::NotRenewed { .. }));
                    if shows_order && self.unchanged_lines(known).is_some() {
                        reused
                    } else {
                        answer
                    }
                })
            }
            Err(reused) => Err(reused),
        }
    }

    fn is_renewed_by(&self, PlaceRef { options, .. }: PlaceRef<'_>, order: &HoldRef<'_>) -> bool {
        let record = &order.record;
        if options.reacquire {
            true
        } else if options.pay_within_ms.is_some() {
            // Nobody has charged for an order that never had all its lines.
            record.parts.get().is_none_or(|PayBy(end)| !was_gathered(order) && self.now().0 < end)
        } else {
            // From this time on, a line can be forgotten before the caller's late confirm arrives.
            let end = record.held_since().saturating_add(record.rules.hold.lifetime_ms_max);
            end.saturating_add(self.context.settings.receipt_retention_ms) <= self.now().0
        }
    }

    fn plan_renewal(&self, place: PlaceRef<'_>, old: &HoldRef<'_>) -> Checked<PlacePlan> {
        let parts = old.record.parts;
        let renews = parts.get().filter(|_| !was_gathered(old)).unwrap_or(Renews(old.id(self)));
        // The expired order has ended its predecessor.
        let options = &PlaceOptions {
            replaces: None,
            renews: Some(renews.0.into()),
            ..place.options.clone()
        };
        let mut plan = self.plan_instead_of(PlaceRef { options, ..place }, old)?;
        plan.handover = Some(Box::new(OrderHandover::of_reference(&old.record)));
        plan.parts.set(&renews);
        if let Some(pay_by) = parts.get::<PayBy>() {
            plan.parts.set(&pay_by);
        }
        if let Some(mut predecessor) = parts.get::<Predecessor>() {
            predecessor.held_since = self.now().0;
            plan.parts.set(&predecessor);
        }
        Ok(plan)
    }

    /// Plans an order as if its key did not have the expired one.
    fn plan_instead_of(&self, place: PlaceRef<'_>, old: &HoldRef<'_>) -> Checked<PlacePlan> {
        // Only the old order can end its lines.
        if !old.record.parts.get::<CartPart>().is_some_and(|cart| cart.lines_ended) {
            return refuse(Refusal::LinesEnding);
        }
        let location = KeyLocation { sequence: None, ..old.location };
        let answer = match self
            .plan_new_order(OrderPlacement { head: place }, (location, old.item, old.bucket))
        {
            Ok(plan) => {
                return Ok(PlacePlan { repeat: Some(OrderRepeat::Renews(old.address())), ..plan });
            }
            Err(answer) => *answer,
        };
        let hold = self.view_of(old);
        let Answer::Refused(why) = answer else { return refuse(Refusal::Renewable { hold }) };
        refuse(why.of_renewal(hold))
    }

    /// Applies a plan that only begins a payment. Returns `None` for any other.
    #[inline]
    pub(crate) fn begin_payment(&mut self, plan: &PlacePlan) -> Option<Answer> {
        let Some(OrderRepeat::BeginsPayment(at)) = plan.repeat else { return None };
        self.change_deadline(at, &plan.parts, |_| {});
        Some(Answer::Hold { hold: self.view_at(at)?, replayed: true })
    }

    /// Forgets an expired order whose key now has `new`, and leads the earlier version there.
    #[inline(never)]
    pub(crate) fn finish_renewal(&mut self, old: RecordAddress, new: RecordAddress) {
        self.forget_at(old);
        let earlier = self.hold_at(new).and_then(|HoldRef { item, bucket, record, .. }| {
            let Predecessor { hold, .. } = record.parts.get()?;
            let earlier = self.hold(&hold, &item.record.name.tenant).ok()?;
            let successor = Successor(self.id_of(bucket, new.1, new.2, record.placed_at));
            Some((earlier.address(), earlier.record.parts.with(&successor)))
        });
        if let Some((at, parts)) = earlier {
            self.set_parts(at, Some(&parts));
        }
    }

    /// Ends a gathering cart whose line was refused.
    pub(crate) fn give_up_gathering(&mut self, at: RecordAddress) -> Answer {
        if !self.hold_at(at).is_some_and(|cart| cart.record.parts.has::<Renews>()) {
            return self.release_at(at);
        }
        self.expire_at(at)
    }

    /// Ends a held order now, without a verdict.
    pub(crate) fn expire_at(&mut self, at: RecordAddress) -> Answer {
        let now = self.now().0;
        self.change_at(at, None, |it| (it.status, it.expires_at) = (RecordStatus::Expired, now))
    }
}

fn was_gathered(order: &HoldRef<'_>) -> bool {
    order.record.parts.get::<CartPart>().is_some_and(|cart| cart.is_gathered)
}
