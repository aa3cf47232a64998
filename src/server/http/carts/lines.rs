//! Reads and ends a cart's lines on behalf of a request.
//!
//! The cart's leader ends lines in any case. A request that does it first lets its caller see the
//! effect at once: a released unit can be held again, and a sold line returned.

use std::time::Duration;

use super::{pause, send};
use crate::server::http::problem::{HttpError, map_answer};
use crate::server::http::state::HttpState;
use crate::server::ledger::cart::LineRef;
use crate::server::ledger::{Answer, Command, HoldState, HoldView, NameRef};
use crate::server::runtime::{self, Instant};
use crate::server::shard::Consistency;

/// The longest that a decided request waits for its lines. It covers an election.
const SETTLE_MAX: Duration = Duration::from_secs(1);
/// The wait ends this long before the deadline, so that the response arrives in time.
const REPLY_MARGIN: Duration = Duration::from_millis(10);
/// The longest that a deletion waits for the last step of carts that have just ended.
const DELETION_WAIT: Duration = Duration::from_millis(300);

/// Ends the lines if the cart has ended, and returns those that exist. Returns `None` if a shard
/// does not answer in time.
pub(crate) async fn settle(
    state: &HttpState,
    cart: &HoldView,
    deadline: Instant,
) -> Option<Vec<HoldView>> {
    let deadline = (deadline - REPLY_MARGIN).min(runtime::now() + SETTLE_MAX);
    let is_sold = if cart.cart()?.lines_ended { None } else { cart.sells_lines() };
    let command = |line: LineRef| match is_sold {
        Some(is_sold) => line.end(is_sold),
        None => line.read(),
    };
    loop {
        let commands = cart.lines().into_iter().map(command).collect();
        let lines = collect(state, commands, Consistency::Leader, deadline).await.ok();
        if lines.is_some() || !pause(deadline).await {
            return lines;
        }
    }
}

/// Returns whether any line of a sold cart may still be sold, given the result of [`settle`].
pub(crate) fn may_be_sold(lines: Option<&[HoldView]>) -> bool {
    lines.is_none_or(|lines| lines.iter().any(|line| line.state == HoldState::Sold))
}

/// Calls [`settle`] if an answer shows a cart.
pub(crate) async fn settle_answer(
    state: &HttpState,
    answer: &Answer,
    deadline: Instant,
) -> Option<Vec<HoldView>> {
    let Answer::Hold { hold, .. } = answer else { return None };
    hold.cart()?;
    Box::pin(settle(state, hold, deadline)).await
}

/// Returns the lines that exist, or `None` if the hold is no cart.
pub(crate) async fn read(
    state: &HttpState,
    hold: &HoldView,
    consistency: Consistency,
    deadline: Instant,
) -> Result<Option<Vec<HoldView>>, HttpError> {
    let lines = hold.lines();
    if lines.is_empty() {
        return Ok(None);
    }
    if consistency == Consistency::Local {
        let find = |it: &LineRef| state.read_local(it.site.shard, |ledger| ledger.line_view(it))?;
        return Ok(Some(lines.iter().filter_map(find).map(|line| *line).collect()));
    }
    let commands = lines.into_iter().map(LineRef::read).collect();
    collect(state, commands, consistency, deadline).await.map(Some).map_err(HttpError::for_read)
}

async fn collect(
    state: &HttpState,
    commands: Vec<Command>,
    consistency: Consistency,
    deadline: Instant,
) -> Result<Vec<HoldView>, HttpError> {
    let mut lines = Vec::with_capacity(commands.len());
    for reply in send(state, commands, consistency, deadline).await {
        if let (Answer::Hold { hold, .. }, _) = map_answer(reply)? {
            lines.push(*hold);
        }
    }
    Ok(lines)
}

/// Waits briefly while an item has unfinished carts, which would refuse its deletion. Leaves
/// the deletion at least as much time.
pub(crate) async fn wait_before_deletion(state: &HttpState, name: NameRef<'_>, deadline: Instant) {
    let deadline = (deadline - DELETION_WAIT).min(runtime::now() + DELETION_WAIT);
    let is_busy = |shard| state.read_local(shard, |it| it.has_unfinished_carts(name)) == Some(true);
    while state.node.shards().into_iter().any(is_busy) && pause(deadline).await {}
}
