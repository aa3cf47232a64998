//! The steps of each operation, their effects and their completion conditions.
//!
//! All are pure functions of the roster and the nodes' reports, so a new leader of shard 0 resumes
//! where the previous one stopped.

use std::collections::BTreeSet;

use holdfast_ledger::{
    NodeId, NodeOperation, OperationKind, OperationState, OperationStep, Roster, RosterRole,
    ShardId, UnixMs,
};

use super::report::{ClusterView, ReplicaReport};

/// The maximum lag, in entries, of a node that counts as caught up. Each leader repeats the check
/// exactly before it promotes the node.
const LAG_MAX: u64 = 256;

/// The progress of one step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepView {
    /// The step.
    pub step: OperationStep,
    /// Whether the step is complete.
    pub done: bool,
    /// The progress or the obstacle. Empty unless the step is running.
    pub detail: String,
}

/// Lists the steps of a kind of operation.
pub fn steps_of(kind: OperationKind) -> &'static [OperationStep] {
    use OperationStep as Step;
    match kind {
        OperationKind::Add => &[Step::AwaitMachine, Step::Learn, Step::CatchUp, Step::Promote],
        OperationKind::AddLearner => &[Step::AwaitMachine, Step::Learn, Step::CatchUp],
        OperationKind::Promote => &[Step::CatchUp, Step::Promote],
        OperationKind::Demote => &[Step::HandOver, Step::Demote],
        OperationKind::Drain => &[Step::HandOver],
        OperationKind::Undrain => &[],
        OperationKind::Remove => &[Step::HandOver, Step::Forget, Step::Tell],
        OperationKind::Replace => &[
            Step::AwaitMachine,
            Step::Learn,
            Step::CatchUp,
            Step::Promote,
            Step::Forget,
            Step::Tell,
        ],
    }
}

/// Describes a step for operators.
pub fn describe_step(step: OperationStep) -> &'static str {
    match step {
        OperationStep::AwaitMachine => "a machine starts with the token",
        OperationStep::Learn => "every shard adds the node as a learner",
        OperationStep::CatchUp => "the learner installs checkpoints and catches up",
        OperationStep::Promote => "every shard promotes the learner to voter",
        OperationStep::HandOver => "other voters take over the node's leaderships",
        OperationStep::Demote => "every shard demotes the node to learner",
        OperationStep::Forget => "every shard removes the node",
        OperationStep::Tell => "the node is notified that it was removed",
        OperationStep::End => "done",
    }
}

/// Returns the step that follows `step`.
pub fn next_step(kind: OperationKind, step: OperationStep) -> OperationStep {
    let steps = steps_of(kind);
    let at = steps.iter().position(|known| *known == step);
    let next = at.and_then(|at| steps.get(at.saturating_add(1)));
    next.copied().unwrap_or(OperationStep::End)
}

/// Returns the node that an operation removes.
pub(super) fn leaver(operation: &NodeOperation) -> NodeId {
    operation.replaces.unwrap_or(operation.node)
}

/// Returns whether the step after the current one begins to remove a node.
pub(super) fn removes_next(operation: &NodeOperation) -> bool {
    matches!(
        (operation.kind, operation.step),
        (OperationKind::Replace, OperationStep::CatchUp)
            | (OperationKind::Remove, OperationStep::HandOver)
    )
}

/// Moves an operation to a step and updates the desired roles of its nodes.
pub fn enter_step(roster: &mut Roster, id: u64, step: OperationStep, note: &str, now: UnixMs) {
    let Some(operation) = roster.operations.get_mut(&id) else { return };
    operation.step = step;
    operation.note = note.to_owned();
    operation.changed_at = now;
    if step == OperationStep::End {
        operation.state = OperationState::Done;
        operation.ticket = None;
    }
    let node = operation.node;
    let kind = operation.kind;
    let leaver = leaver(operation);
    let mut set = |node: NodeId, role: Option<RosterRole>, drained: Option<bool>| {
        let Some(seat) = roster.nodes.get_mut(&node) else { return };
        if let Some(role) = role.filter(|role| *role != seat.role) {
            seat.role = role;
            seat.since = now;
        }
        seat.drained = drained.unwrap_or(seat.drained);
    };
    match step {
        OperationStep::AwaitMachine | OperationStep::Learn | OperationStep::CatchUp => {}
        OperationStep::Promote => {
            set(node, Some(RosterRole::Voter), None);
            if kind == OperationKind::Replace {
                set(leaver, Some(RosterRole::Leaving), Some(true));
            }
        }
        OperationStep::HandOver => set(node, None, Some(true)),
        OperationStep::Demote => set(node, Some(RosterRole::Learner), Some(false)),
        OperationStep::Forget => set(leaver, Some(RosterRole::Leaving), Some(true)),
        OperationStep::Tell => set(leaver, Some(RosterRole::Removed), Some(false)),
        OperationStep::End if kind == OperationKind::Undrain => set(node, None, Some(false)),
        OperationStep::End => {}
    }
    roster.forget_old();
}

/// Returns the progress of each step of an operation.
pub fn progress(operation: &NodeOperation, view: &ClusterView) -> Vec<StepView> {
    let steps = steps_of(operation.kind);
    let at = steps.iter().position(|step| *step == operation.step).unwrap_or(steps.len());
    let step_view = |(place, step): (usize, &OperationStep)| {
        let past = place < at || operation.state == OperationState::Done;
        let (done, detail) = if past {
            (true, String::new())
        } else if place == at && !operation.state.has_ended() {
            let may_wait = *step == OperationStep::CatchUp || removes_next(operation);
            match step_status(*step, operation, view) {
                // Only the leader of shard 0 checks the history, and notes what it waits for.
                (true, _) if may_wait => (operation.note.is_empty(), operation.note.clone()),
                status => status,
            }
        } else {
            (false, String::new())
        };
        StepView { step: *step, done, detail }
    };
    steps.iter().enumerate().map(step_view).collect()
}

/// Returns whether a step is complete, and a description of its progress.
pub fn step_status(
    step: OperationStep,
    operation: &NodeOperation,
    view: &ClusterView,
) -> (bool, String) {
    let node = operation.node;
    match step {
        OperationStep::AwaitMachine => match &operation.ticket {
            Some(_) => (false, "waiting for `holdfast serve --join URL --token TOKEN`".to_owned()),
            None => (true, String::new()),
        },
        OperationStep::Learn => {
            on_all_shards(view, |one| one.settled && one.members.contains(&node))
        }
        OperationStep::CatchUp => caught_up(node, view),
        OperationStep::Promote => {
            let wanted = view.voters();
            on_all_shards(view, |one| one.settled && one.voters.as_slice() == [wanted.clone()])
        }
        OperationStep::HandOver => {
            let leads = |shard: &ShardId| view.leader(*shard).is_none_or(|(id, _)| id == node);
            let left: Vec<ShardId> = view.all_shards().filter(leads).collect();
            let Some(first) = left.first() else { return (true, String::new()) };
            (false, format!("{} shards to go, shard {first} first", left.len()))
        }
        OperationStep::Demote => {
            on_all_shards(view, |one| one.settled && is_uniform(one) && !votes(one, node))
        }
        OperationStep::Forget => {
            let leaver = leaver(operation);
            on_all_shards(view, |one| {
                one.settled && is_uniform(one) && !one.members.contains(&leaver)
            })
        }
        OperationStep::Tell => (false, "notifying the node".to_owned()),
        OperationStep::End => (true, String::new()),
    }
}

fn is_uniform(replica: &ReplicaReport) -> bool {
    replica.voters.len() == 1
}

/// Returns whether a node votes in a replica's shard, as that replica knows it.
pub(crate) fn votes(replica: &ReplicaReport, node: NodeId) -> bool {
    replica.voters.iter().any(|set: &BTreeSet<NodeId>| set.contains(&node))
}

/// Returns whether every shard leader's report passes, and a description of the progress.
fn on_all_shards(view: &ClusterView, passes: impl Fn(&ReplicaReport) -> bool) -> (bool, String) {
    let mut done = 0_u16;
    let mut missing = None;
    for shard in view.all_shards() {
        match view.leader(shard) {
            Some((_, leader)) if passes(leader) => done += 1,
            Some(_) => missing = missing.or_else(|| Some(format!("shard {shard} is next"))),
            None => missing = missing.or_else(|| Some(format!("shard {shard} has no leader now"))),
        }
    }
    let all = view.shards;
    // Name the unresponsive voter: removing it unblocks the operation.
    let silent = view.voters().into_iter().find(|voter| !view.is_alive(*voter));
    let silent = silent.map(|voter| format!("; node {voter} does not answer")).unwrap_or_default();
    match missing {
        None => (done == all, String::new()),
        Some(missing) => (false, format!("{done} of {all} shards; {missing}{silent}")),
    }
}

fn caught_up(node: NodeId, view: &ClusterView) -> (bool, String) {
    if !view.is_alive(node) {
        let message = format!("node {node} does not answer: start it, or remove it");
        return (false, message);
    }
    let mut done = 0_u16;
    let mut behind = 0_u64;
    let mut unknown = 0_u16;
    for shard in view.all_shards() {
        match view.lag(shard, node) {
            Some(lag) if lag <= LAG_MAX => done += 1,
            Some(lag) => behind = behind.saturating_add(lag),
            None => unknown += 1,
        }
    }
    let all = view.shards;
    if done == all {
        return (true, String::new());
    }
    let mut detail = format!("{done} of {all} shards; {behind} entries behind in the others");
    if unknown > 0 {
        detail += &format!(", {unknown} of them without a leader now");
    }
    (false, detail)
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{LeaderId, LogIndex, RosterNode};

    use super::*;
    use crate::membership::report::NodeReport;

    const THIRD: NodeId = NodeId(3);

    fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    /// Returns the report of a leader that has committed this membership.
    fn leader(voters: &[&[u64]], members: &[u64]) -> ReplicaReport {
        ReplicaReport {
            leads: Some(LeaderId { term: 1, node: NodeId(1) }),
            voters: voters.iter().map(|nodes| set(nodes)).collect(),
            members: set(members),
            settled: true,
            committed: LogIndex(1_000),
            ..ReplicaReport::default()
        }
    }

    fn report(first: &ReplicaReport, second: &ReplicaReport) -> NodeReport {
        let second = ReplicaReport { shard: ShardId(1), ..second.clone() };
        NodeReport { stands: true, shards: vec![first.clone(), second] }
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
            begun_at: UnixMs(1),
            changed_at: UnixMs(1),
        }
    }

    fn three_voters() -> Roster {
        let voter = RosterNode { role: RosterRole::Voter, ..RosterNode::default() };
        let nodes = [1, 2, 3].map(|node| (NodeId(node), voter.clone())).into();
        Roster { nodes, ..Roster::default() }
    }

    /// Returns whether a step of node 3 is complete on two shards.
    fn is_complete(step: OperationStep, reports: &[(NodeId, NodeReport)]) -> bool {
        let (roster, told) = (three_voters(), reports.iter().cloned().collect());
        let view = ClusterView { roster, shards: 2, told, ..ClusterView::default() };
        let (is_complete, _) = step_status(step, &operation(OperationKind::Add, step), &view);
        is_complete
    }

    #[test]
    fn promotion_takes_a_vote_away_only_in_a_replacement() {
        for (kind, replaces, voters) in [
            (OperationKind::Promote, None, set(&[1, 2, 3])),
            (OperationKind::Replace, Some(NodeId(2)), set(&[1, 3])),
        ] {
            let mut roster = three_voters();
            roster.nodes.get_mut(&THIRD).expect("it has a seat").role = RosterRole::Learner;
            let running = NodeOperation { replaces, ..operation(kind, OperationStep::CatchUp) };
            roster.operations.insert(1, running);
            enter_step(&mut roster, 1, OperationStep::Promote, "", UnixMs(2));
            assert_eq!(BTreeSet::from_iter(roster.seated(RosterRole::Voter)), voters, "{kind:?}");
        }
    }

    #[test]
    fn node_stays_drained_until_it_is_undrained() {
        let mut roster = three_voters();
        roster.operations.insert(1, operation(OperationKind::Drain, OperationStep::HandOver));
        enter_step(&mut roster, 1, OperationStep::HandOver, "", UnixMs(2));
        enter_step(&mut roster, 1, OperationStep::End, "", UnixMs(3));
        assert!(roster.nodes[&THIRD].drained);
        roster.operations.insert(2, operation(OperationKind::Undrain, OperationStep::End));
        enter_step(&mut roster, 2, OperationStep::End, "", UnixMs(4));
        assert!(!roster.nodes[&THIRD].drained);
    }

    #[test]
    fn step_is_complete_only_when_every_leader_has_committed_its_membership() {
        let absent = leader(&[&[1, 2]], &[1, 2]);
        let learns = leader(&[&[1, 2]], &[1, 2, 3]);
        let votes = leader(&[&[1, 2, 3]], &[1, 2, 3]);
        let joint = leader(&[&[1, 2], &[1, 2, 3]], &[1, 2, 3]);
        let joint_of_others = leader(&[&[1], &[1, 2]], &[1, 2]);
        for (step, done, pending) in [
            (OperationStep::Learn, &learns, vec![&absent]),
            (OperationStep::Promote, &votes, vec![&learns, &joint]),
            (OperationStep::Demote, &learns, vec![&votes, &joint, &joint_of_others]),
            (OperationStep::Forget, &absent, vec![&learns, &joint_of_others]),
        ] {
            let with = |second| is_complete(step, &[(NodeId(1), report(done, second))]);
            assert!(with(done), "{step:?}");
            let uncommitted = ReplicaReport { settled: false, ..done.clone() };
            let leaderless = ReplicaReport { leads: None, ..done.clone() };
            for second in pending.into_iter().chain([&uncommitted, &leaderless]) {
                assert!(!with(second), "{step:?}: {second:?}");
            }
        }
    }

    #[test]
    fn learner_has_caught_up_only_when_it_lags_little_on_every_shard() {
        let leads = leader(&[&[1, 2]], &[1, 2, 3]);
        let behind = |lag| ReplicaReport { applied: LogIndex(1_000 - lag), ..Default::default() };
        let has_caught_up = |lag| {
            let learner = report(&behind(0), &behind(lag));
            let reports = [(NodeId(1), report(&leads, &leads)), (THIRD, learner)];
            is_complete(OperationStep::CatchUp, &reports)
        };
        assert!(has_caught_up(LAG_MAX));
        assert!(!has_caught_up(LAG_MAX + 1));
    }

    #[test]
    fn handover_is_complete_only_when_other_nodes_lead_every_shard() {
        let (leads, follows) = (leader(&[&[1, 2, 3]], &[1, 2, 3]), ReplicaReport::default());
        let is_over = |on_first, on_third| {
            let (first, third) = (report(&leads, on_first), report(&follows, on_third));
            is_complete(OperationStep::HandOver, &[(NodeId(1), first), (THIRD, third)])
        };
        assert!(is_over(&leads, &follows));
        assert!(!is_over(&follows, &leads));
        assert!(!is_over(&follows, &follows), "the node may still win the election");
    }
}
