//! Ends a leadership by a vote.
//!
//! The tests pin the rules of leases that `shard/fence.rs` needs from openraft.

use holdfast_ledger::NodeId;
use openraft::raft::VoteRequest;
use openraft::type_config::alias::VoteOf;

use super::Group;
use crate::raft::entry::TypeConfig;

impl Group {
    /// Ends this node's leadership of `term` by voting for `to` in the next term. Any node,
    /// including this one, may win the next election. Does nothing if that leadership has ended.
    ///
    /// After a failed transfer a leader accepts no entries. openraft ends that state only by an
    /// election of its own, which a node that abstains never starts.
    ///
    /// # Errors
    ///
    /// A message if the Raft core has stopped.
    pub(crate) async fn step_down(&self, term: u64, to: NodeId) -> Result<(), String> {
        let own = VoteOf::<TypeConfig>::new_committed(term, self.context.options.node.0);
        let known = self.raft.with_raft_state(move |state| {
            (*state.vote_ref() == own).then(|| state.log_ids.last().cloned())
        });
        let Some(last_log_id) = known.await.map_err(|fatal| fatal.to_string())? else {
            return Ok(());
        };
        let vote = VoteOf::<TypeConfig>::new(term + 1, to.0);
        let request = VoteRequest { vote, last_log_id, leadership_transfer_from: Some(own) };
        self.raft.vote(request).await.map(|_| ()).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_ledger::{LeaderId, LogIndex};
    use openraft::raft::AppendEntriesRequest;

    use super::*;
    use crate::raft::entry::log_id_of;
    use crate::raft::fixtures::{Alone, Site, entry, network, options, run, until};
    use crate::raft::network::wire::WireVoteRequest;
    use crate::raft::{PeerDirectory, StartOptions, start_group};
    use crate::storage::pages::SimPages;
    use crate::storage::{LogPosition, NodeLog, SimDisk};

    const NODE: NodeId = NodeId(3);

    fn site() -> Site {
        Site::simulated(NODE, &SimDisk::new(), &SimPages::new(1))
    }

    async fn start(site: &Site) -> (Group, NodeLog) {
        let opened = site.open().await.expect("the site opens");
        let options = StartOptions {
            election_max: Duration::from_secs(600),
            electable: false,
            ..options(NODE, PeerDirectory::default())
        };
        let (log, page_worker) = (opened.shard_log(), opened.page_worker.clone());
        let started = start_group(log, opened.checkpoints, page_worker, network(NODE), options);
        (started.await.expect("it starts"), opened.log)
    }

    /// Starts node 3, which has entries of node 1 in term 4, and then a heartbeat from `leader`.
    async fn follower_of(site: &Site, leader: (u64, u64)) -> (Group, NodeLog) {
        let (group, log) = start(site).await;
        let messages = [((4, 1), vec![entry(4, 0), entry(4, 1)]), (leader, Vec::new())];
        for ((term, node), entries) in messages {
            let vote = VoteOf::<TypeConfig>::new_committed(term, node);
            let append =
                AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
            assert!(group.raft.append_entries(append).await.expect("it runs").is_ok());
        }
        (group, log)
    }

    /// The request of node 5, to which node 1 hands over its leadership of term 4.
    fn transfer() -> VoteRequest<TypeConfig> {
        let leader = LeaderId { term: 4, node: NodeId(1) };
        let sent = VoteRequest {
            vote: VoteOf::<TypeConfig>::new(5, 5),
            last_log_id: Some(log_id_of(LogPosition { leader, index: LogIndex(1) })),
            leadership_transfer_from: Some(VoteOf::<TypeConfig>::new_committed(4, 1)),
        };
        WireVoteRequest::from(sent).into()
    }

    /// Leaders are ordered by term and node, so a later one may have either term.
    #[test]
    fn transfer_overrides_only_the_lease_of_the_leader_that_ordered_it() {
        run(async {
            for (leader, is_granted) in [((4, 1), true), ((4, 2), false), ((5, 2), false)] {
                let (group, _log) = follower_of(&site(), leader).await;
                let response = group.raft.vote(transfer()).await.expect("it runs");
                assert_eq!(response.vote_granted, is_granted, "a follower of {leader:?}");
                assert_eq!(response.vote.is_committed(), !is_granted, "the lease of {leader:?}");
                group.shutdown().await;
            }
        });
    }

    /// No lease is stored, and the leader still counts on the node's last acknowledgement.
    #[test]
    fn restarted_follower_keeps_the_lease_of_its_leader() {
        run(async {
            let site = site();
            let (group, log) = follower_of(&site, (4, 1)).await;
            group.shutdown().await;
            drop(group);
            log.close().await.expect("the log closes");

            let (group, _log) = start(&site).await;
            let rival = VoteRequest { leadership_transfer_from: None, ..transfer() };
            assert!(!group.raft.pre_vote(rival.clone()).await.expect("it runs").vote_granted);
            assert!(!group.raft.vote(rival).await.expect("it runs").vote_granted);
            let successor = group.raft.vote(transfer()).await.expect("it runs");
            assert!(successor.vote_granted, "only the lease refused the rival");
            group.shutdown().await;
        });
    }

    #[test]
    fn late_step_down_keeps_the_lease_of_the_next_leader() {
        run(async {
            let (group, _log) = follower_of(&site(), (4, 2)).await;
            group.step_down(4, NodeId(1)).await.expect("it runs");
            let vote = group.raft.with_raft_state(|state| *state.vote_ref()).await;
            assert_eq!(vote.expect("it runs"), VoteOf::<TypeConfig>::new_committed(4, 2));
            group.shutdown().await;
        });
    }

    #[test]
    fn leader_steps_down_despite_its_own_lease() {
        run(async {
            let Alone { group, log: _log } = Alone::start().await;
            let led = group.leadership().expect("it leads").id;
            group.step_down(led.term, NodeId(2)).await.expect("it runs");
            until("the next term", || group.state().term > led.term).await;
            group.shutdown().await;
        });
    }
}
