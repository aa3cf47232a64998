//! The problems of waiting lists.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::Refusal;

use super::HttpError;
use super::body::ProblemBody;
use super::catalog::ProblemType;

pub(crate) const HOLD_WAITING: ProblemType = ProblemType {
    uri: "/problems/hold-waiting",
    status: 409,
    title: "The hold is still waiting for its units.",
    retryable: false,
    retry_same_key: true,
    explanation: "A waiting hold has no units to confirm, extend or return. `ahead` counts the \
                  holds that have waited longer. Charge nothing before the hold is `held`, which \
                  the event `hold.placed` announces. Release the hold to leave the list. Nothing \
                  was changed.",
};

pub(crate) const WAITING_LIST_FULL: ProblemType = ProblemType {
    uri: "/problems/waiting-list-full",
    status: 409,
    title: "The waiting list is full.",
    retryable: true,
    retry_same_key: true,
    explanation: "Too few units are free, and the item's `waiting.max` (`limit`) is reached. A \
                  place opens when a waiting hold gets its units, is released or expires. This \
                  attempt took nothing; an earlier, unanswered one may still succeed.",
};

pub(super) fn hold_waiting(ahead: u64) -> HttpError {
    let detail = format!(
        "The hold has no units yet. Holds ahead of it: {ahead}. Send this call again once it is \
         held, or release it to leave the list."
    );
    ProblemBody { ahead: Some(ahead), ..ProblemBody::new(HOLD_WAITING, detail) }.into()
}

pub(super) fn list_full(max: u32) -> HttpError {
    let detail = format!(
        "Too few units are free, and the waiting list has reached its limit of {max}. A later \
         retry may use the same key."
    );
    let mut failure = HttpError::new(WAITING_LIST_FULL, detail);
    failure.problem.limit = Some(max.into());
    failure
}

pub(super) fn sold_out(may_return: bool, waiting: u64) -> HttpError {
    let mut failure = HttpError::from(Refusal::SoldOut { may_return });
    if waiting > 0 {
        failure.problem.detail =
            "Nothing is left, and units that come back go to the waiting list first.".into();
    }
    failure.problem.waiting = Some(waiting);
    failure
}

pub(super) fn open_waits(waiting: u64) -> HttpError {
    let detail = "Holds are waiting for the item. Close it, which ends their waits, and delete it.";
    let problem = ProblemBody::new(ProblemKind::StockCommitted, detail);
    ProblemBody { waiting: Some(waiting), ..problem }.into()
}
