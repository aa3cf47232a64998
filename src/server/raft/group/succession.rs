//! Replaces a stopped leader as soon as its lease has ended.
//!
//! openraft waits for the lease and then for an election timeout, which spares a leader that is
//! only slow. A leader whose port takes no connection is not slow, so its followers stand in turn
//! without that timeout. They begin with a pre-vote, and every voter still keeps its own lease.

use std::time::Duration;

use holdfast_ledger::NodeId;

use super::Group;
use super::start::StartOptions;
use crate::peer::PeerError;
use crate::raft::network::probe;
use crate::runtime::{self, IDLE_TICK};

/// The turns of each follower. In the first, another voter's lease may not have ended yet.
const TURNS: usize = 2;

impl Group {
    /// Stands for election whenever the leader has stopped and its lease is over. Never ends.
    pub(crate) async fn succeed_stopped_leaders(&self) {
        let StartOptions { heartbeat, election_max, .. } = self.context.options;
        // The core dates its lease a moment after a message's arrival.
        let lease = election_max + heartbeat / 5;
        loop {
            let silence = self.replica.leader_contact.silence().unwrap_or(Duration::ZERO);
            if silence >= lease
                && let Some(leader) = self.leader()
                && self.has_stopped(leader).await
            {
                self.stand_in_turn(leader).await;
                // If that failed, openraft's timeout takes over.
                while !self.heard_leader_within(lease) {
                    runtime::sleep(election_max).await;
                }
            } else {
                let wait = if silence < lease { lease - silence } else { lease };
                let mut until = runtime::now() + wait;
                if wait > IDLE_TICK {
                    // An earlier look shares a wake-up, and usually finds the lease renewed.
                    until = runtime::next_tick(until - IDLE_TICK, IDLE_TICK);
                }
                runtime::sleep_until(until).await;
            }
        }
    }

    /// Returns whether `node` is another node that cannot be dialled. A timeout is no such sign.
    async fn has_stopped(&self, node: NodeId) -> bool {
        let StartOptions { node: own, heartbeat, .. } = self.context.options;
        let Some(link) = (node != own).then(|| self.control_link(node)).flatten() else {
            return false;
        };
        matches!(probe(&link, heartbeat).await, Err(PeerError::NotSent(_)))
    }

    /// Stands in this node's turns, until it has voted or heard a leader. The order differs by
    /// shard, so that one node does not inherit all.
    async fn stand_in_turn(&self, stopped: NodeId) {
        let StartOptions { node: own, shard, heartbeat, election_max, .. } = self.context.options;
        let voters = self.state().voters.into_iter().filter(|voter| *voter != stopped);
        let voters: Vec<_> = voters.collect();
        for voter in voters.iter().cycle().skip(shard.0.into()).take(TURNS * voters.len()) {
            if self.leader() != Some(stopped) || self.heard_leader_within(election_max) {
                return;
            }
            if *voter == own && self.is_electable() {
                // A core that has stopped is reported elsewhere.
                self.raft.trigger().elect(true).await.ok();
            }
            runtime::sleep(heartbeat / 2).await;
        }
    }
}

#[cfg(test)]
#[cfg(not(feature = "sim"))]
mod tests {
    use super::*;
    use crate::raft::fixtures::{Three, Timers, run, until};

    /// Returns a group in which openraft itself starts no election, and the place of its leader.
    async fn without_timeouts() -> (Three, usize) {
        let three = Three::with_timers(Timers::Shipped).await;
        three.seats.iter().for_each(|seat| seat.group.raft.runtime_config().elect(false));
        let leader = three.led().await;
        three.agreed().await;
        (three, leader)
    }

    #[test]
    fn stopped_leader_is_replaced_without_an_election_timeout_but_not_within_its_lease() {
        run(async {
            let (mut three, leader) = without_timeouts().await;
            let old = three.seats.remove(leader);
            let acked = old.group.leadership().and_then(|it| it.acked).expect("it leads");
            let lease_end = acked + old.group.context.options.election_max;
            old.stop().await;
            for seat in &three.seats {
                let group = seat.group.clone();
                runtime::spawn(async move { group.succeed_stopped_leaders().await });
            }
            three.led().await;
            assert!(runtime::now() >= lease_end);
        });
    }

    /// A founder that handed over within its first heartbeats stood again, and won.
    #[test]
    fn founder_that_has_voted_for_a_successor_retries_no_first_election() {
        run(async {
            let (three, leader) = without_timeouts().await;
            let (founder, heir) = (&three.seats[leader].group, three.seats[(leader + 1) % 3].node);
            let StartOptions { heartbeat, election_max, .. } = founder.context.options;
            let term = founder.state().term;
            founder.step_down(term, heir).await.expect("it runs");
            // A handover ends the voters' leases. Here they run out, and the heir never stands.
            let is_vacant = |group: &Group| !group.heard_leader_within(election_max + heartbeat);
            until("the vote", || founder.leader().is_none()).await;
            until("the leases' end", || three.seats.iter().all(|it| is_vacant(&it.group))).await;
            founder.clone().retry_first_election().await;
            assert_eq!((founder.state().term, founder.leader()), (term + 1, None));
        });
    }

    #[test]
    fn silent_leader_that_listens_has_not_stopped() {
        run(async {
            let (three, leader) = without_timeouts().await;
            let (silent, follower) = (&three.seats[leader], &three.seats[(leader + 1) % 3].group);
            silent.group.raft.runtime_config().heartbeat(false);
            let lease = follower.context.options.election_max;
            until("the end of the lease", || !follower.heard_leader_within(lease)).await;
            assert!(!follower.has_stopped(silent.node).await);
        });
    }
}
