//! Spreads committed rosters without the log, so that a member that slept meets the new nodes.
//!
//! A voter that slept through a change does not know the nodes that have joined since, and refuses
//! their calls. It may be part of the only majority, and then no leader can ever tell it. An
//! unknown caller may therefore offer a roster. The offer counts if its revision is higher than any
//! that this node knows, and if it lists both nodes with their logs.
//!
//! Such a roster only permits connections. The voters still change through each shard's log alone,
//! so Raft's own argument covers a caller that was removed in a later revision. A wiped node has
//! another log than the one on record, and so has every node after a `recover`.

use holdfast_ledger::Roster;

use super::coordinator::Coordinator;
use super::member_rpc::{MemberRequest, MemberResponse};
use crate::peer::PeerId;
use crate::routing::MemberSpec;

/// Returns whether a roster has this node as a member, with this log.
pub(crate) fn lists(roster: &Roster, peer: PeerId) -> bool {
    let seat = roster.nodes.get(&peer.node);
    seat.is_some_and(|seat| seat.role.is_present() && seat.log_uuid == peer.log_uuid)
}

impl Coordinator {
    /// Calls `look` with the newest committed roster that this node knows, from any source.
    pub(crate) fn with_newest_roster<T>(&self, look: impl FnOnce(&Roster) -> T) -> T {
        let learned = self.learned.lock();
        self.with_roster(|applied| {
            look(if applied.revision >= learned.revision { applied } else { &learned })
        })
    }

    /// Keeps a committed roster, unless a newer one is known.
    pub(crate) fn learn_roster(&self, roster: Roster) {
        let mut learned = self.learned.lock();
        if roster.revision > learned.revision {
            *learned = roster;
        }
    }

    /// Takes the offer of a caller that is not known as a member. Returns whether it counts.
    pub(crate) fn accept_offer(&self, caller: PeerId, roster: Roster) -> bool {
        let own = self.router.network().local().id;
        let is_newer = self.with_newest_roster(|known| roster.revision > known.revision);
        let counts = is_newer && lists(&roster, caller) && lists(&roster, own);
        if counts {
            let node = caller.node;
            let revision = roster.revision;
            crate::info!(%node, revision, "a node that joined meanwhile has shown a newer roster");
            self.learn_roster(roster);
        }
        counts
    }

    /// Offers the newest roster to members that may not know this node.
    pub(crate) async fn offer_roster(&self, members: Vec<MemberSpec>) {
        let offer = self.with_newest_roster(|roster| {
            let is_needed = roster.revision > 0 && !members.is_empty();
            is_needed.then(|| MemberRequest::Offer(Box::new(roster.clone())))
        });
        if let Some(offer) = offer {
            // A member that is down gets the next offer.
            self.poll_all(members, offer, Some).await;
        }
    }

    /// Learns the newest roster that another member knows, and returns it.
    pub(crate) async fn poll_roster(&self) -> Option<Roster> {
        let roster =
            |reply| if let MemberResponse::Roster(roster) = reply { Some(*roster) } else { None };
        let rosters = self.poll_all(self.router.others(), MemberRequest::Roster, roster).await;
        let newest = rosters.into_values().max_by_key(|roster| roster.revision)?;
        self.learn_roster(newest.clone());
        Some(newest)
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use holdfast_ledger::{NodeId, RosterNode, RosterRole};

    use super::*;
    use crate::membership::fixtures::{Cluster, without_shards};
    use crate::raft::fixtures::{eventually, run, uuid};

    /// Returns a roster of voters, each with the log that the fixtures give it.
    fn roster(revision: u64, nodes: &[u64]) -> Roster {
        let seat = |node| {
            let log_uuid = uuid(node);
            (node, RosterNode { role: RosterRole::Voter, log_uuid, ..RosterNode::default() })
        };
        let nodes = nodes.iter().copied().map(NodeId).map(seat).collect();
        Roster { revision, nodes, ..Roster::default() }
    }

    fn newest_revision(coordinator: &Coordinator) -> u64 {
        coordinator.with_newest_roster(|roster| roster.revision)
    }

    #[test]
    fn roster_vouches_only_for_a_present_node_with_the_recorded_log() {
        let caller = PeerId { node: NodeId(4), log_uuid: [4; 16] };
        let with = |node, role, log_uuid| {
            let seat = RosterNode { role, log_uuid, ..RosterNode::default() };
            Roster { nodes: [(NodeId(node), seat)].into(), ..Roster::default() }
        };
        assert!(lists(&with(4, RosterRole::Voter, [4; 16]), caller));
        assert!(lists(&with(4, RosterRole::Learner, [4; 16]), caller));
        assert!(!lists(&with(4, RosterRole::Voter, [5; 16]), caller), "it was wiped");
        assert!(!lists(&with(4, RosterRole::Removed, [4; 16]), caller));
        assert!(!lists(&with(4, RosterRole::Invited, [4; 16]), caller));
        assert!(!lists(&with(5, RosterRole::Voter, [4; 16]), caller));
    }

    #[test]
    fn offer_counts_only_if_it_is_newer_and_lists_both_nodes() {
        let own = without_shards(NodeId(1), Vec::new());
        own.learn_roster(roster(5, &[1, 2]));
        let caller = PeerId { node: NodeId(4), log_uuid: uuid(NodeId(4)) };
        for (why, offer) in [
            ("it is no newer", roster(5, &[1, 4])),
            ("it lacks the caller", roster(6, &[1, 2])),
            ("it lacks this node", roster(6, &[2, 4])),
        ] {
            assert!(!own.accept_offer(caller, offer), "{why}");
            assert_eq!(newest_revision(&own), 5, "{why}");
        }
        assert!(own.accept_offer(caller, roster(6, &[1, 4])));
        assert_eq!(newest_revision(&own), 6);
    }

    /// An older roster would let a removed node in again.
    #[test]
    fn newest_roster_counts_whatever_its_source() {
        run(async {
            let cluster = Cluster::start().await;
            let own = cluster.coordinator();
            own.learn_roster(roster(1, &[1, 2, 3]));
            cluster.store(cluster.roster()).await;
            cluster.store(cluster.roster()).await;
            assert_eq!(newest_revision(own), 2);
            cluster.node(NodeId(2)).coordinator.learn_roster(roster(7, &[1, 2]));
            eventually("the poll", async || own.poll_roster().await.filter(|it| it.revision == 7))
                .await;
            own.learn_roster(roster(6, &[1, 2, 3]));
            assert_eq!(newest_revision(own), 7);
        });
    }
}
