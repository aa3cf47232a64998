//! What nodes ask of each other about the membership, on the lane that belongs to no shard.
//!
//! A stranger (a node that was removed, or one with another log than the one on record) is let in
//! as far as the lobby: there it may ask how it stands, and nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::coordinator::Coordinator;
use super::removal::{MemberStatus, removal_message};
use super::report::{ClusterView, NodeReport, ReplicaReport};
use crate::codec;
use crate::collect::CollectTree;
use crate::ledger::{NodeId, Roster, SchemaRange, Seat, ShardId};
use crate::routing::{MemberSpec, uuid_hex};
use crate::runtime::{self, Instant};
use crate::shard::ShardHandle;

/// The frame kind of errands.
pub(crate) const MEMBER_RPC_FRAME: u16 = 36;
/// How long a node may take to tell how its replicas are.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// How long it may take to write new addresses down.
const MOVE_TIMEOUT: Duration = Duration::from_secs(1);

/// What one node asks of another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberRequest {
    /// How its replicas are.
    Report,
    /// Hand the leadership of a shard over, to this node or to whoever can win.
    HandOver { shard: ShardId, to: Option<NodeId> },
    /// Make a checkpoint of a shard.
    Checkpoint { shard: ShardId },
    /// You are removed.
    Dismiss { why: String },
    /// I am at other addresses now. One whom no leader finds can reach the others all the same.
    Moved(MemberSpec),
    /// How do I stand? The only one that a stranger may ask.
    Status,
    /// Which schema versions it reads.
    Schema,
    /// The roster, as far as it has applied it.
    Roster,
}

/// What is answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberResponse {
    Report(NodeReport),
    Done(Result<String, String>),
    Status(MemberStatus),
    Schema(SchemaRange),
    Roster(Box<Roster>),
}

impl Coordinator {
    pub(crate) async fn handle(&self, request: MemberRequest) -> MemberResponse {
        match request {
            MemberRequest::Report => MemberResponse::Report(self.report()),
            MemberRequest::HandOver { shard, to } => {
                MemberResponse::Done(self.hand_over_here(shard, to).await)
            }
            MemberRequest::Checkpoint { shard } => {
                MemberResponse::Done(self.checkpoint_here(shard).await)
            }
            MemberRequest::Dismiss { why } => {
                self.dismissed.send_replace(Some(why));
                MemberResponse::Done(Ok("told".to_owned()))
            }
            MemberRequest::Moved(member) => {
                MemberResponse::Done(self.update_addresses(member).await)
            }
            MemberRequest::Status => MemberResponse::Status(MemberStatus::Member),
            MemberRequest::Schema => MemberResponse::Schema(self.supported_schemas()),
            MemberRequest::Roster => {
                MemberResponse::Roster(Box::new(self.with_roster(Roster::clone)))
            }
        }
    }

    async fn hand_over_here(&self, shard: ShardId, to: Option<NodeId>) -> Result<String, String> {
        let handle = self.router.shard(shard).ok_or("there is no such shard")?;
        if handle.fence.leadership().is_none() {
            return Err(format!("this node does not lead shard {shard} any more: ask again"));
        }
        handle.hand_over(self.router.own(), to).await?;
        Ok(format!("node {} handed shard {shard} over", self.router.own()))
    }

    async fn checkpoint_here(&self, shard: ShardId) -> Result<String, String> {
        let handle = self.router.shard(shard).ok_or("there is no such shard")?;
        let made = handle.group.checkpoint().await.map_err(|error| error.to_string())?;
        Ok(format!("a checkpoint of shard {shard} at index {}", made.index))
    }

    /// Tells how the replicas of this node are.
    pub fn report(&self) -> NodeReport {
        let shards = self.router.shards();
        let stands = shards.iter().all(|shard| shard.group.is_electable());
        NodeReport { stands, shards: shards.iter().map(replica_report).collect() }
    }

    /// Sends an errand to a node and waits for what comes of it.
    pub(crate) async fn send_request(
        &self,
        to: &MemberSpec,
        request: MemberRequest,
        deadline: Instant,
    ) -> Result<MemberResponse, String> {
        if to.node == self.router.own() {
            return Ok(self.handle(request).await);
        }
        let body = codec::encode(&request).map_err(|error| error.to_string())?;
        let sent = self.router.link(to).send(MEMBER_RPC_FRAME, Bytes::from(body), deadline);
        let answer = sent.await.map_err(|error| error.to_string())?;
        codec::decode(&answer).map_err(|error| error.to_string())
    }

    /// Sends the same errand to many nodes at once, and returns what each answered that `take`
    /// takes.
    async fn ask_all<T>(
        &self,
        to: impl IntoIterator<Item = MemberSpec>,
        request: MemberRequest,
        take: fn(MemberResponse) -> Option<T>,
    ) -> BTreeMap<NodeId, T> {
        let asked = to.into_iter().map(|member| {
            let request = request.clone();
            async move {
                let deadline = runtime::now() + REPORT_TIMEOUT;
                let told = self.send_request(&member, request, deadline).await.ok()?;
                Some((member.node, take(told)?))
            }
        });
        join_all(asked).await.into_iter().flatten().collect_tree()
    }

    async fn ask_reports(
        &self,
        of: impl IntoIterator<Item = MemberSpec>,
    ) -> BTreeMap<NodeId, NodeReport> {
        let report =
            |reply| if let MemberResponse::Report(report) = reply { Some(report) } else { None };
        self.ask_all(of, MemberRequest::Report, report).await
    }

    fn others(&self) -> impl Iterator<Item = MemberSpec> + use<> {
        let own = self.router.own();
        self.router.members().into_iter().filter(move |member| member.node != own)
    }

    /// Asks every node of a roster how its replicas are.
    pub(crate) async fn poll_nodes(&self, roster: Roster) -> ClusterView {
        let told = self.ask_reports(present(&roster)).await;
        let (schema, reads) = (self.local_schema().0, BTreeMap::new());
        ClusterView { roster, shards: self.router.shard_count(), told, schema, reads }
    }

    /// Asks every member whether it leads a shard, and returns the one that says so, its quorum
    /// fresh, of the newest leadership.
    pub(crate) async fn poll_leader(&self, shard: ShardId) -> Option<NodeId> {
        let told = self.ask_reports(self.router.members()).await;
        let view = ClusterView { told, ..ClusterView::default() };
        view.leader(shard).map(|(node, _)| node)
    }

    /// Asks every node of a roster which schema versions it reads.
    pub(crate) async fn ask_schemas(&self, roster: &Roster) -> BTreeMap<NodeId, SchemaRange> {
        let reads =
            |reply| if let MemberResponse::Schema(reads) = reply { Some(reads) } else { None };
        self.ask_all(present(roster), MemberRequest::Schema, reads).await
    }

    /// Tells a node that it was removed.
    ///
    /// # Errors
    ///
    /// Words, when it did not answer.
    pub(crate) async fn notify_removed(&self, member: &MemberSpec) -> Result<(), String> {
        let why = removal_message(member.node);
        let deadline = runtime::now() + REPORT_TIMEOUT;
        self.send_request(member, MemberRequest::Dismiss { why }, deadline).await.map(|_| ())
    }

    /// Writes the new addresses of a member into the roster.
    async fn update_addresses(&self, member: MemberSpec) -> Result<String, String> {
        let deadline = runtime::now() + MOVE_TIMEOUT;
        let (mut roster, _) = self.read_roster(deadline).await?;
        let seat = roster.nodes.get_mut(&member.node).ok_or("the roster has no such node")?;
        if uuid_hex(&seat.log_uuid) != member.log_uuid {
            return Err("the roster has another log for that node".to_owned());
        }
        if (&seat.peer_addr, &seat.http_addr) != (&member.peer_addr, &member.http_addr) {
            seat.peer_addr = member.peer_addr;
            seat.http_addr = member.http_addr;
            match self.set_roster(roster, None, deadline).await {
                Ok(true) => {}
                Ok(false) => return Err("another change came first".to_owned()),
                Err(why) => return Err(why.to_string()),
            }
        }
        Ok("moved".to_owned())
    }

    /// Tells the cluster where this node is now, by way of any member that answers.
    ///
    /// # Errors
    ///
    /// Words, when nobody could write it down.
    pub(crate) async fn announce_move(&self, own: MemberSpec) -> Result<(), String> {
        // It may lead the roster's shard itself: then no other member reaches that leader.
        let Err(mut last) = self.update_addresses(own.clone()).await else { return Ok(()) };
        for member in self.others() {
            let deadline = runtime::now() + MOVE_TIMEOUT;
            let request = MemberRequest::Moved(own.clone());
            match self.send_request(&member, request, deadline).await {
                Ok(MemberResponse::Done(Ok(_))) => return Ok(()),
                Ok(MemberResponse::Done(Err(why))) | Err(why) => last = why,
                Ok(_) => {}
            }
        }
        Err(last)
    }

    /// Asks the other members how this node stands, and returns why its part has ended, if one of
    /// them knows.
    pub(crate) async fn poll_removal(&self) -> Option<String> {
        let ended = |reply| {
            if let MemberResponse::Status(MemberStatus::Ended(why)) = reply {
                Some(why)
            } else {
                None
            }
        };
        let told = self.ask_all(self.others(), MemberRequest::Status, ended).await;
        told.into_values().next()
    }

    /// Asks the other members for the roster, and returns the newest that any has applied: what a
    /// member has applied is committed.
    pub(crate) async fn poll_roster(&self) -> Option<Roster> {
        let roster =
            |reply| if let MemberResponse::Roster(roster) = reply { Some(*roster) } else { None };
        let told = self.ask_all(self.others(), MemberRequest::Roster, roster).await;
        told.into_values().max_by_key(|roster| roster.revision)
    }
}

/// The nodes of a roster that are there.
fn present(roster: &Roster) -> impl Iterator<Item = MemberSpec> + '_ {
    roster.present().map(|(node, seat)| member_spec(node, seat))
}

/// A seat as the rest of the node knows a member.
pub fn member_spec(node: NodeId, seat: &Seat) -> MemberSpec {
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
        applied: shard.replica.read().applied.map(|at| at.index).unwrap_or_default(),
        checkpoint: checkpoint.map(|at| at.index).unwrap_or_default(),
    }
}
