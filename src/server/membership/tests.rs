//! Tests that an operator's change passes its checks before it has any effect.

use std::sync::Arc;

use futures_util::future::join;
use holdfast_ledger::{
    HomeRule, NodeId, OperationState, PauseReason, ROSTER_SHARD, Roster, RosterRole, SchemaRange,
};
use tokio::sync::watch;

use super::fixtures::{Answering, Cluster, deadline, without_shards};
use super::{
    ClusterChange, ClusterChangeError, ClusterChangeOutcome, Coordinator, JoinClaim, Reconciler,
};
use crate::raft::MemberChange;
use crate::raft::fixtures::{PATIENCE, eventually, member, run, until};
use crate::routing::Router;
use crate::runtime;
use crate::shard::FenceCause;

const THIRD: NodeId = NodeId(3);

/// Returns the outcome of a change, or the name of the rule that it breaks. Repeats the change if a
/// stall of the machine has made a node seem dead.
async fn order(
    cluster: &Cluster,
    change: &ClusterChange,
    dry_run: bool,
) -> Result<ClusterChangeOutcome, &'static str> {
    eventually("a decision", async || {
        match cluster.coordinator().order(change.clone(), dry_run, [7; 16], deadline()).await {
            Ok(outcome) => Some(Ok(outcome)),
            Err(ClusterChangeError::Rule(rule)) => (!rule.is_transient()).then_some(Err(rule.name)),
            Err(error) => panic!("{error}"),
        }
    })
    .await
}

fn operation_of(outcome: Result<ClusterChangeOutcome, &str>) -> u64 {
    let Ok(ClusterChangeOutcome::Begun(started)) = outcome else { panic!("{outcome:?}") };
    started.id
}

/// Orders the replacement of a node, and returns the claim of the new machine.
async fn claim_to_replace(cluster: &Cluster, replaced: u8) -> JoinClaim {
    let invite = ClusterChange::Replace { node: NodeId(replaced.into()), valid: 10 * PATIENCE };
    let outcome = order(cluster, &invite, false).await;
    let Ok(ClusterChangeOutcome::Begun(started)) = outcome else { panic!("{outcome:?}") };
    JoinClaim {
        token: started.token.expect("an invitation has a token"),
        log_uuid: [100 + replaced; 16],
        peer_addr: format!("127.0.0.1:{replaced}"),
        http_addr: format!("127.0.0.1:1{replaced}"),
        region: String::new(),
        reads: cluster.coordinator().supported_schemas(),
    }
}

#[test]
fn refused_change_and_dry_run_leave_the_roster_as_it_is() {
    run(async {
        let cluster = Cluster::start().await;
        let remove = |fewer| ClusterChange::Remove { node: THIRD, fewer };
        assert_eq!(order(&cluster, &remove(false), false).await, Err("three-voters"));
        let planned = order(&cluster, &remove(true), true).await;
        assert!(matches!(planned, Ok(ClusterChangeOutcome::Planned(_))), "{planned:?}");
        assert_eq!(cluster.roster().revision, 0);
    });
}

#[test]
fn repeated_removal_is_one_operation_that_takes_the_node_out_of_the_group() {
    run(async {
        let cluster = Cluster::start().await;
        let remove = |node| ClusterChange::Remove { node, fewer: true };
        let id = operation_of(order(&cluster, &remove(THIRD), false).await);
        assert_eq!(operation_of(order(&cluster, &remove(THIRD), false).await), id);
        for other in [remove(NodeId(2)), ClusterChange::Drain { node: THIRD }] {
            assert_eq!(order(&cluster, &other, false).await, Err("one-operation-at-a-time"));
        }
        let (_stop, stopped) = watch::channel(false);
        let (shard, coordinator) = (cluster.shard().clone(), Arc::clone(cluster.coordinator()));
        runtime::spawn(Reconciler::for_shard(shard, coordinator, stopped).run());
        until("its end", || cluster.roster().operations[&id].state == OperationState::Done).await;
        assert_eq!(cluster.roster().nodes[&THIRD].role, RosterRole::Removed);
        assert_eq!(cluster.voters(), [1, 2].into());
        assert!(!cluster.shard().group().membership().members.contains_key(&THIRD));
    });
}

#[test]
fn invitation_ends_when_it_is_cancelled_or_its_node_is_removed() {
    run(async {
        let cluster = Cluster::start().await;
        let invite = ClusterChange::Replace { node: THIRD, valid: 10 * PATIENCE };
        let first = operation_of(order(&cluster, &invite, false).await);
        assert_eq!(order(&cluster, &invite, false).await, Err("one-replacement"));
        let cancel = ClusterChange::Cancel { operation: first };
        order(&cluster, &cancel, false).await.expect("its machine has not joined");
        let second = operation_of(order(&cluster, &invite, false).await);
        let other = ClusterChange::Replace { node: NodeId(2), valid: 10 * PATIENCE };
        let third = operation_of(order(&cluster, &other, false).await);
        let remove = ClusterChange::Remove { node: NodeId(5), fewer: false };
        let removal = operation_of(order(&cluster, &remove, false).await);
        let roster = cluster.roster();
        let states = [first, second, third, removal].map(|id| roster.operations[&id].state);
        use OperationState::{Cancelled, Done, Waiting};
        assert_eq!(states, [Cancelled, Cancelled, Waiting, Done]);
        assert_eq!(Vec::from_iter(roster.nodes.into_keys()), [1, 2, 3, 6].map(NodeId));
    });
}

/// Both machines read the same roster, so the later one must read and write it again.
#[test]
fn two_machines_that_join_at_once_both_get_their_seats() {
    run(async {
        let cluster = Cluster::start().await;
        let coordinator = cluster.coordinator();
        let first = claim_to_replace(&cluster, 2).await;
        let second = claim_to_replace(&cluster, 3).await;
        let admit = |claim| coordinator.admit(claim, deadline());
        let (first, second) = join(admit(first), admit(second)).await;
        for admission in [first, second] {
            let node = admission.expect("its token is valid").node;
            assert_eq!(cluster.roster().nodes[&node].role, RosterRole::Learner, "node {node}");
        }
    });
}

/// Every check of a change counts on the reported leaders.
#[test]
fn leader_without_a_fresh_quorum_reports_no_leadership() {
    run(async {
        let cluster = Cluster::start().await;
        let leads = || cluster.coordinator().report().shards[0].leads.is_some();
        assert!(leads());
        cluster.shard().bar(FenceCause::Node, Some(PauseReason::QuorumLost));
        assert!(!leads());
    });
}

#[test]
fn roster_is_not_written_over_a_change_that_came_first() {
    run(async {
        let cluster = Cluster::start().await;
        let late = cluster.roster_with(NodeId(2), RosterRole::Learner);
        cluster.store(cluster.roster_with(THIRD, RosterRole::Learner)).await;
        assert_eq!(cluster.coordinator().set_roster(late, None, deadline()).await, Ok(false));
    });
}

#[test]
fn one_upgrade_ends_a_migration_although_a_member_is_silent() {
    run(async {
        let cluster = Cluster::start().await;
        cluster.let_answer(THIRD, Answering::Never);
        let upgrade = async || order(&cluster, &ClusterChange::Upgrade, false).await;
        upgrade().await.expect("it is upgraded");
        assert_eq!(cluster.coordinator().local_schema().0, holdfast_ledger::SchemaVersion::NEWEST);
        upgrade().await.expect("a repeat finds nothing to do");
    });
}

#[test]
fn leadership_is_not_transferred_to_a_drained_node() {
    run(async {
        let cluster = Cluster::start().await;
        let mut roster = cluster.roster();
        roster.nodes.get_mut(&THIRD).expect("it has a seat").drained = true;
        cluster.store(roster).await;
        // A dry run may be repeated: the check is skipped if the roster is read too slowly.
        let transfer = ClusterChange::Transfer { shard: ROSTER_SHARD, to: Some(THIRD) };
        let refusal = async || order(&cluster, &transfer, true).await.err();
        assert_eq!(eventually("the refusal", refusal).await, "node-leads");
    });
}

/// A step of an operation is complete, and a learner may vote, on the word of such reports.
#[test]
fn report_counts_no_entry_that_a_majority_lacks() {
    run(async {
        let mut cluster = Cluster::start().await;
        for seat in cluster.three.seats.split_off(1) {
            seat.stop().await;
        }
        let group = cluster.shard().group().clone();
        let leader = group.leadership().expect("node 1 leads").id;
        let at = group.membership().at;
        let learner = member(NodeId(4), &cluster.member(THIRD).peer_addr);
        let change = MemberChange::Learners([(NodeId(4), learner)].into());
        runtime::spawn(
            async move { group.commit_member_change(change, leader, at, PATIENCE).await },
        );
        let report = || cluster.coordinator().report().shards.remove(0);
        until("the new member", || report().members.contains(&NodeId(4))).await;
        assert!(!report().settled);
        assert!(report().applied < report().last_log, "{:?}", report());
    });
}

/// The schema version decides which builds may join, and a lagging replica has an old one.
#[test]
fn node_without_shard_0_writes_no_roster_and_names_no_schema_version() {
    run(async {
        let lagging = without_shards(NodeId(1), Vec::new());
        let roster = Roster { revision: 1, ..Roster::default() };
        lagging.schema_of(&roster, runtime::now()).await.expect_err("it lacks that revision");
        lagging.set_roster(roster, None, deadline()).await.expect_err("nothing has committed");
    });
}

#[test]
fn node_that_is_told_of_its_removal_takes_notice() {
    run(async {
        let cluster = Cluster::start().await;
        let member = cluster.member(THIRD);
        let notify = async || cluster.coordinator().notify_removed(&member).await.ok();
        eventually("the notice", notify).await;
        assert!(cluster.node(THIRD).coordinator.dismissed().borrow().is_some());
    });
}

#[test]
fn dry_run_of_an_upgrade_leaves_the_schema_as_it_is() {
    run(async {
        let cluster = Cluster::start().await;
        let before = cluster.coordinator().local_schema();
        eventually("the plan", async || order(&cluster, &ClusterChange::Upgrade, true).await.ok())
            .await;
        assert_eq!(cluster.coordinator().local_schema(), before);
    });
}

#[test]
fn two_changes_that_are_ordered_at_once_are_both_recorded() {
    run(async {
        let cluster = Cluster::start().await;
        join(claim_to_replace(&cluster, 2), claim_to_replace(&cluster, 3)).await;
        assert_eq!(cluster.roster().operations.len(), 2);
    });
}

#[test]
fn machine_joins_only_if_it_reads_the_schema_and_knows_the_rule_of_homes() {
    run(async {
        let cluster = Cluster::start().await;
        let own = cluster.coordinator();
        let reads = SchemaRange::up_to(own.local_schema().0);
        let claim = JoinClaim { reads, ..claim_to_replace(&cluster, 3).await };
        let refusal = async |by: &Coordinator| {
            let admitted = by.admit(claim.clone(), deadline()).await;
            let Err(ClusterChangeError::Rule(rule)) = admitted else { panic!("{admitted:?}") };
            rule.name
        };
        let shards = own.router.shards().to_vec();
        let network = own.router.network().clone();
        let mut by_tenant = Router::new(NodeId(1), shards, own.router.members(), network);
        by_tenant.homes.rule = HomeRule::Tenant;
        assert_eq!(refusal(&Coordinator::new(Arc::new(by_tenant))).await, "schema-version");

        let upgrade = async || order(&cluster, &ClusterChange::Upgrade, false).await.ok();
        eventually("the upgrade", upgrade).await;
        assert_eq!(refusal(own).await, "schema-version");
    });
}

/// A drain counts on the nodes that stand.
#[test]
fn node_that_abstains_reports_it() {
    run(async {
        let cluster = Cluster::start().await;
        assert!(cluster.coordinator().report().stands);
        cluster.shard().stand(FenceCause::Node, false);
        assert!(!cluster.coordinator().report().stands);
    });
}
