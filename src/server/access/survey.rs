//! The nodes' reports of their access state, and the two quorums that bound a revocation.
//!
//! A change is *confirmed* once a quorum has stored its revision on disk. A node *renews its lease*
//! when a quorum is not ahead of it. Both quorums consist of voters of shard 0 whose latest
//! membership entry is the one that the asking node has applied.
//!
//! A node that lacks a confirmed change cannot renew with a survey begun after the confirmation:
//!
//! - Under the same membership, the quorums share a node, and that node is ahead.
//! - Under an older membership, every quorum has a node that helped to commit the next one. That
//!   node does not count, even if it was removed and does not know.
//! - A newer membership follows the change in the log, so the node has applied the change.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::{LeaderId, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::anonymous::AnonymousCaller;

/// One node's access state. Part of the peer format.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct AccessReport {
    /// The newest mark that the node has heard of.
    pub known: AccessMark,
    /// The revision by which the node checks tokens.
    pub applied: u64,
    /// The revision that the node remembers across a restart.
    pub stored: u64,
    /// The position of the latest membership entry in the node's log of shard 0.
    pub membership: Option<(LeaderId, LogIndex)>,
    pub is_current: bool,
    pub has_api_tls: bool,
    pub requires_peer_tls: bool,
    /// Empty unless requested.
    pub anonymous: Vec<AnonymousCaller>,
}

impl AccessReport {
    /// Returns whether the node enforces a revision, now and after a restart.
    pub(crate) fn enforces(&self, revision: u64) -> bool {
        self.applied.min(self.stored) >= revision
    }
}

/// The access state of a cluster's members. Opaque outside this crate.
#[derive(Debug, Default)]
pub struct AccessSurvey {
    /// Every member, with its report if it has responded.
    pub(crate) reports: BTreeMap<NodeId, Option<AccessReport>>,
    /// The asking node's latest membership entry; `None` until it is applied.
    pub(crate) membership: Option<(LeaderId, LogIndex)>,
    /// The voters of that entry: two sets while they change.
    pub(crate) voters: Vec<BTreeSet<NodeId>>,
}

impl AccessSurvey {
    /// Returns whether no node can renew its lease without `revision`.
    pub(crate) fn confirms(&self, revision: u64) -> bool {
        self.has_quorum(|report| report.enforces(revision))
    }

    /// Returns whether a node at `revision` has every change confirmed before the survey began.
    pub(super) fn vouches_for(&self, revision: u64) -> bool {
        self.has_quorum(|report| report.stored <= revision)
    }

    /// Returns the members that did not respond or fail `test`.
    pub(crate) fn lacking(&self, test: impl Fn(&AccessReport) -> bool) -> Vec<NodeId> {
        let lacking = self.reports.iter().filter(|(_, report)| !report.as_ref().is_some_and(&test));
        lacking.map(|(node, _)| *node).collect()
    }

    fn has_quorum(&self, test: impl Fn(&AccessReport) -> bool) -> bool {
        let counts = |node: &&NodeId| {
            let report = self.reports.get(node).and_then(Option::as_ref);
            report.is_some_and(|report| report.membership == self.membership && test(report))
        };
        self.membership.is_some()
            && self.voters.iter().all(|set| set.iter().filter(counts).count() > set.len() / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each report is a node, its revision and the index of its membership. The asker's is 1.
    fn survey(voters: &[[u64; 3]], reports: &[(u64, u64, u64)]) -> AccessSurvey {
        let at = |index| Some((LeaderId { term: 1, node: NodeId(1) }, LogIndex(index)));
        let reports = reports.iter().map(|&(node, stored, index)| {
            let (applied, membership) = (stored, at(index));
            (NodeId(node), Some(AccessReport { applied, stored, membership, ..Default::default() }))
        });
        let voters = voters.iter().map(|set| set.map(NodeId).into()).collect();
        AccessSurvey { reports: reports.collect(), membership: at(1), voters }
    }

    #[test]
    fn only_voters_with_the_same_membership_and_no_newer_revision_vouch() {
        let (old, new, own) = ([1, 2, 3], [1, 2, 4], (1, 5, 1));
        assert!(survey(&[old], &[own, (3, 5, 1)]).vouches_for(5));
        for (other, why) in [((3, 6, 1), "ahead"), ((3, 5, 2), "replaced"), ((4, 5, 1), "learner")]
        {
            assert!(!survey(&[old], &[own, other]).vouches_for(5), "{why}");
        }
        assert!(!survey(&[old, new], &[own, (3, 5, 1)]).vouches_for(5));
        assert!(survey(&[old, new], &[own, (2, 5, 1)]).confirms(5));
        assert!(!survey(&[old], &[own, (2, 4, 1)]).confirms(5));
        assert!(!AccessSurvey::default().confirms(0));
    }
}
