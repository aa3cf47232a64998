//! Replaces the roster, by compare-and-set on its revision.

use super::prelude::*;
use crate::format::page::value;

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
        ledger.check_shard(ROSTER_SHARD)?;
        let known = ledger.roster.get();
        check_revision(set.if_revision, known.revision)?;
        require(
            set.before.is_none_or(|before| ledger.context.now < before),
            "before",
            "has passed",
        )?;
        known.check_successor(&set.roster)
    }

    fn apply(set: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        let next = Roster { revision: set.if_revision.saturating_add(1), ..set.roster.clone() };
        ledger.roster.update(&mut ledger.context, |roster| *roster = next);
        Answer::Noted
    }
}

impl Roster {
    /// Checks that `next` may replace this roster.
    fn check_successor(&self, next: &Roster) -> Checked<()> {
        let rises = next.next_node >= self.next_node && next.next_operation >= self.next_operation;
        require(rises, "next_node", "must not decrease: ids are never reused")?;
        let rule = "must have ids that were already assigned";
        let nodes = 1..next.next_node;
        let operations = 1..next.next_operation;
        require(next.nodes.keys().all(|node| nodes.contains(&node.0)), "nodes", rule)?;
        require(next.operations.keys().all(|id| operations.contains(id)), "operations", rule)?;
        let is_removed = |member: &RosterNode| member.role == RosterRole::Removed;
        for (node, member) in &self.nodes {
            // A node that never joined has no log that could reappear.
            let had_log = member.log_uuid != [0; 16];
            let Some(after) = next.nodes.get(node) else {
                require(!had_log, "nodes", "must keep every node that ever had a log")?;
                continue;
            };
            let keeps_log = !had_log || after.log_uuid == member.log_uuid;
            require(keeps_log, "log_uuid", "must never change")?;
            require(!is_removed(member) || is_removed(after), "role", "must stay removed")?;
        }
        let is_new = |node: &NodeId| self.revision > 0 && !self.nodes.contains_key(node);
        let reuses = next.nodes.keys().any(|node| is_new(node) && node.0 < self.next_node);
        require(!reuses, "nodes", "must not reuse an id")?;
        let running = next.operations.values().filter(|one| one.state == OperationState::Running);
        require(running.count() <= 1, "operations", "must not run two at once")?;
        let here = next.nodes.values().filter(|member| !is_removed(member));
        require(here.count() <= ROSTER_NODES_MAX, "nodes", "must not be more than 32")?;
        let fits = value::to_bytes(next).is_some_and(|bytes| bytes.len() <= ROSTER_BYTES_MAX);
        require(fits, "roster", "must fit its page")
    }
}

/// The maximum size in bytes of a roster's record; a page has 16 KiB.
const ROSTER_BYTES_MAX: usize = 15 << 10;
