//! Places a cart: a hold with `lines`. `ledger/cart` describes the protocol.

pub(super) mod extension;
pub(super) mod lines;
pub(super) mod order;
mod refusal;
mod seating;

use std::time::Duration;

use super::holds::{HoldAction, respond};
use super::problem::advice::unknown_as_late;
use super::problem::{HttpError, Origin, map_reply};
use super::request::HttpCall;
use super::response::HandlerResult;
use super::state::HttpState;
use crate::server::ledger::cart::{CartDriver, CartOrder, CartOutcome, CartStep};
use crate::server::ledger::{Answer, Command, HoldState, HoldView, Refusal, SchemaVersion};
use crate::server::runtime::{self, Instant};
use crate::server::shard::{Consistency, Hop, Outcome, Reply, Request};

/// The pause before an unanswered step is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// The pauses before a line that [`has_right_of_way`] is asked again, in ms.
const CROSSING_PAUSES_MS: [u64; 4] = [10, 30, 80, 180];

/// The origin of each answer of an attempt, oldest first.
type StepOrigins = Vec<(CartStep, Origin)>;

/// `POST /v1/items/{item}/holds` with `lines`
pub(super) async fn place(state: &HttpState, call: &HttpCall, order: CartOrder) -> HandlerResult {
    let deadline = call.deadline()?;
    state.require_schema("a hold with `lines`", SchemaVersion::FIFTH, deadline).await?;
    let (outcome, origins) = if !order.contested_items().is_empty() {
        Box::pin(seating::place(state, &order, deadline)).await?
    } else {
        let driver = CartDriver::new(&order, order::survey(state, &order, deadline).await?);
        drive(state, &order, driver, deadline).await?
    };
    let origin = origins.last().map(|(_, origin)| *origin).unwrap_or_default();
    let failure = match outcome {
        CartOutcome::Gathered { cart: hold, lines } => {
            let answer = Answer::Hold { hold, replayed: false };
            return respond(call, HoldAction::Place, answer, Some(lines), &origin);
        }
        CartOutcome::Known(cart) => return replay(state, call, cart, origin, deadline).await,
        CartOutcome::Refused(why) => {
            Box::pin(refusal::of_cart(state, &order, why, origin, deadline)).await
        }
        CartOutcome::LineRefused { refused, cart: None } => {
            let refused = refusal::counted(state, &order, refused, deadline).await;
            Box::pin(refusal::of_refused_line(state, &order, refused, &origins, deadline)).await
        }
        CartOutcome::LineRefused { refused, cart: Some(cart) } => {
            lines::settle(state, &cart, deadline).await;
            refusal::of_released_cart(state, &order, refused, &origins, deadline).await
        }
    };
    Err(failure)
}

/// Answers a call whose key has a cart that is complete or has ended.
async fn replay(
    state: &HttpState,
    call: &HttpCall,
    hold: Box<HoldView>,
    origin: Origin,
    deadline: Instant,
) -> HandlerResult {
    let lines = lines::settle(state, &hold, deadline).await;
    if lines.is_none() && hold.state == HoldState::Held {
        return Err(HttpError::unknown());
    }
    if hold.is_returned_cart() && lines::may_be_sold(lines.as_deref()) {
        return Err(HttpError::from(Refusal::HoldConfirmed { hold }).with_origin(origin));
    }
    respond(call, HoldAction::Place, Answer::Hold { hold, replayed: true }, lines, &origin)
}

/// Runs an attempt to its outcome. Once the cart exists, trouble is no refusal: the step is
/// repeated until the deadline, and then the outcome is unknown.
async fn drive(
    state: &HttpState,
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
        let replies = send(state, commands, Consistency::Leader, deadline).await;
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
    let may_return =
        matches!(why, SoldOut { may_return: true } | InsufficientStock { .. }) || why.is_shortage();
    may_return && order.cart.name < order.lines[at].name
}

/// Sends commands to their leaders in parallel.
async fn send(
    state: &HttpState,
    mut commands: Vec<Command>,
    consistency: Consistency,
    deadline: Instant,
) -> Vec<Reply> {
    let request =
        |it: Command| Request { statement: it.into(), deadline, consistency, hop: Hop::Forward };
    if commands.len() == 1 {
        // Only a single request can be refused on this thread.
        return vec![state.node.ask(request(commands.remove(0))).await];
    }
    let requests = commands.into_iter().map(request).collect();
    state.node.ask_many(requests).await
}

/// Waits before a retry. Returns false at once if the deadline leaves no time for one.
async fn pause(deadline: Instant) -> bool {
    let has_time = runtime::now() + RETRY_AFTER * 2 < deadline;
    if has_time {
        runtime::sleep(RETRY_AFTER).await;
    }
    has_time
}
