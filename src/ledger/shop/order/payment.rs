//! The deadline of an order's payment, and the time for which that payment holds the units.
//!
//! A key gets its [`PayBy`] once. The longest hold counts from `held_since`, which an edit
//! inherits, so neither repeats nor edits keep units for ever. The deadline gives no verdict: it
//! only tells the shop when to stop waiting.

use super::typed::OrderRef;
use crate::holds::record::HoldRecord;
pub(crate) use crate::holds::record::order_parts::PayBy;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::{CartPart, LinePart};
use crate::validate::{Checked, require};
use crate::{Answer, HoldState, HoldView, Ledger, PlaceRef, RecordAddress, Rule, UnixMs};

/// The longest time for a payment, in ms: 60 days, the longest usual term of an invoice.
pub const PAYMENT_MS_MAX: u64 = 60 * 86_400_000;

impl PlaceRef<'_> {
    /// Refuses a misplaced or excessive `pay_within_ms` or `reacquire`.
    #[inline]
    pub(crate) fn check_payment(&self) -> Checked<()> {
        let rule = "can only be used in an order";
        if self.options.reacquire {
            require(self.order().is_some(), "reacquire", rule)?;
        }
        if let Some(within_ms) = self.options.pay_within_ms {
            require(self.order().is_some(), "pay_within_ms", rule)?;
            require(within_ms <= PAYMENT_MS_MAX, "pay_within_ms", "must be at most 60 days")?;
        }
        Ok(())
    }

    /// Returns the payment deadline that this placement asks for. A `pay_within_ms` of 0 asks for
    /// `expires_at`, the order's own deadline. A sale that is already paid has none.
    pub(crate) fn pay_by(&self, now: UnixMs, expires_at: u64) -> Option<PayBy> {
        let within_ms = self.options.pay_within_ms?;
        if self.options.paid {
            return None;
        }
        if within_ms == 0 {
            return Some(PayBy(expires_at));
        }
        Some(PayBy(now.0.saturating_add(within_ms)))
    }
}

impl HoldView {
    /// Returns the deadline of an undecided order's payment, and the time left until it, in ms.
    pub fn open_payment(&self) -> Option<(UnixMs, u64)> {
        let pay_by = self.facts.as_ref()?.pay_by?;
        if !matches!(self.state, HoldState::Held | HoldState::Expired) {
            return None;
        }
        let left_ms = pay_by.0.saturating_sub(self.now.0);
        Some((pay_by, left_ms))
    }
}

impl HoldRecord<'_> {
    /// Postpones an order's expiry until its payment is due. This holds it for no longer than its
    /// longest lifetime or `allowed_ms`, whichever is greater.
    pub(crate) fn await_payment(&mut self, allowed_ms: u64) {
        let Some(PayBy(pay_by)) = self.parts.get() else { return };
        let longest_ms = self.rules.hold.lifetime_ms_max.max(allowed_ms);
        let latest = self.held_since().saturating_add(longest_ms);
        self.expires_at = self.expires_at.max(pay_by.min(latest));
    }
}

impl Ledger {
    /// Changes a cart that has all its lines, as [`Ledger::change_at`] does. If the new `parts`
    /// have a payment deadline, it also postpones the expiry ([`HoldRecord::await_payment`]).
    pub(crate) fn change_deadline(
        &mut self,
        at: RecordAddress,
        parts: &OwnedParts,
        change: impl FnOnce(&mut HoldRecord<'_>),
    ) -> Answer {
        if !parts.borrowed().has::<PayBy>() {
            return self.change_at(at, Some(parts), change);
        }
        let allowed_ms = self.hold_for_payment_ms(at, parts).unwrap_or(0);
        self.revise_at(at, Some(parts), |record| {
            change(record);
            record.await_payment(allowed_ms);
        });
        self.lengthen_lines(at);
        self.answer_at(at, false)
    }

    /// Returns the book's setting of this name, if it applies to the order with its new `parts`.
    fn hold_for_payment_ms(&self, at: RecordAddress, parts: &OwnedParts) -> Option<u64> {
        let mut head = self.head_at(at)?;
        let allowed_ms = head.item.settings().hold_for_payment_ms?;
        head.record.parts = parts.borrowed();
        let order = OrderRef { head: &head };
        if !self.follows(Rule::DistantOrderHoldsForPayment) && !order.is_local(self) {
            return None;
        }
        Some(allowed_ms)
    }

    /// Stores an order's deadline in its head and its local lines as the latest possible one, if it
    /// is later than their items allow. Returns `None` if there is nothing to store.
    fn lengthen_lines(&mut self, at: RecordAddress) -> Option<()> {
        let head = self.hold_at(at)?;
        let record = &head.record;
        let life_ms = record.expires_at.saturating_sub(record.placed_at);
        let mut cart = record.parts.get::<CartPart>()?;
        if life_ms <= cart.terms.life_ms {
            return None;
        }
        cart.terms.life_ms = life_ms;

        let view = self.full_view(&head);
        let link = LinePart { cart: view.id, latest: UnixMs(record.expires_at) };
        let mut new_parts = vec![(at, record.parts.with(&cart))];
        for line in view.lines().iter().filter_map(|line| self.line_hold(line)) {
            new_parts.push((line.address(), line.record.parts.with(&link)));
        }
        for (at, parts) in &new_parts {
            self.set_parts(*at, Some(parts));
        }
        Some(())
    }
}
