//! The problems of draws.

use holdfast_ledger::NotAdmitted;

use super::HttpError;
use super::body::ProblemBody;
use super::catalog::ProblemType;

pub(crate) const NOT_ADMITTED: ProblemType = ProblemType {
    uri: "/problems/not-admitted",
    status: 409,
    title: "It is not this buyer's turn.",
    retryable: true,
    retry_same_key: true,
    explanation: "The item has a draw, which admits the buyers whose `number` is below the `mark`. \
                  The mark rises only while units are `available`, so it may never reach this \
                  buyer. `Retry-After` and `retry_after_ms` give the earliest moment at which it \
                  can. There is no `number` until the value is drawn. Nothing was taken. Watch \
                  `GET /v1/items/{item}/draw`, then retry with the same key.",
};

pub(crate) const ALREADY_DRAWN: ProblemType = ProblemType {
    uri: "/problems/already-drawn",
    status: 409,
    title: "The draw already has another value.",
    retryable: false,
    retry_same_key: false,
    explanation: "A draw takes its value once, so that nobody can choose the order of the buyers. \
                  Nothing was changed. To correct a wrong value, create a new item, and publish \
                  its commitment with a new source.",
};

pub(super) fn why_not_admitted(refusal: NotAdmitted) -> &'static str {
    match refusal.number {
        Some(_) => "The draw has not reached this buyer.",
        None => "The draw has no value yet, so it admits nobody.",
    }
}

impl From<NotAdmitted> for HttpError {
    fn from(refusal: NotAdmitted) -> HttpError {
        let detail = [why_not_admitted(refusal), " Retry later with the same key."].concat();
        HttpError::from(ProblemBody {
            number: refusal.number,
            mark: Some(refusal.mark),
            available: Some(refusal.available),
            retry_after_ms: Some(refusal.retry_after_ms),
            ..ProblemBody::new(NOT_ADMITTED, detail)
        })
    }
}
