//! Turns the refusal of a cart, or of one of its lines, into a problem.

use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{Place, Refusal};

use crate::http::holds::replacements::not_editable;
use crate::http::holds::shortage::{self, StockOutlook};
use crate::http::problem::refusals::without_retry_advice;
use crate::http::problem::{HttpError, Origin};
use crate::http::state::HttpState;
use crate::runtime::Instant;
use crate::service::{CartObstacle, PausedLine, RefusedLine, StockRequest};

/// Returns the failure of a cart that its own item refused.
pub(super) async fn of_cart(
    state: &HttpState,
    order: &CartOrder,
    refusal: Refusal,
    origin: Origin,
    deadline: Instant,
) -> HttpError {
    if refusal == Refusal::Gathering && order.cart.options.predecessor().is_none() {
        // An earlier attempt, with the lines in another sequence, may yet complete the order.
        return HttpError::unknown();
    } else if let Refusal::NotReplaceable { hold, obstacle } = refusal
        && order.cart.options.replaces.is_some()
    {
        // A cart cannot replace anything, and a bundle meets an earlier obstacle.
        return not_editable(hold, obstacle).with_origin(origin);
    }
    let (failure, outlook) = of_hold(state, &order.cart, refusal, origin, deadline).await;
    reviewed(state, order, failure, (&order.cart, outlook), deadline).await
}

/// Returns the failure of a cart that a line refused.
pub(super) async fn of_refused_line(
    state: &HttpState,
    order: &CartOrder,
    RefusedLine { refused: (at, refusal), is_cart_released }: RefusedLine,
    origin: Origin,
    deadline: Instant,
) -> HttpError {
    let line = &order.lines[at];
    let cause = is_cart_released.then(|| without_retry_advice(&refusal)).flatten();
    let counts_cart = matches!(refusal, Refusal::BuyerLimit { .. })
        && order.parts().take(at + 1).any(|(_, earlier)| earlier.name == line.name);
    // The estimate counts the units that an exchange gives back.
    let mut estimated = std::borrow::Cow::Borrowed(line);
    if order.cart.options.returns.is_some() {
        estimated.to_mut().options.returns.clone_from(&order.cart.options.returns);
    }
    let (mut failure, outlook) = of_hold(state, &estimated, refusal, origin, deadline).await;
    if line.options.alternatives.is_some()
        && (failure.problem.available_hint.is_some() || failure.problem.may_return.is_some())
    {
        let note = " No item of `from` has the whole quantity beside the order's other lines.";
        failure.problem.detail.to_mut().push_str(note);
    }
    if counts_cart {
        let note = format!(
            " The {}'s other units of this item count towards the limit.",
            order.limits().noun
        );
        failure.problem.detail.to_mut().push_str(&note);
    }
    if !is_cart_released {
        let failure = of_ordered(failure, at, line);
        return reviewed(state, order, failure, (line, outlook), deadline).await;
    }
    // The key now answers with the released cart, so the line's own advice is wrong.
    let cause = match outlook {
        StockOutlook::Unknown | StockOutlook::Attainable => cause,
        StockOutlook::Returning => Some(shortage::RETURNING.into()),
        StockOutlook::Unattainable => None,
    };
    if let Some(cause) = cause {
        failure.problem.detail = cause;
    }
    let mut failure = of_ordered(failure, at, line);
    let problem = &mut *failure.problem;
    let advice =
        format!("The {} was released; a new attempt needs a fresh key.", order.limits().noun);
    problem.detail = format!("{} {advice}", problem.detail).into();
    problem.retryable = false;
    problem.retry_same_key = false;
    failure
}

pub(crate) fn of_paused_line(PausedLine { line, item, reason, origin }: PausedLine) -> HttpError {
    let mut failure = HttpError::from(Refusal::ItemPaused { reason }).with_origin(origin);
    failure.problem.line = Some(line);
    match item {
        Some(item) => failure.of_line(line, &item),
        None => failure,
    }
}

/// Returns the failure that a single placement would get for this refusal.
async fn of_hold(
    state: &HttpState,
    hold: &Place,
    refusal: Refusal,
    origin: Origin,
    deadline: Instant,
) -> (HttpError, StockOutlook) {
    let mut failure = HttpError::from(refusal).with_origin(origin);
    let request = StockRequest::Place(hold.borrowed());
    if !shortage::needs_review(state, request, &failure) {
        // If a shard has invited the retry, any unit that comes back serves the request.
        let has_hope = origin.commit.is_some() && shortage::invites_retry(&failure.problem);
        return (failure, if has_hope { StockOutlook::Attainable } else { StockOutlook::Unknown });
    }
    let deadline = shortage::review_deadline(deadline);
    let outlook = shortage::review(state, request, &mut failure, deadline).await;
    (failure, outlook)
}

/// As [`HttpError::of_line`], also for a line that a bundle has added to the request.
fn of_ordered(mut failure: HttpError, at: usize, line: &Place) -> HttpError {
    let item = &line.name.item;
    if !line.is_part() {
        return failure.of_line(at, item);
    }
    let problem = &mut *failure.problem;
    // A resumed cart knows a deleted part only by its number.
    let name = if item.is_empty() { String::new() } else { format!(" (`{item}`)") };
    problem.detail = format!("A part of the bundle{name}: {}", problem.detail).into();
    problem.line = Some(at);
    problem.item = Some(item.clone()).filter(|it| !it.is_empty());
    failure
}

/// Withdraws the invitation to retry if the cart's parts for any item can never be granted.
async fn reviewed(
    state: &HttpState,
    order: &CartOrder,
    mut failure: HttpError,
    (refused, outlook): (&Place, StockOutlook),
    deadline: Instant,
) -> HttpError {
    if !shortage::invites_retry(&failure.problem) {
        return failure;
    }
    let deadline = shortage::review_deadline(deadline);
    let estimated = (outlook != StockOutlook::Unknown).then_some(refused);
    if let Some((name, obstacle)) = state.gateway.cart_obstacle(order, estimated, deadline).await {
        let why = match obstacle {
            CartObstacle::NoItem => "There is no such item.".to_owned(),
            CartObstacle::Stock(estimate) => shortage::explain(estimate, None),
            CartObstacle::SameSeats => {
                "Its wishes need the same seats, even if every hold ends.".to_owned()
            }
        };
        let detail = format!(
            "The {} cannot be completed because of `{}`. {why}",
            order.limits().noun,
            name.item
        );
        failure.problem.retryable = false;
        failure.problem.detail = detail.into();
    }
    failure
}
