//! The problems of distinct items.

use holdfast_client::api::ProblemKind;

use crate::http::problem::HttpError;
use crate::http::problem::catalog::ProblemType;

pub(crate) const UNITS_TAKEN: ProblemType = ProblemType {
    uri: "/problems/units-taken",
    status: 409,
    title: "Some of the named units are not free.",
    retryable: false,
    retry_same_key: true,
    explanation: "`units` lists the requested units that are held, sold or blocked. Nothing was \
                  taken, and this attempt did not consume its key. `retryable` is true if all of \
                  them may come back and the buyer may have them. An earlier, unanswered attempt \
                  may still succeed: resolve it by retrying or voiding its key.",
};

pub(crate) const NOT_ADJACENT: ProblemType = ProblemType {
    uri: "/problems/not-adjacent",
    status: 409,
    title: "The free units are not side by side.",
    retryable: false,
    retry_same_key: true,
    explanation: "Enough units are free, but no row has that many side by side. Nothing was \
                  taken, and this attempt did not consume its key. Ask for fewer, widen the \
                  search, or leave out `adjacent`.",
};

pub(crate) const UNITS_ARE_NAMED: ProblemType = ProblemType {
    uri: "/problems/units-are-named",
    status: 409,
    title: "The item's units have names.",
    retryable: false,
    retry_same_key: false,
    explanation: "An item with sections has one bucket, and its total is the number of units in \
                  its sections. It takes no adjustments, layout changes, transfers or waiting \
                  list. Add a section for more units, and block units for fewer. Nothing was \
                  changed.",
};

/// The advice for a request that has passed over units on request.
pub(crate) const ON_REQUEST: &str = "Other units are on request: name them in `units`, or name \
    their own section or row, or a category that only such rows have.";

/// Explains [`on_request`], without advice to retry.
pub(crate) fn why_on_request(available: u64) -> String {
    format!("Units available to this request now: {available}. {ON_REQUEST}")
}

/// Released clients know the type; `reason` tells the cause apart.
pub(crate) fn on_request(available: u64) -> HttpError {
    let detail = why_on_request(available) + " Or ask for fewer, or retry with the same key.";
    let mut failure = HttpError::new(ProblemKind::InsufficientStock, detail);
    failure.problem.available_hint = Some(available);
    failure.with_reason("on-request")
}

pub(crate) fn units_taken(units: Vec<String>, may_return: bool) -> HttpError {
    let detail = format!("Not free: {}. Nothing was taken; choose others.", units.join(", "));
    let mut failure = HttpError::new(UNITS_TAKEN, detail);
    failure.problem.units = Some(units);
    failure.problem.retryable = may_return;
    failure
}

pub(crate) fn not_adjacent() -> HttpError {
    let detail = "No row has that many free units side by side. Ask for fewer, or leave out \
                  `adjacent`.";
    HttpError::new(NOT_ADJACENT, detail)
}

pub(crate) fn units_are_named() -> HttpError {
    let detail = "An item with sections takes no adjustments, layout changes, transfers or \
                  waiting list. Add a section for more units, or block units for fewer.";
    HttpError::new(UNITS_ARE_NAMED, detail)
}
