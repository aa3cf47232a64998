//! Ends the lines of a shard's ended carts (steps 5 and 6 in `ledger/shop/cart`), and delivers the
//! returns of its bundles and carts (`ledger/shop/cart/returns.rs`).
//!
//! The work comes from applied state, so a new leader continues it. A cursor keeps the lines of an
//! unreachable shard from starving the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::shop::cart::{LineRef, ReturnDelivery};
use holdfast_ledger::{Answer, Command, HoldView, RecordAddress, ShardId};
use tokio::sync::watch;

use crate::routing::Router;
use crate::runtime;
use crate::shard::{Addressed, Consistency, Hop, Reply, ShardHandle};

/// The interval between rounds while carts owe their lines.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout of each step. It bounds the delay that a silent shard causes for the others.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);
/// A round takes no more carts once it has this many lines, which leaves the queues to callers.
const LINES_PER_ROUND: usize = 512;

/// The task that ends lines. Every node runs one per shard.
pub(crate) struct CartSettlement {
    shard: ShardHandle,
    router: Arc<Router>,
    /// The last cart of the previous round, if more were waiting.
    after: Option<RecordAddress>,
}

impl CartSettlement {
    /// Runs on the shard's runtime until the node stops.
    pub(crate) async fn run(shard: ShardHandle, router: Arc<Router>, stop: watch::Receiver<bool>) {
        let mut task = CartSettlement { shard, router, after: None };
        while !*stop.borrow() {
            let carts = if task.shard.leads() { task.next_carts() } else { Vec::new() };
            let has_progressed = !carts.is_empty() && task.settle(carts).await;
            if !has_progressed || task.after.is_none() {
                let intervals = (POLL_INTERVAL, runtime::REST_TICK);
                task.shard.replica().next_poll(intervals, |it| it.ledger.has_owing_carts()).await;
            }
        }
    }

    fn next_carts(&mut self) -> Vec<HoldView> {
        let state = self.shard.replica().read();
        let mut carts = Vec::new();
        let mut count = 0;
        // A leader that replays its log sees paid debts, whose messages would recall filed lines.
        if self.shard.fence.may_answer(state.applied).is_err() {
            return carts;
        }
        for (at, cart) in state.ledger.owing_carts(self.after.take()) {
            count +=
                cart.cart().map_or_else(|| cart.bundle_parts().len(), |it| it.terms.sites.len());
            carts.push(*cart);
            if count >= LINES_PER_ROUND {
                self.after = Some(at);
                break;
            }
        }
        carts
    }

    /// Returns whether any debt was paid.
    async fn settle(&self, carts: Vec<HoldView>) -> bool {
        let own = self.shard.shard();
        let debts: Vec<_> = carts.iter().flat_map(|cart| self.debts_of(cart)).collect();
        let messages = debts.iter().flat_map(LineDebt::messages).collect();
        let mut answers = self.deliver(messages).await.into_iter();
        let last_steps = debts.into_iter().filter_map(|debt| {
            let answers: Vec<_> = answers.by_ref().take(debt.message_count()).collect();
            debt.conclusion(&answers)
        });
        let last_steps = last_steps.collect();
        let replies = self.send(own, last_steps).await;
        replies.into_iter().any(|reply| is_done(&reply.into_answer()))
    }

    fn debts_of(&self, cart: &HoldView) -> impl Iterator<Item = LineDebt> {
        let end = cart.owed_end().map(|is_sold| {
            // The request that ended the cart has usually ended the lines too.
            let lines = cart.lines().into_iter().filter(|line| !self.has_ended(line)).collect();
            LineDebt::End { lines, is_sold, last: Box::new(cart.lines_ended(self.shard.shard())) }
        });
        end.into_iter().chain(cart.owed_returns().map(LineDebt::Returns))
    }

    /// Sends commands to all their shards at once, and returns the answers in order.
    async fn deliver(&self, messages: Vec<(ShardId, Command)>) -> Vec<Option<Answer>> {
        let mut by_shard: BTreeMap<ShardId, (Vec<usize>, Vec<Command>)> = BTreeMap::new();
        let mut answers = Vec::new();
        for (shard, command) in messages {
            let (positions, commands) = by_shard.entry(shard).or_default();
            positions.push(answers.len());
            commands.push(command);
            answers.push(None);
        }
        let sent = by_shard.into_iter().map(|(shard, (positions, commands))| async move {
            positions.into_iter().zip(self.send(shard, commands).await)
        });
        for (at, reply) in join_all(sent).await.into_iter().flatten() {
            answers[at] = reply.into_answer();
        }
        answers
    }

    fn has_ended(&self, line: &LineRef) -> bool {
        let handle = self.router.shard(line.site.shard);
        let state = handle.and_then(|handle| handle.replica().try_read());
        state.is_some_and(|state| state.ledger.has_ended(line))
    }

    async fn send(&self, shard: ShardId, commands: Vec<Command>) -> Vec<Reply> {
        if commands.is_empty() || self.router.shard(shard).is_none() {
            return Vec::new();
        }
        let consistency = Consistency::Leader;
        let deadline = runtime::now() + STEP_TIMEOUT;
        let address = |it: Command| Addressed { shard, statement: it.into(), consistency };
        let statements = commands.into_iter().map(address).collect();
        let mut routed = self.router.route(shard, statements, deadline, Hop::Forward).await;
        self.router.forward_moved(&mut routed, deadline, Hop::Forward).await;
        routed.replies
    }
}

/// The messages that one hold owes to lines.
enum LineDebt {
    End { lines: Vec<LineRef>, is_sold: bool, last: Box<Command> },
    Returns(ReturnDelivery),
}

impl LineDebt {
    fn message_count(&self) -> usize {
        match self {
            LineDebt::End { lines, .. } => lines.len(),
            LineDebt::Returns(delivery) => delivery.lines.len(),
        }
    }

    fn messages(&self) -> Vec<(ShardId, Command)> {
        match self {
            LineDebt::End { lines, is_sold, .. } => {
                lines.iter().map(|line| (line.site.shard, line.clone().end(*is_sold))).collect()
            }
            LineDebt::Returns(delivery) => delivery.messages().collect(),
        }
    }

    /// Returns the command that ends the debt, if every line has acknowledged its message.
    fn conclusion(self, answers: &[Option<Answer>]) -> Option<Command> {
        match self {
            LineDebt::End { last, .. } => answers.iter().all(is_done).then_some(*last),
            LineDebt::Returns(delivery) => delivery.conclusion_from(answers),
        }
    }
}

fn is_done(answer: &Option<Answer>) -> bool {
    matches!(answer, Some(Answer::Hold { .. } | Answer::Noted))
}
