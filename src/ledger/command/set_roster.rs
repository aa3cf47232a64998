//! Replaces the roster, by compare-and-set on its revision.

use super::prelude::*;
use crate::ledger::page::value;

/// Sets the roster (shard 0).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRoster {
    /// The revision that was read.
    pub if_revision: u64,
    /// Refused from this ledger time on.
    pub before: Option<UnixMs>,
    /// The new roster. The ledger assigns its revision.
    pub roster: Roster,
}

impl Handler for SetRoster {
    type Plan = ();

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        if ledger.books.shard != ROSTER_SHARD {
            return refuse(Refusal::NotOwner);
        }
        let known = ledger.roster.get();
        if set.if_revision != known.revision {
            return refuse(Refusal::RevisionMismatch { revision: known.revision });
        }
        if set.before.is_some_and(|before| ledger.books.now >= before) {
            return invalid("before", "has passed");
        }
        known.check_successor(&set.roster)
    }

    fn apply(set: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        let next = Roster { revision: set.if_revision.saturating_add(1), ..set.roster.clone() };
        ledger.roster.update(&mut ledger.books, |roster| *roster = next);
        Answer::Noted
    }
}

impl Roster {
    /// Checks that `next` may replace this roster.
    fn check_successor(&self, next: &Roster) -> Checked<()> {
        if next.next_node < self.next_node || next.next_operation < self.next_operation {
            return invalid("next_node", "must not decrease: ids are never reused");
        }
        let given = |id: u64, next: u64| id > 0 && id < next;
        if !next.nodes.keys().all(|node| given(node.0, next.next_node)) {
            return invalid("nodes", "must have ids that were already assigned");
        }
        if !next.operations.keys().all(|id| given(*id, next.next_operation)) {
            return invalid("operations", "must have ids that were already assigned");
        }
        for (node, member) in &self.nodes {
            let Some(after) = next.nodes.get(node) else {
                // A node that never joined has no log that could reappear.
                if member.log_uuid == [0; 16] {
                    continue;
                }
                return invalid("nodes", "must keep every node that ever had a log");
            };
            if member.log_uuid != [0; 16] && after.log_uuid != member.log_uuid {
                return invalid("log_uuid", "must never change");
            }
            if member.role == RosterRole::Removed && after.role != RosterRole::Removed {
                return invalid("role", "must stay removed");
            }
        }
        let is_new = |node: &NodeId| self.revision > 0 && !self.nodes.contains_key(node);
        if next.nodes.keys().any(|node| is_new(node) && node.0 < self.next_node) {
            return invalid("nodes", "must not reuse an id");
        }
        let running = next.operations.values();
        let running = running.filter(|one| one.state == OperationState::Running);
        if running.count() > 1 {
            return invalid("operations", "must not run two at once");
        }
        let here = next.nodes.values().filter(|member| member.role != RosterRole::Removed);
        if here.count() > ROSTER_NODES_MAX {
            return invalid("nodes", "must not be more than 32");
        }
        let mut bytes = Vec::new();
        value::encode(next, &mut bytes);
        if bytes.is_empty() || bytes.len() > ROSTER_BYTES_MAX {
            return invalid("roster", "must fit its page");
        }
        Ok(())
    }
}

/// The maximum size in bytes of a roster's record; a page has 16 KiB.
const ROSTER_BYTES_MAX: usize = 15 << 10;
