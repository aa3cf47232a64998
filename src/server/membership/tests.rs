//! Tests that an operator's change passes its checks before it has any effect.

use std::sync::Arc;

use futures_util::future::join;
use holdfast_ledger::{NodeId, OperationState, PauseReason, ROSTER_SHARD, RosterRole};
use tokio::sync::watch;

use super::fixtures::{Answering, Cluster, MemberConversation, deadline};
use super::{
    ClusterChange, ClusterChangeError, ClusterChangeOutcome, Coordinator, JoinClaim, Reconciler,
    RunningProcess,
};
use crate::peer::{AcceptedConnection, ConnectionHandler, Hello, Spawner};
use crate::raft::fixtures::{PATIENCE, eventually, run, until};
use crate::routing::address_of;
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
        let claim_for = async |replaced: u8| {
            let node = NodeId(replaced.into());
            let invite = ClusterChange::Replace { node, valid: 10 * PATIENCE };
            let outcome = order(&cluster, &invite, false).await;
            let Ok(ClusterChangeOutcome::Begun(started)) = outcome else { panic!("{outcome:?}") };
            JoinClaim {
                token: started.token.expect("an invitation has a token"),
                log_uuid: [100 + replaced; 16],
                peer_addr: format!("127.0.0.1:{replaced}"),
                http_addr: format!("127.0.0.1:1{replaced}"),
                region: String::new(),
                reads: coordinator.supported_schemas(),
            }
        };
        let (first, second) = (claim_for(2).await, claim_for(3).await);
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
fn schema_is_upgraded_only_when_every_member_answers() {
    run(async {
        let cluster = Cluster::start().await;
        let schema = || cluster.coordinator().local_schema().0;
        let before = schema();
        cluster.let_answer(THIRD, Answering::Never);
        let upgrade = async || order(&cluster, &ClusterChange::Upgrade, false).await;
        assert_eq!(upgrade().await, Err("every-node-reads-it"));
        assert_eq!(schema(), before);
        cluster.let_answer(THIRD, Answering::Truly);
        eventually("the upgrade", async || upgrade().await.ok()).await;
        assert_eq!(schema(), before.next());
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

impl ConnectionHandler for MemberConversation {
    fn open(&self, _: &Hello) -> Result<AcceptedConnection, String> {
        let spawner: Spawner = Arc::new(|work| drop(runtime::spawn(work)));
        Ok(AcceptedConnection { conversation: Box::new(self.clone()), spawner })
    }
}

/// Checks the move of node 3 to a new port, at which `process` answers. Waits for the `expected`
/// result, because a process that a stall delays counts as gone.
async fn expect_of_move(
    cluster: &Cluster,
    process: MemberConversation,
    expected: Result<(), &'static str>,
) {
    let network = &cluster.three.seats[2].network;
    let listener = network.listen("127.0.0.1:0", Arc::new(process)).await.expect("a free port");
    let recorded = address_of(&cluster.member(THIRD));
    eventually(&format!("{expected:?}"), async || {
        let checked = match cluster.coordinator().check_move(&recorded, listener.local_addr()).await
        {
            Ok(_) => Ok(()),
            Err(ClusterChangeError::Rule(rule)) => Err(rule.name),
            Err(error) => panic!("{error}"),
        };
        (checked == expected).then_some(())
    })
    .await;
    listener.close();
}

#[test]
fn node_moves_only_with_its_whole_log_and_after_its_old_process_has_gone() {
    run(async {
        let cluster = Cluster::start().await;
        let process = |id| RunningProcess { id: [id; 16], peer_addr: String::new() };
        let old = cluster.node(THIRD);
        old.coordinator.process.get_or_init(|| process(1));
        let new = |answering: Answering| {
            let coordinator = Arc::new(Coordinator::new(Arc::clone(&old.coordinator.router)));
            coordinator.process.get_or_init(|| process(2));
            MemberConversation { coordinator, answering: Arc::new(answering.into()) }
        };
        // One process may answer at two addresses.
        expect_of_move(&cluster, old.clone(), Ok(())).await;
        expect_of_move(&cluster, new(Answering::Truly), Err("old-process-is-gone")).await;
        cluster.let_answer(THIRD, Answering::Never);
        expect_of_move(&cluster, new(Answering::Never), Err("node-answers")).await;
        expect_of_move(&cluster, new(Answering::WithEmptyLog), Err("log-is-whole")).await;
        expect_of_move(&cluster, new(Answering::Truly), Ok(())).await;
    });
}
