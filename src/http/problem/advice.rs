//! The advice in `504 outcome-unknown`, which depends on the call.
//!
//! Only a placement can be given up with a void. Every other change is repeated until it is
//! answered: a caller who "voids" a confirm and refunds has given a sold ticket away.

use crate::api::{Problem, ProblemKind};
use crate::http::holds::Verb;
use crate::http::route::Route;
use crate::shard::{Outcome, Reply};

/// The advice for a keyed change that has none of its own.
pub(crate) const REPEAT: &str = "The change was proposed and not answered in time: it may be \
    done. Retry with the same key until it is answered.";

const VERBS: [(Route, Verb); 6] = [
    (Route::PlaceHold, Verb::Place),
    (Route::ExtendHold, Verb::Extend),
    (Route::ConfirmHold, Verb::Confirm),
    (Route::ReleaseHold, Verb::Release),
    (Route::ReturnHold, Verb::Return),
    (Route::VoidKey, Verb::Void),
];

/// Returns the operation of a route that changes one hold.
pub(crate) fn verb_of(route: Route) -> Option<Verb> {
    VERBS.iter().find(|(known, _)| *known == route).map(|(_, verb)| *verb)
}

/// Returns the `reason` and the `detail` of an operation whose outcome is unknown.
pub(crate) fn advice(verb: Verb) -> (&'static str, &'static str) {
    match verb {
        Verb::Place => (
            "place-unanswered",
            "It was proposed and not answered in time: it may be done. Retry with the same key \
             until you see a hold, or void the key; a refusal of a retry does not speak for this \
             attempt.",
        ),
        Verb::Confirm => (
            "confirm-unanswered",
            "The confirm was not answered in time: the hold may be sold. Retry with the same key \
             until the answer is 200, 409 or 410, and refund nothing before that. With \
             `reacquire`, release the hold before you refund.",
        ),
        Verb::Extend => (
            "extend-unanswered",
            "The extension was not answered in time: it may be done. Retry with the same key \
             until it is answered, and rely on the old deadline until then.",
        ),
        Verb::Release => (
            "release-unanswered",
            "The release was not answered in time: the units may be back in stock. Retry with the \
             same key until it is answered.",
        ),
        Verb::Return => (
            "return-unanswered",
            "The return was not answered in time: the units may still be sold. Retry with the same \
             key until it is answered, and refund only after 200.",
        ),
        Verb::Void => (
            "void-unanswered",
            "The void was not answered in time: the key may still have or make a hold. Retry with \
             the same request until it is answered.",
        ),
    }
}

/// Gives an `outcome-unknown` the advice for its operation. Other problems stay unchanged.
pub(crate) fn advise(problem: &mut Problem, verb: Verb) {
    if problem.status == ProblemKind::OutcomeUnknown.status() {
        let (reason, detail) = advice(verb);
        problem.reason = Some(reason.to_owned());
        problem.detail = detail.into();
    }
}

/// Maps the reply to a read that precedes a change: if the read is lost, nothing was taken.
pub(crate) fn not_taken(reply: Reply) -> Reply {
    if reply.outcome == Outcome::Unknown {
        Reply { outcome: Outcome::Late, ..reply }
    } else {
        reply
    }
}
