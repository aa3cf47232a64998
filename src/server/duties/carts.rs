//! Ends the lines of a shard's ended carts (steps 5 and 6 in `ledger/cart`).
//!
//! The work comes from applied state, so a new leader continues it. A cursor keeps the lines of an
//! unreachable shard from starving the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use crate::server::ledger::cart::{LineRef, RecordAddress};
use crate::server::ledger::{Answer, Command, HoldView, ShardId};
use crate::server::planted::Fault;
use crate::server::routing::Router;
use crate::server::runtime;
use crate::server::shard::{
    Addressed, Consistency, FirstLeadership, Hop, Outcome, Reply, ShardHandle,
};

/// The interval between checks for ended carts.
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
        let mut first = FirstLeadership::under(Fault::SettlementEnds);
        while !*stop.borrow() && !first.has_ended(&task.shard) {
            let carts = if task.shard.leads() { task.next_carts() } else { Vec::new() };
            let has_progressed = !carts.is_empty() && task.settle(carts).await;
            if !has_progressed || task.after.is_none() {
                runtime::sleep(POLL_INTERVAL).await;
            }
        }
    }

    fn next_carts(&mut self) -> Vec<(HoldView, Vec<LineRef>)> {
        let (state, mut carts, mut count) = (self.shard.replica().read(), Vec::new(), 0);
        for (at, cart) in state.ledger.owing_carts(self.after.take()) {
            let lines = cart.lines();
            count += lines.len();
            carts.push((*cart, lines));
            if count >= LINES_PER_ROUND {
                self.after = Some(at);
                break;
            }
        }
        carts
    }

    /// Returns whether any cart was finished.
    async fn settle(&self, carts: Vec<(HoldView, Vec<LineRef>)>) -> bool {
        let own = self.shard.shard();
        let mut last_steps = Vec::new();
        let mut ends: BTreeMap<ShardId, (Vec<usize>, Vec<Command>)> = BTreeMap::new();
        for (cart, lines) in carts {
            let Some(is_sold) = cart.sells_lines() else { continue };
            // The request that ended the cart has usually ended the lines too.
            for line in lines.into_iter().filter(|line| !self.has_ended(line)) {
                let (owners, commands) = ends.entry(line.site.shard).or_default();
                owners.push(last_steps.len());
                commands.push(line.end(is_sold));
            }
            last_steps.push(Some(cart.lines_ended(own)));
        }
        let sent = ends.into_iter().map(|(shard, (owners, commands))| async move {
            (owners, self.send(shard, commands).await)
        });
        for (owners, replies) in join_all(sent).await {
            for (at, owner) in owners.into_iter().enumerate() {
                if !replies.get(at).is_some_and(is_done) {
                    last_steps[owner] = None;
                }
            }
        }
        let last_steps: Vec<Command> = last_steps.into_iter().flatten().collect();
        self.send(own, last_steps).await.iter().any(is_done)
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
        let (consistency, deadline) = (Consistency::Leader, runtime::now() + STEP_TIMEOUT);
        let address = |it: Command| Addressed { shard, statement: it.into(), consistency };
        let statements = commands.into_iter().map(address).collect();
        let mut routed = self.router.route(shard, statements, deadline, Hop::Forward).await;
        self.router.forward_moved(&mut routed, deadline, Hop::Forward).await;
        routed.replies
    }
}

fn is_done(reply: &Reply) -> bool {
    matches!(reply.outcome, Outcome::Answered(Answer::Hold { .. } | Answer::Noted))
}
