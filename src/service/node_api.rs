//! The interface that a node offers to the HTTP layer.

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::status::NodeStatus;
use crate::ledger::{Ledger, LogIndex, NodeId, SchemaVersion, ShardId};
use crate::membership::{Admission, ClusterView, JoinClaim, Order, OrderError, OrderOutcome};
use crate::routing::MemberSpec;
use crate::runtime::Instant;
use crate::shard::{Histogram, Reply, Request};

/// What a node offers to those who speak for its callers.
pub trait NodeApi: Send + Sync + 'static {
    /// Answers one question by its deadline, on whichever node it must be asked.
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply>;

    /// Answers many questions of one caller in one go, densely and in order. Each is a decision of
    /// its own.
    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>>;

    /// Tells how the node and its shards are.
    fn status(&self) -> NodeStatus;

    /// Names the node's shards. [`NodeApi::status`] walks every bucket, under the lock that the ledger
    /// is changed under: who only wants their numbers asks here.
    fn shards(&self) -> Vec<ShardId> {
        self.status().shards.iter().map(|shard| shard.shard).collect()
    }

    /// Calls `read` once with this node's replica of a shard and its applied log index, or not at
    /// all if the node has no such replica. `read` must be brief: the shard waits for it.
    ///
    /// Without this method adjustments cannot be listed, and every shortage counts as retryable.
    fn read_replica(&self, _shard: ShardId, _read: &mut dyn FnMut(&Ledger, LogIndex)) {}

    /// Returns the durations of the log's syncs since the start, in seconds; `None` without a log.
    fn log_sync_seconds(&self) -> Option<Histogram> {
        None
    }

    /// Returns the active schema version as this node has applied it.
    fn schema(&self) -> SchemaVersion {
        self.status().schema.active
    }

    /// First step of `cluster init` on an empty node: it takes the identity that it is given, makes
    /// its log, and tells the log's uuid. The same offer again gives the same answer.
    fn adopt(&self, offer: Adopt) -> BoxFuture<'static, Result<Adopted, String>>;

    /// Second step, asked of every node: opens the shards with these members. The node that stands
    /// first in a shard's order of preference founds its Raft group.
    fn begin(&self, members: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>>;

    /// Reads the roster of nodes and asks each how its replicas are.
    fn sight(&self, _deadline: Instant) -> BoxFuture<'static, Result<ClusterView, OrderError>> {
        Box::pin(async { Err(OrderError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Judges an order that changes the nodes and, unless it is a rehearsal, takes it.
    fn order(
        &self,
        _order: Order,
        _rehearsal: bool,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<OrderOutcome, OrderError>> {
        Box::pin(async { Err(OrderError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Lets a new machine in that has a token.
    fn admit(
        &self,
        _claim: JoinClaim,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<JoinGrant, OrderError>> {
        Box::pin(async { Err(OrderError::Unavailable(NO_NODES.to_owned())) })
    }
}

/// What a desk without a cluster says of nodes.
const NO_NODES: &str = "this node belongs to no cluster";

/// What a new machine is told, with what only the node knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGrant {
    /// The cluster.
    pub cluster_id: [u8; 16],
    /// What every replica agrees on.
    pub settings: crate::ledger::Settings,
    /// Its id and the members.
    pub admission: Admission,
}

/// The identity that `cluster init` gives to an empty node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopt {
    /// The cluster, 16 random bytes in hex.
    pub cluster_id: String,
    /// The node's id from now on.
    pub node: NodeId,
    /// What every replica agrees on.
    pub settings: crate::ledger::Settings,
}

/// What an empty node answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopted {
    /// Its new log, 16 random bytes in hex.
    pub log_uuid: String,
    /// Where its peers reach it.
    pub peer_addr: String,
    /// Where services reach it.
    pub http_addr: String,
    /// Its region.
    pub region: String,
}
