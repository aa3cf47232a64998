//! Makes each shard's Raft membership match the roster. The leader of shard 0 also advances the
//! running operation.
//!
//! The task keeps no operation state: each step follows from the roster, the membership and the
//! nodes' reports. A new leader therefore resumes an operation at any point, even during joint
//! consensus. A stale decision is harmless: the roster is read from its leader before each change,
//! and openraft refuses the change if the membership or leadership has changed since.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_ledger::{
    LeaderId, LogIndex, NodeId, OperationState, OperationStep, ROSTER_SHARD, Roster, UnixMs,
};
use tokio::sync::watch;

use super::admission::{drop_stale_replacement, expire_invitations};
use super::coordinator::Coordinator;
use super::history::HistoryWait;
use super::member_change::{due, hands_over_first};
use super::member_rpc::member_spec;
use super::preflight::check_queued;
use super::progress::{enter_step, leaver, next_step, removes_next, step_status};
use super::report::{ClusterView, quorum};
use crate::raft::{MemberChange, Membership};
use crate::runtime::{self, Instant};
use crate::shard::leadership::HandoverCause;
use crate::shard::{HandoverError, ShardHandle};

/// The interval between comparisons of the membership with the roster.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between checks of the running operation.
const DRIVE_EVERY: Duration = Duration::from_millis(100);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a request to another leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a node has to apply all committed entries before its promotion.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);
/// A member counts as dead after this time without an acknowledgement.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// The delay after a failed change.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Returns whether the operation with this id must wait, because readers of events need the node.
type ReadersCheck = Box<dyn Fn(u64, NodeId) -> BoxFuture<'static, bool> + Send + Sync>;

/// The reason why a change of members that is due must wait.
#[derive(Debug, thiserror::Error)]
enum ReconcileObstacle {
    #[error("no remaining voter can lead now")]
    NoSuccessor,
    #[error(transparent)]
    Handover(#[from] HandoverError),
    #[error("{alive} of {all} voters would be alive: needs {}", quorum(*.all))]
    NoQuorum { alive: usize, all: usize },
    #[error("node {node} does not answer")]
    NewVoterSilent { node: NodeId },
    #[error("node {node} lacks {entries} entries")]
    NewVoterBehind { node: NodeId, entries: u64 },
}

/// The task that reconciles one shard's membership. Every node runs one per shard.
pub struct Reconciler {
    shard: ShardHandle,
    coordinator: Arc<Coordinator>,
    stop: watch::Receiver<bool>,
    driven_at: Option<Instant>,
    readers_need: Option<ReadersCheck>,
    history: HistoryWait,
    /// The last log message, kept to suppress repeats.
    last_logged: String,
    /// The last [`Reconciler::inputs`] that called for nothing.
    settled: Option<(LeaderId, LogIndex, u64)>,
}

impl Reconciler {
    /// Creates the task, which must run on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        coordinator: Arc<Coordinator>,
        stop: watch::Receiver<bool>,
    ) -> Reconciler {
        Reconciler {
            shard,
            coordinator,
            stop,
            driven_at: None,
            readers_need: None,
            history: HistoryWait::default(),
            last_logged: String::new(),
            settled: None,
        }
    }

    /// Lets the readers of events delay the removal of a running node.
    pub(crate) fn wait_for_readers(&mut self, check: ReadersCheck) {
        self.readers_need = Some(check);
    }

    /// Reconciles the shard's membership until the node stops.
    pub async fn run(mut self) {
        while !*self.stop.borrow() {
            if self.shard.leads() {
                self.reconcile().await;
                self.drive().await;
            }
            runtime::tick(POLL_INTERVAL).await;
        }
    }

    /// Returns the leadership, the membership's position and the roster's revision.
    fn inputs(&self) -> Option<(LeaderId, LogIndex, u64)> {
        let group = self.shard.group();
        let leader = group.leadership()?.id;
        let at = group.committed_membership_at()?;
        Some((leader, at.index, self.coordinator.with_roster(|roster| roster.revision)))
    }

    fn is_settled(&self) -> bool {
        self.settled.is_some() && self.settled == self.inputs()
    }

    fn log_once(&mut self, message: String) {
        if self.last_logged != message {
            crate::info!(shard = %self.shard.shard(), "{message}");
            self.last_logged = message;
        }
    }

    /// Applies the next membership change that the roster requires.
    async fn reconcile(&mut self) {
        // Check the local roster first: that is cheap, and usually no change is due.
        if self.is_settled() {
            return;
        }
        let inputs = self.inputs();
        let membership = self.shard.group().membership();
        if self.coordinator.with_roster(|roster| due(roster, &membership)).is_none() {
            self.settled = inputs;
            return;
        }
        let Some(leadership) = self.shard.group().leadership() else { return };
        let leader = leadership.id;
        let membership = self.shard.group().membership();
        let read = self.coordinator.read_roster(runtime::now() + REQUEST_TIMEOUT).await;
        let roster = match read {
            Ok((roster, _)) => roster,
            Err(why) => return self.log_once(why.to_string()),
        };
        let Some(change) = due(&roster, &membership) else { return };
        if let MemberChange::Voters(target) = &change
            && let Err(why) = self.may_vote(target, &membership, &roster).await
        {
            return self.log_once(format!("the voters are not changed yet: {why}"));
        }
        if hands_over_first(self.coordinator.router.own(), &change, &membership) {
            let message = match self.leave(&change, &membership).await {
                Ok(next) => format!("node {next} leads now, and changes the members"),
                Err(why) => format!("the members are not changed yet: {why}"),
            };
            return self.log_once(message);
        }
        self.change(change, leader, &membership).await;
    }

    async fn change(&mut self, change: MemberChange, leader: LeaderId, membership: &Membership) {
        let shard = self.shard.shard();
        crate::info!(%shard, ?change, "changing the members");
        let group = self.shard.group().clone();
        match group.commit_member_change(change, leader, membership.at, CHANGE_TIMEOUT).await {
            Ok(()) => self.last_logged.clear(),
            Err(why) => {
                self.log_once(format!("the members were not changed: {why}"));
                runtime::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Hands leadership to a remaining voter and returns its id.
    async fn leave(
        &self,
        change: &MemberChange,
        membership: &Membership,
    ) -> Result<NodeId, ReconcileObstacle> {
        let own = self.coordinator.router.own();
        let stays = |node: &NodeId| match change {
            MemberChange::Voters(target) => target.contains(node),
            MemberChange::Forget(gone) => !gone.contains(node),
            MemberChange::Learners(_) | MemberChange::Addresses(_) => true,
        };
        let mut voters = membership.all_voters().into_iter().filter(stays);
        let next = voters.find(|node| self.shard.could_lead(own, *node));
        let next = next.ok_or(ReconcileObstacle::NoSuccessor)?;
        self.shard.hand_over_for(HandoverCause::Drained, own, Some(next)).await?;
        Ok(next)
    }

    /// Checks that a quorum of `target` is alive and that its new voters have caught up.
    async fn may_vote(
        &self,
        target: &BTreeSet<NodeId>,
        membership: &Membership,
        roster: &Roster,
    ) -> Result<(), ReconcileObstacle> {
        let own = self.coordinator.router.own();
        let state = self.shard.group().state();
        let hears = |node: &NodeId| *node == own || state.has_heard(*node, SILENT_AFTER);
        let alive = target.iter().filter(|node| hears(node)).count();
        let all = target.len();
        if alive < quorum(all) {
            return Err(ReconcileObstacle::NoQuorum { alive, all });
        }
        let voted = membership.all_voters();
        for node in target.difference(&voted) {
            self.caught_up(*node, roster).await?;
        }
        Ok(())
    }

    /// Waits until a node itself reports having applied everything committed before this call.
    /// openraft's view of an empty node can be wrong.
    async fn caught_up(&self, node: NodeId, roster: &Roster) -> Result<(), ReconcileObstacle> {
        let committed = self.shard.group().committed();
        let deadline = runtime::now() + CATCH_UP_MAX;
        let mut only = roster.clone();
        only.nodes.retain(|known, _| *known == node);
        loop {
            let view = self.coordinator.poll_nodes(only.clone()).await;
            let report = view.told.get(&node);
            let report = report.ok_or(ReconcileObstacle::NewVoterSilent { node })?;
            let applied = report.replica(self.shard.shard()).map(|one| one.applied);
            let applied = applied.unwrap_or_default();
            if applied >= committed {
                return Ok(());
            }
            if runtime::now() >= deadline {
                let entries = committed.0.saturating_sub(applied.0);
                return Err(ReconcileObstacle::NewVoterBehind { node, entries });
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    /// Advances the running operation, if this is shard 0.
    async fn drive(&mut self) {
        if self.shard.shard() != ROSTER_SHARD {
            return;
        }
        let now = runtime::now();
        if self.driven_at.is_some_and(|at| now - at < DRIVE_EVERY) {
            return;
        }
        self.driven_at = Some(now);
        let open = |roster: &Roster| {
            let is_open = roster.operations.values().any(|one| !one.state.has_ended());
            is_open.then(|| roster.clone())
        };
        let Some(roster) = self.coordinator.with_roster(open) else { return };
        let ledger_time = self.shard.ledger_time().unwrap_or_default();
        if let Some(next) = self.next(roster, ledger_time).await {
            let deadline = runtime::now() + REQUEST_TIMEOUT;
            if let Err(why) = self.coordinator.set_roster(next, None, deadline).await {
                self.log_once(format!("the roster was not changed: {why}"));
            }
        }
    }

    /// Returns the roster after the next step of an operation, if one is due.
    async fn next(&mut self, mut roster: Roster, now: UnixMs) -> Option<Roster> {
        if expire_invitations(&mut roster, now) {
            return Some(roster);
        }
        let Some((id, operation)) = roster.running() else {
            return self.next_in_the_queue(roster, now).await;
        };
        let operation = operation.clone();
        if operation.step == OperationStep::Tell {
            return Some(self.finish_removal(roster, id, now).await);
        }
        let view: ClusterView = self.coordinator.poll_nodes(roster.clone()).await;
        let (done, detail) = step_status(operation.step, &operation, &view);
        if !done {
            let kind = operation.kind;
            self.log_once(format!("operation {id} ({kind:?}, {:?}): {detail}", operation.step));
            return None;
        }
        let router = &self.coordinator.router;
        if let Some(obstacle) = self.history.obstacle(router, (id, &operation), &view).await {
            // Any node shows the note as the step's progress.
            let note = obstacle.to_string();
            let waiting = roster.operations.get_mut(&id).filter(|it| it.note != note)?;
            waiting.note = note;
            return Some(roster);
        }
        if let Some(readers_need) = self.readers_need.as_ref().filter(|_| removes_next(&operation))
            && view.is_alive(leaver(&operation))
            && readers_need(id, leaver(&operation)).await
        {
            self.log_once(format!("operation {id} waits for webhooks and readers of events"));
            roster.operations.get_mut(&id).filter(|it| !it.note.is_empty())?.note.clear();
            return Some(roster);
        }
        let step = next_step(operation.kind, operation.step);
        crate::info!(operation = id, kind = ?operation.kind, ?step, "operation advanced");
        enter_step(&mut roster, id, step, "", now);
        Some(roster)
    }

    /// Starts the oldest queued operation if it is still safe.
    async fn next_in_the_queue(&mut self, mut roster: Roster, now: UnixMs) -> Option<Roster> {
        let mut all = roster.operations.iter();
        let (&id, _) = all.find(|(_, one)| one.state == OperationState::Queued)?;
        drop_stale_replacement(&mut roster, id);
        let operation = roster.operations.get(&id)?.clone();
        let view = self.coordinator.poll_nodes(roster.clone()).await;
        if let Err(rule) = check_queued(&operation, &view) {
            self.log_once(format!("operation {id} waits: {}: {}", rule.name, rule.words));
            return None;
        }
        let next = roster.operations.get_mut(&id)?;
        next.state = OperationState::Running;
        next.changed_at = now;
        Some(roster)
    }

    /// Notifies the removed node and ends the operation. An unreachable node finds out on its
    /// return.
    async fn finish_removal(&mut self, mut roster: Roster, id: u64, now: UnixMs) -> Roster {
        let leaver = roster.operations.get(&id).map_or_default(leaver);
        let note = match roster.nodes.get(&leaver).map(|seat| member_spec(leaver, seat)) {
            Some(member) => match self.coordinator.notify_removed(&member).await {
                Ok(()) => format!("node {leaver} was told that it is removed"),
                Err(_) => format!("node {leaver} did not answer: it is told when it comes back"),
            },
            None => String::new(),
        };
        enter_step(&mut roster, id, OperationStep::End, &note, now);
        crate::info!(operation = id, note, "operation completed");
        roster
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use holdfast_ledger::{NodeOperation, OperationKind, PauseReason, RosterRole, Ticket};

    use super::*;
    use crate::membership::fixtures::{Answering, Cluster, with_volume};
    use crate::membership::operation::first_roster;
    use crate::raft::fixtures::{eventually, run, until};
    use crate::shard::FenceCause;

    const THIRD: NodeId = NodeId(3);
    const NOW: UnixMs = UnixMs(1);

    /// Returns the task of node 1. The tests take its steps themselves.
    fn reconciler(cluster: &Cluster) -> Reconciler {
        let (_, stop) = watch::channel(false);
        Reconciler::for_shard(cluster.shard().clone(), Arc::clone(cluster.coordinator()), stop)
    }

    async fn reconcile_until(task: &mut Reconciler, is_so: impl Fn(&Reconciler) -> bool) {
        eventually("the reconciliation", async || {
            task.reconcile().await;
            is_so(task).then_some(())
        })
        .await;
    }

    /// Returns a running operation on node 3.
    fn operation(kind: OperationKind, step: OperationStep) -> NodeOperation {
        NodeOperation {
            kind,
            node: THIRD,
            replaces: None,
            state: OperationState::Running,
            step,
            note: String::new(),
            ticket: None,
            begun_at: NOW,
            changed_at: NOW,
        }
    }

    /// Waits until the task advances operation 1 of a roster, and returns that operation.
    async fn advanced(task: &mut Reconciler, roster: &Roster) -> NodeOperation {
        let next = eventually("a step", async || task.next(roster.clone(), NOW).await).await;
        next.operations[&1].clone()
    }

    /// The addition was safe when it was ordered, and two nodes died while it was queued.
    #[test]
    fn queued_change_of_members_starts_only_if_a_quorum_of_its_voters_is_alive() {
        run(async {
            let cluster = Cluster::start().await;
            let mut task = reconciler(&cluster);
            let mut roster = cluster.roster_with(THIRD, RosterRole::Learner);
            let add = operation(OperationKind::Add, OperationStep::Learn);
            roster.operations.insert(1, NodeOperation { state: OperationState::Queued, ..add });
            cluster.let_answer(NodeId(2), Answering::Never);
            cluster.let_answer(THIRD, Answering::Never);
            assert_eq!(task.next(roster.clone(), NOW).await, None);
            let why = "operation 1 waits: quorum: would leave 1 of 3 voters alive: needs 2";
            assert_eq!(task.last_logged, why);
            cluster.let_answer(THIRD, Answering::Truly);
            assert_eq!(advanced(&mut task, &roster).await.state, OperationState::Running);
        });
    }

    #[test]
    fn operation_stays_at_its_step_until_that_is_complete() {
        run(async {
            let cluster = Cluster::start().await;
            let mut task = reconciler(&cluster);
            let mut roster = cluster.roster_with(THIRD, RosterRole::Learner);
            roster.operations.insert(1, operation(OperationKind::Promote, OperationStep::CatchUp));
            cluster.let_answer(THIRD, Answering::Never);
            assert_eq!(task.next(roster.clone(), NOW).await, None);
            cluster.let_answer(THIRD, Answering::Truly);
            assert_eq!(advanced(&mut task, &roster).await.step, OperationStep::Promote);
        });
    }

    #[test]
    fn readers_of_events_delay_a_removal_only_while_the_node_is_alive() {
        run(async {
            let cluster = Cluster::start().await;
            let mut task = reconciler(&cluster);
            task.wait_for_readers(Box::new(|_, _| Box::pin(async { true })));
            let mut roster = cluster.roster();
            roster.operations.insert(1, operation(OperationKind::Remove, OperationStep::HandOver));
            // A stall can make the node seem dead.
            let waits = async || task.next(roster.clone(), NOW).await.is_none().then_some(());
            eventually("the wait for readers", waits).await;
            cluster.let_answer(THIRD, Answering::Never);
            assert_eq!(advanced(&mut task, &roster).await.step, OperationStep::Forget);
        });
    }

    #[test]
    fn learner_votes_only_after_it_has_reported_every_committed_entry() {
        run(async {
            let cluster = Cluster::start().await;
            let mut task = reconciler(&cluster);
            cluster.store(cluster.roster_with(THIRD, RosterRole::Learner)).await;
            reconcile_until(&mut task, |_| cluster.voters() == [1, 2].into()).await;
            cluster.store(cluster.roster_with(THIRD, RosterRole::Voter)).await;
            let votes = || cluster.voters().contains(&3);
            for (answering, why) in [
                (Answering::Never, "node 3 does not answer"),
                (Answering::WithEmptyLog, "node 3 lacks"),
            ] {
                cluster.let_answer(THIRD, answering);
                reconcile_until(&mut task, |task| votes() || task.last_logged.contains(why)).await;
                assert!(!votes(), "{why}");
            }
            cluster.let_answer(THIRD, Answering::Truly);
            reconcile_until(&mut task, |_| votes()).await;
        });
    }

    #[test]
    fn leader_changes_the_voters_only_to_a_set_whose_quorum_it_hears() {
        run(async {
            let cluster = Cluster::start().await;
            let (task, roster) = (reconciler(&cluster), cluster.roster());
            // Nodes 8 and 9 are voters that the leader has never heard.
            let voters = vec![[1, 2, 3, 8, 9].map(NodeId).into()];
            let membership = Membership { voters, ..cluster.shard().group().membership() };
            let may_vote = async |target: [u64; 3]| {
                task.may_vote(&target.map(NodeId).into(), &membership, &roster).await
            };
            let why = "1 of 3 voters would be alive: needs 2";
            assert_eq!(may_vote([1, 8, 9]).await.expect_err("no quorum").to_string(), why);
            eventually("two of three", async || may_vote([1, 2, 9]).await.ok()).await;
        });
    }

    /// Otherwise openraft would move the leadership while the gate is open.
    #[test]
    fn leader_hands_over_instead_of_demoting_itself() {
        run(async {
            let cluster = Cluster::start().await;
            let mut task = reconciler(&cluster);
            cluster.store(cluster.roster_with(NodeId(1), RosterRole::Learner)).await;
            let has_acted = || !cluster.shard().is_leader() || cluster.voters().len() < 3;
            reconcile_until(&mut task, |_| has_acted()).await;
            assert_eq!(cluster.voters(), [1, 2, 3].into());
        });
    }

    #[test]
    fn leader_that_is_being_removed_hands_over_to_a_voter_that_stays() {
        let forget = MemberChange::Forget([1, 2].map(NodeId).into());
        for change in [forget, MemberChange::Voters([THIRD].into())] {
            run(async {
                let cluster = Cluster::start().await;
                let task = reconciler(&cluster);
                let membership = cluster.shard().group().membership();
                until("another successor", || cluster.shard().could_lead(NodeId(1), NodeId(2)))
                    .await;
                let leave = async || task.leave(&change, &membership).await.ok();
                assert_eq!(eventually("the handover", leave).await, THIRD);
            });
        }
    }

    #[test]
    fn queued_replacement_of_a_removed_node_starts_as_an_addition() {
        run(async {
            let cluster = Cluster::start().await;
            let mut roster = cluster.roster_with(THIRD, RosterRole::Learner);
            roster.nodes.get_mut(&NodeId(2)).expect("it has a seat").role = RosterRole::Removed;
            let mut replace = operation(OperationKind::Replace, OperationStep::Learn);
            replace.state = OperationState::Queued;
            replace.replaces = Some(NodeId(2));
            roster.operations.insert(1, replace);
            let started = advanced(&mut reconciler(&cluster), &roster).await;
            assert_eq!((started.kind, started.replaces), (OperationKind::Add, None));
        });
    }

    #[test]
    fn invitation_is_cancelled_when_its_token_expires() {
        run(async {
            let cluster = Cluster::start().await;
            let mut roster = cluster.roster_with(THIRD, RosterRole::Invited);
            let mut add = operation(OperationKind::Add, OperationStep::AwaitMachine);
            add.state = OperationState::Waiting;
            add.ticket = Some(Ticket { print: 7, expires_at: NOW });
            roster.operations.insert(1, add);
            let next = reconciler(&cluster).next(roster, NOW).await.expect("a change");
            assert_eq!(next.operations[&1].state, OperationState::Cancelled);
        });
    }

    /// The local roster may be old, and demand a change that a newer one has taken back.
    #[test]
    fn members_change_only_by_a_roster_that_its_leader_has_just_confirmed() {
        run(async {
            let cluster = Cluster::start().await;
            let mut task = reconciler(&cluster);
            cluster.store(cluster.roster_with(THIRD, RosterRole::Learner)).await;
            cluster.shard().bar(FenceCause::Node, Some(PauseReason::QuorumLost));
            task.reconcile().await;
            assert!(task.last_logged.contains("cannot be read"), "{}", task.last_logged);
            assert_eq!(cluster.voters(), [1, 2, 3].into());
        });
    }

    /// Only node 1 runs, and has the volume. Nodes 1 and 2 would stay.
    #[test]
    fn removal_waits_until_a_majority_of_the_other_voters_has_the_history() {
        run(async {
            let (_alone, router) = with_volume().await;
            let mut roster = first_roster(&router.members(), NOW);
            roster.operations.insert(1, operation(OperationKind::Remove, OperationStep::HandOver));
            let shard = router.shards()[0].clone();
            let coordinator = Arc::new(Coordinator::new(router));
            let mut task = Reconciler::for_shard(shard, coordinator, watch::channel(false).1);

            let waiting = advanced(&mut task, &roster).await;
            assert_eq!(waiting.step, OperationStep::HandOver);
            assert!(waiting.note.starts_with("history of shard 0"), "{waiting:?}");
        });
    }
}
