//! Applies the roster to this node: its peers, its right to lead and its own membership.
//!
//! The node also records the cluster's schema version, and stops if it does not support it.
//!
//! While any shard is leaderless, the node polls the other members for their roster. The current
//! leader may have joined while this node was down, and would otherwise be rejected as unknown.
//! The node also offers its own roster to the members that may have slept in the same way.
//!
//! A node learns of its removal from the replicated roster, from the node that removed it, or from
//! that poll. The removal is stored before the node stops, so it survives a restart.

use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{NodeId, OperationKind, Roster, RosterRole, SchemaVersion};

use super::duplicate;
use crate::membership::member_spec;
use crate::node::NodeError;
use crate::node::controller::NodeController;
use crate::node::running::{RunningNode, member_of};
use crate::node::{files, limits};
use crate::routing::{LeaderPreference, MemberSpec};
use crate::runtime::{self, vital};
use crate::service::Abstention;

/// Time between checks of the local roster.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time between membership polls, and between address checks.
const QUERY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the reason `node` must not lead, if any.
fn ban(roster: &Roster, node: NodeId) -> Option<Abstention> {
    let seat = roster.nodes.get(&node)?;
    let leaves = seat.role == RosterRole::Leaving;
    if !seat.drained && !leaves {
        return None;
    }
    let kind = roster.running().map(|(_, running)| running);
    let kind = kind.filter(|one| one.replaces.unwrap_or(one.node) == node).map(|one| one.kind);
    Some(match kind {
        Some(OperationKind::Remove | OperationKind::Replace) => Abstention::Removed,
        Some(OperationKind::Demote) => Abstention::Demoted,
        Some(_) | None if leaves => Abstention::Removed,
        Some(_) | None => Abstention::Drained,
    })
}

/// Returns the members, and the inputs for choosing preferred leaders.
fn members_of(roster: &Roster) -> (Vec<MemberSpec>, LeaderPreference) {
    let mut members = Vec::new();
    let mut preference = LeaderPreference::default();
    for (node, seat) in &roster.nodes {
        match seat.role {
            RosterRole::Invited | RosterRole::Removed => continue,
            RosterRole::Voter => {
                preference.voters.insert(*node);
                if seat.drained {
                    preference.drained.insert(*node);
                }
            }
            RosterRole::Learner | RosterRole::Leaving => {}
        }
        members.push(member_spec(*node, seat));
    }
    (members, preference)
}

/// Starts the roster tasks, which end when the node stops.
pub(crate) fn start(controller: &Arc<NodeController>, running: &Arc<RunningNode>) {
    let main_thread = &running.main_thread;
    let controller = Arc::downgrade(controller);
    let running = Arc::downgrade(running);
    let following = follow(controller.clone(), running.clone());
    main_thread(Box::pin(vital::task("the roster watch", following)));
    let polling = poll_membership(controller.clone(), running.clone());
    main_thread(Box::pin(vital::task("the membership poll", polling)));
    main_thread(Box::pin(vital::task("the address watch", publish_addresses(controller, running))));
}

/// Reports this node's addresses to the cluster whenever they differ from the recorded ones.
///
/// Only a process with this node's identity can change its address. A recorded address that is
/// neither ours nor the one found vacant at startup therefore points to a duplicate. If the
/// duplicate responds, this node stops.
///
/// The task also ends the confirmed aliases of members that answer at their recorded addresses.
async fn publish_addresses(controller: Weak<NodeController>, running: Weak<RunningNode>) {
    let mut vacated_addr = running.upgrade().and_then(|live| live.vacated_addr.clone());
    let mut has_warned = false;
    while let Some((controller, live)) = controller.upgrade().zip(running.upgrade()) {
        let members = live.service.router.members();
        let peer_addr = controller.config.peer.advertised();
        let http_addr = controller.config.http.advertised();
        let own = members.into_iter().find(|member| member.node == live.identity.node);
        if let Some(own) = own {
            let addr = own.peer_addr.clone();
            let is_here = addr == peer_addr;
            if !is_here
                && vacated_addr.as_ref() != Some(&addr)
                && duplicate::answers(&live.network, &addr).await
            {
                drop(live);
                let why = NodeError::Twin { node: own.node, addr };
                return controller.end(why.to_string()).await;
            }
            if is_here {
                vacated_addr = None;
            }
            if !live.service.coordinator.is_known_at(&peer_addr) {
                live.service.coordinator.confirm_own_address(&own, &peer_addr).await;
            }
            if !is_here || own.http_addr != http_addr {
                let moved = MemberSpec { peer_addr, http_addr, ..own };
                match live.service.coordinator.announce_move(moved).await {
                    Ok(()) => crate::info!("reported this node's new addresses"),
                    Err(why) if !std::mem::replace(&mut has_warned, true) => crate::warn!(
                        why = why.to_string(),
                        "could not report this node's new addresses yet; if sales stay paused, \
                         `holdfast status` names the step"
                    ),
                    Err(why) => crate::debug!(
                        why = why.to_string(),
                        "the new addresses are still not reported"
                    ),
                }
            }
        }
        live.service.coordinator.review_aliases().await;
        drop((controller, live));
        runtime::tick(QUERY_INTERVAL).await;
    }
}

/// Applies each newer roster, from any source, and follows the schema version.
async fn follow(controller: Weak<NodeController>, running: Weak<RunningNode>) {
    let mut schema = SchemaVersion::FIRST;
    let mut revision = 0;
    while let Some((controller, live)) = controller.upgrade().zip(running.upgrade()) {
        let newer = |roster: &Roster| (roster.revision > revision).then(|| roster.clone());
        if let Some(roster) = live.service.coordinator.with_newest_roster(newer) {
            apply_roster(&controller, &live, &roster).await;
            revision = roster.revision;
        }
        let (active, beyond) = live.service.coordinator.local_schema();
        if active.max(beyond.unwrap_or_default()) > schema {
            schema = active.max(beyond.unwrap_or_default());
            crate::info!(%schema, "the cluster's schema version");
            controller.record_schema(schema).await;
        }
        if let Some(beyond) = beyond {
            let why = limits::supported_schemas(&controller.config).beyond(beyond);
            drop(live);
            return controller.end(why).await;
        }
        let reported = live.service.coordinator.dismissed().borrow().clone();
        drop(live);
        if let Some(why) = reported {
            return controller.leave_cluster(why).await;
        }
        drop(controller);
        runtime::tick(POLL_INTERVAL).await;
    }
}

/// Applies a roster: the members, the leader preferences and this node's own role.
async fn apply_roster(controller: &NodeController, live: &RunningNode, roster: &Roster) {
    let own = live.identity.node;
    match roster.nodes.get(&own).map(|seat| seat.role) {
        Some(RosterRole::Removed) => return live.service.coordinator.dismiss_self(),
        // A lagging replica may show a roster from before this node joined.
        Some(RosterRole::Invited) | None => return,
        Some(RosterRole::Learner | RosterRole::Voter | RosterRole::Leaving) => {}
    }
    let (members, preference) = members_of(roster);
    live.directory.replace(members.iter().filter_map(member_of).collect_tree());
    live.service.router.follow_members(members.clone(), preference);
    *live.drained.lock() = ban(roster, own);
    let nodes = members.len();
    if let Err(error) = controller.store(files::MEMBERS, members).await {
        crate::error!(%error, "could not store the members; retrying at the next change");
    }
    if let Err(error) = controller.store(files::ROSTER, roster.clone()).await {
        crate::error!(%error, "could not store the roster; retrying at the next change");
    }
    crate::info!(revision = roster.revision, nodes, "the roster of nodes has changed");
}

/// Polls the other members at startup and while any shard is leaderless. A node that was removed
/// while it was down has no other way to find out.
async fn poll_membership(controller: Weak<NodeController>, running: Weak<RunningNode>) {
    let mut first = true;
    while let Some(live) = running.upgrade() {
        let is_leaderless = live.shards.iter().any(|shard| shard.is_leaderless());
        if first || is_leaderless {
            let ended = live.service.coordinator.poll_removal().await;
            if let Some(why) = ended {
                drop(live);
                if let Some(controller) = controller.upgrade() {
                    controller.leave_cluster(why).await;
                }
                return;
            }
            live.service.coordinator.poll_roster().await;
        }
        // A member that does not know this node refuses its polls, and so counts as silent.
        let mut sleepers = live.service.router.others();
        let silent = live.clocks.silent();
        sleepers.retain(|member| is_leaderless || silent.contains(&member.node));
        live.service.coordinator.offer_roster(sleepers).await;
        first = false;
        drop(live);
        runtime::tick(QUERY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{NodeOperation, OperationState, OperationStep, RosterNode, UnixMs};

    use super::*;

    /// A node that is being removed must not advise the operator to undrain it.
    #[test]
    fn a_node_that_may_not_lead_says_which_operation_wants_it_so() {
        let roster = |kind: Option<OperationKind>, role| {
            let seat = RosterNode { role, drained: true, ..RosterNode::default() };
            let running = kind.map(|kind| NodeOperation {
                kind,
                node: NodeId(2),
                replaces: None,
                state: OperationState::Running,
                step: OperationStep::HandOver,
                note: String::new(),
                ticket: None,
                begun_at: UnixMs(1),
                changed_at: UnixMs(1),
            });
            let operations = running.map(|one| (1, one)).into_iter().collect();
            Roster { nodes: [(NodeId(2), seat)].into(), operations, ..Roster::default() }
        };
        for (kind, role, expected) in [
            (None, RosterRole::Voter, Abstention::Drained),
            (Some(OperationKind::Drain), RosterRole::Voter, Abstention::Drained),
            (Some(OperationKind::Demote), RosterRole::Voter, Abstention::Demoted),
            (Some(OperationKind::Remove), RosterRole::Voter, Abstention::Removed),
            (None, RosterRole::Leaving, Abstention::Removed),
        ] {
            let reported = ban(&roster(kind, role), NodeId(2));
            assert_eq!(reported, Some(expected), "{kind:?} {role:?}");
        }
        assert!(!Abstention::Removed.message().contains("drain"));
    }
}
