//! Places a cart: a hold with lines. `ledger/shop/cart` describes the protocol.
//!
//! A *local* cart has all its lines on its own shard, and takes one command (`whole.rs`). Any other
//! is placed in *steps*, which a [`CartDriver`] chooses. A *probe* is the step that asks a line's
//! leader whether it would grant the line, before anything is taken. One run of the command or of
//! the steps is an *attempt*.

pub(super) mod bundles;
mod distant;
pub(super) mod extension;
pub(super) mod lines;
pub(super) mod obstacle;
mod orphans;
mod paid_orders;
mod sales;
mod seating;
pub(super) mod shipping;
mod survey;
mod verdict;
mod whole;

use std::time::Duration;

use holdfast_ledger::shop::cart::{CartDriver, CartOrder, CartOutcome, CartStep, LineRefusal};
use holdfast_ledger::{Answer, HoldState, HoldView, PauseReason, Refusal};

use super::gateway::{FailedReply, Gateway, Origin};
use crate::runtime::{self, Instant};
use crate::shard::{Consistency, Hop, Outcome, Reply, Request, Statement};

/// The pause before an unanswered step is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// The pauses before a line that [`has_right_of_way`] is asked again, in ms.
const CROSSING_PAUSES_MS: [u64; 4] = [10, 30, 80, 180];

/// The origins of an attempt's answers.
pub(super) enum StepOrigins {
    /// The one answer to a local cart.
    Whole(Origin),
    /// Oldest first.
    Steps(Vec<(CartStep, Origin)>),
}

impl StepOrigins {
    /// Returns the origin of the last answer that covers a wanted step.
    fn last(&self, is_wanted: impl Fn(CartStep) -> bool) -> Origin {
        match self {
            StepOrigins::Whole(origin) => *origin,
            StepOrigins::Steps(steps) => {
                let last = steps.iter().rfind(|(step, _)| is_wanted(*step));
                last.map(|(_, origin)| *origin).unwrap_or_default()
            }
        }
    }
}

/// The result of a request to place a cart.
#[derive(Debug)]
pub(crate) enum CartDecision {
    /// This request completed the cart. Its [`HoldView::plain_lines`] are not copied to `lines`.
    Placed {
        cart: Box<HoldView>,
        lines: Vec<HoldView>,
    },
    /// The key has a cart that is complete or has ended. An ended cart may come without its lines.
    Replayed {
        cart: Box<HoldView>,
        lines: Option<Vec<HoldView>>,
    },
    /// The key has a cart whose own units were returned, and whose lines may still be sold.
    StillSold(Box<HoldView>),
    /// The cart's own item refused.
    Refused(Refusal),
    LineRefused(RefusedLine),
}

/// The line that has stopped a cart.
#[derive(Debug)]
pub(crate) struct RefusedLine {
    pub(crate) refused: LineRefusal,
    /// Whether the cart was placed and released, which uses up its key. If not, nothing was taken.
    pub(crate) is_cart_released: bool,
}

/// The reason why a request to place a cart ends without a decision.
#[derive(Debug)]
pub(crate) enum CartError {
    /// The node has no shards.
    NotServing,
    /// A read or the cart's own placement failed. The reply says whether the outcome is known.
    Failed(FailedReply),
    /// The cart may exist, and only a retry can tell.
    Unknown,
}

impl From<FailedReply> for CartError {
    fn from(reply: FailedReply) -> CartError {
        CartError::Failed(reply)
    }
}

impl Gateway {
    /// Places a cart. Returns the decision, and the origin of the answer that made it. Adds the
    /// parts of its bundles to `order`, so that a refusal can name one. `sent` is the reply to a
    /// cart that [`Gateway::is_ready`], and has been sent.
    pub(crate) async fn place_cart(
        &self,
        order: &mut CartOrder,
        sent: Option<Reply>,
        deadline: Instant,
    ) -> Result<(CartDecision, Origin), CartError> {
        let decided = match sent {
            Some(reply) => whole::read_ready(order, reply)?,
            None => None,
        };
        // The rare futures are boxed, because the usual order would allocate and copy them.
        let (outcome, origins) = match decided {
            Some(done) => done,
            None => Box::pin(self.drive_expanded(order, deadline)).await?,
        };
        let mut origin = origins.last(|_| true);
        let decision = match outcome {
            CartOutcome::Gathered { cart, lines } => CartDecision::Placed { cart, lines },
            CartOutcome::Known(cart) => Box::pin(self.replay(cart, deadline)).await?,
            CartOutcome::Refused(why) => CartDecision::Refused(why),
            CartOutcome::OtherParts(_) => return Err(CartError::Unknown),
            CartOutcome::LineRefused { refused: (at, mut refusal), cart } => {
                origin = origins.last(|it| it == CartStep::Probe(at) || it == CartStep::Line(at));
                let took_steps = matches!(origins, StepOrigins::Steps(_));
                if let Some(cart) = &cart {
                    Box::pin(self.settle_lines(cart, deadline)).await;
                } else if took_steps && self.awaits_reopening(order) {
                    refusal = Refusal::ItemPaused { reason: PauseReason::Operator };
                } else if took_steps && !matches!(refusal, Refusal::Throttled(_)) {
                    let throttled = Box::pin(self.count_attempt(order, at, deadline)).await;
                    refusal = throttled.unwrap_or(refusal);
                }
                if took_steps && matches!(refusal, Refusal::SoldOut { .. }) {
                    self.keep_verdict(order, at);
                }
                let is_cart_released = cart.is_some();
                CartDecision::LineRefused(RefusedLine { refused: (at, refusal), is_cart_released })
            }
        };
        Ok((decision, origin))
    }

    /// Runs an attempt to its outcome. Once the cart exists, a failure is no refusal: the step is
    /// repeated until the deadline, and then the outcome is unknown.
    async fn drive(
        &self,
        order: &CartOrder,
        mut driver: CartDriver<'_>,
        deadline: Instant,
    ) -> Result<(CartOutcome, StepOrigins), CartError> {
        let mut origins = Vec::new();
        let mut previous = Vec::new();
        let mut crossings = 0;
        let mut crossing_pause: Option<Duration> = None;
        loop {
            let (steps, commands): (Vec<_>, Vec<_>) = driver.pending().into_iter().unzip();
            if let Some(wait) = crossing_pause.take()
                && steps != [CartStep::Decision]
            {
                crossings += 1;
                runtime::sleep(wait).await;
            } else if steps == previous && !pause(deadline).await {
                return Err(CartError::Unknown);
            }
            let replies = self.send(commands, Consistency::Leader, deadline).await;
            let next_pause = pause_after_crossings(crossings, deadline);
            for (&step, reply) in steps.iter().zip(replies) {
                origins.push((step, Origin::of(&reply)));
                let Outcome::Answered(answer) = reply.outcome else {
                    check_unanswered(step, reply)?;
                    continue;
                };
                if shows_renewal(step, &answer) {
                    // A refusal would make the caller void the key, which ends that renewal.
                    return Err(CartError::Unknown);
                }
                if next_pause.is_some() && has_right_of_way(order, step, &answer) {
                    // To the driver this is a lost answer, so the line stays pending.
                    crossing_pause = next_pause;
                    continue;
                }
                if let Some(outcome) = driver.advance(step, answer) {
                    return Ok((outcome, StepOrigins::Steps(origins)));
                }
            }
            previous = steps;
        }
    }

    /// Decides a request whose key has a cart that is complete or has ended.
    async fn replay(
        &self,
        cart: Box<HoldView>,
        deadline: Instant,
    ) -> Result<CartDecision, CartError> {
        let lines = self.settle_lines(&cart, deadline).await;
        if lines.is_none() && cart.state == HoldState::Held {
            return Err(CartError::Unknown);
        }
        if cart.is_returned_cart() && cart.may_be_sold(lines.as_deref()) {
            return Ok(CartDecision::StillSold(cart));
        }
        Ok(CartDecision::Replayed { cart, lines })
    }

    /// Counts a cart that a probe refused as one attempt on the line's item. The probe itself
    /// cannot count: only the answer after it shows that the call is no replay. Returns the refusal
    /// of an attempt above the buyer's limit.
    async fn count_attempt(
        &self,
        order: &CartOrder,
        line: usize,
        deadline: Instant,
    ) -> Option<Refusal> {
        if !self.access.limits_attempts(&order.cart.name.tenant) {
            return None;
        }
        let reply = self.forward(order.attempt(line).into(), Consistency::Leader, deadline).await;
        let Answer::Refused(refusal) = reply.into_answer()? else { return None };
        matches!(refusal, Refusal::Throttled(_)).then_some(refusal)
    }

    /// Sends commands to their leaders in parallel.
    async fn send<C: Into<Statement>>(
        &self,
        mut commands: Vec<C>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Vec<Reply> {
        let request = |command: C| Request {
            statement: command.into(),
            deadline,
            consistency,
            hop: Hop::Forward,
        };
        if commands.len() == 1 {
            // Only a single request can be refused on this thread.
            return vec![self.node.ask(request(commands.remove(0))).await];
        }
        let requests = commands.into_iter().map(request).collect();
        self.node.ask_many(requests).await
    }
}

/// Fails an attempt whose probe or own placement has failed. Any later step is repeated instead.
fn check_unanswered(step: CartStep, reply: Reply) -> Result<(), FailedReply> {
    if let CartStep::Probe(_) = step {
        FailedReply::check(reply.unknown_as_late())?;
    } else if step == CartStep::Cart {
        FailedReply::check(reply)?;
    }
    Ok(())
}

/// Returns whether an answer shows that another attempt has renewed the order.
fn shows_renewal(step: CartStep, answer: &Answer) -> bool {
    matches!(step, CartStep::Decision | CartStep::Move(None))
        && *answer == Answer::Refused(Refusal::HoldNotFound)
}

/// Returns the next of [`CROSSING_PAUSES_MS`], if one is left and the deadline has room for it.
fn pause_after_crossings(crossings: usize, deadline: Instant) -> Option<Duration> {
    let wait = Duration::from_millis(*CROSSING_PAUSES_MS.get(crossings)?);
    (runtime::now() + wait * 4 < deadline).then_some(wait)
}

/// Returns whether a line that lacks units should be asked again. Two crossing carts hold each
/// other's lines, and would both give up. Only the one whose own item sorts first tries again.
/// The item of an order that sorts first counts as its own.
fn has_right_of_way(order: &CartOrder, step: CartStep, answer: &Answer) -> bool {
    use Refusal::{InsufficientStock, SoldOut};
    let (CartStep::Line(at), Answer::Refused(why)) = (step, answer) else { return false };
    let may_return =
        matches!(why, SoldOut { may_return: true } | InsufficientStock { .. }) || why.is_shortage();
    if !may_return {
        return false;
    }
    let first_line = order.lines.iter().map(|line| line.name.item.as_str()).min();
    let own_item = order.cart.name.stock_item().or(first_line);
    own_item < Some(order.lines[at].name.item.as_str())
}

/// Waits before a retry. Returns false at once if the deadline leaves no time for one.
async fn pause(deadline: Instant) -> bool {
    let has_time = runtime::now() + RETRY_AFTER * 2 < deadline;
    if has_time {
        runtime::sleep(RETRY_AFTER).await;
    }
    has_time
}
