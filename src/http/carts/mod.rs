//! Places a cart: a hold with `lines`. `ledger/cart` describes the protocol.

pub(super) mod lines;
pub(super) mod order;

use std::time::Duration;

use super::front::Front;
use super::holds::shortage::{self, StockRequest};
use super::holds::{HoldAction, respond};
use super::problem::advice::unknown_as_late;
use super::problem::{HttpError, Origin, map_reply, validation};
use super::request::HttpCall;
use super::response::HandlerResult;
use crate::ledger::cart::{CartDriver, CartOrder, CartOutcome, CartStep, LineRefusal};
use crate::ledger::{Answer, Command, HoldRefusal, HoldState, Placement, Refusal, SchemaVersion};
use crate::runtime::{self, Instant};
use crate::shard::{Consistency, Hop, Outcome, Reply, Request};

/// The pause before an unanswered step is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// The pauses before a line that [`has_right_of_way`] is asked again, in ms.
const CROSSING_PAUSES_MS: [u64; 4] = [10, 30, 80, 180];

/// The origin of each answer of an attempt, oldest first.
type StepOrigins = Vec<(CartStep, Origin)>;

/// `POST /v1/items/{item}/holds` with `lines`
pub(super) async fn place(front: &Front, call: &HttpCall, order: CartOrder) -> HandlerResult {
    let deadline = call.deadline()?;
    front.require_schema("a hold with `lines`", SchemaVersion::ENVELOPES, deadline).await?;
    let driver = CartDriver::new(&order, order::survey(front, &order, deadline).await?);
    let (outcome, origins) = drive(front, &order, driver, deadline).await?;
    let origin = origins.last().map(|(_, origin)| *origin).unwrap_or_default();
    let (hold, lines, replayed) = match outcome {
        CartOutcome::Gathered { cart, lines } => (cart, Some(lines), false),
        CartOutcome::Known(cart) => {
            let lines = lines::settle(front, &cart, deadline).await;
            if lines.is_none() && cart.state == HoldState::Held {
                return Err(HttpError::unknown());
            }
            (cart, lines, true)
        }
        CartOutcome::Refused(refusal) => {
            let request = StockRequest::Place(order.cart.place.asked());
            return Err(explain(front, call, request, refusal, origin).await);
        }
        CartOutcome::LineRefused { refused, cart } => {
            if let Some(cart) = &cart {
                lines::settle(front, cart, deadline).await;
            }
            let failure = line_failure(front, call, &order, refused, &origins).await;
            return Err(if cart.is_some() { with_key_used_up(failure) } else { failure });
        }
    };
    respond(HoldAction::Place, Answer::Hold { hold, replayed }, lines, &origin)
}

/// Runs an attempt to its outcome. Once the cart exists, trouble is no refusal: the step is
/// repeated until the deadline, and then the outcome is unknown.
async fn drive(
    front: &Front,
    order: &CartOrder,
    mut driver: CartDriver<'_>,
    deadline: Instant,
) -> Result<(CartOutcome, StepOrigins), HttpError> {
    let (mut origins, mut previous) = (Vec::new(), Vec::new());
    let mut pauses = CROSSING_PAUSES_MS.map(Duration::from_millis).into_iter();
    let mut crossing: Option<Duration> = None;
    loop {
        let (steps, commands): (Vec<_>, Vec<_>) = driver.pending().into_iter().unzip();
        if let Some(wait) = crossing.take().filter(|_| steps != [CartStep::Decision]) {
            pauses.next();
            runtime::sleep(wait).await;
        } else if steps == previous && !pause(deadline).await {
            return Err(HttpError::unknown());
        }
        let replies = send(front, commands, Consistency::Leader, deadline).await;
        let patience = pauses.clone().next().filter(|wait| runtime::now() + *wait * 4 < deadline);
        for (step, reply) in steps.iter().zip(replies) {
            origins.push((*step, Origin::of(&reply)));
            if let Outcome::Answered(answer) = reply.outcome {
                if patience.is_some() && has_right_of_way(order, *step, &answer) {
                    // To the driver this is a lost answer, so the line stays pending.
                    crossing = patience;
                } else if let Some(outcome) = driver.advance(*step, answer) {
                    return Ok((outcome, origins));
                }
            } else if let CartStep::Probe(_) = step {
                map_reply(unknown_as_late(reply))?;
            } else if *step == CartStep::Cart {
                map_reply(reply)?;
            }
        }
        previous = steps;
    }
}

/// Returns whether a line that lacks units should be asked again. Two crossing carts hold each
/// other's lines, and would both give up. Only the one whose own item sorts first tries again.
fn has_right_of_way(order: &CartOrder, step: CartStep, answer: &Answer) -> bool {
    use Refusal::{InsufficientStock, SoldOut};
    let (CartStep::Line(at), Answer::Refused(why)) = (step, answer) else { return false };
    let may_return = matches!(why, SoldOut { may_return: true } | InsufficientStock { .. })
        || HoldRefusal::is_shortage(why);
    may_return && order.cart.place.name < order.lines[at].place.name
}

/// Sends commands to their leaders in parallel.
async fn send(
    front: &Front,
    mut commands: Vec<Command>,
    consistency: Consistency,
    deadline: Instant,
) -> Vec<Reply> {
    let request =
        |it: Command| Request { question: it.into(), deadline, consistency, hop: Hop::Forward };
    if commands.len() == 1 {
        // Only a single request can be refused on this thread.
        return vec![front.node.ask(request(commands.remove(0))).await];
    }
    let requests = commands.into_iter().map(request).collect();
    front.node.ask_many(requests).await
}

/// Waits before a retry. Returns false at once if the deadline leaves no time for one.
async fn pause(deadline: Instant) -> bool {
    let has_time = runtime::now() + RETRY_AFTER * 2 < deadline;
    if has_time {
        runtime::sleep(RETRY_AFTER).await;
    }
    has_time
}

/// Returns the failure that a single placement would get for this refusal.
async fn explain(
    front: &Front,
    call: &HttpCall,
    request: StockRequest<'_>,
    refusal: Refusal,
    origin: Origin,
) -> HttpError {
    let mapped = map_reply(Reply::bare(Outcome::Answered(Answer::Refused(refusal))));
    let mapped = mapped.map_err(|failure| failure.with_origin(origin));
    match shortage::reviewed(front, call, Some(request), mapped).await {
        Ok(success) => HttpError::unexpected(&success),
        Err(failure) => failure,
    }
}

/// Returns a line's own problem, with the members `line` and `item`.
async fn line_failure(
    front: &Front,
    call: &HttpCall,
    order: &CartOrder,
    (at, refusal): LineRefusal,
    origins: &StepOrigins,
) -> HttpError {
    let own = [CartStep::Probe(at), CartStep::Line(at)];
    let origin = origins.iter().rfind(|(step, _)| own.contains(step)).map(|(_, origin)| *origin);
    let place = order.lines[at].place.asked();
    let request = StockRequest::Place(place);
    let mut failure = explain(front, call, request, refusal, origin.unwrap_or_default()).await;
    let problem = &mut *failure.problem;
    if problem.errors.is_empty() {
        problem.detail = format!("Line {at} (`{}`): {}", place.name.item, problem.detail).into();
    } else {
        let mut errors = std::mem::take(&mut problem.errors);
        errors.iter_mut().for_each(|error| error.field = format!("lines.{at}.{}", error.field));
        *problem = validation(errors);
    }
    failure.with_member("line", at).with_member("item", place.name.item)
}

/// Replaces the advice of a line's problem: the key now answers with the released cart.
fn with_key_used_up(mut failure: HttpError) -> HttpError {
    let problem = &mut failure.problem;
    let facts: String =
        problem.detail.split_inclusive(". ").filter(|it| !it.contains("same key")).collect();
    let advice = "The cart was released; a new attempt needs a fresh key.";
    problem.detail = format!("{} {advice}", facts.trim_end()).into();
    (problem.retryable, problem.retry_same_key) = (false, false);
    failure
}
