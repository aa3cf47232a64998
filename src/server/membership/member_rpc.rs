//! Membership requests between nodes, sent on the connection that belongs to no shard.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::format::codec::{self, CodecError};
use holdfast_ledger::{LogIndex, NodeId, Roster, RosterNode, SchemaRange, ShardId};
use serde::{Deserialize, Serialize};

use super::coordinator::{Coordinator, RunningProcess};
use super::removal::{MemberStatus, removal_message};
use super::report::{ClusterView, NodeReport, ReplicaReport};
use crate::peer::{Confirmation, Link, PeerError};
use crate::routing::{MemberSpec, uuid_hex};
use crate::runtime::{self, Instant};
use crate::shard::leadership::HandoverCause;
use crate::shard::{HandoverError, ShardHandle};

pub(crate) const MEMBER_RPC_FRAME: u16 = 36;
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// A request to another member. The order of the variants is part of the wire format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberRequest {
    /// Requests the state of the receiver's replicas.
    Report,
    /// Hands a shard's leadership to `to`, or to any eligible voter.
    HandOver { shard: ShardId, to: Option<NodeId> },
    /// Makes a checkpoint of a shard.
    Checkpoint { shard: ShardId },
    /// Notifies the receiver of its removal.
    Dismiss { why: String },
    /// Announces the sender's new addresses. It can reach the others though no leader reaches it.
    Moved(MemberSpec),
    /// Requests the sender's membership status. A non-member may send this too.
    Status,
    /// Requests the schema versions that the receiver reads.
    Schema,
    /// Requests the newest committed roster that the receiver knows.
    Roster,
    /// Offers a committed roster. A non-member may send this too.
    Offer(Box<Roster>),
    /// The bare addresses of `Confirmations`. Release 0.1.1 sends it first, and needs an answer.
    ConfirmedAddresses(BTreeMap<NodeId, String>),
    /// Asks which process answers.
    Process,
    /// Asks how far a node has acknowledged the shards that the receiver leads.
    Acknowledged(NodeId),
    /// Passes on the peer addresses that an operator has confirmed, and what each node advertises.
    Confirmations(BTreeMap<NodeId, Confirmation>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberResponse {
    Report(NodeReport),
    Done(Result<String, String>),
    Status(MemberStatus),
    Schema(SchemaRange),
    Roster(Box<Roster>),
    Process(Option<RunningProcess>),
    Acknowledged(Vec<(ShardId, LogIndex)>),
}

impl MemberResponse {
    /// Returns the response to an action. An error travels as its message.
    fn done(result: Result<String, impl std::error::Error>) -> MemberResponse {
        MemberResponse::Done(result.map_err(|error| error.to_string()))
    }
}

/// A request to a member has no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemberCallError {
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("an unexpected answer")]
    UnexpectedResponse,
}

/// This node has failed to hand a shard over, or to make its checkpoint.
#[derive(Debug, thiserror::Error)]
enum ShardActionError {
    #[error("there is no such shard")]
    UnknownShard,
    #[error("this node no longer leads shard {shard}: try again")]
    NotLeader { shard: ShardId },
    #[error(transparent)]
    Handover(#[from] HandoverError),
    #[error(transparent)]
    Checkpoint(std::io::Error),
}

impl Coordinator {
    pub(crate) async fn handle(&self, request: MemberRequest) -> MemberResponse {
        match request {
            MemberRequest::Report => MemberResponse::Report(self.report()),
            MemberRequest::HandOver { shard, to } => {
                MemberResponse::done(self.hand_over_here(shard, to).await)
            }
            MemberRequest::Checkpoint { shard } => {
                MemberResponse::done(self.checkpoint_here(shard).await)
            }
            MemberRequest::Dismiss { why } => {
                self.dismissed.send_replace(Some(why));
                MemberResponse::Done(Ok("told".to_owned()))
            }
            MemberRequest::Moved(member) => {
                let updated = self.update_addresses(member).await;
                MemberResponse::done(updated.map(|()| "moved".to_owned()))
            }
            MemberRequest::Status => MemberResponse::Status(MemberStatus::Member),
            MemberRequest::Schema => MemberResponse::Schema(self.supported_schemas()),
            MemberRequest::Roster => {
                MemberResponse::Roster(Box::new(self.with_newest_roster(Roster::clone)))
            }
            MemberRequest::ConfirmedAddresses(confirmed) => {
                self.adopt_addresses(confirmed);
                MemberResponse::Done(Ok("confirmed".to_owned()))
            }
            MemberRequest::Confirmations(confirmations) => {
                self.adopt_confirmations(confirmations);
                MemberResponse::Done(Ok("confirmed".to_owned()))
            }
            MemberRequest::Process => MemberResponse::Process(self.process.get().cloned()),
            MemberRequest::Acknowledged(node) => {
                MemberResponse::Acknowledged(self.acknowledged_by(node))
            }
            MemberRequest::Offer(roster) => {
                self.learn_roster(*roster);
                MemberResponse::Status(MemberStatus::Member)
            }
        }
    }

    async fn hand_over_here(
        &self,
        shard: ShardId,
        to: Option<NodeId>,
    ) -> Result<String, ShardActionError> {
        let handle = self.router.shard(shard).ok_or(ShardActionError::UnknownShard)?;
        if handle.fence.leadership().is_none() {
            return Err(ShardActionError::NotLeader { shard });
        }
        handle.hand_over_for(HandoverCause::Requested, self.router.own(), to).await?;
        Ok(format!("node {} handed shard {shard} over", self.router.own()))
    }

    async fn checkpoint_here(&self, shard: ShardId) -> Result<String, ShardActionError> {
        let handle = self.router.shard(shard).ok_or(ShardActionError::UnknownShard)?;
        let made = handle.group.checkpoint().await.map_err(ShardActionError::Checkpoint)?;
        Ok(format!("a checkpoint of shard {shard} at index {}", made.index))
    }

    /// Reports the state of this node's replicas.
    pub(crate) fn report(&self) -> NodeReport {
        let shards = self.router.shards();
        let stands = shards.iter().all(|shard| shard.group.is_electable());
        NodeReport { stands, shards: shards.iter().map(replica_report).collect() }
    }

    /// Sends a request to a node, which may be this one, and waits for the response.
    pub(crate) async fn send_request(
        &self,
        to: &MemberSpec,
        request: MemberRequest,
        deadline: Instant,
    ) -> Result<MemberResponse, MemberCallError> {
        if to.node == self.router.own() {
            return Ok(self.handle(request).await);
        }
        send_over(&self.router.link(to), request, deadline).await
    }

    /// Sends a request to several nodes concurrently. Returns the responses that `take` accepts.
    pub(super) async fn poll_all<T>(
        &self,
        to: impl IntoIterator<Item = MemberSpec>,
        request: MemberRequest,
        take: fn(MemberResponse) -> Option<T>,
    ) -> BTreeMap<NodeId, T> {
        let polls = to.into_iter().map(|member| {
            let request = request.clone();
            async move {
                let deadline = runtime::now() + REPORT_TIMEOUT;
                let response = self.send_request(&member, request, deadline).await.ok()?;
                Some((member.node, take(response)?))
            }
        });
        join_all(polls).await.into_iter().flatten().collect_tree()
    }

    async fn poll_reports(
        &self,
        of: impl IntoIterator<Item = MemberSpec>,
    ) -> BTreeMap<NodeId, NodeReport> {
        let report =
            |reply| if let MemberResponse::Report(report) = reply { Some(report) } else { None };
        self.poll_all(of, MemberRequest::Report, report).await
    }

    /// Collects a report from every node of a roster.
    pub(crate) async fn poll_nodes(&self, roster: Roster) -> ClusterView {
        let told = self.poll_reports(present(&roster)).await;
        let schema = self.local_schema().0;
        let reads = BTreeMap::new();
        ClusterView { roster, shards: self.router.shard_count(), told, schema, reads }
    }

    /// Returns the member that reports the newest leadership of a shard with a fresh quorum.
    pub(crate) async fn poll_leader(&self, shard: ShardId) -> Option<NodeId> {
        let told = self.poll_reports(self.router.members()).await;
        let view = ClusterView { told, ..ClusterView::default() };
        view.leader(shard).map(|(node, _)| node)
    }

    /// Asks every node of a roster which schema versions it reads.
    pub(crate) async fn poll_schemas(&self, roster: &Roster) -> BTreeMap<NodeId, SchemaRange> {
        let reads =
            |reply| if let MemberResponse::Schema(reads) = reply { Some(reads) } else { None };
        self.poll_all(present(roster), MemberRequest::Schema, reads).await
    }

    /// Notifies a node of its removal. Fails if the node does not respond.
    pub(crate) async fn notify_removed(&self, member: &MemberSpec) -> Result<(), MemberCallError> {
        let why = removal_message(member.node);
        let deadline = runtime::now() + REPORT_TIMEOUT;
        self.send_request(member, MemberRequest::Dismiss { why }, deadline).await.map(|_| ())
    }

    /// Returns the reason for this node's removal, if another member knows of one.
    pub(crate) async fn poll_removal(&self) -> Option<String> {
        let ended = |reply| {
            let MemberResponse::Status(MemberStatus::Ended(why)) = reply else { return None };
            Some(why)
        };
        let reasons = self.poll_all(self.router.others(), MemberRequest::Status, ended).await;
        reasons.into_values().next()
    }
}

/// Sends a request over a link, and waits for the response.
pub(super) async fn send_over(
    link: &Link,
    request: MemberRequest,
    deadline: Instant,
) -> Result<MemberResponse, MemberCallError> {
    let body = codec::encode(&request)?;
    let answer = link.send(MEMBER_RPC_FRAME, Bytes::from(body), deadline).await?;
    Ok(codec::decode(&answer)?)
}

/// Returns the current members of a roster.
fn present(roster: &Roster) -> impl Iterator<Item = MemberSpec> + '_ {
    roster.present().map(|(node, seat)| member_spec(node, seat))
}

/// Converts a roster entry to a [`MemberSpec`].
pub fn member_spec(node: NodeId, seat: &RosterNode) -> MemberSpec {
    MemberSpec {
        node,
        log_uuid: uuid_hex(&seat.log_uuid),
        peer_addr: seat.peer_addr.clone(),
        http_addr: seat.http_addr.clone(),
        region: seat.region.clone(),
    }
}

fn replica_report(shard: &ShardHandle) -> ReplicaReport {
    let membership = shard.group.membership();
    let checkpoint = shard.group.checkpoints().current();
    let checkpoint = checkpoint.and_then(|(_, header)| header.state.position);
    ReplicaReport {
        shard: shard.shard(),
        leads: shard.fence.may_propose().ok(),
        settled: membership.committed,
        members: membership.members.keys().copied().collect_tree(),
        voters: membership.voters,
        last_log: shard.group.state().last_log,
        committed: shard.group.committed(),
        applied: shard.replica.read().applied.map_or_default(|at| at.index),
        checkpoint: checkpoint.map_or_default(|at| at.index),
    }
}
