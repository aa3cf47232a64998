//! The details of problems that show an order.

use holdfast_client::api::ProblemKind as K;
use holdfast_ledger::shop::order::ChangeObstacle;
use holdfast_ledger::{HoldState, HoldView};

use super::HttpError;
use super::body::ProblemBody;
use super::catalog::ProblemType;
use super::holds::ORDER_CHANGED;
use super::refusals::paused;
use crate::http::{describe_refusal, response};

/// Released clients take a 404, 409, 410 or 422 for a final refusal, and would repeat a 5xx.
pub(crate) const ORDER_LOST: ProblemType = ProblemType {
    uri: "/problems/order-lost",
    status: 424,
    title: "A restore has lost the order's id.",
    retryable: false,
    retry_same_key: true,
    explanation: "The id is from before a restore, which gives a lost order a new one. The change \
                  may have acted, so refund nothing. Find the order by its number, and repeat the \
                  change with that id and the same key.",
};

/// Returns the problem of a change that a restored cluster must not refuse.
pub(crate) fn undecided_change(obstacle: ChangeObstacle) -> HttpError {
    let cause = match obstacle {
        ChangeObstacle::OtherId => return HttpError::new(ORDER_LOST, ORDER_LOST.explanation),
        ChangeObstacle::LostChoice { line } => {
            format!("To repeat a lost change, name the item and the seats that line {line} had got")
        }
        ChangeObstacle::Reopened => {
            "To repeat a lost change, first pause every item that is on sale".to_owned()
        }
        ChangeObstacle::Refused(why) => format!("It cannot act now: {}", describe_refusal(why)),
    };
    let detail = format!("The change waits until the restore's pause is over. {cause}.");
    ProblemBody { detail: detail.into(), ..paused("operator") }.into()
}

/// Explains the state of an order, where the words for a hold would give wrong advice.
pub(super) fn state_of(kind: K, hold: &HoldView) -> Option<String> {
    let expired_at = response::time(hold.expires_at);
    Some(match hold.is_order().then_some(hold.state)? {
        HoldState::Expired => format!(
            "The order expired at {expired_at}. If it is paid, repeat its placement with \
             `\"reacquire\": true`, and confirm the id in that answer. Release the order before \
             you refund, because its key can still buy until then."
        ),
        HoldState::Released if hold.replaced_by().is_some() => {
            "The order was edited, and `replaced_by` names its successor. Confirm that only if the \
             payment covers its lines."
                .to_owned()
        }
        HoldState::Returned if kind == K::HoldConfirmed => {
            "The order was returned, but some lines had shipped or were exchanged, and stay sold. \
             Read the order. When its parcel is back, return it with `after_shipment`."
                .to_owned()
        }
        HoldState::Returned => "The order was returned already.".to_owned(),
        HoldState::Held => {
            "The order is held, not sold. Edit it with `replaces`, or POST to …/release.".to_owned()
        }
        HoldState::Waiting | HoldState::Sold | HoldState::Released => {
            return None;
        }
    })
}

/// Explains why an order refuses a plain return.
pub(super) fn shipped(hold: &HoldView) -> Option<&'static str> {
    hold.is_order().then_some(
        "The order has shipped. When all of it has come back, return it with \
         `\"after_shipment\": true`. For a part, send that in a change, or for its lines.",
    )
}

/// Returns the problem of a shipment whose `unit_count` is out of date.
pub(super) fn changed(order: HoldView) -> ProblemBody {
    let advice = if order.shipped() > 0 {
        "The rest counts as shipped: check that the buyer gets each line's `shipped` units once."
    } else {
        "Read the order again, and pack its units `to_ship`."
    };
    let cause = "The order does not have this `unit_count`: units were cancelled since it was read";
    ProblemBody::new(ORDER_CHANGED, format!("{cause}. Keep the parcel back. {advice}"))
        .with_order(order)
}

/// Returns the problem of shipping or changing an order whose lines have no units.
pub(super) fn emptied(order: HoldView) -> ProblemBody {
    let detail = "The lines that this call covers were all cancelled, returned or exchanged, so \
                  their units may be sold again. Read the order, and send only its units \
                  `to_ship`, with its present `line_count`. If no line is sold, the order is over.";
    ProblemBody::new(K::HoldReleased, detail).with_hold(order)
}
