//! Corrects `retryable` and the advice of a refused request for stock that can never succeed.
//!
//! `service/reads/estimate.rs` makes the estimate. In doubt the refusal stays retryable.

use std::time::Duration;

use holdfast_client::api::ProblemKind;
use holdfast_ledger::PlaceRef;

use crate::http::problem::HttpError;
use crate::http::problem::body::ProblemBody;
use crate::http::request::HttpCall;
use crate::http::seats::problems::ON_REQUEST;
use crate::http::state::HttpState;
use crate::runtime::{self, Instant};
use crate::service::{StockEstimate, StockRequest};

/// The longest that a response waits for the local replica to reach the state that refused it.
const CATCH_UP_MAX: Duration = Duration::from_millis(200);

/// Describes [`StockOutlook::Returning`].
pub(crate) const RETURNING: &str =
    "Enough units are free, but they are still being returned to stock.";

/// Passes on the result of a single request, after a [`review`] if it needs one.
pub(crate) async fn reviewed<T>(
    state: &HttpState,
    call: &HttpCall,
    request: StockRequest<'_>,
    mut result: Result<T, HttpError>,
) -> Result<T, HttpError> {
    if let Err(failure) = &mut result
        && needs_review(state, request, failure)
    {
        review(state, request, failure, review_deadline(call.deadline()?)).await;
    }
    result
}

pub(crate) fn review_deadline(request_deadline: Instant) -> Instant {
    request_deadline.min(runtime::now() + CATCH_UP_MAX)
}

/// Returns whether a problem says that the item may yet grant the request.
pub(crate) fn invites_retry(problem: &ProblemBody) -> bool {
    problem.retryable && problem.status == ProblemKind::SoldOut.status()
}

/// Returns whether a failure invites a retry that [`review`] has to check.
pub(crate) fn needs_review(
    state: &HttpState,
    request: StockRequest<'_>,
    failure: &HttpError,
) -> bool {
    let Some(commit) = failure.origin.commit.filter(|_| invites_retry(&failure.problem)) else {
        return false;
    };
    let StockRequest::Place(place @ PlaceRef { options, .. }) = request else { return true };
    // Any hold that ends frees one unit, so the most frequent refusal needs no estimate.
    let is_plain = place.quantity == 1
        && failure.problem.may_return == Some(true)
        && state.gateway.are_units_alike(commit.shard, place.name);
    // A request that may wait succeeds without units.
    !is_plain && options.wait_ms.is_none()
}

/// The finding of a [`review`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StockOutlook {
    /// No estimate was made.
    Unknown,
    Attainable,
    /// Enough units are free, and are on their way back to stock.
    Returning,
    Unattainable,
}

/// Corrects `retryable` and the advice of a refusal.
pub(crate) async fn review(
    state: &HttpState,
    request: StockRequest<'_>,
    failure: &mut HttpError,
    deadline: Instant,
) -> StockOutlook {
    let Some(commit) = failure.origin.commit else { return StockOutlook::Unknown };
    let Some(estimate) = state.gateway.estimate_stock(request, commit, deadline).await else {
        return StockOutlook::Unknown;
    };
    let problem = &mut *failure.problem;
    let needed = estimate.wanted.saturating_sub(estimate.given_back);
    if estimate.is_unattainable() {
        let is_short = problem.may_return.is_some() || problem.available_hint.is_some();
        let available = is_short.then(|| problem.available_hint.unwrap_or(0));
        problem.retryable = false;
        problem.detail = explain(estimate, available).into();
        StockOutlook::Unattainable
    } else if problem.available_hint.is_some_and(|available| available >= needed) {
        problem.detail = format!("{RETURNING} Retry with the same key.").into();
        StockOutlook::Returning
    } else {
        StockOutlook::Attainable
    }
}

/// Says why a request is unattainable. `available` is the figure of a refusal for stock.
pub(crate) fn explain(estimate: StockEstimate, available: Option<u64>) -> String {
    let StockEstimate { wanted, attainable, withheld, allowed, is_closed, given_back, .. } =
        estimate;
    if estimate.is_dormant {
        return "The hold has expired, and is from before its item's collapse. It cannot take its \
                units again: place a new hold under a new key."
            .to_owned();
    }
    if is_closed {
        return "The item or its region is closed, or its sale is over.".to_owned();
    }
    if attainable >= wanted {
        return format!(
            "Units requested: {wanted}. The buyer's limit leaves at most {allowed}. Ask for \
             fewer: a retry cannot succeed unless the limit is raised."
        );
    }
    let available = available.map(|units| units.saturating_add(given_back));
    let now = available.map(|units| format!(" now: {units};")).unwrap_or_default();
    if withheld > 0 {
        return format!(
            "Units requested: {wanted}. Available to this request{now} if every hold ends: \
             {attainable}. A retry cannot succeed. {ON_REQUEST}"
        );
    }
    let advice = if attainable > 0 { "Ask for fewer" } else { "Ask for something else" };
    format!(
        "Units requested: {wanted}. Available{now} if every hold ends: {attainable}. {advice}: \
         a retry cannot succeed unless stock is added."
    )
}
