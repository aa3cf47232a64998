//! Votes that may override a leader's lease.
//!
//! The successor in a leadership transfer marks its vote requests, and openraft then ignores the
//! voter's lease, whichever leader holds it. A delayed request would so release a voter from the
//! lease of a *later* leader, which still counts on it (`shard/fence.rs`). Here the mark counts
//! only if the voter still follows, or is, the leader that ordered the transfer.
//!
//! That leader wrote the request's last entry. A leadership begins by appending an entry, and its
//! successor stands only with that leadership's vote and its whole log.
//!
//! The voter must not accept another leader between the check and the vote. [`Group::accepting`]
//! excludes that.

use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::type_config::alias::VoteOf;
use tokio::sync::RwLockReadGuard;

use super::Group;
use crate::server::ledger::NodeId;
use crate::server::raft::entry::TypeConfig;

impl Group {
    /// Waits until no vote overrides a lease. Hold the guard while the Raft core handles a leader's
    /// message, because the response grants that leader a lease.
    pub(in crate::server::raft) async fn accepting(&self) -> RwLockReadGuard<'_, ()> {
        self.context.lease_lock.read().await
    }

    /// Answers a request for this node's vote. A transfer by any leader but the current one counts
    /// as an ordinary election.
    pub(in crate::server::raft) async fn vote(
        &self,
        mut request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        if !request.leadership_transfer {
            return self.raft.vote(request).await;
        }
        let _exclusive = self.context.lease_lock.write().await;
        let followed = self.raft.with_raft_state(|state| *state.vote_ref().leader_id()).await?;
        let ordered_by = request.last_log_id.map(|last| *last.committed_leader_id());
        request.leadership_transfer = ordered_by == Some(followed);
        self.raft.vote(request).await
    }

    /// Ends this node's leadership of `term` by voting for `to` in the next term. Any node,
    /// including this one, may win the next election. Does nothing if that leadership has ended.
    ///
    /// After a failed transfer a leader accepts no entries and cannot be re-elected while it leads.
    /// If no other node may stand, it would otherwise block the shard forever.
    ///
    /// # Errors
    ///
    /// A message if the Raft core has stopped.
    pub async fn step_down(&self, term: u64, to: NodeId) -> Result<(), String> {
        let own = VoteOf::<TypeConfig>::new_committed(term, self.context.options.node.0);
        let known = self.raft.with_raft_state(move |state| {
            (*state.vote_ref() == own).then(|| state.log_ids.last().cloned())
        });
        let Some(last_log_id) = known.await.map_err(|fatal| fatal.to_string())? else {
            return Ok(());
        };
        let vote = VoteOf::<TypeConfig>::new(term + 1, to.0);
        let request = VoteRequest { vote, last_log_id, leadership_transfer: true };
        self.vote(request).await.map(|_| ()).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openraft::raft::AppendEntriesRequest;

    use super::*;
    use crate::server::ledger::{LeaderId, LogIndex};
    use crate::server::raft::entry::log_id_of;
    use crate::server::raft::fixtures::{Alone, Site, entry, network, options, run, until};
    use crate::server::raft::{PeerDirectory, StartOptions, start_group};
    use crate::server::storage::pages::SimPages;
    use crate::server::storage::{LogPosition, SimDisk};

    /// Starts node 3, which has entries of node 1 in term 4, and then a heartbeat from `leader`.
    async fn follower_of(leader: (u64, u64)) -> (Group, crate::server::storage::NodeLog) {
        let node = NodeId(3);
        let site = Site::simulated(node, &SimDisk::new(), &SimPages::new(1));
        let opened = site.open().await.expect("a new site opens");
        let options = StartOptions {
            election_max: Duration::from_secs(60),
            electable: false,
            ..options(node, PeerDirectory::default())
        };
        let (log, page_worker) = (opened.shard_log(), opened.page_worker.clone());
        let started = start_group(log, opened.checkpoints, page_worker, network(node), options);
        let group = started.await.expect("it starts");
        let messages = [((4, 1), vec![entry(4, 0), entry(4, 1)]), (leader, Vec::new())];
        for ((term, node), entries) in messages {
            let vote = VoteOf::<TypeConfig>::new_committed(term, node);
            let append =
                AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
            assert!(group.raft.append_entries(append).await.expect("it runs").is_success());
        }
        (group, opened.log)
    }

    /// The request of node 5, to which node 1 hands over its leadership of term 4.
    fn transfer() -> VoteRequest<TypeConfig> {
        let leader = LeaderId { term: 4, node: NodeId(1) };
        VoteRequest {
            vote: VoteOf::<TypeConfig>::new(5, 5),
            last_log_id: Some(log_id_of(LogPosition { leader, index: LogIndex(1) })),
            leadership_transfer: true,
        }
    }

    /// Leaders are ordered by term and node, so a later one may have either term.
    #[test]
    fn transfer_overrides_only_the_lease_of_the_leader_that_ordered_it() {
        run(async {
            for (leader, is_granted) in [((4, 1), true), ((4, 2), false), ((5, 2), false)] {
                let (group, _log) = follower_of(leader).await;
                let response = group.vote(transfer()).await.expect("it runs");
                assert_eq!(response.vote_granted, is_granted, "a follower of {leader:?}");
                assert_eq!(response.vote.is_committed(), !is_granted, "the lease of {leader:?}");
                group.shutdown().await;
            }
        });
    }

    #[test]
    fn late_step_down_keeps_the_lease_of_the_next_leader() {
        run(async {
            let (group, _log) = follower_of((4, 2)).await;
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
