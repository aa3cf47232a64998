//! The deadline of an order's payment, and the time for which that payment holds the units.
//!
//! A key gets its [`PayBy`] once. The hold counts from `held_since`, which an edit inherits, so
//! neither repeats nor edits keep units for ever. The deadline gives no verdict: it only tells the
//! shop when to stop waiting.

use serde::{Deserialize, Serialize};

use super::typed::OrderRef;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::{OwnedParts, PartTag, RecordPart};
use crate::shop::cart::{CartPart, LinePart, RecordAddress};
use crate::validate::{Checked, require};
use crate::{Answer, HoldState, HoldView, Ledger, PlaceRef, UnixMs};

/// The longest time for a payment, in ms: 60 days, the longest usual term of an invoice.
pub const PAYMENT_MS_MAX: u64 = 60 * 86_400_000;

/// The record part of an order whose payment has begun: the ledger time at which it is over.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct PayBy(pub(crate) u64);

impl RecordPart for PayBy {
    const TAG: PartTag = PartTag::PayBy;
}

impl PlaceRef<'_> {
    /// Refuses a misplaced or excessive `pay_within_ms` or `reacquire`.
    #[inline]
    pub(crate) fn check_payment(&self) -> Checked<()> {
        let rule = "can only be used in an order";
        require(!self.options.reacquire || self.order().is_some(), "reacquire", rule)?;
        let Some(ms) = self.options.pay_within_ms else { return Ok(()) };
        require(self.order().is_some(), "pay_within_ms", rule)?;
        require(ms <= PAYMENT_MS_MAX, "pay_within_ms", "must be at most 60 days")
    }

    /// Returns the deadline that this placement asks for, given the order's own.
    pub(crate) fn pay_by(&self, now: UnixMs, expires_at: u64) -> Option<PayBy> {
        let ms = self.options.pay_within_ms.filter(|_| !self.options.paid)?;
        Some(PayBy(if ms == 0 { expires_at } else { now.0.saturating_add(ms) }))
    }
}

impl HoldView {
    /// Returns the deadline of an undecided order's payment, and the time left until it, in ms.
    pub fn open_payment(&self) -> Option<(UnixMs, u64)> {
        let pay_by = self.facts.as_ref()?.pay_by?;
        matches!(self.state, HoldState::Held | HoldState::Expired)
            .then_some((pay_by, pay_by.0.saturating_sub(self.now.0)))
    }
}

impl HoldRecord<'_> {
    /// Holds an order until its payment is due, within its lifetime or else `allowed_ms`.
    pub(crate) fn await_payment(&mut self, allowed_ms: u64) {
        let Some(PayBy(pay_by)) = self.parts.get() else { return };
        let longest_ms = self.rules.hold.lifetime_ms_max.max(allowed_ms);
        let latest = self.held_since().saturating_add(longest_ms);
        self.expires_at = self.expires_at.max(pay_by.min(latest));
    }
}

impl Ledger {
    /// As [`Ledger::change_at`] for a complete cart, and then holds its units for its payment.
    pub(crate) fn change_deadline(
        &mut self,
        at: RecordAddress,
        parts: &OwnedParts,
        change: impl FnOnce(&mut HoldRecord<'_>),
    ) -> Answer {
        if !parts.borrowed().has::<PayBy>() {
            return self.change_at(at, Some(parts), change);
        }
        let allowed_ms = self.head_at(at).and_then(|mut head| {
            head.record.parts = parts.borrowed();
            let applies = |_: &u64| self.has_v9_rules() || OrderRef { head: &head }.is_local(self);
            head.item.settings().hold_for_payment_ms.filter(applies)
        });
        self.revise_at(at, Some(parts), |record| {
            change(record);
            record.await_payment(allowed_ms.unwrap_or(0));
        });
        self.lengthen_lines(at);
        self.answer_at(at, false)
    }

    /// Lets an order's lines show a deadline beyond that of their items. Returns `None` if the
    /// order has no such deadline.
    fn lengthen_lines(&mut self, at: RecordAddress) -> Option<()> {
        let order = self.hold_at(at)?;
        let (record, latest) = (&order.record, UnixMs(order.record.expires_at));
        let life_ms = latest.0.saturating_sub(record.placed_at);
        let mut cart = record.parts.get::<CartPart>().filter(|it| it.terms.life_ms < life_ms)?;
        cart.terms.life_ms = life_ms;
        let (view, mut changes) = (self.full_view(&order), vec![(at, record.parts.with(&cart))]);
        for line in view.lines().iter().filter_map(|line| self.line_hold(line)) {
            let parts = line.record.parts.with(&LinePart { cart: view.id, latest });
            changes.push((line.address(), parts));
        }
        changes.iter().for_each(|(at, parts)| self.set_parts(*at, Some(parts)));
        Some(())
    }
}
