//! The operations of a node that take more than one request, or that read its replicas.
//!
//! They use only [`NodeApi`], so they also work behind a program's own node. This file has the
//! steps that they share; `carts`, `items` and `reads` have most operations. None knows of HTTP.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{
    Answer, CommitPoint, Found, KeyScope, Ledger, NameRef, NodeId, Query, ShardId,
};

use super::node_api::NodeApi;
use crate::access::AccessControl;
use crate::runtime::{self, Instant};
use crate::shard::{Consistency, Hop, Outcome, Reply, Request, Statement};

/// The longest wait for the local replica. Beyond it, another node would respond sooner.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// The handlers' way to run a protocol or to read a replica.
pub(crate) struct Gateway {
    pub(super) node: Arc<dyn NodeApi>,
    pub(super) access: Arc<AccessControl>,
}

/// The log position and the leader that a reply came from.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Origin {
    pub commit: Option<CommitPoint>,
    pub leader: Option<NodeId>,
}

impl Origin {
    pub(crate) fn of(reply: &Reply) -> Origin {
        Origin { commit: reply.commit.as_deref().copied(), leader: reply.leader }
    }
}

/// A reply that ends an operation: a refusal, a failure, or a result of the wrong kind.
#[derive(Debug)]
pub(crate) struct FailedReply(pub(crate) Box<Reply>);

impl FailedReply {
    /// Passes a reply on unless it is a refusal or a failure.
    pub(super) fn check(reply: Reply) -> Result<Reply, FailedReply> {
        let is_success = match &reply.outcome {
            Outcome::Answered(answer) => !matches!(answer, Answer::Refused(_)),
            Outcome::Found(_) | Outcome::InFlight => true,
            Outcome::Paused(_)
            | Outcome::Overloaded
            | Outcome::Late
            | Outcome::Unknown
            | Outcome::Elsewhere { .. }
            | Outcome::NotServing(_)
            | Outcome::Unsupported => false,
        };
        if is_success { Ok(reply) } else { Err(FailedReply(Box::new(reply))) }
    }
}

impl Gateway {
    pub(crate) fn new(node: Arc<dyn NodeApi>, access: Arc<AccessControl>) -> Gateway {
        Gateway { node, access }
    }

    /// Sends one of a request's several statements. It is forwarded, never redirected.
    pub(crate) async fn forward(
        &self,
        statement: Statement,
        consistency: Consistency,
        deadline: Instant,
    ) -> Reply {
        self.node.ask(Request { statement, deadline, consistency, hop: Hop::Forward }).await
    }

    /// Asks the leader for the receipt of a placing key.
    pub(crate) async fn receipt(
        &self,
        scope: KeyScope,
        consistency: Consistency,
        deadline: Instant,
    ) -> Reply {
        self.forward(Statement::query(Query::Receipt(scope), None), consistency, deadline).await
    }

    /// Asks a leader, and waits briefly until the local replica knows all that the leader knew.
    /// Returns whether it does. `shard` is that of [`Statement::query`].
    pub(super) async fn catch_up_with_leader(
        &self,
        query: Query,
        shard: Option<ShardId>,
        deadline: Instant,
    ) -> Result<bool, FailedReply> {
        let statement = Statement::query(query, shard);
        let reply = self.forward(statement, Consistency::Leader, deadline).await;
        if !matches!(reply.outcome, Outcome::Found(_)) {
            return Err(FailedReply(Box::new(reply)));
        }
        Ok(!self.still_lags(&Origin::of(&reply), deadline).await)
    }

    /// Waits briefly for the local replica to reach `origin`. Returns whether it still lags.
    pub(crate) async fn still_lags(&self, origin: &Origin, deadline: Instant) -> bool {
        let Some(commit) = origin.commit else { return false };
        let until = deadline.min(runtime::now() + CATCH_UP_MAX);
        !self.catch_up(commit, until).await
            && (self.read_local(commit.shard, |_| ()).is_some() || self.node.has_stopped())
    }

    /// Waits until the local replica has applied `commit`. Returns whether it did so in time.
    pub(crate) async fn catch_up(&self, commit: CommitPoint, deadline: Instant) -> bool {
        // Most calls end here, without the allocation of a future.
        let mut is_applied = false;
        self.node.read_replica(commit.shard, &mut |_, index| is_applied = index >= commit.index);
        is_applied || self.node.wait_for_replica(commit, deadline).await
    }

    /// Reads the local replica of a shard. Returns `None` if the node has none.
    pub(super) fn read_local<T>(
        &self,
        shard: ShardId,
        mut read: impl FnMut(&Ledger) -> T,
    ) -> Option<T> {
        let mut result = None;
        self.node.read_replica(shard, &mut |ledger, _| result = Some(read(ledger)));
        result
    }

    pub(super) fn find_local(&self, shard: ShardId, query: &Query) -> Option<Found> {
        self.read_local(shard, |ledger| ledger.run_query(query))
    }

    pub(crate) fn homes_of(&self, tenant: &str) -> Vec<ShardId> {
        self.node.homes().of_tenant(tenant).map_or_else(|| self.node.shards(), |home| vec![home])
    }

    /// Returns the further shards with holds of a tenant, by this node's replica of its home. A
    /// read of all its holds waits for no other shard, because that one may be paused.
    pub(crate) fn shards_beside_homes(&self, tenant: &str) -> Vec<ShardId> {
        let home = self.node.homes().of_tenant(tenant);
        let shards =
            home.and_then(|home| self.read_local(home, |it| it.shards_with_copies(tenant)));
        shards.into_iter().flatten().collect()
    }

    pub(crate) fn home_of(&self, name: NameRef<'_>) -> ShardId {
        self.node.homes().of(name)
    }
}
