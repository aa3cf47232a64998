//! Operations that give way to the removal of a node.
//!
//! One operation runs at a time, so one that waits for a dead node would freeze the membership for
//! ever. The order to take that very node out ends it, and what it had begun is taken back as far
//! as nobody has to return for it: the node that it takes out votes on if it still has its vote in
//! every shard, or answers and so can catch up where it has lost it. One that can do neither goes
//! all the same, as soon as the order that came between is done.
//!
//! Nothing here changes a membership: each shard's leader asks before it does so whether a quorum
//! of the new voters is alive.

use super::order::{Order, RuleViolation, violation};
use super::progress::{enter_step, votes};
use super::report::{ClusterView, quorum};
use crate::ledger::{
    NodeId, NodeOperation, OperationKind, OperationState, OperationStep, Roster, SeatRole, UnixMs,
};

impl Order {
    /// Tells whether it takes out the very node that an operation is bringing in or waits for, or
    /// lets lead again the one that is being drained: then that operation is given up for it.
    pub fn supersedes(&self, running: &NodeOperation, view: &ClusterView) -> bool {
        if let Order::Remove { node, .. } = *self {
            return (brings_in(running) && node == running.node) || waits_for(running, node, view);
        }
        running.kind == OperationKind::Drain && *self == Order::Undrain { node: running.node }
    }
}

/// Tells whether an operation is still bringing its node in.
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

/// Returns the node whose vote an operation is taking.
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

/// Tells whether an operation that takes a vote waits for a dead node: the voters that stay have no
/// quorum without it, or it would have to catch up somewhere before it votes.
fn waits_for(running: &NodeOperation, node: NodeId, view: &ClusterView) -> bool {
    let Some(leaver) = losing_vote(running) else { return false };
    let mut left = view.voters();
    left.remove(&leaver);
    if running.step == OperationStep::Tell || view.is_alive(node) || !left.contains(&node) {
        return false;
    }
    let alive = left.iter().filter(|voter| view.is_alive(**voter)).count();
    let lacks_it = |shard| view.leader(shard).is_some_and(|(_, leader)| !votes(leader, node));
    alive < quorum(left.len()) || view.all_shards().any(lacks_it)
}

/// Tells whether a node whose vote was being taken can have it back without waiting for anybody.
/// One that votes nowhere any more has nothing to keep, and may have been a learner all along.
fn can_keep_vote(node: NodeId, view: &ClusterView) -> bool {
    let has_it = |shard| view.leader(shard).is_some_and(|(_, leader)| votes(leader, node));
    let (mut all, mut any) = (view.all_shards(), view.all_shards());
    all.all(has_it) || (view.is_alive(node) && any.any(has_it))
}

/// Gives an operation up for another one, `by`.
pub(crate) fn preempt(roster: &mut Roster, id: u64, by: u64, view: &ClusterView, now: UnixMs) {
    let Some(running) = roster.operations.get(&id).cloned() else { return };
    let (mut state, mut note) = (OperationState::Cancelled, format!("given up for operation {by}"));
    match losing_vote(&running) {
        None => {}
        Some(leaver) if can_keep_vote(leaver, view) => {
            if let Some(seat) = roster.nodes.get_mut(&leaver) {
                (seat.role, seat.drained, seat.since) = (SeatRole::Voter, false, now);
            }
            note = format!("{note}: node {leaver} votes as before");
        }
        Some(_) if running.kind == OperationKind::Demote => {
            enter_step(roster, id, OperationStep::Demote, "", now);
        }
        Some(leaver) => {
            // What is left of it, also of a replacement, is a removal.
            if let Some(operation) = roster.operations.get_mut(&id) {
                operation.kind = OperationKind::Remove;
                (operation.node, operation.replaces, operation.ticket) = (leaver, None, None);
            }
            enter_step(roster, id, OperationStep::Forget, "", now);
            state = OperationState::Queued;
            note = format!("node {leaver} goes when operation {by} is done");
        }
    }
    if let Some(operation) = roster.operations.get_mut(&id) {
        (operation.state, operation.note, operation.changed_at) = (state, note, now);
    }
}

/// Returns what is seen as it will be when the operation that runs has given way to an order;
/// `None` when none does.
pub(crate) fn after_preemption(order: &Order, view: &ClusterView) -> Option<ClusterView> {
    let (id, running) = view.roster.running()?;
    if !order.supersedes(running, view) {
        return None;
    }
    let mut after = view.clone();
    preempt(&mut after.roster, id, view.roster.next_operation, view, UnixMs::default());
    Some(after)
}

/// Says which node goes as well when an operation gives way: the one that was being replaced, if it
/// can do nothing to keep its vote.
pub(crate) fn collateral_removal(
    view: &ClusterView,
    after: Option<&ClusterView>,
) -> Option<String> {
    let (id, running) = view.roster.running()?;
    let left = after?.roster.operations.get(&id)?;
    let goes = running.kind == OperationKind::Replace && left.state == OperationState::Queued;
    goes.then(|| {
        format!(
            "node {}, which operation {id} replaces, does not answer and has lost votes: it is \
             removed as well. Start it first, and it votes on",
            left.node
        )
    })
}

impl RuleViolation {
    /// Adds what the order would do beside.
    pub(crate) fn with_side_effect(self, side_effect: Option<&str>) -> RuleViolation {
        match side_effect {
            None => self,
            Some(side_effect) => {
                RuleViolation { words: format!("{}. Beside, {side_effect}", self.words), ..self }
            }
        }
    }
}

/// Refuses to replace a node that does not vote yet, or does not come: another machine would wait
/// for its turn behind it, for ever.
pub(crate) fn may_be_replaced(node: NodeId, view: &ClusterView) -> Result<(), RuleViolation> {
    let learns = view.roster.nodes.get(&node).is_some_and(|seat| seat.role == SeatRole::Learner);
    if learns {
        let words = format!(
            "node {node} does not vote: `holdfast node remove {node}` takes it out, and `holdfast \
             node add` brings another one in"
        );
        return violation("node-votes", words);
    }
    let Some((id, running)) = view.roster.running() else { return Ok(()) };
    if !brings_in(running) || running.node != node || view.is_alive(node) {
        return Ok(());
    }
    let words = format!(
        "operation {id} is bringing node {node} in and waits for it: `holdfast node remove {node}` \
         ends both. Then `holdfast node list` tells what is still missing"
    );
    violation("one-operation-at-a-time", words)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::ledger::{LeaderId, Seat, ShardId};
    use crate::membership::operation::begin;
    use crate::membership::preflight::plan;
    use crate::membership::report::{NodeReport, ReplicaReport};

    const RUNNING: u64 = 4;

    /// What is seen while an operation runs: the voters of each shard, and who answers. Node 1
    /// leads everything.
    fn view(
        seats: &[(u64, SeatRole)],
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
        let seat = |role| Seat {
            role,
            drained: role == SeatRole::Leaving,
            log_uuid: [1; 16],
            ..Seat::default()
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

    fn remove(node: u64, fewer: bool) -> Order {
        Order::Remove { node: NodeId(node), fewer }
    }

    /// Takes an order that passes the preflight.
    fn take(order: &Order, view: &ClusterView) -> Roster {
        plan(order, view).expect("it may");
        let mut roster = view.roster.clone();
        let id = begin(&mut roster, order, view, UnixMs(9), &[0; 16], &[0; 16]);
        let (running, operation) = roster.running().expect("it runs");
        assert_eq!((running, operation.step), (id, OperationStep::Forget), "a dead node");
        roster
    }

    fn role(roster: &Roster, node: u64) -> (SeatRole, bool) {
        let seat = &roster.nodes[&NodeId(node)];
        (seat.role, seat.drained)
    }

    const REMOVAL: [(u64, SeatRole); 3] =
        [(1, SeatRole::Voter), (2, SeatRole::Voter), (3, SeatRole::Leaving)];

    /// Node 3 was being removed when node 2 died: the two that stay had no quorum, so the removal
    /// never ended, and nothing else could begin.
    #[test]
    fn removal_that_waits_for_a_dead_voter_is_taken_back_for_the_removal_of_that_one() {
        let runs = (OperationKind::Remove, OperationStep::Forget, 3, None);
        let seen = view(&REMOVAL, runs, &[&[1, 2, 3], &[1, 2, 3]], &[1, 3]);
        let refused = plan(&remove(2, false), &seen).expect_err("node 3 counts again");
        assert_eq!(refused.name, "three-voters", "{refused:?}");
        let after = take(&remove(2, true), &seen);
        assert_eq!(after.operations[&RUNNING].state, OperationState::Cancelled);
        assert_eq!(role(&after, 3), (SeatRole::Voter, false));
        assert_eq!(role(&after, 2), (SeatRole::Leaving, true));
    }

    #[test]
    fn operation_that_waits_for_nobody_gives_way_to_no_other() {
        let runs = (OperationKind::Remove, OperationStep::Forget, 3, None);
        let all_alive = view(&REMOVAL, runs, &[&[1, 2, 3]], &[1, 2, 3]);
        let mut five = REMOVAL.to_vec();
        five.extend([(4, SeatRole::Voter), (5, SeatRole::Voter)]);
        let can_spare_it = view(&five, runs, &[&[1, 2, 3, 4, 5]], &[1, 3, 4, 5]);
        for seen in [all_alive, can_spare_it] {
            let refused = plan(&remove(2, true), &seen).expect_err("it goes on");
            assert_eq!(refused.name, "one-operation-at-a-time", "{refused:?}");
        }
    }

    /// The order was taken, and waited for ever behind the operation that waited for the dead node.
    #[test]
    fn node_that_is_being_brought_in_and_died_is_removed_and_not_replaced() {
        let replace = Order::Replace { node: NodeId(4), valid: std::time::Duration::from_secs(60) };
        let mut seats = REMOVAL.to_vec();
        seats.push((4, SeatRole::Voter));
        let runs = (OperationKind::Replace, OperationStep::Promote, 4, Some(3));
        let refused = |alive: &[u64], seats: &[(u64, SeatRole)]| {
            let seen = view(seats, runs, &[&[1, 2, 3], &[1, 2, 4]], alive);
            plan(&replace, &seen).err()
        };
        let dead = refused(&[1, 2], &seats).expect("it would wait for ever");
        assert!(dead.words.contains("`holdfast node remove 4` ends both"), "{dead:?}");
        assert_eq!(refused(&[1, 2, 4], &seats), None, "it comes, and may be replaced then");
        let learner = [REMOVAL.as_slice(), &[(4, SeatRole::Learner)]].concat();
        let learns = refused(&[1, 2], &learner).expect("it has no vote to hand on");
        assert!(learns.words.contains("`holdfast node remove 4` takes it out"), "{learns:?}");
    }

    /// The machine that was to replace node 3 died before every shard had given it its vote.
    #[test]
    fn removing_a_dead_replacement_accounts_for_the_replaced_node() {
        let mut seats = REMOVAL.to_vec();
        seats.push((4, SeatRole::Voter));
        let runs = (OperationKind::Replace, OperationStep::Promote, 4, Some(3));
        let (before, changed): (&[u64], &[u64]) = (&[1, 2, 3], &[1, 2, 4]);
        // Dead as well, but it has its vote everywhere: all is as it was.
        let seen = view(&seats, runs, &[before, before], &[1, 2]);
        let after = take(&remove(4, false), &seen);
        assert_eq!(role(&after, 3), (SeatRole::Voter, false));
        assert_eq!(role(&after, 4), (SeatRole::Leaving, true));
        // It answers, and can catch up where it has lost its vote.
        let seen = view(&seats, runs, &[before, changed], &[1, 2, 3]);
        let after = take(&remove(4, false), &seen);
        assert_eq!(role(&after, 3), (SeatRole::Voter, false));
        // It cannot: whoever waited for its return would wait for ever. So it goes, afterwards.
        let seen = view(&seats, runs, &[before, changed], &[1, 2]);
        let refused = plan(&remove(4, false), &seen).expect_err("two are left");
        assert_eq!(refused.name, "three-voters", "{refused:?}");
        // An operator took it for the removal of node 4 alone, and lost node 3, which rebooted.
        let side_effect = "node 3, which operation 4 replaces, does not answer";
        assert!(refused.words.contains(side_effect), "{refused:?}");
        let planned = plan(&remove(4, true), &seen).expect("it was insisted on");
        assert!(planned.warnings.iter().any(|one| one.contains(side_effect)), "{planned:?}");
        let after = take(&remove(4, true), &seen);
        assert_eq!(role(&after, 3), (SeatRole::Leaving, true));
        let left = &after.operations[&RUNNING];
        assert_eq!((left.kind, left.node), (OperationKind::Remove, NodeId(3)));
        assert_eq!((left.state, left.step), (OperationState::Queued, OperationStep::Forget));
    }
}
