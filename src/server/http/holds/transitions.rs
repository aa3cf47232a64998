//! Answers an extend, confirm, release, return, ship or change, for single calls and batches.
//!
//! The answers to logged entries never change, so the ledger's misleading ones are corrected here.

use holdfast_ledger::{
    Answer, ChangeOrder, Command, Confirm, Extend, HoldId, HoldView, Refusal, Return, Ship,
};

use super::shortage;
use super::{HoldAction, HoldResult};
use crate::http::problem::{HttpError, Origin, holds, map_answer, orders};
use crate::http::state::HttpState;
use crate::routing::cause_of;
use crate::runtime::Instant;
use crate::service::{ShipReach, StockRequest};
use crate::shard::{Consistency, Outcome, Reply};

/// The part of an operation that is needed after the ledger's reply.
#[derive(Debug)]
pub(crate) enum Subject {
    Change(Box<ChangeOrder>),
    ConfirmUnits(Confirm),
    Extend(Extend),
    Reacquire(Confirm),
    Return(Return),
    Ship(Ship, ShipReach),
}

impl Subject {
    pub(crate) fn of(command: &Command) -> Option<Box<Subject>> {
        Some(Box::new(if let Command::Extend(extend) = command {
            Subject::Extend(extend.clone())
        } else if let Command::ChangeOrder(change) = command {
            Subject::Change(change.clone())
        } else if let Command::Return(returned) = command {
            Subject::Return(returned.clone())
        } else if let Command::Ship(ship) = command {
            let reach = match (ship.with_lines, ship.shipped) {
                (false, _) => ShipReach::Own,
                (true, Some(_)) => ShipReach::Parts,
                (true, None) => ShipReach::Whole,
            };
            Subject::Ship(ship.clone(), reach)
        } else if let Command::Confirm(confirm @ Confirm { units: Some(_), .. }) = command {
            Subject::ConfirmUnits(confirm.clone())
        } else {
            Subject::Reacquire(command.reacquisition()?.clone())
        }))
    }

    /// Returns whether the operation needs [`Subject::complete`].
    pub(crate) fn continues_after(&self, reply: &Reply) -> bool {
        use Refusal::{LinesUnread, NotCompared, OrderDecides, PartOfBundle};
        let Outcome::Answered(answer) = &reply.outcome else { return false };
        matches!(self, Subject::Ship(_, ShipReach::Parts | ShipReach::Whole))
            || (matches!(self, Subject::Ship(..) | Subject::Change(_)) && shows_order(reply))
            || matches!(
                answer,
                Answer::Refused(
                    LinesUnread { .. } | NotCompared { .. } | OrderDecides(_) | PartOfBundle { .. }
                )
            )
    }

    /// Returns the command, if its order's distant lines must be read or told.
    fn needing_lines(&self, reply: &Reply) -> Option<Command> {
        let is_unread = matches!(cause_of(reply), Some((Refusal::LinesUnread { .. }, _)));
        match (self, is_unread) {
            (Subject::Change(change), _) => Some(Command::ChangeOrder(change.clone())),
            (Subject::Ship(ship, _), true) => Some(Command::Ship(ship.clone())),
            (Subject::Return(returned), true) => Some(Command::Return(returned.clone())),
            (_, _) => None,
        }
    }

    /// Takes the steps on other shards, and replaces the reply by the final one.
    pub(crate) async fn complete(
        &self,
        state: &HttpState,
        reply: &mut Reply,
        deadline: Instant,
    ) -> Result<(), HttpError> {
        let gateway = &state.gateway;
        if let Some(mut command) = self.needing_lines(reply) {
            gateway.decide_with_lines(&mut command, reply, deadline).await;
            if let (Command::ChangeOrder(change), Outcome::Answered(Answer::Refused(why))) =
                (&command, &reply.outcome)
                && let Some(obstacle) = gateway.obstacle_of(change, why)
            {
                return Err(orders::undecided_change(obstacle).with_origin(Origin::of(reply)));
            }
        } else if let Subject::Ship(ship, reach) = self {
            gateway.ship_by_order(ship, reply, deadline).await;
            gateway.ship_lines(reply, *reach, deadline).await;
            Box::pin(gateway.ship_counted(reply, ship, deadline)).await;
        } else if let (Subject::Return(returned), Some(cart)) = (self, refusing_cart(reply))
            && state.gateway.is_orphan(returned, cart, deadline).await?
        {
            let orphan = Command::Return(Return { is_orphan: true, ..returned.clone() });
            *reply = state.gateway.forward(orphan.into(), Consistency::Leader, deadline).await;
        }
        Ok(())
    }

    /// Returns [`HoldResult::leaves_lines`].
    pub(crate) fn leaves_lines(&self, done: &HoldResult) -> bool {
        let leaves = |reach: ShipReach| done.hold.iter().any(|it| reach.leaves_lines_of(it));
        matches!(self, Subject::Ship(_, reach) if leaves(*reach))
    }
}

fn shows_order(reply: &Reply) -> bool {
    matches!(&reply.outcome, Outcome::Answered(Answer::Hold { hold, .. }) if !hold.has_own_units())
}

/// Returns the cart of a part whose own return the reply refuses.
fn refusing_cart(reply: &Reply) -> Option<HoldId> {
    let Outcome::Answered(Answer::Refused(Refusal::PartOfBundle { cart })) = reply.outcome else {
        return None;
    };
    Some(cart)
}

/// The answer to an operation on a hold.
pub(crate) struct Conclusion {
    pub(crate) answer: Answer,
    pub(crate) origin: Origin,
    /// The lines of a cart, if the answer depended on them, or is that of a change or a parcel.
    pub(crate) lines: Option<Vec<HoldView>>,
}

/// Maps the reply to an operation on a hold. Lookups end at `deadline`.
pub(crate) async fn conclude(
    state: &HttpState,
    action: HoldAction,
    subject: Option<&Subject>,
    mut reply: Reply,
    deadline: Instant,
) -> Result<Conclusion, HttpError> {
    let origin = Origin::of(&reply);
    let mut lines = None;
    if let Outcome::Answered(answer) = &mut reply.outcome {
        if let Answer::Hold { hold, .. } = answer {
            state.gateway.align_deadline(hold);
        } else if let Answer::Refused(Refusal::HoldReleased { hold }) = answer
            && (hold.is_returned_cart() || hold.pays_for_others())
        {
            lines = Box::pin(state.gateway.settle_lines(hold, deadline)).await;
            if hold.may_be_sold(lines.as_deref()) {
                let hold = hold.clone();
                *answer = match action == HoldAction::Confirm {
                    true => Answer::Hold { hold, replayed: true },
                    false => Answer::Refused(Refusal::HoldConfirmed { hold }),
                };
            }
        } else if let (Answer::Refused(why), Some(Subject::Change(change))) = (&*answer, subject)
            && let Some(obstacle) = state.gateway.obstacle_of(change, why)
        {
            return Err(orders::undecided_change(obstacle).with_origin(origin));
        } else if let Answer::Refused(Refusal::NotSold { hold }) = &*answer
            && (action == HoldAction::Ship || hold.facts.iter().any(|facts| facts.line.is_some()))
        {
            return Err(holds::not_sold_yet((**hold).clone()).with_origin(origin));
        } else if let Answer::Refused(Refusal::Invalid { field, rule }) = answer
            && field == "key"
            && let Some(Subject::Extend(extend)) = subject
            && let Some(exact) = extension_rule(state, extend, origin)
        {
            *rule = exact;
        } else if let Answer::Refused(Refusal::Invalid { field, rule }) = answer
            && field == "units"
            && let Some(Subject::ConfirmUnits(confirm)) = subject
            && state.gateway.is_order(&confirm.tenant, confirm.hold)
        {
            *rule =
                "must be left out for an order, which is sold whole: edit it to sell less".into();
        }
    }
    if let (HoldAction::Change, Outcome::Answered(Answer::Hold { hold, .. })) =
        (action, &reply.outcome)
    {
        lines = hold.attached_lines();
    } else if let (
        Some(Subject::Ship(Ship { unit_count: Some(_), .. }, _)),
        Outcome::Answered(answer),
    ) = (subject, &reply.outcome)
    {
        lines = state.gateway.settle_answer(answer, deadline).await;
    }
    let mut result = map_answer(reply);
    if let (Some(Subject::Reacquire(confirm)), Err(failure)) = (subject, &mut result)
        && shortage::needs_review(state, StockRequest::Reacquire(confirm), failure)
    {
        let deadline = shortage::review_deadline(deadline);
        shortage::review(state, StockRequest::Reacquire(confirm), failure, deadline).await;
    }
    result.map(|(answer, origin)| Conclusion { answer, origin, lines })
}

/// Returns the warning for the return of a whole order that has left it with these lines. The
/// ledger refuses such a return if it can read all lines, which it cannot with homes by item.
pub(super) fn warning_of_return(order: &HoldView, lines: &[HoldView]) -> Option<&'static str> {
    // An erased line may have shipped.
    let keeps_goods = (lines.len() < order.sites().count() && order.came_back() == 0)
        || lines.iter().any(|it| (it.ships() && it.with_buyer() > 0) || it.is_exchanged());
    let may_have_paid = |line: &HoldView| {
        !line.ships() && !line.is_part() && !line.is_exchanged() && line.sold == 0
    };
    (keeps_goods && lines.iter().any(may_have_paid)).then_some(
        "Shipped or exchanged units stay sold, but the lines that never ship came back in full. \
         If a gift card or a voucher paid for those units, take that amount from it again.",
    )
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
