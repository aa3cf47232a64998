//! The checkout: holds a purchase, takes its payment, and sells it.
//!
//! The key's hold is the only record of earlier runs. A run charges only for held units. It refunds
//! only after the key is void or its hold is released: both are final, so neither a request in
//! transit nor another run can sell afterwards. An expiry is not final, because of renewals and
//! late confirms. The cluster remembers an ended key as long as a sale: that of an order always,
//! and that of a single hold because the run's release or void is `final`.

mod placement;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::Deserialize;

use super::{
    CallError, ChangeCall, Client, ConfirmOptions, Problem, Purchase, RawHold, Reservation,
    ReservationState,
};
use crate::api::Timestamp;
use placement::CheckoutRun;

/// The longest time for a payment that a node accepts: 60 days.
const PAY_WITHIN_MAX: Duration = Duration::from_secs(60 * 86_400);

/// An error of the shop's `charge` or `refund`, or a [`CallError::Invalid`].
pub type CheckoutError = Box<dyn std::error::Error + Send + Sync>;

/// A purchase and its key. Store both before the first [`Client::checkout`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkout {
    purchase: Purchase,
    key: String,
    is_paid: bool,
    is_first_try: bool,
    pay_within: Option<Duration>,
}

impl Checkout {
    /// Pairs a purchase with the key of its placement and its payment.
    pub fn new(purchase: Purchase, key: impl Into<String>) -> Checkout {
        let purchase = Purchase { again: false, ..purchase };
        Checkout {
            purchase,
            key: key.into(),
            is_paid: false,
            is_first_try: false,
            pay_within: None,
        }
    }

    /// Gives the buyer of an order this long to pay, at most 60 days. Zero means until the order's
    /// own deadline.
    ///
    /// The time begins with the first such call, which also takes an expired order's units again.
    /// Until it is over, an unpaid checkout is `Pending`, even if the order expires.
    #[must_use]
    pub fn pay_within(self, time: Duration) -> Checkout {
        Checkout { pay_within: Some(time), ..self }
    }

    /// Says that the payment has arrived. `charge` is skipped, and an expired hold is sold if it
    /// can take its units again.
    #[must_use]
    pub fn paid(self) -> Checkout {
        Checkout { is_paid: true, ..self }
    }

    /// Promises that the key is new. A refused placement then ends the checkout without a void or a
    /// refund. Never use it for a repeat.
    #[must_use]
    pub fn first_try(self) -> Checkout {
        Checkout { is_first_try: true, ..self }
    }

    fn is_order(&self) -> bool {
        self.purchase.item.is_none()
    }

    fn check(&self) -> Result<(), CallError> {
        let rule = if self.purchase.confirm == Some(true) {
            "a checkout confirms after the payment: leave out `confirmed`"
        } else if self.purchase.returns.is_some() {
            "a checkout takes no `returns`, because a declined payment would lose the old units: \
             take any surcharge first, then exchange with `confirmed`"
        } else if self.pay_within.is_some() && !self.is_order() {
            "`pay_within` needs an order: use `Purchase::order`, or give the hold a `ttl_ms`"
        } else if self.pay_within.is_some_and(|time| time > PAY_WITHIN_MAX) {
            "`pay_within` must be at most 60 days"
        } else {
            return Ok(());
        };
        Err(CallError::Invalid(rule.into()))
    }
}

/// The answer of the shop's `charge`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Payment {
    /// The buyer has paid.
    Paid,
    /// The buyer has not paid and will not.
    Declined,
    /// The payment has no result yet.
    Open,
}

/// The result of a checkout. There will be no fourth, so a `match` needs no wildcard.
#[derive(Debug, Clone)]
#[must_use = "a pending checkout must be repeated"]
pub enum CheckoutOutcome {
    /// The hold or order is sold. Keep the payment, and store this id: a renewal changes it.
    Sold(Box<Reservation>),
    /// The checkout has ended without a sale.
    NotSold(CheckoutCause),
    /// There is no result yet. Repeat the checkout later, and refund nothing meanwhile.
    Pending(CheckoutCause),
}

/// The reason that a checkout has not sold.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CheckoutCause {
    /// `charge` answered [`Payment::Declined`].
    #[error("the payment was declined")]
    Declined,
    /// `charge` answered [`Payment::Open`], and the payment has no deadline.
    #[error("the payment has no result yet")]
    PaymentOpen,
    /// The hold has no units yet.
    #[error("the hold is in the waiting list")]
    Waiting,
    /// The shop has taken the order back line by line, and has decided on the refunds then.
    #[error("every line of the order was returned")]
    Returned,
    /// A call to the cluster failed.
    #[error(transparent)]
    Failed(#[from] CallError),
    /// The payment has no result yet, and the time of [`Checkout::pay_within`] is not over.
    #[error("the payment is due by {pay_by}; the deadline of its units is {expires_at}")]
    #[non_exhaustive]
    PaymentDue {
        /// The time until which the units are set aside. It may have passed.
        expires_at: Timestamp,
        /// The time after which an unpaid checkout cancels the order.
        pay_by: Timestamp,
    },
    /// The time of [`Checkout::pay_within`] has ended without a payment.
    #[error("the time for the payment is over")]
    Overdue,
}

impl CheckoutCause {
    /// Returns the word that all clients use for this cause, such as `declined` or `sold-out`.
    pub fn reason(&self) -> &str {
        match self {
            CheckoutCause::Declined => "declined",
            CheckoutCause::PaymentOpen | CheckoutCause::PaymentDue { .. } => "payment",
            CheckoutCause::Overdue => "overdue",
            CheckoutCause::Waiting => "waiting",
            CheckoutCause::Returned => "returned",
            CheckoutCause::Failed(CallError::Refused(problem)) => &problem.slug,
            CheckoutCause::Failed(CallError::Unavailable(_)) => "unavailable",
            CheckoutCause::Failed(CallError::Unknown { .. }) => "outcome-unknown",
            CheckoutCause::Failed(CallError::Invalid(_)) => "invalid",
        }
    }

    fn awaiting(hold: &Reservation) -> CheckoutCause {
        let due = |pay_by| CheckoutCause::PaymentDue { expires_at: hold.expires_at, pay_by };
        hold.pay_by.map_or(CheckoutCause::PaymentOpen, due)
    }
}

/// The next step of a run. Only `CheckoutRun` lets a step lead back to the placement.
enum CheckoutStep {
    Place,
    Charge(Box<Reservation>),
    Confirm { id: String },
    Release { id: String, cause: CheckoutCause },
    Refund(CheckoutCause),
    End(CheckoutOutcome),
}

impl Client {
    /// Holds a purchase, takes its payment, and sells it. Repeat the call after `Pending`, an
    /// error, a dropped future or a crash. Each request has its own deadline.
    ///
    /// `charge(key, hold)` takes the payment. `refund(key)` cancels or refunds the key's payment,
    /// if there is one. Both must be idempotent for their key.
    ///
    /// # Errors
    ///
    /// The error of `charge` or `refund`, or [`CallError::Invalid`]. A purchase that is
    /// [`Purchase::confirmed`] is invalid, because it would be sold before its payment. So is an
    /// exchange, because a declined payment would lose its old units, and
    /// [`Checkout::pay_within`] for anything but an order.
    pub async fn checkout<C, R>(
        &self,
        checkout: Checkout,
        charge: impl FnOnce(String, Reservation) -> C,
        refund: impl FnOnce(String) -> R,
    ) -> Result<CheckoutOutcome, CheckoutError>
    where
        C: Future<Output = Result<Payment, CheckoutError>>,
        R: Future<Output = Result<(), CheckoutError>>,
    {
        checkout.check()?;
        let mut run = CheckoutRun::new(checkout);
        let mut charge = Some(charge);
        let mut step = CheckoutStep::Place;
        loop {
            step = match step {
                CheckoutStep::Place => Box::pin(self.place_checkout(&mut run)).await?,
                CheckoutStep::Charge(hold) => {
                    let charge = charge.take().expect("only a paid run places after its charge");
                    let payment = charge(run.checkout.key.clone(), (*hold).clone()).await?;
                    run.checkout.is_paid = payment == Payment::Paid;
                    after_charge(*hold, payment)
                }
                CheckoutStep::Confirm { id } => {
                    Box::pin(self.confirm_checkout(&mut run, id)).await?
                }
                CheckoutStep::Release { id, cause } => {
                    Box::pin(self.cancel_checkout(&run.checkout, &id, cause)).await?
                }
                CheckoutStep::Refund(cause) => {
                    refund(run.checkout.key).await?;
                    return Ok(CheckoutOutcome::NotSold(cause));
                }
                CheckoutStep::End(outcome) => return Ok(outcome),
            };
        }
    }

    async fn confirm_checkout(
        &self,
        run: &mut CheckoutRun,
        id: String,
    ) -> Result<CheckoutStep, CallError> {
        let late = ConfirmOptions::default().reacquire();
        match self.confirm(&id, &late, &format!("{id}-confirm"), self.deadline()).await {
            Ok(hold) => Ok(sold(hold)),
            Err(error) if !refusal(&error).is_some_and(Problem::is_lasting) => pending(error),
            // A renewal may still get the units, or another run has renewed the order already.
            Err(error) if run.checkout.is_order() && run.refused_confirm.is_none() => {
                run.refused_confirm = Some(error);
                Ok(CheckoutStep::Place)
            }
            Err(error) => Ok(CheckoutStep::Release { id, cause: error.into() }),
        }
    }

    async fn cancel_checkout(
        &self,
        checkout: &Checkout,
        id: &str,
        cause: CheckoutCause,
    ) -> Result<CheckoutStep, CallError> {
        let key = format!("{id}-release");
        let is_final = !checkout.is_order();
        let release = ChangeCall::of_last_release(is_final, &key);
        let released = self.run_change(id, release, self.deadline()).await;
        let hold = match released.and_then(RawHold::into_reservation) {
            Ok(hold) => hold,
            Err(error) => match (slug(&error), own_hold(&error)) {
                (Some("hold-confirmed"), Some(hold)) => return Ok(self.sold_earlier(hold).await),
                (Some("hold-released"), Some(hold)) => hold,
                _ => return pending(error),
            },
        };
        if hold.state == ReservationState::Returned {
            // The shop has taken the sale back, and has decided on the refund then.
            return Ok(CheckoutStep::End(CheckoutOutcome::NotSold(cause)));
        }
        Ok(CheckoutStep::Refund(cause))
    }

    /// Ends with the sale in a problem, which omits its units and lines.
    async fn sold_earlier(&self, hold: Reservation) -> CheckoutStep {
        let whole = self.reservation(&hold.id).await.ok().flatten().unwrap_or(hold);
        let is_back =
            |it: &&Reservation| it.state == ReservationState::Returned && it.replaced_by.is_none();
        if whole.order && whole.line_count.max(1) == whole.lines.iter().filter(is_back).count() {
            return CheckoutStep::End(CheckoutOutcome::NotSold(CheckoutCause::Returned));
        }
        sold(Reservation { replayed: true, ..whole })
    }
}

fn after_charge(hold: Reservation, payment: Payment) -> CheckoutStep {
    match payment {
        Payment::Paid => CheckoutStep::Confirm { id: hold.id },
        Payment::Declined => CheckoutStep::Release { id: hold.id, cause: CheckoutCause::Declined },
        Payment::Open if hold.pay_in_ms == Some(0) => {
            CheckoutStep::Release { id: hold.id, cause: CheckoutCause::Overdue }
        }
        Payment::Open => {
            CheckoutStep::End(CheckoutOutcome::Pending(CheckoutCause::awaiting(&hold)))
        }
    }
}

fn sold(hold: Reservation) -> CheckoutStep {
    CheckoutStep::End(CheckoutOutcome::Sold(Box::new(hold)))
}

/// Leaves the checkout open. An invalid call stays an error, because no repeat mends it.
fn pending(error: CallError) -> Result<CheckoutStep, CallError> {
    if matches!(error, CallError::Invalid(_)) {
        return Err(error);
    }
    Ok(CheckoutStep::End(CheckoutOutcome::Pending(error.into())))
}

fn refusal(error: &CallError) -> Option<&Problem> {
    if let CallError::Refused(problem) = error { Some(problem) } else { None }
}

fn slug(error: &CallError) -> Option<&str> {
    refusal(error).map(|problem| problem.slug.as_str())
}

/// Returns the key's hold. Other refusals can show the hold in `replaces` or `returns`.
fn own_hold(error: &CallError) -> Option<Reservation> {
    let is_own = matches!(slug(error)?, "hold-confirmed" | "hold-released" | "hold-expired");
    let members = &refusal(error).filter(|_| is_own)?.members;
    let mut hold = members.get("hold")?.as_object()?.clone();
    let payment =
        members.iter().filter(|(name, _)| matches!(name.as_str(), "pay_by" | "pay_in_ms"));
    hold.extend(payment.map(|(name, value)| (name.clone(), value.clone())));
    Reservation::deserialize(serde_json::Value::Object(hold)).ok()
}
