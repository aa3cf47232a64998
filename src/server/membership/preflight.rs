//! Checks whether a change is safe, and plans its steps.
//!
//! The checks are pure functions of the change, the roster and the nodes' reports. They refuse an
//! change that would lose a quorum, or leave too few voters to survive a failure.

use std::collections::BTreeSet;

use holdfast_ledger::{NodeId, NodeOperation, OperationKind, OperationState, RosterRole};

use super::cluster_change::{ClusterChange, ClusterChangePlan, RuleViolation, require, violation};
use super::preemption::{after_preemption, collateral_removal, may_be_replaced};
use super::progress::{describe_step, steps_of};
use super::report::{ClusterView, quorum};

/// The smallest number of voters that survives one failure.
const VOTERS_MIN: usize = 3;

type RuleCheck = Result<(), RuleViolation>;

/// Checks a change and returns its plan.
///
/// # Errors
///
/// Returns the rule that the change would break.
pub fn plan(
    change: &ClusterChange,
    view: &ClusterView,
) -> Result<ClusterChangePlan, RuleViolation> {
    let Some(kind) = change.kind() else { return Ok(ClusterChangePlan::default()) };
    no_other_operation(change, view)?;
    every_shard_is_led(view)?;
    let after = after_preemption(change, view);
    let side_effect = collateral_removal(view, after.as_ref());
    let view = after.as_ref().unwrap_or(view);
    let mut warnings = Vec::new();
    match change {
        ClusterChange::Add { learner, .. } => add(*learner, view, &mut warnings)?,
        ClusterChange::Promote { node } => promote(*node, view, &mut warnings)?,
        ClusterChange::Demote { node, fewer } => {
            warnings.push(check_vote_loss("demoting", *node, *fewer, view)?)
        }
        ClusterChange::Drain { node } => drain(*node, view)?,
        ClusterChange::Undrain { node } => undrain(*node, view)?,
        ClusterChange::Remove { node, fewer } => remove(*node, *fewer, view, &mut warnings)
            .map_err(|rule| rule.with_side_effect(side_effect.as_deref()))?,
        ClusterChange::Replace { node, .. } => replace(*node, view, &mut warnings)?,
        ClusterChange::Cancel { .. }
        | ClusterChange::Transfer { .. }
        | ClusterChange::Checkpoint { .. }
        | ClusterChange::Upgrade => {}
    }
    let name = change.subject().map_or("the new node".to_owned(), |node| format!("node {node}"));
    warnings.extend(side_effect);
    let steps = steps_of(kind).iter().map(|step| format!("{name}: {}", describe_step(*step)));
    Ok(ClusterChangePlan { steps: steps.collect(), warnings })
}

/// Requires a leader with a fresh quorum on every shard, so a minority can change nothing.
pub(crate) fn every_shard_is_led(view: &ClusterView) -> RuleCheck {
    let mut leaderless = view.all_shards().filter(|shard| view.leader(*shard).is_none());
    let Some(shard) = leaderless.next() else { return Ok(()) };
    let message = format!(
        "shard {shard} has no leader with a fresh quorum, which a membership change needs. Check \
         `holdfast status`"
    );
    violation("every-shard-has-a-leader", message)
}

/// Allows one operation at a time, unless the change preempts the running one.
fn no_other_operation(change: &ClusterChange, view: &ClusterView) -> RuleCheck {
    let Some((id, running)) = view.roster.running() else { return Ok(()) };
    // Invitations are queued.
    let is_invitation = matches!(change, ClusterChange::Add { .. } | ClusterChange::Replace { .. });
    let message = format!(
        "operation {id} ({} of node {}) is running: wait for it (`holdfast node wait {id}`), or \
         remove the node that blocks it",
        operation_name(running.kind),
        running.node
    );
    require(is_invitation || change.supersedes(running, view), "one-operation-at-a-time", message)
}

/// Returns the API name of an operation kind.
pub fn operation_name(kind: OperationKind) -> &'static str {
    match kind {
        OperationKind::Add => "add",
        OperationKind::AddLearner => "add-learner",
        OperationKind::Promote => "promote",
        OperationKind::Demote => "demote",
        OperationKind::Drain => "drain",
        OperationKind::Undrain => "undrain",
        OperationKind::Remove => "remove",
        OperationKind::Replace => "replace",
    }
}

fn role_of(node: NodeId, view: &ClusterView) -> Result<RosterRole, RuleViolation> {
    match view.roster.nodes.get(&node) {
        Some(seat) => Ok(seat.role),
        None => {
            let known: Vec<String> = view.roster.nodes.keys().map(ToString::to_string).collect();
            violation("node-is-known", format!("there is no node {node}: {}", known.join(", ")))
        }
    }
}

fn require_voter(node: NodeId, view: &ClusterView) -> RuleCheck {
    match role_of(node, view)? {
        RosterRole::Voter => Ok(()),
        RosterRole::Learner => violation("node-votes", format!("node {node} does not vote")),
        RosterRole::Invited => violation("node-votes", format!("node {node} has not joined yet")),
        RosterRole::Leaving => violation("node-votes", format!("node {node} is being removed")),
        RosterRole::Removed => violation("node-votes", format!("node {node} was removed")),
    }
}

fn add(is_learner: bool, view: &ClusterView, warnings: &mut Vec<String>) -> RuleCheck {
    let voters = view.voters().len();
    if voters % 2 == 1 && !is_learner {
        warnings.push(format!(
            "{} voters survive no more failures than {voters}: plan for an odd number",
            voters + 1
        ));
    }
    let waiting = view.roster.operations.values();
    let waiting = waiting.filter(|one| one.state == OperationState::Waiting).count();
    let message = format!(
        "{waiting} invited machines have not joined: start them, or cancel their operations"
    );
    require(waiting < 4, "few-invitations", message)
}

fn promote(node: NodeId, view: &ClusterView, warnings: &mut Vec<String>) -> RuleCheck {
    let no_learner = |why: &str| violation("node-learns", format!("node {node} {why}"));
    match role_of(node, view)? {
        RosterRole::Learner => {}
        RosterRole::Voter => return no_learner("votes already"),
        RosterRole::Invited => return no_learner("has not joined yet"),
        RosterRole::Leaving | RosterRole::Removed => return no_learner("was removed"),
    }
    let message = format!("node {node} does not answer: promoting it would weaken the quorum");
    require(view.is_alive(node), "node-answers", message)?;
    let mut voters = view.voters();
    voters.insert(node);
    has_live_quorum(&voters, view)?;
    let after = voters.len();
    if after.is_multiple_of(2) {
        warnings.push(format!("{after} voters survive no more failures than {}", after - 1));
    }
    Ok(())
}

/// Checks a queued operation again just before it starts.
pub(crate) fn check_queued(operation: &NodeOperation, view: &ClusterView) -> RuleCheck {
    every_shard_is_led(view)?;
    if !matches!(operation.kind, OperationKind::Add | OperationKind::Replace) {
        return Ok(());
    }
    let mut after = view.voters();
    if operation.kind == OperationKind::Replace {
        after.retain(|node| Some(*node) != operation.replaces);
    }
    after.insert(operation.node);
    has_live_quorum(&after, view)
}

fn has_live_quorum(voters: &BTreeSet<NodeId>, view: &ClusterView) -> RuleCheck {
    let all = voters.len();
    let alive = view.count_alive(voters);
    let needs = quorum(voters.len());
    let message = format!("would leave {alive} of {all} voters alive: needs {needs}");
    require(alive >= needs, "quorum", message)
}

/// Checks the voters that remain when `node` loses its vote, and returns a warning.
fn check_vote_loss(
    doing: &str,
    node: NodeId,
    fewer: bool,
    view: &ClusterView,
) -> Result<String, RuleViolation> {
    require_voter(node, view)?;
    let left = view.voters_without(node);
    let after = left.len();
    let alive = view.count_alive(&left);
    let needs = quorum(left.len());
    require(after > 0, "quorum", format!("{doing} node {node} would leave no voter"))?;
    let message = format!(
        "{doing} node {node} would leave {alive} of {after} voters alive: needs {needs}. Start the \
         others first"
    );
    require(alive >= needs, "quorum", message)?;
    let becomes_fragile = after < VOTERS_MIN && view.voters().len() >= VOTERS_MIN;
    let message = format!(
        "{doing} node {node} would leave {after} voters, which survive no death: needs \
         {VOTERS_MIN}. Use `holdfast node replace {node}` to add another machine, or --allow-fewer \
         to proceed anyway"
    );
    require(fewer || !becomes_fragile, "three-voters", message)?;
    let leading = left.iter().filter(|voter| !view.is_drained(**voter)).count();
    let message = format!(
        "{doing} node {node} would leave {leading} of {after} voters that may lead: needs {needs}. \
         `holdfast node undrain` lets a drained one lead again"
    );
    require(leading >= needs, "somebody-may-lead", message)?;
    let spare = alive - needs;
    Ok(format!(
        "{after} voters are left, {alive} of them alive: {spare} more may fail before the quorum \
         is lost"
    ))
}

/// Checks whether a node can take over a shard's leadership.
pub(crate) fn may_lead(node: NodeId, view: &ClusterView) -> RuleCheck {
    require_voter(node, view)?;
    let message =
        format!("node {node} is drained: `holdfast node undrain {node}` lets it lead again");
    require(!view.is_drained(node), "node-leads", message)?;
    let Some(report) = view.told.get(&node) else {
        let message = format!("node {node} does not answer, so it cannot be elected");
        return violation("node-answers", message);
    };
    let message =
        format!("node {node} does not stand for election now: `holdfast status` says why");
    require(report.stands, "node-stands", message)
}

fn drain(node: NodeId, view: &ClusterView) -> RuleCheck {
    require_voter(node, view)?;
    require(!view.is_drained(node), "node-leads", format!("node {node} is already drained"))?;
    let voters = view.voters();
    let stands = |voter: &&NodeId| {
        **voter != node
            && !view.is_drained(**voter)
            && view.told.get(voter).is_some_and(|report| report.stands)
    };
    let eligible = voters.iter().filter(stands).count();
    let all = voters.len();
    // With fewer eligible voters, one more failure could leave a quorum without a leader.
    let needs = quorum(all);
    let message = format!("would leave {eligible} of {all} voters that may lead: needs {needs}");
    require(eligible >= needs, "somebody-may-lead", message)
}

fn undrain(node: NodeId, view: &ClusterView) -> RuleCheck {
    require_voter(node, view)?;
    let message = format!("node {node} is not drained: it may lead");
    require(view.is_drained(node), "node-is-drained", message)
}

fn remove(node: NodeId, fewer: bool, view: &ClusterView, warnings: &mut Vec<String>) -> RuleCheck {
    let gone = |why: &str| violation("node-is-there", format!("node {node} {why}"));
    match role_of(node, view)? {
        RosterRole::Voter => warnings.push(check_vote_loss("removing", node, fewer, view)?),
        RosterRole::Invited | RosterRole::Learner => {}
        RosterRole::Leaving => return gone("is already being removed"),
        RosterRole::Removed => return gone("was removed already"),
    }
    if !view.is_alive(node) {
        warnings.push(format!(
            "node {node} does not answer: if it returns, it will learn of its removal and serve \
             nothing"
        ));
    }
    Ok(())
}

fn replace(node: NodeId, view: &ClusterView, warnings: &mut Vec<String>) -> RuleCheck {
    may_be_replaced(node, view)?;
    require_voter(node, view)?;
    let other = |one: &NodeOperation| one.replaces == Some(node) && !one.state.has_ended();
    if let Some((id, _)) = view.roster.operations.iter().find(|(_, one)| other(one)) {
        let message = format!(
            "operation {id} already replaces node {node}. To end it: holdfast node cancel {id}"
        );
        return violation("one-replacement", message);
    }
    let left = view.voters_without(node);
    // The old and the new voter set each need a quorum without the replaced node.
    let all = left.len() + 1;
    let alive = view.count_alive(&left);
    let needs = quorum(all);
    let message =
        format!("only {alive} of {all} voters are alive: needs {needs}. Start the others first");
    require(alive >= needs || view.is_alive(node), "quorum", message)?;
    if view.is_alive(node) {
        warnings.push(format!(
            "node {node} still answers: it keeps serving until the new node has replaced it"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_ledger::{LeaderId, Roster, RosterNode, ShardId, UnixMs};

    use super::*;
    use crate::membership::report::{NodeReport, ReplicaReport};

    fn seat(role: RosterRole) -> RosterNode {
        RosterNode { role, log_uuid: [1; 16], since: UnixMs(1), ..RosterNode::default() }
    }

    /// Builds a view from roles and live nodes. The first live node leads both shards.
    fn view(seats: &[(u64, RosterRole)], alive: &[u64]) -> ClusterView {
        let nodes = seats.iter().map(|(node, role)| (NodeId(*node), seat(*role))).collect();
        let roster = Roster {
            revision: 3,
            next_node: 9,
            next_operation: 5,
            nodes,
            operations: Default::default(),
        };
        let leader = alive.first().copied().unwrap_or_default();
        let replica = |node: u64, shard: u16| ReplicaReport {
            shard: ShardId(shard),
            leads: (node == leader).then_some(LeaderId { term: 1, node: NodeId(node) }),
            ..ReplicaReport::default()
        };
        let report = |node: &u64| NodeReport {
            stands: true,
            shards: (0..2).map(|shard| replica(*node, shard)).collect(),
        };
        let told = alive.iter().map(|node| (NodeId(*node), report(node))).collect();
        ClusterView { roster, shards: 2, told, ..ClusterView::default() }
    }

    const VOTERS: [(u64, RosterRole); 5] = [
        (1, RosterRole::Voter),
        (2, RosterRole::Voter),
        (3, RosterRole::Voter),
        (4, RosterRole::Voter),
        (5, RosterRole::Voter),
    ];

    fn remove(node: u64) -> ClusterChange {
        ClusterChange::Remove { node: NodeId(node), fewer: false }
    }

    fn remove_all_the_same(node: u64) -> ClusterChange {
        ClusterChange::Remove { node: NodeId(node), fewer: true }
    }

    /// Removals and demotions must not leave only drained voters.
    #[test]
    fn a_voter_that_may_lead_is_left() {
        let mut view = view(&VOTERS[..3], &[1, 2, 3]);
        view.roster.nodes.get_mut(&NodeId(2)).expect("it has a seat").drained = true;
        let refused = plan(&remove_all_the_same(3), &view).map(drop).expect_err("only 1 may lead");
        assert_eq!(refused.name, "somebody-may-lead");
        assert!(plan(&remove_all_the_same(2), &view).is_ok(), "the drained one may go");
    }

    #[test]
    fn order_is_judged_by_the_figures_that_it_would_leave() {
        let learner = |voters: usize| {
            let mut seats = VOTERS[..voters].to_vec();
            seats.push((6, RosterRole::Learner));
            seats
        };
        let three = &VOTERS[..3];
        let valid = Duration::from_secs(60);
        let promote = || ClusterChange::Promote { node: NodeId(6) };
        let replace = |node| ClusterChange::Replace { node: NodeId(node), valid };
        let drain = |node| ClusterChange::Drain { node: NodeId(node) };
        type Expected = Result<usize, (&'static str, &'static str)>;
        let cases: Vec<(&str, ClusterChange, ClusterView, Expected)> = vec![
            ("five to four", remove(5), view(&VOTERS, &[1, 2, 3, 4, 5]), Ok(3)),
            ("a dead one of five", remove(5), view(&VOTERS, &[1, 2, 3, 4]), Ok(3)),
            ("four voters of which three live", remove(4), view(&VOTERS[..4], &[1, 2, 3]), Ok(3)),
            (
                "a live one of three, one dead",
                remove_all_the_same(2),
                view(three, &[1, 2]),
                Err(("quorum", "would leave 1 of 2 voters alive: needs 2")),
            ),
            (
                "a live one of five, two dead",
                remove(3),
                view(&VOTERS, &[1, 2, 3]),
                Err(("quorum", "would leave 2 of 4 voters alive: needs 3")),
            ),
            (
                "three to two",
                remove(3),
                view(three, &[1, 2, 3]),
                Err(("three-voters", "would leave 2 voters, which survive no death: needs 3")),
            ),
            ("three to two, insisted", remove_all_the_same(3), view(three, &[1, 2, 3]), Ok(3)),
            (
                "the last one",
                remove_all_the_same(1),
                view(&VOTERS[..1], &[1]),
                Err(("quorum", "would leave no voter")),
            ),
            ("a learner goes freely", remove(6), view(&learner(3), &[1, 2, 3]), Ok(3)),
            ("a learner votes", promote(), view(&learner(3), &[1, 2, 3, 6]), Ok(2)),
            (
                "a learner that does not answer",
                promote(),
                view(&learner(3), &[1, 2, 3]),
                Err(("node-answers", "does not answer")),
            ),
            ("a dead one is replaced", replace(3), view(three, &[1, 2]), Ok(6)),
            ("one of three is drained", drain(3), view(three, &[1, 2, 3]), Ok(1)),
            (
                "one of three is drained, one dead",
                drain(2),
                view(three, &[1, 2]),
                Err(("somebody-may-lead", "would leave 1 of 3 voters that may lead: needs 2")),
            ),
            (
                "nobody leads",
                remove(5),
                view(&VOTERS, &[]),
                Err(("every-shard-has-a-leader", "shard 0 has no leader")),
            ),
            ("unknown", remove(7), view(three, &[1, 2, 3]), Err(("node-is-known", "1, 2, 3"))),
        ];
        for (named, change, view, expected) in cases {
            match (plan(&change, &view), expected) {
                (Ok(plan), Ok(steps)) => assert_eq!(plan.steps.len(), steps, "{named}: {plan:?}"),
                (Err(rule), Err((name, message))) => {
                    assert_eq!(rule.name, name, "{named}: {rule:?}");
                    assert!(rule.words.contains(message), "{named}: {rule:?}");
                }
                (judged, expected) => panic!("{named}: {judged:?} instead of {expected:?}"),
            }
        }
    }

    /// The message must name the cause, not a generic catch-up timeout.
    #[test]
    fn transfer_to_a_node_that_cannot_lead_is_refused_for_the_reason_that_it_has() {
        let mut seats = VOTERS[..3].to_vec();
        seats.push((4, RosterRole::Learner));
        let mut seen = view(&seats, &[1, 2]);
        let message =
            |node, seen: &ClusterView| may_lead(NodeId(node), seen).expect_err("refused").words;
        assert!(may_lead(NodeId(2), &seen).is_ok());
        assert!(message(3, &seen).contains("does not answer"));
        assert!(message(4, &seen).contains("does not vote"));
        assert!(message(9, &seen).contains("there is no node 9"));
        seen.told.get_mut(&NodeId(2)).expect("it answers").stands = false;
        assert!(message(2, &seen).contains("does not stand"));
        seen.roster.nodes.get_mut(&NodeId(2)).expect("it has a seat").drained = true;
        assert!(message(2, &seen).contains("is drained: `holdfast node undrain 2`"));
        let undrain = |node| plan(&ClusterChange::Undrain { node: NodeId(node) }, &seen);
        assert!(undrain(2).is_ok());
        let twice = undrain(1).expect_err("nobody drained it");
        assert_eq!(
            (twice.name, twice.words.as_str()),
            ("node-is-drained", "node 1 is not drained: it may lead")
        );
    }

    #[test]
    fn second_operation_is_refused_unless_it_unblocks_the_first() {
        let mut seen = view(&VOTERS, &[1, 2, 3, 4, 5]);
        let running = NodeOperation {
            kind: OperationKind::Add,
            node: NodeId(5),
            replaces: None,
            state: OperationState::Running,
            step: holdfast_ledger::OperationStep::CatchUp,
            note: String::new(),
            ticket: None,
            begun_at: UnixMs(1),
            changed_at: UnixMs(1),
        };
        seen.roster.operations.insert(4, running);
        let refused = plan(&remove(4), &seen).expect_err("another node");
        assert_eq!(refused.name, "one-operation-at-a-time");
        assert!(refused.words.contains("operation 4 (add of node 5)"), "{refused:?}");
        assert!(plan(&remove(5), &seen).is_ok(), "the node that does not come");
        let valid = Duration::from_secs(60);
        let add = ClusterChange::Add { learner: false, valid, region: None };
        assert!(plan(&add, &seen).is_ok(), "an invitation waits for its turn");
        let learner = ClusterChange::Add { learner: true, valid, region: None };
        assert_eq!(plan(&learner, &seen).expect("a plan").warnings, [""; 0], "it has no vote");
    }

    #[test]
    fn queued_operation_is_judged_by_the_voters_that_it_would_leave() {
        let mut seats = VOTERS[..3].to_vec();
        seats.push((6, RosterRole::Learner));
        for (kind, replaces, alive, expected) in [
            (OperationKind::Add, None, &[1, 2, 6][..], Ok(())),
            (OperationKind::Add, None, &[1, 2], Err("quorum")),
            (OperationKind::Replace, Some(NodeId(3)), &[1, 2], Ok(())),
            (OperationKind::Replace, Some(NodeId(3)), &[1, 3], Err("quorum")),
            (OperationKind::AddLearner, None, &[1, 2], Ok(())),
            (OperationKind::AddLearner, None, &[], Err("every-shard-has-a-leader")),
        ] {
            let queued = NodeOperation {
                kind,
                node: NodeId(6),
                replaces,
                state: OperationState::Queued,
                step: holdfast_ledger::OperationStep::Learn,
                note: String::new(),
                ticket: None,
                begun_at: UnixMs(1),
                changed_at: UnixMs(1),
            };
            let checked = check_queued(&queued, &view(&seats, alive)).map_err(|rule| rule.name);
            assert_eq!(checked, expected, "{kind:?} with {alive:?} alive");
        }
    }

    #[test]
    fn change_that_counts_on_a_dead_or_drained_voter_is_refused() {
        let mut seats = VOTERS[..3].to_vec();
        seats.push((6, RosterRole::Learner));
        let valid = Duration::from_secs(60);
        let replace = |node| ClusterChange::Replace { node: NodeId(node), valid };
        let judge =
            |change, view: &ClusterView| plan(&change, view).map(drop).map_err(|it| it.name);
        let promote = ClusterChange::Promote { node: NodeId(6) };
        assert_eq!(judge(promote, &view(&seats, &[1, 6])), Err("quorum"));
        assert_eq!(judge(replace(3), &view(&seats, &[1])), Err("quorum"));
        assert_eq!(judge(replace(5), &view(&VOTERS[..5], &[1, 2])), Err("quorum"));
        assert_eq!(judge(replace(4), &view(&VOTERS[..4], &[1, 2])), Err("quorum"));
        assert_eq!(judge(replace(2), &view(&seats, &[1, 2])), Ok(()), "it votes until the end");
        let mut drained = view(&seats, &[1, 2, 3]);
        drained.roster.nodes.get_mut(&NodeId(2)).expect("it has a seat").drained = true;
        let drain = |node| ClusterChange::Drain { node: NodeId(node) };
        assert_eq!(judge(drain(3), &drained), Err("somebody-may-lead"));
        assert_eq!(judge(drain(2), &drained), Err("node-leads"));
    }

    #[test]
    fn change_is_refused_for_a_node_in_the_wrong_role() {
        let valid = Duration::from_secs(60);
        let node = NodeId(6);
        for (role, change, rule) in [
            (RosterRole::Invited, ClusterChange::Promote { node }, "node-learns"),
            (RosterRole::Leaving, ClusterChange::Promote { node }, "node-learns"),
            (RosterRole::Leaving, ClusterChange::Demote { node, fewer: true }, "node-votes"),
            (RosterRole::Removed, ClusterChange::Replace { node, valid }, "node-votes"),
            (RosterRole::Removed, remove(6), "node-is-there"),
        ] {
            let seats = [&VOTERS[..3], &[(6, role)]].concat();
            let refused = plan(&change, &view(&seats, &[1, 2, 3, 6])).map_err(|it| it.name);
            assert_eq!(refused, Err(rule), "{change:?} as {role:?}");
        }
    }

    #[test]
    fn demotion_leaves_a_live_quorum_and_a_drain_one_that_stands() {
        let mut seen = view(&VOTERS[..3], &[1, 2]);
        let demote = ClusterChange::Demote { node: NodeId(2), fewer: true };
        assert_eq!(plan(&demote, &seen).map_err(|it| it.name), Err("quorum"));
        seen.told.insert(NodeId(3), NodeReport { stands: false, shards: Vec::new() });
        let drain = ClusterChange::Drain { node: NodeId(2) };
        assert_eq!(plan(&drain, &seen).map_err(|it| it.name), Err("somebody-may-lead"));
    }
}
