//! The checkout: holds a purchase, takes its payment, and sells it.
//!
//! The key's hold is the only record of earlier runs. A run charges only for held units. It refunds
//! only after the key is void or its hold is released: both are final, so neither a request in
//! transit nor another run can sell afterwards. An expiry is not final, because of late confirms.

use serde::Deserialize;

use super::{CallError, Client, ConfirmOptions, Problem, Purchase, Reservation, ReservationState};

/// An error of the shop's `charge` or `refund`, or a [`CallError::Invalid`].
pub type CheckoutError = Box<dyn std::error::Error + Send + Sync>;

/// A purchase and its key. Store both before the first [`Client::checkout`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkout {
    purchase: Purchase,
    key: String,
    is_paid: bool,
    is_first_try: bool,
}

impl Checkout {
    /// Pairs a purchase with the key of its placement and its payment.
    pub fn new(purchase: Purchase, key: impl Into<String>) -> Checkout {
        let purchase = Purchase { again: false, ..purchase };
        Checkout { purchase, key: key.into(), is_paid: false, is_first_try: false }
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
    /// The hold or order is sold. Keep the payment.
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
    /// `charge` answered [`Payment::Open`].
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
}

impl CheckoutCause {
    /// Returns the word that all clients use for this cause, such as `declined` or `sold-out`.
    pub fn reason(&self) -> &str {
        match self {
            CheckoutCause::Declined => "declined",
            CheckoutCause::PaymentOpen => "payment",
            CheckoutCause::Waiting => "waiting",
            CheckoutCause::Returned => "returned",
            CheckoutCause::Failed(CallError::Refused(problem)) => &problem.slug,
            CheckoutCause::Failed(CallError::Unavailable(_)) => "unavailable",
            CheckoutCause::Failed(CallError::Unknown { .. }) => "outcome-unknown",
            CheckoutCause::Failed(CallError::Invalid(_)) => "invalid",
        }
    }
}

/// The next step of a run. A step leads only to a later one.
enum CheckoutStep {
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
    /// exchange, because a declined payment would lose its old units.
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
        if checkout.purchase.confirm {
            let rule = "a checkout confirms after the payment: leave out `confirmed`";
            return Err(CallError::Invalid(rule.into()).into());
        } else if checkout.purchase.returns.is_some() {
            let rule = "a checkout takes no `returns`, because a declined payment would lose the \
                        old units: take any surcharge first, then exchange with `confirmed`";
            return Err(CallError::Invalid(rule.into()).into());
        }
        let mut step = Box::pin(self.begin_checkout(&checkout)).await?;
        if let CheckoutStep::Charge(hold) = step {
            let id = hold.id.clone();
            step = match charge(checkout.key.clone(), *hold).await? {
                Payment::Paid => CheckoutStep::Confirm { id },
                Payment::Declined => CheckoutStep::Release { id, cause: CheckoutCause::Declined },
                Payment::Open => return Ok(CheckoutOutcome::Pending(CheckoutCause::PaymentOpen)),
            };
        }
        loop {
            step = match step {
                CheckoutStep::Charge(_) => unreachable!("only the placement leads to the charge"),
                CheckoutStep::Confirm { id } => Box::pin(self.confirm_checkout(id)).await?,
                CheckoutStep::Release { id, cause } => {
                    Box::pin(self.cancel_checkout(&id, cause)).await?
                }
                CheckoutStep::Refund(cause) => {
                    refund(checkout.key).await?;
                    return Ok(CheckoutOutcome::NotSold(cause));
                }
                CheckoutStep::End(outcome) => return Ok(outcome),
            };
        }
    }

    /// Places the purchase, or finds how far an earlier run came.
    async fn begin_checkout(&self, checkout: &Checkout) -> Result<CheckoutStep, CallError> {
        let Checkout { purchase, key, is_paid, is_first_try } = checkout;
        let placed = match self.reserve(purchase, key, self.deadline()).await {
            Err(error @ (CallError::Refused(_) | CallError::Unavailable(_)))
                if own_hold(&error).is_none() =>
            {
                if *is_first_try && !is_paid {
                    return Ok(CheckoutStep::End(CheckoutOutcome::NotSold(error.into())));
                }
                // A pause keeps the key: after a restore, its sale may yet be recorded.
                if !refusal(&error).is_some_and(is_lasting) {
                    return pending(error);
                }
                self.settle_key(checkout, error).await
            }
            placed => placed,
        };
        match placed {
            Ok(hold) => Ok(match hold.state {
                ReservationState::Waiting => {
                    CheckoutStep::End(CheckoutOutcome::Pending(CheckoutCause::Waiting))
                }
                ReservationState::Held if *is_paid => CheckoutStep::Confirm { id: hold.id },
                ReservationState::Held => CheckoutStep::Charge(Box::new(hold)),
                // A placement shows a returned sale only if it still counts as paid.
                ReservationState::Sold | ReservationState::Returned => sold(hold),
                ReservationState::Released | ReservationState::Expired => {
                    return pending(CallError::Unavailable(format!("{} has just ended", hold.id)));
                }
            }),
            Err(error) => self.after_placement_failed(error, *is_paid).await,
        }
    }

    /// Rules out the attempts of earlier runs after a refusal, or finds the hold of one.
    async fn settle_key(
        &self,
        checkout: &Checkout,
        refused: CallError,
    ) -> Result<Reservation, CallError> {
        if refusal(&refused).is_some_and(Problem::settles) {
            return Err(refused);
        }
        let again = checkout.purchase.clone().again();
        let placed = self.reserve(&again, &checkout.key, self.deadline()).await;
        placed.map_err(|error| if slug(&error) == Some("key-voided") { refused } else { error })
    }

    /// Continues after a failure. A refusal without the key's hold means that it never has one.
    async fn after_placement_failed(
        &self,
        error: CallError,
        is_paid: bool,
    ) -> Result<CheckoutStep, CallError> {
        Ok(match (slug(&error), own_hold(&error)) {
            (Some("hold-confirmed"), Some(hold)) => self.sold_earlier(hold).await,
            (Some("hold-expired"), Some(hold)) if is_paid => CheckoutStep::Confirm { id: hold.id },
            (_, Some(hold)) => CheckoutStep::Release { id: hold.id, cause: error.into() },
            // The key's payment may belong to a sale, perhaps one with other terms.
            (None | Some("idempotency-key-reused" | "hold-confirmed" | "hold-expired"), None) => {
                return pending(error);
            }
            (Some(_), None) => CheckoutStep::Refund(error.into()),
        })
    }

    async fn confirm_checkout(&self, id: String) -> Result<CheckoutStep, CallError> {
        let late = ConfirmOptions::default().reacquire();
        match self.confirm(&id, &late, &format!("{id}-confirm"), self.deadline()).await {
            Ok(hold) => Ok(sold(hold)),
            Err(error) if refusal(&error).is_some_and(is_lasting) => {
                Ok(CheckoutStep::Release { id, cause: error.into() })
            }
            Err(error) => pending(error),
        }
    }

    async fn cancel_checkout(
        &self,
        id: &str,
        cause: CheckoutCause,
    ) -> Result<CheckoutStep, CallError> {
        let hold = match self.release(id, None, &format!("{id}-release"), self.deadline()).await {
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
    Reservation::deserialize(refusal(error)?.members.get("hold").filter(|_| is_own)?).ok()
}

/// Returns whether a node has judged the request itself. A proxy's page, a pause, a limit, a token
/// and a pending upgrade say nothing about it.
fn is_lasting(problem: &Problem) -> bool {
    matches!(problem.status, 404 | 409 | 410 | 413 | 422)
        && problem.slug != "about:blank"
        && problem.reason_code() != Some("schema-version")
}
