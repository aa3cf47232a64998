//! The path of every request: route it; if its bucket is dry, wait for stock; route it again.
//!
//! Only the leader of a bucket waits for stock. A node that forwards a request passes the leader's
//! reply on unchanged.
//!
//! A bucket is *dry* if it lacks units that other buckets of its item may lend. A reply is
//! *misrouted* if it may come from the wrong shard, and *referred* if the statement cannot be
//! decided without what a dormant bucket of the item knows (`referrals.rs`).

use std::sync::{Arc, OnceLock};

use futures_util::future::{BoxFuture, join_all};
use holdfast_ledger::{NodeId, ShardId};
use tokio::sync::watch;

use super::reports::ReportHook;
use crate::access::AccessControl;
use crate::duties::{
    Archiver, CartSettlement, Comparison, HistoryKeeper, Maintenance, MaintenanceConfig,
    raise_marks,
};
use crate::feed::EventFeed;
use crate::membership::{Coordinator, Reconciler};
use crate::peer::Network;
use crate::routing::{
    MemberSpec, Positioned, Routed, Router, ShardGroups, is_misrouted, is_referred, no_such_shard,
};
use crate::runtime::Instant;
use crate::shard::{Addressed, Consistency, Hop, Reply, Request, ShardHandle, Statement};
use crate::transfer::{Balancer, Delivery, StockExchange, StockPolicy, TransferLimits};

/// The entrance for all requests to a running node. Shared by all threads.
#[derive(Debug)]
pub struct Service {
    pub(crate) router: Arc<Router>,
    pub(crate) exchange: Arc<StockExchange>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) feed: OnceLock<Arc<EventFeed>>,
    pub(super) access: OnceLock<Arc<AccessControl>>,
    pub(crate) reports: OnceLock<ReportHook>,
}

impl Service {
    /// Creates the service of a node from its open shards, which must be ordered by shard id.
    pub fn open(
        node: NodeId,
        shards: &[ShardHandle],
        members: Vec<MemberSpec>,
        network: Network,
        limits: TransferLimits,
        policy: Arc<dyn StockPolicy>,
    ) -> Arc<Service> {
        let router = Arc::new(Router::new(node, shards.to_vec(), members, network));
        let exchange = Arc::new(StockExchange::new(Arc::clone(&router), limits, policy));
        let coordinator = Arc::new(Coordinator::new(Arc::clone(&router)));
        let feed = OnceLock::new();
        let access = OnceLock::new();
        let reports = OnceLock::new();
        Arc::new(Service { router, exchange, coordinator, feed, access, reports })
    }

    /// Returns the tasks to spawn on a shard's runtime. They end when `stop` becomes true.
    pub(crate) fn background_tasks(
        &self,
        shard: &ShardHandle,
        config: MaintenanceConfig,
        stop: &watch::Receiver<bool>,
    ) -> [BoxFuture<'static, ()>; 9] {
        let Service { router, exchange, coordinator, .. } = self;
        let shard = || shard.clone();
        let stop = || stop.clone();
        let mut reconciler = Reconciler::for_shard(shard(), Arc::clone(coordinator), stop());
        if let Some(feed) = self.feed.get().cloned() {
            reconciler.wait_for_readers(Box::new(move |operation, leaving| {
                let feed = Arc::clone(&feed);
                Box::pin(async move { feed.delays_removal(operation, leaving).await })
            }));
        }
        [
            Box::pin(Maintenance::for_shard(shard(), Arc::clone(router), config, stop()).run()),
            Box::pin(Comparison::for_shard(shard(), Arc::clone(router), config, stop()).run()),
            Box::pin(raise_marks(shard(), Arc::clone(router), stop())),
            Box::pin(CartSettlement::run(shard(), Arc::clone(router), stop())),
            Box::pin(Archiver::run(shard(), Arc::clone(router), stop())),
            Box::pin(HistoryKeeper::run(shard(), Arc::clone(router), stop())),
            Box::pin(Delivery::for_shard(shard(), Arc::clone(exchange), stop()).run()),
            Box::pin(Balancer::for_shard(shard(), Arc::clone(exchange), stop()).run()),
            Box::pin(reconciler.run()),
        ]
    }

    /// Answers one request by its deadline.
    ///
    /// The steps go from the cheapest to the most costly, and the first final reply is returned:
    ///
    /// 1. Add what this node knows from the dormant buckets of a collapsed item.
    /// 2. Answer from this node's memory. Most requests for a sold-out item end here, without
    ///    leaving this thread. A placement at a dry bucket may wait for stock.
    /// 3. Find the shard, after learning the layouts that this node lacks.
    /// 4. Answer a local read that step 2 has left, because it needs the history or a layout.
    /// 5. Ask the shard's leader, on this node or another.
    pub async fn serve(self: Arc<Self>, request: Request) -> Reply {
        let Request { mut statement, deadline, consistency, mut hop } = request;
        let router = &self.router;

        if router.directory.has_collapsed() && self.refer_locally(&mut statement) {
            // A redirect would lose the referral, and the next node might send the caller back.
            hop = Hop::Forward;
        }

        if let Some(shard) = router.shard_for(&statement)
            && let Some(reply) = self.answer_at_once(shard, &statement, consistency)
        {
            let addressed = Addressed { shard, statement, consistency };
            let reply = self.exchange.wait_if_dry(&addressed, reply, deadline).await;
            if !is_referred(&reply) {
                return reply;
            }
            statement = addressed.statement;
        }

        let failures = router.learn_missing([&statement], deadline).await;
        let shard = match router.shard_for(&statement) {
            Some(shard) if !failures.blocks(&statement) => shard,
            Some(_) | None => return router.unroutable(&statement, &failures),
        };
        let addressed = Addressed { shard, statement, consistency };

        if consistency == Consistency::Local
            && let Some(reply) = self.answer_local_read(&addressed, deadline).await
        {
            return reply;
        }

        let mut replies = self.answer_shard(shard, vec![addressed], deadline, hop).await;
        let reply = replies.pop().unwrap_or_else(Reply::unknown);
        router.learn_from(&reply.outcome);
        reply
    }

    /// Answers from the memory of this node's replica, and counts a refusal against the buyer's
    /// rate. Returns `None` if another shard or the history may know better.
    #[inline]
    fn answer_at_once(
        &self,
        shard: ShardId,
        statement: &Statement,
        consistency: Consistency,
    ) -> Option<Reply> {
        let handle = self.router.shard(shard)?;
        let mut reply = handle.answer_from_memory(statement, consistency)?;
        if is_misrouted(&reply) || reply.may_be_filed() {
            return None;
        }
        handle.count_refusal(statement, &mut reply);
        Some(reply)
    }

    /// Answers from this node's replica and its history. Returns `None` for a referred reply.
    async fn answer_local_read(&self, addressed: &Addressed, deadline: Instant) -> Option<Reply> {
        let reply = self.router.answer_from_memory(addressed)?;
        let reply = self.router.with_history(addressed, reply, deadline).await;
        if is_referred(&reply) {
            return None;
        }
        Some(reply)
    }

    /// Answers each request, in order. The deadline and hop of the first apply to all.
    pub async fn serve_all(self: Arc<Self>, mut requests: Vec<Request>) -> Vec<Reply> {
        let Some(&Request { deadline, hop, .. }) = requests.first() else { return Vec::new() };
        if self.router.directory.has_collapsed() {
            for request in &mut requests {
                self.refer_locally(&mut request.statement);
            }
        }
        let (mut groups, mut replies) = self.router.group(requests, deadline).await;
        // If one shard gets all requests, its replies are already in order.
        if groups.0.len() == 1
            && replies.is_empty()
            && let Some((shard, (_, statements))) = groups.0.pop_first()
        {
            return self.answer_shard(shard, statements, deadline, hop).await;
        }
        let mut misrouted = Vec::new();
        for (positions, routed) in self.attempt_all(groups, deadline, hop).await {
            for (at, statement) in routed.misrouted {
                misrouted.push((positions[at], statement));
            }
            replies.put_all(positions, routed.replies);
        }
        for (at, reply) in self.reroute(misrouted, deadline, hop).await {
            replies.put(at, reply);
        }
        replies.finish()
    }

    /// Answers statements that another node forwarded. They are never forwarded again.
    pub(super) async fn answer_forwarded(
        &self,
        shard: ShardId,
        statements: Vec<(Statement, Consistency)>,
        deadline: Instant,
    ) -> Vec<Reply> {
        let Some(handle) = self.router.shard(shard) else {
            return vec![no_such_shard(); statements.len()];
        };
        let address = |(statement, consistency)| Addressed { shard, statement, consistency };
        let statements: Vec<_> = statements.into_iter().map(address).collect();
        if statements.len() == 1
            && let Some(mut reply) = self.router.answer_from_memory(&statements[0])
        {
            handle.count_refusal(&statements[0].statement, &mut reply);
            return vec![self.exchange.wait_if_dry(&statements[0], reply, deadline).await];
        }
        let mut routed = self.router.answer_locally(statements, deadline).await;
        self.exchange.wait_for_dry(&mut routed, deadline).await;
        routed.replies
    }

    /// Answers statements that all appear to belong to one shard.
    async fn answer_shard(
        &self,
        shard: ShardId,
        statements: Vec<Addressed>,
        deadline: Instant,
        hop: Hop,
    ) -> Vec<Reply> {
        let mut routed = self.attempt(shard, statements, deadline, hop).await;
        for (at, reply) in self.reroute(routed.misrouted, deadline, hop).await {
            routed.replies[at] = reply;
        }
        routed.replies
    }

    /// Routes statements to one shard, waits for stock if needed, and follows a moving leader.
    async fn attempt(
        &self,
        shard: ShardId,
        statements: Vec<Addressed>,
        deadline: Instant,
        hop: Hop,
    ) -> Routed {
        let mut routed = self.router.route(shard, statements, deadline, hop).await;
        self.exchange.wait_for_dry(&mut routed, deadline).await;
        self.router.forward_moved(&mut routed, deadline, hop).await;
        if !routed.misrouted.is_empty() {
            self.follow_referrals(&mut routed, deadline).await;
        }
        routed
    }

    /// Runs one attempt per shard concurrently, so a slow shard delays no other shard's pull.
    pub(super) async fn attempt_all(
        &self,
        groups: ShardGroups,
        deadline: Instant,
        hop: Hop,
    ) -> Vec<(Vec<usize>, Routed)> {
        let attempts = groups.0.into_iter().map(|(shard, (positions, statements))| async move {
            (positions, self.attempt(shard, statements, deadline, hop).await)
        });
        join_all(attempts).await
    }

    /// Retries misrouted statements once, with fresh layouts. Returns only the changed replies.
    pub(super) async fn reroute(
        &self,
        misrouted: Positioned,
        deadline: Instant,
        hop: Hop,
    ) -> Vec<(usize, Reply)> {
        if misrouted.is_empty() {
            return Vec::new();
        }
        let (groups, mut replies) = Box::pin(self.router.reroute(misrouted, deadline)).await;
        for (positions, routed) in self.attempt_all(groups, deadline, hop).await {
            replies.extend(positions.into_iter().zip(routed.replies));
        }
        replies
    }
}
