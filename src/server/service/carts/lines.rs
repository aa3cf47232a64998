//! Reads and ends a cart's lines on behalf of a request.
//!
//! The cart's leader ends lines in any case. A request that does it first lets its caller see the
//! effect at once: a released unit can be held again, and a sold line returned.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::shop::cart::LineRef;
use holdfast_ledger::{Answer, BucketRef, Command, HoldId, HoldView, ItemRef, Ledger, NameRef};

use super::pause;
use crate::runtime::{self, Instant};
use crate::service::gateway::{FailedReply, Gateway, Origin};
use crate::shard::{Consistency, Outcome, Reply};

/// The longest that a decided request waits for its lines. It covers an election.
const SETTLE_MAX: Duration = Duration::from_secs(1);
/// The wait ends this long before the deadline, so that the response arrives in time.
pub(super) const REPLY_MARGIN: Duration = Duration::from_millis(10);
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
        self.lines_until(cart, settle_deadline(deadline)).await
    }

    pub(super) async fn lines_until(
        &self,
        cart: &HoldView,
        deadline: Instant,
    ) -> Option<Vec<HoldView>> {
        if let Some(lines) = cart.attached_lines() {
            return Some(lines);
        }
        cart.cart()?;
        let owed_end = cart.owed_end();
        let command = |line: LineRef| match owed_end {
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

    /// Delivers the returns that the hold in an answer owes, and shows their result in that hold.
    /// Returns whether all have arrived in time.
    pub(crate) async fn settle_returns(&self, answer: &mut Answer, deadline: Instant) -> bool {
        let Answer::Hold { hold, .. } = answer else { return true };
        if hold.owed_returns().is_none() {
            return true;
        }
        let deadline = settle_deadline(deadline);
        let Some(mut lines) = Box::pin(self.deliver_returns(hold, deadline)).await else {
            return false;
        };
        // The lines that are bundles pass the return on to their parts.
        let onward = lines.iter_mut().map(|line| self.deliver_returns(line, deadline));
        join_all(onward).await.iter().all(Option::is_some)
    }

    /// Runs steps 2 and 3 of `ledger/shop/cart/returns.rs`, and returns the lines that exist.
    pub(super) async fn deliver_returns(
        &self,
        hold: &mut HoldView,
        deadline: Instant,
    ) -> Option<Vec<HoldView>> {
        let mut lines = Vec::new();
        while let Some(delivery) = hold.owed_returns() {
            let commands = delivery.messages().map(|(_, command)| command).collect();
            let replies = self.send(commands, Consistency::Leader, deadline).await;
            let answers: Vec<_> = replies.into_iter().map(Reply::into_answer).collect();
            if let Some(last) = delivery.conclusion_from(&answers)
                && let Some(Answer::Hold { hold: settled, .. }) =
                    self.forward(last.into(), Consistency::Leader, deadline).await.into_answer()
            {
                // The rest of the view stays that of the caller's own return.
                hold.facts.as_mut()?.bundle = settled.facts?.bundle;
                lines =
                    answers.into_iter().flatten().filter_map(hold_in).map(|line| *line).collect();
            } else if !pause(deadline).await {
                return None;
            }
        }
        Some(lines)
    }

    /// Returns the lines that exist, or `None` if the hold is no cart.
    pub(crate) async fn read_lines(
        &self,
        hold: &HoldView,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Option<Vec<HoldView>>, FailedReply> {
        if let Some(lines) = hold.attached_lines() {
            return Ok(Some(lines));
        }
        let lines = hold.lines();
        if lines.is_empty() {
            return Ok(None);
        }
        if consistency == Consistency::Local {
            let mut found = Vec::with_capacity(lines.len());
            for line in &lines {
                found.extend(self.local_or_filed_line(line, deadline).await?.map(|view| *view));
            }
            return Ok(Some(found));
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

    /// Returns whether a deletion has yet to leave its note in an order.
    pub(crate) fn is_losing_lines(&self, order: &HoldView) -> bool {
        order
            .sites()
            .any(|at| self.read_local(at.shard, |it| it.is_erasing(at.bucket)) == Some(true))
    }

    /// Waits briefly until the orders show the deletion of a line's item, which `origin` has done.
    pub(crate) async fn await_erasure(&self, line: &HoldView, origin: &Origin, deadline: Instant) {
        let HoldId { home, item, bucket, .. } = line.id;
        let deadline = settle_deadline(deadline);
        let key = BucketRef { home, item, bucket };
        self.still_lags(origin, deadline).await;
        let has_lines = |it: &Ledger| it.is_erasing(key) || !it.is_deleted(ItemRef { home, item });
        let is_busy = |shard| self.read_local(shard, has_lines) == Some(true);
        while self.node.shards().into_iter().any(is_busy) && pause(deadline).await {}
    }

    pub(in crate::service) fn local_line(&self, line: &LineRef) -> Option<HoldView> {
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

/// Returns the hold that an answer shows.
pub(super) fn hold_in(answer: Answer) -> Option<Box<HoldView>> {
    let Answer::Hold { hold, .. } = answer else { return None };
    Some(hold)
}

/// Returns the time until which a decided request waits for its lines.
pub(super) fn settle_deadline(deadline: Instant) -> Instant {
    (deadline - REPLY_MARGIN).min(runtime::now() + SETTLE_MAX)
}
