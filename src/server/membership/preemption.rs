//! Lets the removal of a node preempt the running operation.
//!
//! Only one operation runs at a time, so an operation that waits for a dead node would block all
//! membership changes. Removing that node ends the operation and rolls it back where possible. The
//! node that was losing its vote keeps it if it still votes in every shard, or is alive and can
//! catch up. Otherwise it is removed too, after the preempting change completes.
//!
//! This module changes only the roster. Before a shard's leader changes its Raft group, it checks
//! that a quorum of the new voters is alive.

use holdfast_ledger::{
    NodeId, NodeOperation, OperationKind, OperationState, OperationStep, Roster, RosterRole, UnixMs,
};

use super::cluster_change::{ClusterChange, RuleViolation, require};
use super::progress::{enter_step, votes};
use super::report::{ClusterView, quorum};

impl ClusterChange {
    /// Returns whether this change preempts the running operation. It does if it removes the node
    /// that the operation adds or waits for, or undrains the node that is being drained.
    pub(crate) fn supersedes(&self, running: &NodeOperation, view: &ClusterView) -> bool {
        if let ClusterChange::Remove { node, .. } = *self {
            return (brings_in(running) && node == running.node) || waits_for(running, node, view);
        }
        running.kind == OperationKind::Drain
            && *self == ClusterChange::Undrain { node: running.node }
    }
}

/// Returns whether an operation is still adding or promoting its node.
fn brings_in(running: &NodeOperation) -> bool {
    match running.kind {
        OperationKind::Add | OperationKind::AddLearner | OperationKind::Promote => true,
        OperationKind::Replace => running.step <= OperationStep::Promote,
        OperationKind::Demote
        | OperationKind::Drain
        | OperationKind::Undrain
        | OperationKind::Remove => false,
    }
}

fn losing_vote(running: &NodeOperation) -> Option<NodeId> {
    match running.kind {
        OperationKind::Remove | OperationKind::Demote => Some(running.node),
        OperationKind::Replace if running.step >= OperationStep::Promote => running.replaces,
        OperationKind::Replace
        | OperationKind::Add
        | OperationKind::AddLearner
        | OperationKind::Promote
        | OperationKind::Drain
        | OperationKind::Undrain => None,
    }
}

/// Returns whether an operation that removes a vote is blocked by the dead `node`: the remaining
/// voters have no quorum without it, or it must catch up on some shard before it can vote.
fn waits_for(running: &NodeOperation, node: NodeId, view: &ClusterView) -> bool {
    let Some(leaver) = losing_vote(running) else { return false };
    let left = view.voters_without(leaver);
    if running.step == OperationStep::Tell || view.is_alive(node) || !left.contains(&node) {
        return false;
    }
    let lacks_it = |shard| view.leader(shard).is_some_and(|(_, leader)| !votes(leader, node));
    view.count_alive(&left) < quorum(left.len()) || view.all_shards().any(lacks_it)
}

/// Returns whether a node can regain its vote without waiting for a dead node. A node that votes in
/// no shard cannot: it may always have been a learner.
fn can_keep_vote(node: NodeId, view: &ClusterView) -> bool {
    let has_it = |shard| view.leader(shard).is_some_and(|(_, leader)| votes(leader, node));
    let mut all = view.all_shards();
    let mut any = view.all_shards();
    all.all(has_it) || (view.is_alive(node) && any.any(has_it))
}

/// Ends or postpones operation `id` in favour of operation `by`.
pub(crate) fn preempt(roster: &mut Roster, id: u64, by: u64, view: &ClusterView, now: UnixMs) {
    let Some(running) = roster.operations.get(&id).cloned() else { return };
    let mut state = OperationState::Cancelled;
    let mut note = format!("given up for operation {by}");
    match losing_vote(&running) {
        None => {}
        Some(leaver) if can_keep_vote(leaver, view) => {
            if let Some(seat) = roster.nodes.get_mut(&leaver) {
                seat.role = RosterRole::Voter;
                seat.drained = false;
                seat.since = now;
            }
            note = format!("{note}: node {leaver} votes as before");
        }
        Some(_) if running.kind == OperationKind::Demote => {
            enter_step(roster, id, OperationStep::Demote, "", now);
        }
        Some(leaver) => {
            // Only a removal remains to be done, even if the operation was a replacement.
            if let Some(operation) = roster.operations.get_mut(&id) {
                operation.kind = OperationKind::Remove;
                operation.node = leaver;
                operation.replaces = None;
                operation.ticket = None;
            }
            enter_step(roster, id, OperationStep::Forget, "", now);
            state = OperationState::Queued;
            note = format!("node {leaver} goes when operation {by} is done");
        }
    }
    if let Some(operation) = roster.operations.get_mut(&id) {
        operation.state = state;
        operation.note = note;
        operation.changed_at = now;
    }
}

/// Returns the view after `change` preempts the running operation, or `None` if it does not.
pub(crate) fn after_preemption(change: &ClusterChange, view: &ClusterView) -> Option<ClusterView> {
    let (id, running) = view.roster.running()?;
    if !change.supersedes(running, view) {
        return None;
    }
    let mut after = view.clone();
    preempt(&mut after.roster, id, view.roster.next_operation, view, UnixMs::default());
    Some(after)
}

/// Returns a warning if preemption also removes the node that was being replaced.
pub(crate) fn collateral_removal(
    view: &ClusterView,
    after: Option<&ClusterView>,
) -> Option<String> {
    let (id, running) = view.roster.running()?;
    let left = after?.roster.operations.get(&id)?;
    let goes = running.kind == OperationKind::Replace && left.state == OperationState::Queued;
    goes.then(|| {
        format!(
            "node {}, which operation {id} replaces, does not answer and has lost votes: it will \
             be removed too. To keep it as a voter, start it first",
            left.node
        )
    })
}

impl RuleViolation {
    /// Appends the change's side effect to the message.
    pub(crate) fn with_side_effect(self, side_effect: Option<&str>) -> RuleViolation {
        let Some(side_effect) = side_effect else { return self };
        RuleViolation { words: format!("{}. Also, {side_effect}", self.words), ..self }
    }
}

/// Refuses to replace a learner, or a dead node that is still being added. The replacement would
/// stay queued behind it for ever.
pub(crate) fn may_be_replaced(node: NodeId, view: &ClusterView) -> Result<(), RuleViolation> {
    let learns = view.roster.nodes.get(&node).is_some_and(|seat| seat.role == RosterRole::Learner);
    let message = format!(
        "node {node} does not vote: `holdfast node remove {node}` takes it out, and `holdfast node \
         add` adds a new node"
    );
    require(!learns, "node-votes", message)?;
    let Some((id, running)) = view.roster.running() else { return Ok(()) };
    let is_awaited = brings_in(running) && running.node == node && !view.is_alive(node);
    let message = format!(
        "operation {id} is adding node {node} and waits for it: `holdfast node remove {node}` ends \
         both. Then check `holdfast node list`"
    );
    require(!is_awaited, "one-operation-at-a-time", message)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use holdfast_ledger::{LeaderId, RosterNode, ShardId};

    use super::*;
    use crate::membership::operation::begin;
    use crate::membership::preflight::plan;
    use crate::membership::report::{NodeReport, ReplicaReport};

    const RUNNING: u64 = 4;

    /// Builds a view with a running operation, each shard's voters and the live nodes. Node 1 leads
    /// every shard.
    fn view(
        seats: &[(u64, RosterRole)],
        (kind, step, node, replaces): (OperationKind, OperationStep, u64, Option<u64>),
        shards: &[&[u64]],
        alive: &[u64],
    ) -> ClusterView {
        let running = NodeOperation {
            kind,
            node: NodeId(node),
            replaces: replaces.map(NodeId),
            state: OperationState::Running,
            step,
            note: String::new(),
            ticket: None,
            begun_at: UnixMs(1),
            changed_at: UnixMs(1),
        };
        let seat = |role| RosterNode {
            role,
            drained: role == RosterRole::Leaving,
            log_uuid: [1; 16],
            ..RosterNode::default()
        };
        let roster = Roster {
            revision: 3,
            next_node: 9,
            next_operation: RUNNING + 1,
            nodes: seats.iter().map(|(node, role)| (NodeId(*node), seat(*role))).collect(),
            operations: [(RUNNING, running)].into(),
        };
        let replica = |of: u64, (shard, voters): (u16, &&[u64])| {
            let voters: BTreeSet<NodeId> = voters.iter().copied().map(NodeId).collect();
            ReplicaReport {
                shard: ShardId(shard),
                leads: (of == 1).then_some(LeaderId { term: 1, node: NodeId(1) }),
                voters: vec![voters],
                ..ReplicaReport::default()
            }
        };
        let report = |of: &u64| NodeReport {
            stands: true,
            shards: (0..).zip(shards).map(|shard| replica(*of, shard)).collect(),
        };
        let told = alive.iter().map(|node| (NodeId(*node), report(node))).collect();
        let count = u16::try_from(shards.len()).expect("few shards");
        ClusterView { roster, shards: count, told, ..ClusterView::default() }
    }

    fn remove(node: u64, fewer: bool) -> ClusterChange {
        ClusterChange::Remove { node: NodeId(node), fewer }
    }

    /// Starts a change that passes the preflight checks.
    fn take(change: &ClusterChange, view: &ClusterView) -> Roster {
        plan(change, view).expect("it may");
        let mut roster = view.roster.clone();
        let id = begin(&mut roster, change, view, UnixMs(9), &[0; 16], &[0; 16]);
        let (running, operation) = roster.running().expect("it runs");
        assert_eq!((running, operation.step), (id, OperationStep::Forget), "a dead node");
        roster
    }

    fn role(roster: &Roster, node: u64) -> (RosterRole, bool) {
        let seat = &roster.nodes[&NodeId(node)];
        (seat.role, seat.drained)
    }

    const REMOVAL: [(u64, RosterRole); 3] =
        [(1, RosterRole::Voter), (2, RosterRole::Voter), (3, RosterRole::Leaving)];

    /// Node 2 dies while node 3 is being removed, so the remaining voters have no quorum.
    #[test]
    fn removal_that_waits_for_a_dead_voter_is_taken_back_for_the_removal_of_that_one() {
        let runs = (OperationKind::Remove, OperationStep::Forget, 3, None);
        let seen = view(&REMOVAL, runs, &[&[1, 2, 3], &[1, 2, 3]], &[1, 3]);
        let refused = plan(&remove(2, false), &seen).expect_err("node 3 counts again");
        assert_eq!(refused.name, "three-voters", "{refused:?}");
        let after = take(&remove(2, true), &seen);
        assert_eq!(after.operations[&RUNNING].state, OperationState::Cancelled);
        assert_eq!(role(&after, 3), (RosterRole::Voter, false));
        assert_eq!(role(&after, 2), (RosterRole::Leaving, true));
    }

    #[test]
    fn operation_that_waits_for_nobody_gives_way_to_no_other() {
        let runs = (OperationKind::Remove, OperationStep::Forget, 3, None);
        let all_alive = view(&REMOVAL, runs, &[&[1, 2, 3]], &[1, 2, 3]);
        let mut five = REMOVAL.to_vec();
        five.extend([(4, RosterRole::Voter), (5, RosterRole::Voter)]);
        let can_spare_it = view(&five, runs, &[&[1, 2, 3, 4, 5]], &[1, 3, 4, 5]);
        for seen in [all_alive, can_spare_it] {
            let refused = plan(&remove(2, true), &seen).expect_err("it goes on");
            assert_eq!(refused.name, "one-operation-at-a-time", "{refused:?}");
        }
    }

    /// A replacement would stay queued behind the operation that waits for the dead node.
    #[test]
    fn node_that_is_being_brought_in_and_died_is_removed_and_not_replaced() {
        let replace =
            ClusterChange::Replace { node: NodeId(4), valid: std::time::Duration::from_secs(60) };
        let mut seats = REMOVAL.to_vec();
        seats.push((4, RosterRole::Voter));
        let runs = (OperationKind::Replace, OperationStep::Promote, 4, Some(3));
        let refused = |alive: &[u64], seats: &[(u64, RosterRole)]| {
            let seen = view(seats, runs, &[&[1, 2, 3], &[1, 2, 4]], alive);
            plan(&replace, &seen).err()
        };
        let dead = refused(&[1, 2], &seats).expect("it would wait for ever");
        assert!(dead.words.contains("`holdfast node remove 4` ends both"), "{dead:?}");
        assert_eq!(refused(&[1, 2, 4], &seats), None, "it comes, and may be replaced then");
        let learner = [REMOVAL.as_slice(), &[(4, RosterRole::Learner)]].concat();
        let learns = refused(&[1, 2], &learner).expect("it has no vote to hand on");
        assert!(learns.words.contains("`holdfast node remove 4` takes it out"), "{learns:?}");
    }

    /// The replacement of node 3 dies before every shard has promoted it.
    #[test]
    fn removing_a_dead_replacement_accounts_for_the_replaced_node() {
        let mut seats = REMOVAL.to_vec();
        seats.push((4, RosterRole::Voter));
        let runs = (OperationKind::Replace, OperationStep::Promote, 4, Some(3));
        let (before, changed): (&[u64], &[u64]) = (&[1, 2, 3], &[1, 2, 4]);
        // Node 3 is dead too, but still votes in every shard.
        let seen = view(&seats, runs, &[before, before], &[1, 2]);
        let after = take(&remove(4, false), &seen);
        assert_eq!(role(&after, 3), (RosterRole::Voter, false));
        assert_eq!(role(&after, 4), (RosterRole::Leaving, true));
        // Node 3 is alive and can catch up where it has lost its vote.
        let seen = view(&seats, runs, &[before, changed], &[1, 2, 3]);
        let after = take(&remove(4, false), &seen);
        assert_eq!(role(&after, 3), (RosterRole::Voter, false));
        // Node 3 is dead and has lost a vote, so it is removed afterwards.
        let seen = view(&seats, runs, &[before, changed], &[1, 2]);
        let refused = plan(&remove(4, false), &seen).expect_err("two are left");
        assert_eq!(refused.name, "three-voters", "{refused:?}");
        // The operator must learn that this change removes node 3 too.
        let side_effect = "node 3, which operation 4 replaces, does not answer";
        assert!(refused.words.contains(side_effect), "{refused:?}");
        let planned = plan(&remove(4, true), &seen).expect("it was insisted on");
        assert!(planned.warnings.iter().any(|one| one.contains(side_effect)), "{planned:?}");
        let after = take(&remove(4, true), &seen);
        assert_eq!(role(&after, 3), (RosterRole::Leaving, true));
        let left = &after.operations[&RUNNING];
        assert_eq!((left.kind, left.node), (OperationKind::Remove, NodeId(3)));
        assert_eq!((left.state, left.step), (OperationState::Queued, OperationStep::Forget));
    }

    #[test]
    fn only_the_end_of_a_drain_or_the_removal_of_an_awaited_node_preempts() {
        use {OperationKind as Kind, OperationStep as Step};
        let undrain = |node| ClusterChange::Undrain { node: NodeId(node) };
        // Node 2 is dead, and the other voters have no quorum without node 3.
        for (runs, change, preempts) in [
            ((Kind::Drain, Step::HandOver, 3, None), undrain(3), true),
            ((Kind::Drain, Step::HandOver, 3, None), undrain(1), false),
            ((Kind::Demote, Step::HandOver, 3, None), undrain(3), false),
            ((Kind::Demote, Step::HandOver, 3, None), remove(3, true), false),
            ((Kind::Remove, Step::Forget, 3, None), remove(2, true), true),
            ((Kind::Remove, Step::Forget, 3, None), remove(1, true), false),
            ((Kind::Remove, Step::Forget, 3, None), remove(7, true), false),
            ((Kind::Remove, Step::Tell, 3, None), remove(2, true), false),
            ((Kind::Replace, Step::CatchUp, 4, Some(3)), remove(2, true), false),
            ((Kind::Replace, Step::Forget, 4, Some(3)), remove(4, true), false),
        ] {
            let seen = view(&REMOVAL, runs, &[&[1, 2, 3]], &[1, 3]);
            let running = &seen.roster.operations[&RUNNING];
            assert_eq!(change.supersedes(running, &seen), preempts, "{change:?} during {runs:?}");
        }
    }

    #[test]
    fn preempted_demotion_of_a_node_that_has_lost_its_vote_leaves_it_a_learner() {
        let seats = [(1, RosterRole::Voter), (2, RosterRole::Voter), (3, RosterRole::Learner)];
        let runs = (OperationKind::Demote, OperationStep::Demote, 3, None);
        let seen = view(&seats, runs, &[&[1, 2]], &[1, 3]);
        let after = take(&remove(2, true), &seen);
        assert_eq!(role(&after, 3), (RosterRole::Learner, false));
        assert_eq!(after.operations[&RUNNING].state, OperationState::Cancelled);
    }

    /// The other voters are a quorum, but shard 1 promotes node 4 only after it has caught up.
    #[test]
    fn removal_is_blocked_by_a_dead_voter_that_some_shard_still_lacks() {
        let seats = [REMOVAL.as_slice(), &[(4, RosterRole::Voter)]].concat();
        let runs = (OperationKind::Remove, OperationStep::Forget, 3, None);
        let seen = view(&seats, runs, &[&[1, 2, 3, 4], &[1, 2, 3]], &[1, 2, 3]);
        assert!(remove(4, false).supersedes(&seen.roster.operations[&RUNNING], &seen));
    }

    #[test]
    fn live_node_whose_addition_is_ended_hands_over_before_it_leaves() {
        let seats = [1, 2, 3, 4].map(|node| (node, RosterRole::Voter));
        let runs = (OperationKind::Add, OperationStep::Promote, 4, None);
        let seen = view(&seats, runs, &[&[1, 2, 3, 4]], &[1, 2, 3, 4]);
        let mut roster = seen.roster.clone();
        let id = begin(&mut roster, &remove(4, false), &seen, UnixMs(9), &[0; 16], &[0; 16]);
        assert_eq!(roster.operations[&id].step, OperationStep::HandOver);
    }
}
