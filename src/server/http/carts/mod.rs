//! Answers the request for a cart: a hold with `lines`, or on a bundle. `service/carts` places it.

pub(super) mod order;
pub(super) mod refusal;

use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{Answer, Refusal};

use super::holds::transitions::Conclusion;
use super::holds::{HoldAction, respond, sales};
use super::orders;
use super::problem::HttpError;
use super::request::HttpCall;
use super::response::HandlerResult;
use super::state::HttpState;
use crate::runtime::Instant;
use crate::service::{CartDecision, CartError};
use crate::shard::Reply;

/// `POST /v1/items/{item}/holds` with `lines` or on a bundle, and `POST /v1/orders`
pub(super) async fn place(state: &HttpState, call: &HttpCall, order: CartOrder) -> HandlerResult {
    let deadline = call.deadline()?;
    let mut sent = None;
    if state.gateway.is_ready(&order) {
        sent = Some(state.gateway.send_whole(&order, deadline).await);
    }
    let Conclusion { answer, origin, lines } = conclude(state, order, sent, deadline).await?;
    respond(call, HoldAction::Place, answer, lines, &origin)
}

/// Places a cart or records a paid sale, for single calls and batches alike. `sent` is the reply
/// to a cart that was ready.
pub(super) async fn conclude(
    state: &HttpState,
    mut order: CartOrder,
    sent: Option<Reply>,
    deadline: Instant,
) -> Result<Conclusion, HttpError> {
    let mut sold_out = None;
    if sent.is_none() {
        if let Some(line) = state.gateway.sold_out_line(&order) {
            sold_out = state.gateway.refuse_sold_out(&order, line, deadline).await;
        }
        if sold_out.is_none() {
            Box::pin(prepare(state, &mut order, deadline)).await?;
        }
    }
    let decided = if let Some(refused) = sold_out {
        Ok(refused)
    } else if order.cart.options.paid {
        Box::pin(state.gateway.record_sale(&mut order, deadline)).await
    } else {
        state.gateway.place_cart(&mut order, sent, deadline).await
    };
    let (decision, origin) = match decided {
        Ok(decided) => decided,
        Err(CartError::NotServing) => return Err(state.not_serving()),
        Err(CartError::Failed(reply)) => return Err(reply.into()),
        Err(CartError::Unknown) => return Err(HttpError::unknown()),
    };
    let (hold, lines, replayed) = match decision {
        CartDecision::Placed { cart, lines } => {
            (cart, Some(lines).filter(|it| !it.is_empty()), false)
        }
        CartDecision::Replayed { cart, lines } => (cart, lines, true),
        CartDecision::StillSold(hold) => {
            return Err(HttpError::from(Refusal::HoldConfirmed { hold }).with_origin(origin));
        }
        CartDecision::Refused(why) => {
            return Err(Box::pin(refusal::of_cart(state, &order, why, origin, deadline)).await);
        }
        CartDecision::LineRefused(line) => {
            let failure = Box::pin(refusal::of_refused_line(state, &order, line, origin, deadline));
            return Err(failure.await);
        }
    };
    Ok(Conclusion { answer: Answer::Hold { hold, replayed }, origin, lines })
}

/// Refuses a cart that this cluster cannot place, and opens the book of an order.
async fn prepare(
    state: &HttpState,
    order: &mut CartOrder,
    deadline: Instant,
) -> Result<(), HttpError> {
    orders::prepare(state, order, deadline).await?;
    if order.cart.options.paid {
        return sales::prepare(state, order, deadline).await;
    }
    Ok(())
}
