//! Upgrades the schema version that the cluster writes.
//!
//! An upgrade needs an operator's change, and every member of every shard must report that it reads
//! the next version. Nodes that join later are checked at admission.

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{Command, NodeId, Rule, SchemaVersion, SetRoster, SetSchema};

use super::cluster_change::{
    ATTEMPTS_MAX, ClusterChangeError, ClusterChangeOutcome, ClusterChangePlan, RuleViolation,
    violation,
};
use super::coordinator::Coordinator;
use super::preflight::every_shard_is_led;
use super::report::ClusterView;
use crate::runtime::Instant;

/// Returns the next schema version, or `None` if no node reads a newer one.
///
/// # Errors
///
/// Returns the rule that prevents the upgrade.
pub(crate) fn next_version(view: &ClusterView) -> Result<Option<SchemaVersion>, RuleViolation> {
    let next = view.schema.next();
    every_shard_is_led(view)?;
    let mut members: BTreeSet<NodeId> = view.roster.present().map(|(node, _)| node).collect_tree();
    for shard in view.all_shards() {
        if let Some((_, leader)) = view.leader(shard) {
            members.extend(&leader.members);
        }
    }
    let reads = |node: &NodeId| view.reads_of(*node).is_some_and(|reads| reads.has(next));
    if members.iter().all(|node| view.reads_of(*node).is_some() && !reads(node)) {
        return Ok(None);
    }
    let lacks = members.iter().find(|node| !reads(node));
    let Some(node) = lacks else { return Ok(Some(next)) };
    let count = members.iter().filter(|node| reads(node)).count();
    let all = members.len();
    let why = match view.reads_of(*node) {
        Some(reads) => format!(
            "node {node} reads schema versions {reads}: install a newer holdfast there (or raise \
             its `node.schema_max`)"
        ),
        None => {
            format!("node {node} does not answer: start it, or run `holdfast node remove {node}`")
        }
    };
    let message = format!("{count} of {all} nodes read schema version {next}: needs {all}. {why}");
    violation("every-node-reads-it", message)
}

impl Coordinator {
    /// Upgrades the cluster to the next schema version.
    pub(crate) async fn upgrade(
        &self,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<ClusterChangeOutcome, ClusterChangeError> {
        for _ in 0..ATTEMPTS_MAX {
            let (next, view, _) = self.check(deadline, next_version).await?;
            let active = view.schema;
            let Some(to) = next else {
                let mut message =
                    format!("the schema version is {active}, the newest that any node reads");
                if active < SchemaVersion::NEWEST {
                    message += &format!(
                        ". This build reads up to {}, but `node.schema_max` holds it back: remove \
                         that key on every node, restart them in turn, and run this again",
                        SchemaVersion::NEWEST
                    );
                }
                return Ok(ClusterChangeOutcome::Done(message));
            };
            let grace = self.grace_warning(to);
            if dry_run {
                let steps = vec![format!("the schema version goes from {active} to {to}")];
                let warning = format!(
                    "there is no way back: a build that reads only up to version {active} will no \
                     longer start in this cluster"
                );
                return Ok(ClusterChangeOutcome::Planned(ClusterChangePlan {
                    steps,
                    warnings: [warning].into_iter().chain(grace).collect(),
                }));
            }
            let after = ClusterView { schema: to, ..view };
            let further = match next_version(&after) {
                Ok(Some(next)) => format!("; every node reads {next} too: run it again"),
                Ok(None) | Err(_) => String::new(),
            };
            let roster = after.roster;
            let members = SetRoster { if_revision: roster.revision, before: None, roster };
            let set = Command::SetSchema(Box::new(SetSchema { to, members }));
            if self.set(set, deadline).await? {
                let grace = grace.map(|it| format!(". {it}")).unwrap_or_default();
                let message =
                    format!("the schema version is {to} now, and was {active}{further}{grace}");
                return Ok(ClusterChangeOutcome::Done(message));
            }
        }
        Err(ClusterChangeError::contended())
    }

    fn grace_warning(&self, to: SchemaVersion) -> Option<String> {
        if to != Rule::SalesAreRetainedAlone.since() {
            return None;
        }
        self.router.shards().iter().find_map(|shard| {
            let ledger = &shard.replica().read().ledger;
            ledger.grace_warning(ledger.keeps_tenants_whole())
        })
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{LeaderId, Roster, RosterNode, RosterRole, SchemaRange, ShardId};

    use super::*;
    use crate::membership::report::{NodeReport, ReplicaReport};

    const TWO: SchemaVersion = SchemaVersion(2);

    fn view(newest: &[(u64, Option<u16>)]) -> ClusterView {
        let voter =
            RosterNode { role: RosterRole::Voter, log_uuid: [1; 16], ..RosterNode::default() };
        let nodes = newest.iter().map(|(node, _)| (NodeId(*node), voter.clone())).collect();
        let members: BTreeSet<NodeId> = newest.iter().map(|(node, _)| NodeId(*node)).collect();
        let report = |node: u64| NodeReport {
            stands: true,
            shards: vec![ReplicaReport {
                shard: ShardId(0),
                leads: (node == 1).then_some(LeaderId { term: 1, node: NodeId(1) }),
                voters: vec![members.clone()],
                members: members.clone(),
                settled: true,
                ..ReplicaReport::default()
            }],
        };
        let alive = newest.iter().filter(|(_, newest)| newest.is_some());
        let reads = newest.iter().filter_map(|(node, newest)| {
            // Version 0 stands for a build that responds but reports no range.
            let newest = newest.filter(|newest| *newest > 0)?;
            Some((NodeId(*node), SchemaRange::up_to(SchemaVersion(newest))))
        });
        ClusterView {
            roster: Roster { revision: 1, nodes, ..Roster::default() },
            shards: 1,
            told: alive.map(|(node, _)| (NodeId(*node), report(*node))).collect(),
            schema: SchemaVersion::FIRST,
            reads: reads.collect(),
        }
    }

    #[test]
    fn version_goes_on_only_when_every_member_of_every_shard_reads_the_next() {
        let all = view(&[(1, Some(2)), (2, Some(2)), (3, Some(2))]);
        assert_eq!(next_version(&all), Ok(Some(TWO)));
        let one_lacks = next_version(&view(&[(1, Some(2)), (2, Some(2)), (3, Some(1))]));
        let rule = one_lacks.expect_err("node 3 does not read it");
        assert_eq!(rule.name, "every-node-reads-it");
        assert!(rule.words.contains("2 of 3 nodes read schema version 2: needs 3"), "{rule:?}");
        assert!(rule.words.contains("node 3 reads schema versions 1 to 1"), "{rule:?}");
        let rule = next_version(&view(&[(1, Some(2)), (2, None), (3, Some(2))]));
        let rule = rule.expect_err("node 2 is silent");
        assert!(rule.words.contains("node 2 does not answer"), "{rule:?}");
        let rule = next_version(&view(&[(1, Some(2)), (2, Some(0)), (3, Some(2))]));
        let rule = rule.expect_err("a build that announces nothing reads the first");
        assert!(rule.words.contains("node 2 reads schema versions 1 to 1"), "{rule:?}");
        let old = view(&[(1, Some(1)), (2, Some(1))]);
        assert_eq!(next_version(&old), Ok(None));
    }

    #[test]
    fn a_member_of_one_shard_counts_also_when_the_roster_lets_it_go() {
        let mut seen = view(&[(1, Some(2)), (2, Some(2)), (3, None)]);
        seen.roster.nodes.remove(&NodeId(3));
        let rule = next_version(&seen).expect_err("shard 0 still sends to node 3");
        assert!(rule.words.contains("node 3 does not answer"), "{rule:?}");
    }

    #[test]
    fn without_a_leader_of_every_shard_nothing_is_raised() {
        let seen = ClusterView { shards: 2, ..view(&[(1, Some(2))]) };
        let rule = next_version(&seen).expect_err("shard 1 has no leader");
        assert_eq!(rule.name, "every-shard-has-a-leader");
    }
}
