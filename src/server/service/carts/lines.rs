//! Reads and ends a cart's lines on behalf of a request.
//!
//! The cart's leader ends lines in any case. A request that does it first lets its caller see the
//! effect at once: a released unit can be held again, and a sold line returned.

use std::time::Duration;

use super::pause;
use crate::server::ledger::cart::LineRef;
use crate::server::ledger::{Answer, Command, HoldState, HoldView, NameRef};
use crate::server::runtime::{self, Instant};
use crate::server::service::gateway::{FailedReply, Gateway};
use crate::server::shard::{Consistency, Outcome};

/// The longest that a decided request waits for its lines. It covers an election.
const SETTLE_MAX: Duration = Duration::from_secs(1);
/// The wait ends this long before the deadline, so that the response arrives in time.
const REPLY_MARGIN: Duration = Duration::from_millis(10);
/// The longest that a deletion waits for the last step of carts that have just ended.
const DELETION_WAIT: Duration = Duration::from_millis(300);

impl Gateway {
    /// Ends the lines if the cart has ended, and returns those that exist. Returns `None` if a
    /// shard does not answer in time.
    pub(crate) async fn settle_lines(
        &self,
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
            let lines = self.collect_lines(commands, Consistency::Leader, deadline).await.ok();
            if lines.is_some() || !pause(deadline).await {
                return lines;
            }
        }
    }

    /// Calls [`Gateway::settle_lines`] if an answer shows a cart.
    pub(crate) async fn settle_answer(
        &self,
        answer: &Answer,
        deadline: Instant,
    ) -> Option<Vec<HoldView>> {
        let Answer::Hold { hold, .. } = answer else { return None };
        hold.cart()?;
        Box::pin(self.settle_lines(hold, deadline)).await
    }

    /// Returns the lines that exist, or `None` if the hold is no cart.
    pub(crate) async fn read_lines(
        &self,
        hold: &HoldView,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Option<Vec<HoldView>>, FailedReply> {
        let lines = hold.lines();
        if lines.is_empty() {
            return Ok(None);
        }
        if consistency == Consistency::Local {
            return Ok(Some(lines.iter().filter_map(|line| self.local_line(line)).collect()));
        }
        let commands = lines.into_iter().map(LineRef::read).collect();
        self.collect_lines(commands, consistency, deadline).await.map(Some)
    }

    /// Waits briefly while an item has unfinished carts, which would refuse its deletion. Leaves
    /// the deletion at least as much time.
    pub(crate) async fn wait_before_deletion(&self, name: NameRef<'_>, deadline: Instant) {
        let deadline = (deadline - DELETION_WAIT).min(runtime::now() + DELETION_WAIT);
        let is_busy = |on| self.read_local(on, |it| it.has_unfinished_carts(name)) == Some(true);
        while self.node.shards().into_iter().any(is_busy) && pause(deadline).await {}
    }

    pub(super) fn local_line(&self, line: &LineRef) -> Option<HoldView> {
        self.read_local(line.site.shard, |ledger| ledger.line_view(line))?.map(|view| *view)
    }

    async fn collect_lines(
        &self,
        commands: Vec<Command>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Vec<HoldView>, FailedReply> {
        let mut lines = Vec::with_capacity(commands.len());
        for reply in self.send(commands, consistency, deadline).await {
            let reply = FailedReply::check(reply)?;
            let Outcome::Answered(answer) = reply.outcome else {
                return Err(FailedReply(Box::new(reply)));
            };
            if let Answer::Hold { hold, .. } = answer {
                lines.push(*hold);
            }
        }
        Ok(lines)
    }
}

/// Returns whether any line of a sold cart may still be sold, given the result of
/// `Gateway::settle_lines`.
pub(crate) fn may_be_sold(lines: Option<&[HoldView]>) -> bool {
    lines.is_none_or(|lines| lines.iter().any(|line| line.state == HoldState::Sold))
}
