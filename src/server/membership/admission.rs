//! Admits a new machine in exchange for a single-use token.

use holdfast_ledger::{
    NodeId, NodeOperation, OperationKind, OperationState, OperationStep, Roster, RosterNode,
    RosterRole, SchemaRange, SchemaVersion, UnixMs,
};

use super::cluster_change::{ATTEMPTS_MAX, ClusterChangeError, RuleViolation, require, violation};
use super::coordinator::Coordinator;
use super::member_rpc::member_spec;
use super::operation::cancel;
use super::progress::enter_step;
use super::token::{read_token, token_fingerprint};
use crate::routing::MemberSpec;
use crate::runtime::Instant;

/// A new machine's request to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinClaim {
    /// The token.
    pub token: String,
    /// The UUID of the machine's log, stored before the request is sent. It lets the same machine
    /// retry with the token, and no other.
    pub log_uuid: [u8; 16],
    /// The address for other nodes.
    pub peer_addr: String,
    /// The address for HTTP clients.
    pub http_addr: String,
    /// The node's region.
    pub region: String,
    /// The schema versions that the node reads.
    pub reads: SchemaRange,
}

/// The result of a successful [`JoinClaim`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Admission {
    /// The node's id.
    pub node: NodeId,
    /// The operation that adds the node.
    pub operation: u64,
    /// All members, including the new node.
    pub members: Vec<MemberSpec>,
}

/// Checks a claim. Returns the node's id and, unless the claim is already recorded, the updated
/// roster with the token's expiry time.
pub(crate) fn admit(
    (roster, active): (&Roster, SchemaVersion),
    claim: &JoinClaim,
    (operation, print): (u64, u128),
    now: UnixMs,
) -> Result<(NodeId, Option<(Roster, UnixMs)>), RuleViolation> {
    const ANOTHER: &str = "run `holdfast node add` for a new token";
    let unknown =
        || violation("token-is-known", format!("the cluster knows no such token: {ANOTHER}"));
    let used = || violation("token-is-new", format!("the token was used or given up: {ANOTHER}"));
    let Some(known) = roster.operations.get(&operation) else { return unknown() };
    let Some(ticket) = known.ticket else { return used() };
    if ticket.print != print {
        return unknown();
    }
    if !claim.reads.has(active) {
        return violation("schema-version", claim.reads.beyond(active));
    }
    let seat = roster.nodes.get(&known.node);
    // This is a retry: the response was lost, or the machine restarted.
    if let Some(seat) = seat.filter(|seat| seat.log_uuid == claim.log_uuid)
        && matches!(seat.role, RosterRole::Learner | RosterRole::Voter)
    {
        return Ok((known.node, None));
    }
    if known.state != OperationState::Waiting {
        return used();
    }
    let message = format!("the token has expired: {ANOTHER}");
    require(now < ticket.expires_at, "token-is-valid", message)?;
    if let Some(seat) = seat.filter(|seat| !seat.region.is_empty() && seat.region != claim.region) {
        let message = format!(
            "the token is for region {}, but this machine is in region {}: set node.region, or \
             {ANOTHER}",
            seat.region, claim.region
        );
        return violation("region-is-invited", message);
    }
    let taken = roster.present().find(|(node, seat)| {
        Some(*node) != known.replaces
            && (seat.peer_addr == claim.peer_addr || seat.http_addr == claim.http_addr)
    });
    if let Some((node, seat)) = taken {
        let message = format!(
            "node {node} is at {} and {}: set peer.advertise and http.advertise of this machine to \
             its own addresses",
            seat.peer_addr, seat.http_addr
        );
        return violation("address-is-free", message);
    }
    let mut next = roster.clone();
    let idle = next.running().is_none();
    let node = known.node;
    let expires_at = ticket.expires_at;
    if let Some(seat) = next.nodes.get_mut(&node) {
        seat.role = RosterRole::Learner;
        seat.since = now;
        seat.log_uuid = claim.log_uuid;
        seat.peer_addr.clone_from(&claim.peer_addr);
        seat.http_addr.clone_from(&claim.http_addr);
        seat.region.clone_from(&claim.region);
    }
    if let Some(operation) = next.operations.get_mut(&operation) {
        operation.state = if idle { OperationState::Running } else { OperationState::Queued };
    }
    enter_step(&mut next, operation, OperationStep::Learn, "", now);
    drop_stale_replacement(&mut next, operation);
    Ok((node, Some((next, expires_at))))
}

/// Turns a replacement into a plain addition if the replaced node has been removed meanwhile.
pub(crate) fn drop_stale_replacement(roster: &mut Roster, id: u64) {
    let Roster { operations, nodes, .. } = roster;
    let Some(operation) = operations.get_mut(&id) else { return };
    let Some(replaced) = operation.replaces else { return };
    let stays = |seat: &RosterNode| matches!(seat.role, RosterRole::Voter | RosterRole::Learner);
    if operation.step <= OperationStep::CatchUp && !nodes.get(&replaced).is_some_and(stays) {
        operation.kind = OperationKind::Add;
        operation.replaces = None;
        operation.note =
            format!("node {replaced} was removed meanwhile: this one comes all the same");
    }
}

/// Cancels every invitation whose token has expired. Returns whether there was any.
pub(crate) fn expire_invitations(roster: &mut Roster, now: UnixMs) -> bool {
    let late = |one: &&NodeOperation| {
        one.state == OperationState::Waiting
            && one.ticket.is_some_and(|ticket| now >= ticket.expires_at)
    };
    let late: Vec<u64> =
        roster.operations.iter().filter(|(_, one)| late(one)).map(|(id, _)| *id).collect();
    for id in &late {
        if cancel(roster, *id, now).is_ok()
            && let Some(operation) = roster.operations.get_mut(id)
        {
            operation.note = "its token expired and nobody had come".to_owned();
        }
    }
    !late.is_empty()
}

impl Coordinator {
    /// Admits a new machine that presents a valid token.
    pub(crate) async fn admit(
        &self,
        claim: JoinClaim,
        deadline: Instant,
    ) -> Result<Admission, ClusterChangeError> {
        let Some((operation, token)) = read_token(&claim.token) else {
            let message = "this is no token: `holdfast node add` prints one";
            return Err(ClusterChangeError::rule("token-is-known", message));
        };
        self.advance_roster(deadline).await?;
        for _ in 0..ATTEMPTS_MAX {
            let (roster, now) = self.read_roster(deadline).await?;
            let token = (operation, token_fingerprint(&self.tag_key(), operation, &token));
            // A cluster that is being founded or migrated is about to reach this version.
            let active = self.schema_of(&roster, deadline).await?.max(SchemaVersion::OLDEST_SERVED);
            let (node, change) = admit((&roster, active), &claim, token, now)?;
            let seated = match change {
                None => roster,
                Some((next, before)) => {
                    if !self.set_roster(next.clone(), Some(before), deadline).await? {
                        continue;
                    }
                    next
                }
            };
            let members = seated.present().map(|(node, seat)| member_spec(node, seat)).collect();
            return Ok(Admission { node, operation, members });
        }
        Err(ClusterChangeError::contended())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::Ticket;

    use super::*;

    const PRINT: u128 = 77;
    const FIRST: SchemaVersion = SchemaVersion::FIRST;

    fn roster() -> Roster {
        let operation = NodeOperation {
            kind: OperationKind::Add,
            node: NodeId(4),
            replaces: None,
            state: OperationState::Waiting,
            step: OperationStep::AwaitMachine,
            note: String::new(),
            ticket: Some(Ticket { print: PRINT, expires_at: UnixMs(1_000) }),
            begun_at: UnixMs(1),
            changed_at: UnixMs(1),
        };
        let seat = |log: u8, at: &str| RosterNode {
            role: if log == 0 { RosterRole::Invited } else { RosterRole::Voter },
            log_uuid: [log; 16],
            peer_addr: format!("{at}:1"),
            http_addr: format!("{at}:2"),
            ..RosterNode::default()
        };
        Roster {
            revision: 5,
            next_node: 5,
            next_operation: 3,
            nodes: [(NodeId(1), seat(1, "a")), (NodeId(4), seat(0, ""))].into(),
            operations: [(2, operation)].into(),
        }
    }

    fn claim(log: u8, at: &str) -> JoinClaim {
        JoinClaim {
            token: String::new(),
            log_uuid: [log; 16],
            peer_addr: format!("{at}:1"),
            http_addr: format!("{at}:2"),
            region: "eu".to_owned(),
            reads: SchemaRange::up_to(FIRST),
        }
    }

    #[test]
    fn token_lets_one_machine_in_and_the_same_machine_again() {
        let before = roster();
        let seen = (&before, FIRST);
        let (node, change) = admit(seen, &claim(4, "d"), (2, PRINT), UnixMs(10)).expect("in");
        let (after, _) = change.expect("a change");
        assert_eq!((node, after.nodes[&node].role), (NodeId(4), RosterRole::Learner));
        assert_eq!(after.operations[&2].state, OperationState::Running);
        assert_eq!(after.operations[&2].step, OperationStep::Learn);
        let seen = (&after, FIRST);
        let again = admit(seen, &claim(4, "d"), (2, PRINT), UnixMs(9_999)).expect("the same");
        assert_eq!(again, (NodeId(4), None));
        let other = admit(seen, &claim(5, "e"), (2, PRINT), UnixMs(11)).expect_err("another");
        assert_eq!(other.name, "token-is-new");
        // The log UUID without the token reveals nothing.
        let forged = admit(seen, &claim(4, "d"), (2, PRINT + 1), UnixMs(11)).expect_err("forged");
        assert_eq!(forged.name, "token-is-known");
    }

    #[test]
    fn wrong_late_and_doubled_claims_are_refused_each_for_its_reason() {
        let before = roster();
        let judged = |claim: &JoinClaim, operation, print, now| {
            let judged = admit((&before, FIRST), claim, (operation, print), UnixMs(now));
            judged.expect_err("refused").name
        };
        assert_eq!(judged(&claim(4, "d"), 9, PRINT, 10), "token-is-known");
        assert_eq!(judged(&claim(4, "d"), 2, PRINT + 1, 10), "token-is-known");
        assert_eq!(judged(&claim(4, "d"), 2, PRINT, 1_000), "token-is-valid");
        assert_eq!(judged(&claim(4, "a"), 2, PRINT, 10), "address-is-free");
    }

    #[test]
    fn machine_that_comes_while_another_operation_runs_waits_for_its_turn() {
        let mut before = roster();
        let mut running = before.operations[&2].clone();
        running.state = OperationState::Running;
        before.operations.insert(1, running);
        let seen = (&before, FIRST);
        let (_, change) = admit(seen, &claim(4, "d"), (2, PRINT), UnixMs(10)).expect("in");
        let (after, _) = change.expect("a change");
        assert_eq!(after.operations[&2].state, OperationState::Queued);
    }

    #[test]
    fn schema_mismatch_at_admission_names_both_versions() {
        let before = roster();
        let seen = (&before, SchemaVersion(2));
        let refused = admit(seen, &claim(4, "d"), (2, PRINT), UnixMs(10)).expect_err("too old");
        assert_eq!(refused.name, "schema-version");
        assert!(refused.words.contains("schema version is 2"), "{refused:?}");
        assert!(refused.words.contains("reads 1 to 1"), "{refused:?}");
    }

    #[test]
    fn invitation_for_one_region_lets_a_machine_of_that_region_in_and_no_other() {
        let mut before = roster();
        before.nodes.get_mut(&NodeId(4)).expect("invited").region = "us".to_owned();
        let seen = (&before, FIRST);
        let refused = admit(seen, &claim(4, "d"), (2, PRINT), UnixMs(10)).expect_err("of eu");
        assert_eq!(refused.name, "region-is-invited");
        before.nodes.get_mut(&NodeId(4)).expect("invited").region = "eu".to_owned();
        let seen = (&before, FIRST);
        assert!(admit(seen, &claim(4, "d"), (2, PRINT), UnixMs(10)).is_ok());
    }

    #[test]
    fn replacement_of_a_node_that_was_removed_meanwhile_is_one_node_more() {
        let mut before = roster();
        let operation = before.operations.get_mut(&2).expect("waits");
        operation.kind = OperationKind::Replace;
        operation.replaces = Some(NodeId(1));
        before.nodes.get_mut(&NodeId(1)).expect("there").role = RosterRole::Removed;
        let seen = (&before, FIRST);
        let (_, change) = admit(seen, &claim(4, "d"), (2, PRINT), UnixMs(10)).expect("in");
        let (after, _) = change.expect("a change");
        let operation = &after.operations[&2];
        assert_eq!((operation.kind, operation.replaces), (OperationKind::Add, None));
    }

    #[test]
    fn invitation_that_nobody_took_ends_with_its_token_and_its_id_is_not_given_again() {
        let mut roster = roster();
        assert!(!expire_invitations(&mut roster, UnixMs(999)));
        assert!(expire_invitations(&mut roster, UnixMs(1_000)));
        assert_eq!(roster.operations[&2].state, OperationState::Cancelled);
        assert!(!roster.nodes.contains_key(&NodeId(4)));
        assert_eq!(roster.next_node, 5);
    }

    #[test]
    fn replacement_of_a_node_that_is_still_there_stays_a_replacement() {
        let mut roster = roster();
        let operation = roster.operations.get_mut(&2).expect("it waits");
        (operation.kind, operation.replaces) = (OperationKind::Replace, Some(NodeId(1)));
        let before = roster.clone();
        drop_stale_replacement(&mut roster, 2);
        assert_eq!(roster, before);
    }

    #[test]
    fn claim_is_refused_if_a_member_has_either_of_its_addresses() {
        let same_peer = JoinClaim { peer_addr: "a:1".to_owned(), ..claim(4, "d") };
        let same_http = JoinClaim { http_addr: "a:2".to_owned(), ..claim(4, "d") };
        for claim in [same_peer, same_http] {
            let refused = admit((&roster(), FIRST), &claim, (2, PRINT), UnixMs(10));
            assert_eq!(refused.expect_err("it is taken").name, "address-is-free");
        }
    }

    /// Returns the roster after node 4 has joined.
    fn after_joining() -> Roster {
        let admitted = admit((&roster(), FIRST), &claim(4, "d"), (2, PRINT), UnixMs(10));
        let (_, change) = admitted.expect("its token is valid");
        let (after, _) = change.expect("a change");
        after
    }

    #[test]
    fn node_that_is_being_removed_cannot_use_its_token_again() {
        for role in [RosterRole::Leaving, RosterRole::Removed] {
            let mut roster = after_joining();
            roster.nodes.get_mut(&NodeId(4)).expect("it has joined").role = role;
            let refused = admit((&roster, FIRST), &claim(4, "d"), (2, PRINT), UnixMs(11));
            assert_eq!(refused.expect_err("it has left").name, "token-is-new", "{role:?}");
        }
    }

    #[test]
    fn token_that_expires_after_its_use_ends_nothing() {
        let mut roster = after_joining();
        assert!(!expire_invitations(&mut roster, UnixMs(1_000)));
        assert_eq!(roster, after_joining());
    }

    /// As an addition, the operation would end without removing the replaced node.
    #[test]
    fn replacement_that_has_taken_the_old_vote_stays_a_replacement() {
        let mut roster = after_joining();
        let operation = roster.operations.get_mut(&2).expect("it runs");
        operation.kind = OperationKind::Replace;
        operation.replaces = Some(NodeId(1));
        enter_step(&mut roster, 2, OperationStep::Promote, "", UnixMs(11));
        let before = roster.clone();
        drop_stale_replacement(&mut roster, 2);
        assert_eq!(roster, before);
    }
}
