//! Answers an extend, confirm, release, return or ship, for single calls and batches alike.
//!
//! The answers to logged entries never change, so the ledger's misleading ones are corrected here.

use super::HoldAction;
use super::shortage;
use crate::server::http::problem::{HttpError, Origin, holds, map_answer};
use crate::server::http::state::HttpState;
use crate::server::ledger::{Answer, Command, Extend, HoldView, Refusal};
use crate::server::runtime::Instant;
use crate::server::service::{StockRequest, may_be_sold};
use crate::server::shard::{Outcome, Reply};

/// Returns a copy of the command if [`conclude`] needs it.
pub(crate) fn subject_of(command: &Command) -> Option<Box<Command>> {
    let is_needed = command.reacquisition().is_some() || matches!(command, Command::Extend(_));
    is_needed.then(|| Box::new(command.clone()))
}

/// The answer to an operation on a hold.
pub(crate) struct Conclusion {
    pub(crate) answer: Answer,
    pub(crate) origin: Origin,
    /// The lines of a cart, if the answer depended on them.
    pub(crate) lines: Option<Vec<HoldView>>,
}

/// Maps the reply to an operation on a hold. Lookups end at `deadline`.
pub(crate) async fn conclude(
    state: &HttpState,
    action: HoldAction,
    subject: Option<&Command>,
    mut reply: Reply,
    deadline: Instant,
) -> Result<Conclusion, HttpError> {
    let (origin, mut lines) = (Origin::of(&reply), None);
    if let Outcome::Answered(answer) = &mut reply.outcome {
        if let Answer::Refused(Refusal::HoldReleased { hold }) = answer
            && hold.is_returned_cart()
        {
            lines = Box::pin(state.gateway.settle_lines(hold, deadline)).await;
            if may_be_sold(lines.as_deref()) {
                let hold = hold.clone();
                *answer = match action == HoldAction::Confirm {
                    true => Answer::Hold { hold, replayed: true },
                    false => Answer::Refused(Refusal::HoldConfirmed { hold }),
                };
            }
        } else if let Answer::Refused(Refusal::NotSold { hold }) = &*answer
            && (action == HoldAction::Ship || hold.facts.iter().any(|facts| facts.line.is_some()))
        {
            return Err(holds::not_sold_yet((**hold).clone()).with_origin(origin));
        } else if let Answer::Refused(Refusal::Invalid { field, rule }) = answer
            && field == "key"
            && let Some(Command::Extend(extend)) = subject
            && let Some(exact) = extension_rule(state, extend, origin)
        {
            *rule = exact;
        }
    }
    let mut result = map_answer(reply);
    if let (Some(Command::Confirm(confirm)), Err(failure)) = (subject, &mut result)
        && shortage::needs_review(state, StockRequest::Reacquire(confirm), failure)
    {
        let deadline = shortage::review_deadline(deadline);
        shortage::review(state, StockRequest::Reacquire(confirm), failure, deadline).await;
    }
    result.map(|(answer, origin)| Conclusion { answer, origin, lines })
}

/// Returns the limit on extensions of a hold whose seats, lines or wait lower it. The handler has
/// checked the key's form, so the ledger refuses a key only for lack of room.
fn extension_rule(state: &HttpState, extend: &Extend, origin: Origin) -> Option<String> {
    let most = state.gateway.lowered_extensions_max(origin.commit?.shard, extend)?;
    Some(format!(
        "this hold is extended at most {most} times, whatever its budget, because it also stores \
         seats, lines, a wait or a predecessor; ask for a longer `ttl_ms` each time"
    ))
}
