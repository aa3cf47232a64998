//! Starts and cancels operations in a roster.

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{
    NodeId, NodeOperation, OperationKind, OperationState, OperationStep, Roster, RosterNode,
    RosterRole, Ticket, UnixMs,
};

use super::cluster_change::{ClusterChange, ClusterChangeError};
use super::preemption::preempt;
use super::progress::{enter_step, steps_of};
use super::report::ClusterView;
use super::token::token_fingerprint;
use crate::routing::{MemberSpec, uuid_bytes};
use crate::shard::millis;

pub(crate) fn voter_seat(member: &MemberSpec, now: UnixMs) -> RosterNode {
    RosterNode {
        role: RosterRole::Voter,
        drained: false,
        log_uuid: uuid_bytes(&member.log_uuid).unwrap_or_default(),
        peer_addr: member.peer_addr.clone(),
        http_addr: member.http_addr.clone(),
        region: member.region.clone(),
        since: now,
    }
}

/// Makes the roster of a cluster whose membership was never changed.
pub(crate) fn first_roster(members: &[MemberSpec], now: UnixMs) -> Roster {
    let last = members.iter().map(|member| member.node.0).max().unwrap_or_default();
    Roster {
        revision: 0,
        next_node: last.saturating_add(1),
        next_operation: 1,
        nodes: members.iter().map(|member| (member.node, voter_seat(member, now))).collect_tree(),
        operations: Default::default(),
    }
}

/// Adds an operation to `roster`, a copy of the view's roster, and returns its id.
pub(crate) fn begin(
    roster: &mut Roster,
    change: &ClusterChange,
    view: &ClusterView,
    now: UnixMs,
    secret: &[u8; 16],
    tag_key: &[u8; 16],
) -> u64 {
    let id = roster.next_operation;
    roster.next_operation = id.saturating_add(1);
    let kind = change.kind().unwrap_or(OperationKind::Undrain);
    let superseded = roster.running().filter(|(_, running)| change.supersedes(running, view));
    let superseded = superseded.map(|(other, _)| other);
    if let Some(other) = superseded {
        preempt(roster, other, id, view, now);
    }
    let (node, replaces, valid) = if let ClusterChange::Add { valid, region, .. } = change {
        (invite(roster, region.as_deref(), now), None, Some(*valid))
    } else if let ClusterChange::Replace { node, valid } = change {
        (invite(roster, None, now), Some(*node), Some(*valid))
    } else {
        (change.subject().unwrap_or_default(), None, None)
    };
    let ticket = valid.map(|valid| Ticket {
        print: token_fingerprint(tag_key, id, secret),
        expires_at: UnixMs(now.0.saturating_add(millis(valid))),
    });
    let state = if ticket.is_some() { OperationState::Waiting } else { OperationState::Running };
    let first = match superseded {
        // Skip the handover: a dead node leads nothing, and shards wait for its vote until it is
        // leaving.
        Some(_) if kind == OperationKind::Remove && !view.is_alive(node) => OperationStep::Forget,
        Some(_) | None => steps_of(kind).first().copied().unwrap_or(OperationStep::End),
    };
    let operation = NodeOperation {
        kind,
        node,
        replaces,
        state,
        step: first,
        note: String::new(),
        ticket,
        begun_at: now,
        changed_at: now,
    };
    roster.operations.insert(id, operation);
    // An invited node that never joined is in no Raft group.
    let never_came = roster.nodes.get(&node).is_some_and(|seat| seat.role == RosterRole::Invited);
    if kind == OperationKind::Remove && never_came {
        let invitations = roster.operations.values_mut();
        for other in invitations.filter(|one| one.node == node && one.ticket.is_some()) {
            other.state = OperationState::Cancelled;
            other.ticket = None;
        }
        roster.nodes.remove(&node);
        enter_step(roster, id, OperationStep::End, "it had not come", now);
    } else {
        enter_step(roster, id, first, "", now);
    }
    id
}

/// Reserves a node id, optionally for a machine in one region.
fn invite(roster: &mut Roster, region: Option<&str>, now: UnixMs) -> NodeId {
    let node = NodeId(roster.next_node);
    roster.next_node = roster.next_node.saturating_add(1);
    let region = region.unwrap_or_default().to_owned();
    roster.nodes.insert(node, RosterNode { since: now, region, ..RosterNode::default() });
    node
}

/// Cancels an operation whose machine has not joined yet.
pub(crate) fn cancel(roster: &mut Roster, id: u64, now: UnixMs) -> Result<(), ClusterChangeError> {
    let Some(operation) = roster.operations.get_mut(&id) else {
        return Err(ClusterChangeError::rule(
            "operation-is-known",
            format!("there is no operation {id}"),
        ));
    };
    match operation.state {
        OperationState::Waiting => {}
        OperationState::Queued | OperationState::Running => {
            let message = format!(
                "operation {id} has begun and cannot be cancelled. To end it, run `holdfast node \
                 remove` on the node that it adds, or on a dead node that blocks it"
            );
            return Err(ClusterChangeError::rule("operation-waits", message));
        }
        OperationState::Done | OperationState::Cancelled => {
            return Err(ClusterChangeError::rule(
                "operation-waits",
                format!("operation {id} has ended"),
            ));
        }
    }
    operation.state = OperationState::Cancelled;
    operation.note = "cancelled".to_owned();
    operation.ticket = None;
    operation.changed_at = now;
    let node = operation.node;
    if roster.nodes.get(&node).is_some_and(|seat| seat.role == RosterRole::Invited) {
        roster.nodes.remove(&node);
    }
    roster.forget_old();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMs = UnixMs(1);

    /// Returns a roster of three voters, in which operation 1 has begun to remove the live node 3.
    fn removal() -> Roster {
        let members = [1, 2, 3].map(|id| MemberSpec { node: NodeId(id), ..MemberSpec::default() });
        let mut roster = first_roster(&members, NOW);
        let told = [(NodeId(3), Default::default())].into();
        let view = ClusterView { roster: roster.clone(), told, ..ClusterView::default() };
        let remove = ClusterChange::Remove { node: NodeId(3), fewer: true };
        begin(&mut roster, &remove, &view, NOW, &[0; 16], &[0; 16]);
        roster
    }

    #[test]
    fn removed_voter_keeps_its_vote_until_it_has_handed_over() {
        let roster = removal();
        assert_eq!(roster.operations[&1].step, OperationStep::HandOver);
        assert_eq!(roster.nodes[&NodeId(3)].role, RosterRole::Voter);
    }

    /// A cancelled operation would leave its change half done, and let the next one begin.
    #[test]
    fn operation_that_has_begun_cannot_be_cancelled() {
        for state in [OperationState::Queued, OperationState::Running, OperationState::Done] {
            let mut roster = removal();
            roster.operations.get_mut(&1).expect("the removal").state = state;
            cancel(&mut roster, 1, NOW).expect_err("it waits for no machine");
            assert_eq!(roster.operations[&1].state, state);
        }
    }
}
