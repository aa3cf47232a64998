//! The checkout's placement, which also finds how far earlier runs came.
//!
//! An outage or a pause never costs a repeated checkout its key: only a lasting
//! refusal leads to the void.

use serde::Serialize;
use serde_json::Value;

use super::{
    Checkout, CheckoutCause, CheckoutOutcome, CheckoutStep, own_hold, pending, refusal, slug, sold,
};
use crate::client::encoding::is_default;
use crate::client::holds::{PlaceCall, PlacementAnswer, ended};
use crate::client::{CallError, Client, Problem, Purchase, Reservation, ReservationState};

/// A purchase with the two members that steer an order's renewal. No retry compares them.
#[derive(Serialize)]
struct CheckoutBody<'a> {
    #[serde(flatten)]
    purchase: &'a Purchase,
    #[serde(skip_serializing_if = "is_default")]
    pay_within_ms: Option<u128>,
    #[serde(skip_serializing_if = "is_default")]
    reacquire: bool,
}

/// The progress of one run. Each of its two reasons to place again counts once.
pub(super) struct CheckoutRun {
    pub(super) checkout: Checkout,
    /// The refusal of the run's first confirm.
    pub(super) refused_confirm: Option<CallError>,
    has_voided: bool,
}

impl CheckoutRun {
    pub(super) fn new(checkout: Checkout) -> CheckoutRun {
        CheckoutRun { checkout, refused_confirm: None, has_voided: false }
    }

    /// Returns whether the key can have no payment, so that a refusal needs no verdict.
    fn is_new(&self) -> bool {
        self.checkout.is_first_try && !self.checkout.is_paid
    }

    fn after_placed(&self, hold: Reservation) -> Result<CheckoutStep, CallError> {
        Ok(match hold.state {
            ReservationState::Waiting => {
                CheckoutStep::End(CheckoutOutcome::Pending(CheckoutCause::Waiting))
            }
            ReservationState::Held if self.checkout.is_paid => {
                CheckoutStep::Confirm { id: hold.id }
            }
            ReservationState::Held => CheckoutStep::Charge(Box::new(hold)),
            // A placement shows a returned sale only if it still counts as paid.
            ReservationState::Sold | ReservationState::Returned => sold(hold),
            ReservationState::Released | ReservationState::Expired => {
                return pending(CallError::Unavailable(format!("{} has just ended", hold.id)));
            }
        })
    }

    /// Continues with a hold that is expired, released or returned.
    fn after_ended(&self, hold: Reservation, error: CallError) -> CheckoutStep {
        let Some(expiry) = refusal(&error).filter(|it| it.slug == "hold-expired") else {
            return CheckoutStep::Release { id: hold.id, cause: error.into() };
        };
        if self.checkout.is_paid {
            let Some(refused) = &self.refused_confirm else {
                return CheckoutStep::Confirm { id: hold.id };
            };
            let has_cause = !matches!(slug(refused), Some("not-found" | "hold-expired"));
            let cause = if has_cause { refused.clone() } else { error };
            return CheckoutStep::Release { id: hold.id, cause: cause.into() };
        }
        // `pay_within_ms` renews only for the call that would begin the payment.
        let cannot_begin =
            self.checkout.pay_within.is_some() && expiry.members.contains_key("renewal_refused");
        if hold.pay_in_ms == Some(0) {
            return CheckoutStep::Release { id: hold.id, cause: CheckoutCause::Overdue };
        } else if hold.pay_in_ms.is_some() && !cannot_begin {
            return CheckoutStep::End(CheckoutOutcome::Pending(CheckoutCause::awaiting(&hold)));
        }
        CheckoutStep::Release { id: hold.id, cause: error.into() }
    }
}

impl Client {
    /// Places or renews the purchase, or finds its hold.
    pub(super) async fn place_checkout(
        &self,
        run: &mut CheckoutRun,
    ) -> Result<CheckoutStep, CallError> {
        let PlacementAnswer { result, unanswered } = self.send_purchase(&run.checkout).await;
        let error = match result {
            Ok(hold) => return run.after_placed(hold.into_reservation()?),
            Err(error @ CallError::Invalid(_)) => return Err(error),
            Err(error) => error,
        };
        match (slug(&error), own_hold(&error)) {
            (Some("hold-confirmed"), Some(hold)) => Ok(self.sold_earlier(hold).await),
            (_, Some(hold)) => Ok(run.after_ended(hold, error)),
            (_, None) if run.is_new() && !unanswered => {
                Ok(CheckoutStep::End(CheckoutOutcome::NotSold(error.into())))
            }
            // The key's payment may belong to a sale, perhaps one with other terms.
            (Some("idempotency-key-reused" | "hold-confirmed" | "hold-expired"), None) => {
                pending(error)
            }
            (_, None) if run.is_new() || refusal(&error).is_some_and(Problem::is_lasting) => {
                Box::pin(self.void_checkout(run, error)).await
            }
            // A pause keeps the key: after a restore, its sale may yet be recorded.
            (_, None) => pending(error),
        }
    }

    async fn send_purchase(&self, checkout: &Checkout) -> PlacementAnswer {
        let Checkout { purchase, key, is_paid, pay_within, .. } = checkout;
        let pay_within_ms = pay_within.map(|time| time.as_millis());
        let reacquire = *is_paid && checkout.is_order();
        let body = CheckoutBody { purchase, pay_within_ms, reacquire };
        let call = PlaceCall { is_paid: *is_paid, ..purchase.call(key) };
        let deadline = self.deadline();
        Box::pin(self.send_placement(call, &body, deadline)).await
    }

    /// Ends the key after a failed placement, or finds the hold of another attempt.
    async fn void_checkout(
        &self,
        run: &mut CheckoutRun,
        cause: CallError,
    ) -> Result<CheckoutStep, CallError> {
        let found = match self.void_finally(&run.checkout).await {
            Ok(Some(found)) => found,
            Ok(None) if run.is_new() => {
                return Ok(CheckoutStep::End(CheckoutOutcome::NotSold(voided(cause))));
            }
            Ok(None) => return Ok(CheckoutStep::Refund(voided(cause))),
            Err(error) => {
                let last = format!("{cause}; and the void failed: {error}");
                return pending(CallError::Unknown { key: Some(run.checkout.key.clone()), last });
            }
        };
        let is_cart = !run.checkout.purchase.lines.is_empty();
        if let Some(live) = self.live_hold(&found, is_cart, self.deadline()).await {
            return run.after_placed(live.into_reservation()?);
        }
        // Another run has placed the order meanwhile, and only a placement can renew it.
        if found["state"] == "expired" && run.checkout.is_order() && !run.has_voided {
            run.has_voided = true;
            return Ok(CheckoutStep::Place);
        }
        let ending = CallError::Refused(ended(&found));
        let Some(hold) = own_hold(&ending) else { return pending(ending) };
        // The refusal of a line is the reason that its cart has ended.
        let lost_line = hold.state == ReservationState::Released
            && refusal(&cause).is_some_and(|it| it.members.contains_key("line"));
        Ok(run.after_ended(hold, if lost_line { cause } else { ending }))
    }

    /// Voids the key for as long as a sale is remembered. Returns its hold, if it has one.
    async fn void_finally(&self, checkout: &Checkout) -> Result<Option<Value>, CallError> {
        let call = checkout.purchase.call(&checkout.key);
        let is_final = !checkout.is_order();
        let subject = call.subject(&checkout.purchase);
        let voided = self.send_void(call, subject, is_final, self.deadline()).await;
        match voided {
            // The shop also used the key for another operation. As a placing key it is void now.
            Err(error) if slug(&error) == Some("idempotency-key-reused") => Ok(None),
            voided => voided,
        }
    }
}

/// Corrects a failure whose key is void now: no attempt has taken anything, and no retry can.
fn voided(cause: CallError) -> CheckoutCause {
    CheckoutCause::Failed(match cause {
        CallError::Unknown { last, .. } => CallError::Unavailable(last),
        CallError::Refused(it) if !it.settles() => CallError::Refused(it.with_key_voided()),
        CallError::Refused(_) | CallError::Unavailable(_) | CallError::Invalid(_) => cause,
    })
}
