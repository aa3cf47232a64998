//! The nodes' reports on their replicas, and the combined view of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{
    LeaderId, LogIndex, NodeId, Roster, RosterRole, SchemaRange, SchemaVersion, ShardId,
};
use serde::{Deserialize, Serialize};

/// One node's report on its replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Whether the node stands for election.
    pub stands: bool,
    /// The replicas, ordered by shard id.
    pub shards: Vec<ReplicaReport>,
}

/// The state of one replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// The shard.
    pub shard: ShardId,
    /// This node's leadership, if it leads with a fresh quorum.
    pub leads: Option<LeaderId>,
    /// The voter sets: one, or two during joint consensus.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All voters and learners.
    pub members: BTreeSet<NodeId>,
    /// Whether that membership is committed.
    pub settled: bool,
    /// The last index in the replica's log.
    pub last_log: LogIndex,
    /// The last index known to be committed.
    pub committed: LogIndex,
    /// The last applied index. It reflects the replica's own log or checkpoint, not a leader's
    /// estimate.
    pub applied: LogIndex,
    /// The index of the newest checkpoint.
    pub checkpoint: LogIndex,
}

/// The input to membership decisions: the roster and the nodes' reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// The roster.
    pub roster: Roster,
    /// The number of shards.
    pub shards: u16,
    /// The reports of the nodes that responded.
    pub told: BTreeMap<NodeId, NodeReport>,
    /// The schema version that the cluster writes.
    pub schema: SchemaVersion,
    /// The schema versions that each node reads, if they were requested.
    pub reads: BTreeMap<NodeId, SchemaRange>,
}

impl ClusterView {
    /// Returns a shard's leader and its report.
    pub fn leader(&self, shard: ShardId) -> Option<(NodeId, &ReplicaReport)> {
        let all =
            self.told.iter().filter_map(|(node, report)| Some((*node, report.replica(shard)?)));
        all.filter(|(_, replica)| replica.leads.is_some()).max_by_key(|(_, one)| one.leads)
    }

    /// Returns the numbers of all shards.
    pub(crate) fn all_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shards).map(ShardId)
    }

    /// Returns whether a node answered.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.told.contains_key(&node)
    }

    /// Returns the schema versions that a node reads, or `None` if it did not respond.
    pub(crate) fn reads_of(&self, node: NodeId) -> Option<SchemaRange> {
        self.reads.get(&node).copied()
    }

    /// Returns the voters according to the roster.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.roster.seated(RosterRole::Voter).collect_tree()
    }

    /// Returns the number of committed entries that a node has not applied, or `None` if the node
    /// or the leader did not respond.
    pub fn lag(&self, shard: ShardId, node: NodeId) -> Option<u64> {
        let (_, leader) = self.leader(shard)?;
        let replica = self.told.get(&node)?.replica(shard)?;
        Some(leader.committed.0.saturating_sub(replica.applied.0))
    }

    /// Returns the voters that remain when a node loses its vote.
    pub(super) fn voters_without(&self, node: NodeId) -> BTreeSet<NodeId> {
        self.roster.seated(RosterRole::Voter).filter(|voter| *voter != node).collect_tree()
    }

    /// Returns how many of these nodes answered.
    pub(super) fn count_alive(&self, nodes: &BTreeSet<NodeId>) -> usize {
        nodes.iter().filter(|node| self.is_alive(**node)).count()
    }

    pub(super) fn is_drained(&self, node: NodeId) -> bool {
        self.roster.nodes.get(&node).is_some_and(|seat| seat.drained)
    }
}

impl NodeReport {
    /// Returns the report on one shard.
    pub fn replica(&self, shard: ShardId) -> Option<&ReplicaReport> {
        self.shards.iter().find(|replica| replica.shard == shard)
    }
}

/// Returns the size of a majority of `voters`.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reports are taken at different moments, so a deposed leader's may be among them.
    #[test]
    fn newest_leadership_counts() {
        let report = |node, term| {
            let leads = Some(LeaderId { term, node: NodeId(node) });
            let shards = vec![ReplicaReport { leads, ..ReplicaReport::default() }];
            (NodeId(node), NodeReport { stands: true, shards })
        };
        let told = [report(1, 4), report(2, 5), report(3, 3)].into();
        let view = ClusterView { told, ..ClusterView::default() };
        assert_eq!(view.leader(ShardId(0)).map(|(node, _)| node), Some(NodeId(2)));
    }
}
