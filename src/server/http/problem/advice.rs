//! The advice in `504 outcome-unknown`, which depends on the call.
//!
//! Only a placement can be given up with a void. Every other change is repeated until it is
//! answered: a caller who "voids" a confirm and refunds has given a sold ticket away.

use holdfast_client::api::ProblemKind;

use super::body::ProblemBody;
use crate::http::holds::HoldAction;
use crate::http::route::Route;

/// The advice for a keyed change that has none of its own.
pub(crate) const REPEAT: &str = "The change was proposed and not answered in time: it may be \
    done. Retry with the same key until it is answered.";

const VERBS: [(Route, HoldAction); 11] = [
    (Route::ChangeOrder, HoldAction::Change),
    (Route::RecordOrder, HoldAction::Sale),
    (Route::PlaceOrder, HoldAction::Place),
    (Route::PlaceHold, HoldAction::Place),
    (Route::ExtendHold, HoldAction::Extend),
    (Route::ConfirmHold, HoldAction::Confirm),
    (Route::ReleaseHold, HoldAction::Release),
    (Route::ReturnHold, HoldAction::Return),
    (Route::ShipHold, HoldAction::Ship),
    (Route::RecordSale, HoldAction::Sale),
    (Route::VoidKey, HoldAction::Void),
];

/// Returns the operation of a route that changes one hold.
pub(crate) fn action_of(route: Route) -> Option<HoldAction> {
    VERBS.iter().find(|(known, _)| *known == route).map(|(_, action)| *action)
}

/// Returns the `reason` and the `detail` of an operation whose outcome is unknown.
pub(crate) fn advice(action: HoldAction) -> (&'static str, &'static str) {
    match action {
        HoldAction::Place => (
            "place-unanswered",
            "The placement was not answered in time: the hold may exist. Retry with the same key \
             until you get a hold, or void the key. A refused retry does not prove that this \
             attempt failed.",
        ),
        HoldAction::Confirm => (
            "confirm-unanswered",
            "The confirm was not answered in time: the hold may be sold. Retry with the same key \
             until the answer is 200, 409 or 410, and refund nothing before that. With \
             `reacquire`, release the hold before you refund.",
        ),
        HoldAction::Extend => (
            "extend-unanswered",
            "The extension was not answered in time: it may be done. Retry with the same key \
             until it is answered, and rely on the old deadline until then.",
        ),
        HoldAction::Release => (
            "release-unanswered",
            "The release was not answered in time: the units may be back in stock. Retry with the \
             same key until it is answered.",
        ),
        HoldAction::Return => (
            "return-unanswered",
            "The return was not answered in time: the units may still be sold. Retry with the same \
             key until it is answered, and refund only after 200.",
        ),
        HoldAction::Ship => (
            "ship-unanswered",
            "The shipment was not answered in time: it may be recorded. Send the same request \
             until it is answered; a repeat changes nothing.",
        ),
        HoldAction::Change => (
            "change-unanswered",
            "The change was not answered in time: it may be done. Retry with the same key and \
             `\"final\": true` until it is answered. Only a final refusal proves that this attempt \
             failed.",
        ),
        HoldAction::Sale => (
            "sale-unanswered",
            "The sale was not answered in time: it may be recorded. Retry with the same key until \
             it is answered, and keep its items paused until then.",
        ),
        HoldAction::Void => (
            "void-unanswered",
            "The void was not answered in time: the key may still have or make a hold. Retry with \
             the same request until it is answered.",
        ),
    }
}

/// Gives an `outcome-unknown` the advice for its operation. Other problems stay unchanged.
pub(crate) fn advise(problem: &mut ProblemBody, action: HoldAction) {
    if problem.status == ProblemKind::OutcomeUnknown.status() {
        let (reason, detail) = advice(action);
        problem.reason = Some(reason.to_owned());
        problem.detail = detail.into();
    }
}
