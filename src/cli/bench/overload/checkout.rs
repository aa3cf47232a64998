//! One buyer's checkout: the order, the payment and the confirm.

use std::time::Duration;

use holdfast_client::{CallError, Client, ConfirmOptions};
use holdfast_server::runtime::{Instant, now, sleep};

use super::caller::{CALL_TIME, Caller, FinalAnswer};
use crate::bench::request::RequestWriter;

/// The part of a call's time that a placement leaves for its void.
const VOID_TIME: Duration = Duration::from_secs(1);

/// The history of one checkout.
#[derive(Debug)]
pub(super) struct Checkout {
    /// The number of the buyer and of the key.
    pub(super) number: u64,
    pub(super) began: Instant,
    /// The end of the placement, with all its attempts.
    pub(super) placed: Instant,
    pub(super) ended: Instant,
    pub(super) outcome: CheckoutOutcome,
    /// The attempts that got `503 overloaded`.
    pub(super) shed: u64,
    /// Whether the hold went to an attempt whose caller had left. A later call has found it.
    pub(super) was_unheard: bool,
}

/// The end of a checkout.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CheckoutOutcome {
    Sold {
        order: String,
        confirm_took: Duration,
    },
    /// The buyer has paid, and the confirm got no answer in time.
    Unconfirmed,
    /// The node has refused the order, usually as sold out.
    Refused,
    /// The time ran out, and the key has no order.
    GaveUp,
    /// The time ran out, and the key may have an order.
    Unknown,
    /// A confirm got this status, which a correct node never gives.
    Failed(u16),
}

impl Checkout {
    pub(super) fn is_sold(&self) -> bool {
        matches!(self.outcome, CheckoutOutcome::Sold { .. })
    }

    /// Returns whether the buyer got a verdict: the goods, or a refusal.
    pub(super) fn is_served(&self) -> bool {
        self.is_sold() || self.outcome == CheckoutOutcome::Refused
    }
}

/// Runs checkout `number`. The buyer needs `payment` between the order and its confirm.
pub(super) async fn check_out(caller: &mut Caller, number: u64, payment: Duration) -> Checkout {
    if let Some(client) = &caller.client {
        return Box::pin(check_out_through(client, &caller.shop.requests, number, payment)).await;
    }
    let began = now();
    let mut request = Vec::new();
    caller.shop.requests.place(number, &mut request);
    let placement = caller.call(&mut request, CALL_TIME - VOID_TIME).await;
    let placed = now();
    let mut was_unheard = false;
    let outcome = match placement.answer {
        Some(FinalAnswer { status: status @ (200 | 201), order: Some(order) }) => {
            was_unheard = status == 200;
            confirm(caller, number, order, payment).await
        }
        Some(_) if !placement.is_in_doubt => CheckoutOutcome::Refused,
        None if !placement.is_in_doubt => CheckoutOutcome::GaveUp,
        refusal => {
            caller.shop.requests.void(number, &mut request);
            match caller.call(&mut request, CALL_TIME).await.answer {
                Some(FinalAnswer { status: 200, order: Some(order) }) => {
                    was_unheard = true;
                    confirm(caller, number, order, payment).await
                }
                Some(FinalAnswer { status: 200, .. }) if refusal.is_some() => {
                    CheckoutOutcome::Refused
                }
                Some(FinalAnswer { status: 200, .. }) => CheckoutOutcome::GaveUp,
                Some(_) | None => CheckoutOutcome::Unknown,
            }
        }
    };
    Checkout { number, began, placed, ended: now(), outcome, shed: placement.shed, was_unheard }
}

/// As [`check_out`], with today's Rust client. That retries and voids by itself.
async fn check_out_through(
    client: &Client,
    requests: &RequestWriter,
    number: u64,
    payment: Duration,
) -> Checkout {
    let began = now();
    let key = requests.key(number);
    let placement = client.reserve(&requests.purchase(number), &key, client.deadline()).await;
    let placed = now();
    let outcome = match placement {
        Ok(order) => {
            if !payment.is_zero() {
                sleep(payment).await;
            }
            let paid = now();
            let options = ConfirmOptions::default();
            match client.confirm(&order.id, &options, &key, client.deadline()).await {
                Ok(_) => CheckoutOutcome::Sold { order: order.id, confirm_took: now() - paid },
                Err(CallError::Refused(problem)) => CheckoutOutcome::Failed(problem.status),
                Err(_) => CheckoutOutcome::Unconfirmed,
            }
        }
        Err(CallError::Refused(_)) => CheckoutOutcome::Refused,
        Err(CallError::Unknown { .. }) => CheckoutOutcome::Unknown,
        Err(CallError::Unavailable(_) | CallError::Invalid(_)) => CheckoutOutcome::GaveUp,
    };
    Checkout { number, began, placed, ended: now(), outcome, shed: 0, was_unheard: false }
}

async fn confirm(
    caller: &mut Caller,
    number: u64,
    order: String,
    payment: Duration,
) -> CheckoutOutcome {
    if !payment.is_zero() {
        sleep(payment).await;
    }
    let paid = now();
    let mut request = Vec::new();
    caller.shop.requests.change(&order, "confirm", number, &mut request);
    match caller.call(&mut request, CALL_TIME).await.answer {
        Some(FinalAnswer { status: 200, .. }) => {
            CheckoutOutcome::Sold { order, confirm_took: now() - paid }
        }
        Some(FinalAnswer { status, .. }) => CheckoutOutcome::Failed(status),
        None => CheckoutOutcome::Unconfirmed,
    }
}
