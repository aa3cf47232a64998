//! The interface that a node offers to the HTTP layer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use holdfast_client::api;
use holdfast_ledger::{
    CommitPoint, HomeRule, Homes, Ledger, LogIndex, NodeId, SchemaVersion, ShardId,
};
use serde::{Deserialize, Serialize};

use super::progress::NodeProgress;
use super::reports::ReportWriter;
use super::status::{Abstention, NodeStatus};
use crate::access::{AccessControl, AccessSurvey};
use crate::backup::BackupSource;
use crate::feed::EventFeed;
use crate::membership::{
    Admission, ClusterChange, ClusterChangeError, ClusterChangeOutcome, ClusterView, ConfirmedMove,
    JoinClaim, UnrecordedMove,
};
use crate::routing::{HistoryReader, MemberSpec};
use crate::runtime::{self, Instant};
use crate::shard::{Histogram, Reply, Request};
use crate::transfer::VerdictReader;

/// The interval at which a lagging replica is polled, on a node that cannot watch it.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The operations that a node offers to its HTTP handlers.
pub trait NodeApi: Send + Sync + 'static {
    /// Answers one request by its deadline, on this node or at the shard's leader.
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply>;

    /// Answers each request independently and returns the replies in order.
    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>>;

    /// Returns the status of the node and its shards.
    fn status(&self) -> NodeStatus;

    /// Returns the reason why the node does not stand for election, if any.
    fn abstention(&self) -> Option<Abstention> {
        self.status().abstains.map(Abstention::of_message)
    }

    /// Returns the ids of the node's shards. Prefer this to [`NodeApi::status`], which collects
    /// every metric.
    fn shards(&self) -> Vec<ShardId> {
        self.status().shards.iter().map(|shard| shard.shard).collect()
    }

    /// Returns the rule for the homes of items. The default reads it from a replica.
    fn homes(&self) -> Homes {
        let mut rule = HomeRule::default();
        self.read_replica(ShardId(0), &mut |ledger, _| rule = ledger.homes().rule);
        Homes { shards: u16::try_from(self.shards().len()).unwrap_or(u16::MAX), rule }
    }

    /// Returns whether the node has closed its shards, or has none yet. A request that is under way
    /// must then conclude nothing from the replicas that it does not find.
    fn has_stopped(&self) -> bool {
        false
    }

    /// Calls `read` once with this node's replica of a shard and its applied log index, or not at
    /// all if the node has no such replica. `read` must be brief: the shard waits for it.
    ///
    /// Without this method adjustments cannot be listed, and every shortage counts as retryable.
    fn read_replica(&self, _shard: ShardId, _read: &mut dyn FnMut(&Ledger, LogIndex)) {}

    /// Notes that a request waits for this node's replica of a shard. The node then asks the leader
    /// for the entries that it holds back under load.
    fn hasten_replica(&self, _shard: ShardId) {}

    /// Waits until this node's replica has applied `commit`. Returns false if the deadline comes
    /// first, or the node has no such replica any more. The default polls the replica.
    fn wait_for_replica(&self, commit: CommitPoint, deadline: Instant) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            loop {
                let mut applied = None;
                self.read_replica(commit.shard, &mut |_, index| applied = Some(index));
                match applied {
                    Some(index) if index >= commit.index => return true,
                    Some(_) if runtime::now() + POLL_INTERVAL < deadline => {}
                    Some(_) | None => return false,
                }
                self.hasten_replica(commit.shard);
                runtime::sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Returns the durations of the log's syncs since the start, in seconds; `None` without a log.
    fn log_sync_seconds(&self) -> Option<Histogram> {
        None
    }

    /// Returns how often this node's balancers have visited a bucket since the start.
    fn stock_visits(&self) -> u64 {
        0
    }

    /// Returns the active schema version as this node has applied it.
    fn schema(&self) -> SchemaVersion {
        self.status().schema.active
    }

    /// Returns the node's access state. Without one the API is open, so a wrapper around another
    /// node must pass this call on.
    fn access(&self) -> Option<Arc<AccessControl>> {
        None
    }

    /// Returns the event feed of a running node.
    fn events(&self) -> Option<Arc<EventFeed>> {
        None
    }

    /// Returns the source of backups of a running node.
    fn backups(&self) -> Option<Arc<BackupSource>> {
        None
    }

    /// Returns the access to the filed sales of a running node.
    fn history(&self) -> Option<HistoryReader> {
        None
    }

    /// Returns the access to the sold-out verdicts of a running node.
    fn verdicts(&self) -> Option<VerdictReader> {
        None
    }

    /// Collects the members' access state, optionally with their callers that sent no token.
    fn survey_access(
        &self,
        _with_anonymous: bool,
        _deadline: Instant,
    ) -> BoxFuture<'static, AccessSurvey> {
        Box::pin(async { AccessSurvey::default() })
    }

    /// Sets the function that answers other members' requests for reports.
    fn serve_reports(&self, _writer: ReportWriter) {}

    /// Asks every other member for a report, and returns those that arrive by the deadline.
    fn collect_reports(&self, _request: Bytes, _deadline: Instant) -> BoxFuture<'_, Vec<Bytes>> {
        Box::pin(async { Vec::new() })
    }

    /// Runs the first step of `cluster init`: an empty node takes the offered identity, creates its
    /// log and returns the log's UUID. The call is idempotent.
    fn adopt(&self, offer: Adopt, rule: HomeRule) -> BoxFuture<'static, Result<Adopted, String>>;

    /// Runs the second step of `cluster init`: opens the shards with these members. Each shard's
    /// preferred leader initialises its Raft group.
    fn begin(&self, members: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>>;

    /// Reads the roster and collects every node's report.
    fn sight(
        &self,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<ClusterView, ClusterChangeError>> {
        Box::pin(async { Err(ClusterChangeError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Checks a change and, unless this is a dry run, carries it out.
    fn order(
        &self,
        _change: ClusterChange,
        _rehearsal: bool,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<ClusterChangeOutcome, ClusterChangeError>> {
        Box::pin(async { Err(ClusterChangeError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Returns whether the node keeps pace with its leaders, its proposals and its links.
    fn progress(&self) -> NodeProgress {
        NodeProgress::default()
    }

    /// Returns the members whose new address shard 0 cannot commit.
    fn unrecorded_moves(&self) -> Vec<UnrecordedMove> {
        Vec::new()
    }

    /// Makes the members call a node at a new peer address, on an operator's word that its old
    /// process is gone.
    fn confirm_address(
        &self,
        _node: NodeId,
        _peer_addr: String,
    ) -> BoxFuture<'static, Result<ConfirmedMove, ClusterChangeError>> {
        Box::pin(async { Err(ClusterChangeError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Admits a new machine that presents a valid token.
    fn admit(
        &self,
        _claim: JoinClaim,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<JoinGrant, ClusterChangeError>> {
        Box::pin(async { Err(ClusterChangeError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Returns the request with which this node would join. Fails unless the node is empty.
    fn accept_invitation(&self, _token: String) -> BoxFuture<'static, Result<api::Join, String>> {
        Box::pin(async { Err(CANNOT_JOIN.to_owned()) })
    }

    /// Starts this node with a response of `/admin/v1/join`. Fails if that admits another machine.
    fn accept_admission(
        &self,
        _response: serde_json::Value,
    ) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async { Err(CANNOT_JOIN.to_owned()) })
    }
}

const CANNOT_JOIN: &str = "this node cannot join a cluster";

/// The error of membership calls on a node without a cluster.
const NO_NODES: &str = "this node belongs to no cluster";

/// Everything that an admitted machine needs to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGrant {
    /// The cluster.
    pub cluster_id: [u8; 16],
    /// The settings that all replicas share.
    pub settings: holdfast_ledger::Settings,
    /// The node's id and the members.
    pub admission: Admission,
}

/// The identity that `cluster init` gives to an empty node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopt {
    /// The cluster, 16 random bytes in hex.
    pub cluster_id: String,
    /// The node's new id.
    pub node: NodeId,
    /// The settings that all replicas share.
    pub settings: holdfast_ledger::Settings,
}

/// An empty node's response to [`Adopt`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopted {
    /// The new log's UUID: 16 random bytes in hex.
    pub log_uuid: String,
    /// The address for other nodes.
    pub peer_addr: String,
    /// The address for HTTP clients.
    pub http_addr: String,
    /// The node's region.
    pub region: String,
}
