//! Upgrades the schema version that the cluster writes.
//!
//! An upgrade needs an operator's change, and every member of every shard must report that it reads
//! the new version. Nodes that join later are checked at admission.
//!
//! A cluster below [`SchemaVersion::OLDEST_SERVED`] sells nothing, so its upgrade waits for no
//! silent member. If that member returns with an older build, it stops at the first later entry.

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

/// Returns the newest version that all members read, or `None` if none that answers reads a newer
/// one than the active.
///
/// # Errors
///
/// Returns the rule that prevents the upgrade.
fn target_version(view: &ClusterView) -> Result<Option<SchemaVersion>, RuleViolation> {
    every_shard_is_led(view)?;
    let mut members: BTreeSet<NodeId> = view.roster.present().map(|(node, _)| node).collect_tree();
    for shard in view.all_shards() {
        if let Some((_, leader)) = view.leader(shard) {
            members.extend(&leader.members);
        }
    }
    let is_migration = view.schema < SchemaVersion::OLDEST_SERVED;
    if is_migration {
        members.retain(|node| view.reads_of(*node).is_some());
    }
    let needed = view.schema.next().max(SchemaVersion::OLDEST_SERVED);
    let reads = |node: &NodeId| view.reads_of(*node).is_some_and(|reads| reads.has(needed));
    if !is_migration && !members.iter().any(reads) {
        return Ok(None);
    }
    let Some(node) = members.iter().find(|node| !reads(node)) else {
        return Ok(members.iter().filter_map(|node| Some(view.reads_of(*node)?.newest)).min());
    };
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
    let message =
        format!("{count} of {all} nodes read schema version {needed}: needs {all}. {why}");
    violation("every-node-reads-it", message)
}

impl Coordinator {
    /// Upgrades the cluster to the newest schema version that all its members read.
    pub(crate) async fn upgrade(
        &self,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<ClusterChangeOutcome, ClusterChangeError> {
        for _ in 0..ATTEMPTS_MAX {
            let (target, view, _) = self.check(deadline, target_version).await?;
            let active = view.schema;
            let Some(to) = target else {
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
            let grace = self.grace_warning(active);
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
            if self.raise_schema(view, to, deadline).await? {
                let grace = grace.map(|it| format!(". {it}")).unwrap_or_default();
                let message = format!("the schema version is {to} now, and was {active}{grace}");
                return Ok(ClusterChangeOutcome::Done(message));
            }
        }
        Err(ClusterChangeError::contended())
    }

    /// Takes one entry for each version. Returns false if the roster of `view` has changed.
    async fn raise_schema(
        &self,
        view: ClusterView,
        target: SchemaVersion,
        deadline: Instant,
    ) -> Result<bool, ClusterChangeError> {
        let mut roster = view.roster;
        for to in (view.schema.next().0..=target.0).map(SchemaVersion) {
            let members =
                SetRoster { if_revision: roster.revision, before: None, roster: roster.clone() };
            let set = Command::SetSchema(Box::new(SetSchema { to, members }));
            if !self.set(set, deadline).await? {
                return Ok(false);
            }
            roster.revision += 1;
        }
        Ok(true)
    }

    fn grace_warning(&self, active: SchemaVersion) -> Option<String> {
        if active >= Rule::SalesAreRetainedAlone.since() {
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
            Some((NodeId(*node), SchemaRange::up_to(SchemaVersion((*newest)?))))
        });
        ClusterView {
            roster: Roster { revision: 1, nodes, ..Roster::default() },
            shards: 1,
            told: alive.map(|(node, _)| (NodeId(*node), report(*node))).collect(),
            schema: SchemaVersion(11),
            reads: reads.collect(),
        }
    }

    #[test]
    fn version_goes_to_the_newest_that_every_member_of_every_shard_reads() {
        let all = view(&[(1, Some(14)), (2, Some(13)), (3, Some(14))]);
        assert_eq!(target_version(&all), Ok(Some(SchemaVersion(13))));
        let one_lacks = target_version(&view(&[(1, Some(12)), (2, Some(12)), (3, Some(11))]));
        let rule = one_lacks.expect_err("node 3 does not read it");
        assert_eq!(rule.name, "every-node-reads-it");
        assert!(rule.words.contains("2 of 3 nodes read schema version 12: needs 3"), "{rule:?}");
        assert!(rule.words.contains("node 3 reads schema versions 1 to 11"), "{rule:?}");
        let rule = target_version(&view(&[(1, Some(12)), (2, None), (3, Some(12))]));
        let rule = rule.expect_err("node 2 is silent");
        assert!(rule.words.contains("node 2 does not answer"), "{rule:?}");
        assert_eq!(target_version(&view(&[(1, Some(11)), (2, Some(11))])), Ok(None));
        assert_eq!(target_version(&view(&[(1, Some(11)), (2, Some(11)), (3, None)])), Ok(None));
    }

    #[test]
    fn migration_passes_a_silent_member_but_no_older_build() {
        let old = |newest| ClusterView { schema: SchemaVersion(5), ..view(newest) };
        let one_dead = old(&[(1, Some(12)), (2, None), (3, Some(12))]);
        assert_eq!(target_version(&one_dead), Ok(Some(SchemaVersion(12))));
        let rule = target_version(&old(&[(1, Some(11)), (2, Some(10)), (3, Some(11))]));
        let rule = rule.expect_err("version 10 sells nothing");
        assert!(rule.words.contains("node 2 reads schema versions 1 to 10"), "{rule:?}");
    }

    #[test]
    fn a_member_of_one_shard_counts_also_when_the_roster_lets_it_go() {
        let mut seen = view(&[(1, Some(12)), (2, Some(12)), (3, None)]);
        seen.roster.nodes.remove(&NodeId(3));
        let rule = target_version(&seen).expect_err("shard 0 still sends to node 3");
        assert!(rule.words.contains("node 3 does not answer"), "{rule:?}");
    }

    #[test]
    fn without_a_leader_of_every_shard_nothing_is_raised() {
        let seen = ClusterView { shards: 2, ..view(&[(1, Some(12))]) };
        let rule = target_version(&seen).expect_err("shard 1 has no leader");
        assert_eq!(rule.name, "every-shard-has-a-leader");
    }
}
