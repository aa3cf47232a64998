//! Turns the refusal of a cart, or of one of its lines, into a problem.

use std::collections::BTreeSet;

use super::{StepOrigins, order, send};
use crate::server::collect::CollectTree;
use crate::server::http::backend::home_among;
use crate::server::http::holds::shortage::{self, StockEstimate, StockOutlook, StockRequest};
use crate::server::http::problem::refusals::without_retry_advice;
use crate::server::http::problem::{HttpError, Origin, map_answer, validation};
use crate::server::http::state::HttpState;
use crate::server::ledger::cart::{CartOrder, CartStep, LineRefusal};
use crate::server::ledger::{Answer, ItemName, Place, PlaceRef, Query, Refusal};
use crate::server::runtime::Instant;
use crate::server::shard::{Consistency, Outcome, Reply};

/// Returns the failure of a cart that its own item refused.
pub(super) async fn of_cart(
    state: &HttpState,
    order: &CartOrder,
    refusal: Refusal,
    origin: Origin,
    deadline: Instant,
) -> HttpError {
    let (failure, outlook) = of_hold(state, &order.cart, refusal, origin, deadline).await;
    reviewed(state, order, failure, (&order.cart, outlook), deadline).await
}

/// Returns the failure of a cart that a line refused before anything was taken.
pub(super) async fn of_refused_line(
    state: &HttpState,
    order: &CartOrder,
    (at, refusal): LineRefusal,
    origins: &StepOrigins,
    deadline: Instant,
) -> HttpError {
    let line = &order.lines[at];
    let (failure, outlook) = of_hold(state, line, refusal, origin_of(at, origins), deadline).await;
    let failure = of_line(failure, at, &line.name.item);
    reviewed(state, order, failure, (line, outlook), deadline).await
}

/// Returns the failure of a cart that was placed, and released because a line was refused.
pub(super) async fn of_released_cart(
    state: &HttpState,
    order: &CartOrder,
    (at, refusal): LineRefusal,
    origins: &StepOrigins,
    deadline: Instant,
) -> HttpError {
    let line = &order.lines[at];
    let cause = without_retry_advice(&refusal);
    let (mut failure, outlook) =
        of_hold(state, line, refusal, origin_of(at, origins), deadline).await;
    // The key now answers with the released cart, so the line's own advice is wrong.
    let cause = match outlook {
        StockOutlook::Unknown | StockOutlook::Attainable => cause,
        StockOutlook::Returning => Some(shortage::RETURNING.into()),
        StockOutlook::Unattainable => None,
    };
    if let Some(cause) = cause {
        failure.problem.detail = cause;
    }
    let mut failure = of_line(failure, at, &line.name.item);
    let problem = &mut *failure.problem;
    let advice = "The cart was released; a new attempt needs a fresh key.";
    problem.detail = format!("{} {advice}", problem.detail).into();
    (problem.retryable, problem.retry_same_key) = (false, false);
    failure
}

/// Returns the failure that a single placement would get for this refusal.
async fn of_hold(
    state: &HttpState,
    hold: &Place,
    refusal: Refusal,
    origin: Origin,
    deadline: Instant,
) -> (HttpError, StockOutlook) {
    let mut failure = match map_answer(Reply::bare(Outcome::Answered(Answer::Refused(refusal)))) {
        Ok(answer) => HttpError::unexpected(&answer),
        Err(failure) => failure.with_origin(origin),
    };
    let request = StockRequest::Place(hold.borrowed());
    if !shortage::needs_review(state, request, &failure) {
        return (failure, StockOutlook::Unknown);
    }
    let deadline = shortage::review_deadline(deadline);
    let outlook = shortage::review(state, request, &mut failure, deadline).await;
    (failure, outlook)
}

/// Returns the origin of a line's last answer.
fn origin_of(line: usize, origins: &StepOrigins) -> Origin {
    let own = [CartStep::Probe(line), CartStep::Line(line)];
    let last = origins.iter().rfind(|(step, _)| own.contains(step));
    last.map(|(_, origin)| *origin).unwrap_or_default()
}

/// Marks a problem as that of a line, with the members `line` and `item`.
pub(super) fn of_line(mut failure: HttpError, at: usize, item: &str) -> HttpError {
    let problem = &mut *failure.problem;
    if problem.errors.is_empty() {
        problem.detail = format!("Line {at} (`{item}`): {}", problem.detail).into();
    } else {
        let mut errors = std::mem::take(&mut problem.errors);
        errors.iter_mut().for_each(|error| error.field = format!("lines.{at}.{}", error.field));
        *problem = validation(errors);
    }
    (problem.line, problem.item) = (Some(at), Some(item.to_owned()));
    failure
}

/// Counts a cart that a probe refused as one attempt on the line's item. The probe itself cannot
/// count: only the answer after it shows that the call is no replay. Returns the refusal to report.
pub(super) async fn counted(
    state: &HttpState,
    order: &CartOrder,
    (at, refusal): LineRefusal,
    deadline: Instant,
) -> LineRefusal {
    let is_limited = state.access.limits_attempts(&order.cart.name.tenant);
    if is_limited && !matches!(refusal, Refusal::Throttled(_)) {
        let reply = send(state, vec![order.attempt(at)], Consistency::Leader, deadline).await.pop();
        if let Some(Outcome::Answered(Answer::Refused(over))) = reply.map(|reply| reply.outcome)
            && matches!(over, Refusal::Throttled(_))
        {
            return (at, over);
        }
    }
    (at, refusal)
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
    let names: BTreeSet<_> = order.parts().map(|(_, part)| &part.name).collect_tree();
    for name in names {
        let parts = order.parts().map(|(_, part)| part).filter(|part| part.name == *name);
        let parts: Vec<_> = parts.collect();
        // A stale replica must not make a caller give up.
        if obstacle(state, name, &parts, estimated).is_some()
            && let Ok(true) =
                state.catch_up_with_leader(Query::Item(name.clone()), None, deadline).await
            && let Some(why) = obstacle(state, name, &parts, estimated)
        {
            let detail = format!("The cart cannot be completed because of `{}`. {why}", name.item);
            (failure.problem.retryable, failure.problem.detail) = (false, detail.into());
            break;
        }
    }
    failure
}

/// Explains why the local replicas can never grant a cart's parts for one item. The part
/// `estimated` is known to be attainable by itself.
fn obstacle(
    state: &HttpState,
    name: &ItemName,
    parts: &[&Place],
    estimated: Option<&Place>,
) -> Option<String> {
    let (name, shards) = (name.borrowed(), state.node.shards());
    let home = home_among(name, &shards);
    if state.read_local(home, |ledger| ledger.default_region(name).is_none())? {
        return Some("There is no such item.".to_owned());
    }
    for part in parts {
        let own = part.borrowed();
        let shard = order::local_site(state, &shards, part).map_or(home, |(site, _)| site.shard);
        let alike = parts.iter().filter(|it| it.region == part.region);
        let quantity = alike.map(|it| it.quantity).fold(0, u64::saturating_add);
        let sum = (quantity > own.quantity).then_some((PlaceRef { quantity, ..own }, None));
        let is_estimated = estimated.is_some_and(|it| std::ptr::eq(it, *part));
        let alone = (!is_estimated).then_some((own, part.options.choice.as_ref()));
        for (place, choice) in alone.into_iter().chain(sum) {
            let estimate = StockEstimate::read(state, shard, place, choice);
            if let Some(estimate) = estimate.filter(|it| it.is_unattainable()) {
                return Some(estimate.explain(None));
            }
        }
    }
    let wishes: Vec<_> = parts.iter().map(|part| part.wish()).collect();
    let is_hopeless = wishes.len() > 1
        && wishes.iter().any(|wish| wish.choice.is_some())
        && state
            .read_local(home, |it| it.hall_without_holds(name))??
            .serving_order(&wishes)
            .is_none();
    is_hopeless.then(|| "Its wishes need the same seats, even if every hold ends.".to_owned())
}
