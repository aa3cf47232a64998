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
// Released: its public shape is fixed.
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
    let (node, kind, leaver) = (operation.node, operation.kind, leaver(operation));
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
    let (mut done, mut missing) = (0_u16, None);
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
    let (mut done, mut behind, mut unknown) = (0_u16, 0_u64, 0_u16);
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
