//! The state that a replica's lock guards: the ledger, its position, its time and its members.

use std::collections::VecDeque;

use holdfast_ledger::{Command, Commands, Ledger, LogIndex, NodeId, UnixMs};
use openraft::type_config::alias::StoredMembershipOf;

use crate::raft::entry::{Member, TypeConfig};
use crate::runtime::{Instant, suspend};
use crate::storage::LogPosition;

/// How many digest marks are kept for comparison with the other replicas.
const DIGEST_MARKS_KEPT: usize = 16;

/// The ledger and how far it has been applied.
#[derive(Debug)]
pub struct AppliedState {
    /// The ledger.
    pub ledger: Ledger,
    /// The last entry applied.
    pub applied: Option<LogPosition>,
    /// The base of ledger time: the last applied stamp and its entry's arrival time. Entries from
    /// before this node's start, or with possibly old stamps, do not set it.
    pub stamped: Option<(UnixMs, Instant)>,
    /// The last entry that did more than advance ledger time.
    pub(in crate::raft) changed: Option<LogPosition>,
    pub(super) digest_marks: DigestMarks,
    pub(super) membership: StoredMembershipOf<TypeConfig>,
    /// Incremented whenever the ledger is replaced.
    pub(super) generation: u64,
}

impl AppliedState {
    /// Estimates ledger time now, as an entry would be stamped; `None` without a base.
    pub fn time(&self) -> Option<UnixMs> {
        let (base, at) = self.stamped?;
        let since = suspend::elapsed(at, suspend::now()).as_millis();
        Some(UnixMs(base.0.saturating_add(u64::try_from(since).unwrap_or(u64::MAX))))
    }

    /// Estimates calendar time now; `None` without a base.
    pub(crate) fn calendar(&self) -> Option<UnixMs> {
        Some(self.ledger.calendar_at(self.time()?))
    }

    /// Returns whether a deadline or a sale's opening or closing time may have passed since the
    /// last entry. A refusal from this state could then be wrong.
    pub(crate) fn is_behind(&self) -> bool {
        let known = self.ledger.now();
        let next = [self.ledger.next_due(), self.ledger.next_turn()];
        let has_come = |at: UnixMs| self.time().is_none_or(|now| at <= now);
        next.into_iter().flatten().any(|at| at > known && has_come(at))
    }

    /// Returns the member's record, if the node is a member.
    pub fn member(&self, node: NodeId) -> Option<Member> {
        self.membership.get_node(&node.0).cloned()
    }

    /// Returns all members, voters or not.
    pub fn members(&self) -> Vec<(NodeId, Member)> {
        self.membership.nodes().map(|(id, member)| (NodeId(*id), member.clone())).collect()
    }

    pub(in crate::raft) fn membership(&self) -> &StoredMembershipOf<TypeConfig> {
        &self.membership
    }

    /// Returns the digest that was marked at this index, if it is still remembered.
    pub(crate) fn digest_at(&self, index: LogIndex) -> Option<u128> {
        self.digest_marks.0.iter().find(|(at, _)| *at == index).map(|(_, digest)| *digest)
    }
}

/// The digests after recent `Advance` entries, at which replicas are compared.
#[derive(Debug, Default)]
pub(in crate::raft) struct DigestMarks(VecDeque<(LogIndex, u128)>);

impl DigestMarks {
    /// Records the digest if the entry contains an `Advance`.
    pub(in crate::raft) fn note(
        &mut self,
        index: LogIndex,
        batch: &impl Commands,
        ledger: &Ledger,
    ) {
        let mut others = (0..batch.count()).filter_map(|at| batch.other(at));
        if others.any(|command| matches!(command, Command::Advance)) {
            if self.0.len() == DIGEST_MARKS_KEPT {
                self.0.pop_front();
            }
            self.0.push_back((index, ledger.digest()));
        }
    }
}
