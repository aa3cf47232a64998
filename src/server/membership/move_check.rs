//! Compares an operator's word about a moved node with everything that the members can see.

use std::time::Duration;

use futures_util::future::join;
use holdfast_ledger::{LogIndex, NodeId, ShardId};

use super::cluster_change::ClusterChangeError;
use super::coordinator::{Coordinator, RunningProcess};
use super::member_rpc::{MemberCallError, MemberRequest, MemberResponse, send_over};
use super::report::NodeReport;
use crate::peer::Address;
use crate::runtime;
use crate::shard::ShardHandle;

/// The time in which a process must answer at the new address, and none may at the old one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A process that has answered with a member's identity.
struct Sighting {
    report: NodeReport,
    /// `None` until the node has named its process.
    process: Option<RunningProcess>,
}

/// The node of a move that has passed the checks.
pub(super) struct CheckedMove {
    /// The address that the node advertises.
    pub(super) advertised: String,
    /// Whether the same process answers at the recorded address.
    pub(super) answers_at_recorded: bool,
}

/// The process at `addr` lacks an entry of `shard` that `node` has acknowledged.
#[derive(Debug, thiserror::Error)]
#[error(
    "the node at {addr} runs on an old copy: its log of shard {shard} lacks entries that node \
     {node} has acknowledged. Stop it, and move the directory that the old process left. If that \
     is lost, start the other nodes: holdfast node replace {node}"
)]
pub(crate) struct OldCopyError {
    node: NodeId,
    addr: String,
    shard: ShardId,
}

impl Coordinator {
    /// Checks a node's move from its `recorded` address `to` another.
    ///
    /// # Errors
    ///
    /// The node does not answer there, another process of it answers at the old address, or its log
    /// lacks entries that it has acknowledged to a present leader.
    pub(super) async fn check_move(
        &self,
        recorded: &Address,
        to: &str,
    ) -> Result<CheckedMove, ClusterChangeError> {
        let node = recorded.node;
        let from = &recorded.addr;
        let moved = Address { addr: to.to_owned(), ..recorded.clone() };
        // The node may be replicating already, so its log is read last.
        let acknowledged = self.poll_acknowledged(node).await;
        let (at_old, at_new) = join(self.sight(recorded.clone()), self.sight(moved)).await;
        let new = at_new.map_err(|why| {
            let message = format!(
                "node {node} does not answer at {to} ({why}): start it there, and name its \
                 `peer.advertise`, not its HTTP address"
            );
            ClusterChangeError::rule("node-answers", message)
        })?;
        let is_same = |old: &Sighting| old.process.is_some() && old.process == new.process;
        let answers_at_recorded = at_old.as_ref().is_ok_and(is_same);
        if from != to && at_old.is_ok() && !answers_at_recorded {
            let message = format!(
                "node {node} still answers at {from}, and two processes could sell a unit twice. \
                 Only the old one has all its data: stop both, and move its directory again"
            );
            return Err(ClusterChangeError::rule("old-process-is-gone", message));
        }
        check_log(node, to, &new.report, &acknowledged)
            .map_err(|error| ClusterChangeError::rule("log-is-whole", error.to_string()))?;
        let advertised = new.process.map_or_else(|| to.to_owned(), |process| process.peer_addr);
        Ok(CheckedMove { advertised, answers_at_recorded })
    }

    /// Checks that this node, which now runs at `peer_addr`, has every entry that it has
    /// acknowledged to a present leader.
    pub(super) async fn check_own_log(&self, peer_addr: &str) -> Result<(), OldCopyError> {
        let own = self.router.own();
        let acknowledged = self.poll_acknowledged(own).await;
        check_log(own, peer_addr, &self.report(), &acknowledged)
    }

    /// Returns whether this very process answers at an address.
    pub(super) async fn is_own_process(&self, at: Address) -> bool {
        let seen = self.process_at(at).await;
        seen.is_some() && seen.as_ref() == self.process.get()
    }

    /// Returns the process that answers with this identity at exactly this address.
    pub(super) async fn process_at(&self, at: Address) -> Option<RunningProcess> {
        self.sight(at).await.ok()?.process
    }

    /// Returns how far `node` has acknowledged the log of each shard that this node leads.
    pub(super) fn acknowledged_by(&self, node: NodeId) -> Vec<(ShardId, LogIndex)> {
        let matched =
            |shard: &ShardHandle| Some((shard.shard(), *shard.group.state().matched.get(&node)?));
        self.router.shards().iter().filter_map(matched).collect()
    }

    /// Collects [`Coordinator::acknowledged_by`] from every member except `node`.
    async fn poll_acknowledged(&self, node: NodeId) -> Vec<(ShardId, LogIndex)> {
        let members = self.router.members().into_iter().filter(|member| member.node != node);
        let indexes = |response| {
            if let MemberResponse::Acknowledged(indexes) = response { Some(indexes) } else { None }
        };
        let answers = self.poll_all(members, MemberRequest::Acknowledged(node), indexes).await;
        answers.into_values().flatten().collect()
    }

    /// Asks the process with this identity at exactly this address.
    async fn sight(&self, at: Address) -> Result<Sighting, MemberCallError> {
        let link = self.router.network().probe_link(at);
        let deadline = runtime::now() + PROBE_TIMEOUT;
        let ask = |request| send_over(&link, request, deadline);
        let MemberResponse::Report(report) = ask(MemberRequest::Report).await? else {
            return Err(MemberCallError::UnexpectedResponse);
        };
        let process = match ask(MemberRequest::Process).await {
            Ok(MemberResponse::Process(process)) => process,
            Ok(_) | Err(_) => None,
        };
        Ok(Sighting { report, process })
    }
}

/// Fails if the process at `addr` lacks an entry that `node` has acknowledged.
fn check_log(
    node: NodeId,
    addr: &str,
    report: &NodeReport,
    acknowledged: &[(ShardId, LogIndex)],
) -> Result<(), OldCopyError> {
    let last_log = |shard| report.replica(shard).map(|replica| replica.last_log);
    match acknowledged.iter().find(|(shard, at)| last_log(*shard) < Some(*at)) {
        Some(&(shard, _)) => Err(OldCopyError { node, addr: addr.to_owned(), shard }),
        None => Ok(()),
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use super::*;
    use crate::membership::fixtures::{Answering, Cluster, MemberConversation};
    use crate::raft::fixtures::{eventually, run};
    use crate::routing::address_of;

    const THIRD: NodeId = NodeId(3);

    /// Lets node 2, a follower, check the move of node 3 to a new port, at which `process` answers.
    /// Waits for the `expected` result, because a process that a stall delays counts as gone.
    async fn expect_of_move(
        cluster: &Cluster,
        process: &MemberConversation,
        expected: Result<(), &'static str>,
    ) {
        let listener = process.listen().await;
        let recorded = address_of(&cluster.member(THIRD));
        let follower = &cluster.node(NodeId(2)).coordinator;
        eventually(&format!("{expected:?}"), async || {
            let checked = match follower.check_move(&recorded, listener.local_addr()).await {
                Ok(_) => Ok(()),
                Err(ClusterChangeError::Rule(rule)) => Err(rule.name),
                Err(error) => panic!("{error}"),
            };
            (checked == expected).then_some(())
        })
        .await;
    }

    #[test]
    fn node_moves_only_with_its_whole_log_and_after_its_old_process_has_gone() {
        run(async {
            let cluster = Cluster::start().await;
            let old = cluster.node(THIRD);
            old.advertise(1, "");
            let new = |answering| {
                let process = old.other_process(answering);
                process.advertise(2, "");
                process
            };
            // One process may answer at two addresses.
            expect_of_move(&cluster, old, Ok(())).await;
            expect_of_move(&cluster, &new(Answering::Truly), Err("old-process-is-gone")).await;
            cluster.let_answer(THIRD, Answering::Never);
            expect_of_move(&cluster, &new(Answering::Never), Err("node-answers")).await;
            expect_of_move(&cluster, &new(Answering::WithEmptyLog), Err("log-is-whole")).await;
            expect_of_move(&cluster, &new(Answering::Truly), Ok(())).await;
        });
    }

    #[test]
    fn processes_of_an_older_release_are_never_taken_for_one() {
        run(async {
            let cluster = Cluster::start().await;
            let old = cluster.node(THIRD);
            assert!(!old.coordinator.is_own_process(address_of(&cluster.member(THIRD))).await);
            let copy = old.other_process(Answering::Truly);
            expect_of_move(&cluster, &copy, Err("old-process-is-gone")).await;
        });
    }
}
