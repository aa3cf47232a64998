//! The members' leases, which differ while an operator changes the timers node by node.
//!
//! A voter refuses other candidates only for its *own* lease, so its acknowledgement must not count
//! for longer. Every connection of a leader begins by asking for that lease. The acknowledgements
//! of a voter with a shorter one age faster by the same ratio, and the heartbeats come as much more
//! often. A longer lease gains nothing.
//!
//! A voter may restart with other timers. Its lease is therefore the shortest of all connections
//! over which a fresh acknowledgement can have come: the open ones, and those that closed within
//! this node's lease. If it restarts with a shorter lease, it waits out the earlier one.
//! `node/health/leases.rs` does that.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::NodeId;
use holdfast_ledger::format::codec;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::kind;
use crate::peer::Greeting;
use crate::raft::group::Group;
use crate::runtime::{self, Instant, suspend};

/// The shortest interval of heartbeats, as in the configuration.
const HEARTBEAT_MIN: Duration = Duration::from_millis(5);

/// The leases of one shard's members.
#[derive(Debug)]
pub(crate) struct MemberLeases {
    own: Duration,
    /// Whether `connections` has one. Every answer from memory reads this.
    may_differ: AtomicBool,
    /// The connections whose lease is shorter than this node's.
    connections: Mutex<Vec<Connection>>,
    noted: Notify,
}

#[derive(Debug)]
struct Connection {
    member: NodeId,
    lease: Duration,
    alive: Weak<()>,
    closed_at: Option<Instant>,
}

impl Greeting for MemberLeases {
    fn kind(&self) -> u16 {
        kind::LEASE
    }

    fn note_answer(&self, member: NodeId, answer: Option<Bytes>, alive: Weak<()>) {
        let lease_ms = answer.and_then(|body| codec::decode::<u64>(&body).ok());
        let lease = lease_ms.map_or(self.own, |ms| Duration::from_millis(ms.max(1)));
        if lease >= self.own {
            return;
        }
        let mut connections = self.connections.lock();
        connections.push(Connection { member, lease, alive, closed_at: None });
        self.may_differ.store(true, Ordering::Release);
        self.noted.notify_one();
    }
}

impl MemberLeases {
    pub(crate) fn new(own: Duration) -> MemberLeases {
        MemberLeases {
            own,
            may_differ: AtomicBool::new(false),
            connections: Mutex::default(),
            noted: Notify::new(),
        }
    }

    pub(crate) fn may_differ(&self) -> bool {
        self.may_differ.load(Ordering::Acquire)
    }

    /// Returns the shortest lease of this node and the members that `is_meant`.
    fn shortest(&self, is_meant: impl Fn(NodeId) -> bool) -> Duration {
        let connections = self.connections.lock();
        let meant = connections.iter().filter(|it| is_meant(it.member));
        meant.map(|it| it.lease).fold(self.own, Duration::min)
    }

    /// Returns the send time of an acknowledgement as this node's timers must see it.
    fn backdated(&self, member: NodeId, sent_at: Instant, now: Instant) -> Instant {
        let ratio = self.own.div_duration_f64(self.shortest(|it| it == member));
        let age = suspend::elapsed(sent_at, now);
        // One lease more makes any acknowledgement stale.
        sent_at - age.mul_f64(ratio - 1.0).min(self.own)
    }

    /// Returns the latest backdated time that a majority of each set of voters has acknowledged.
    pub(crate) fn acked_by_quorum(
        &self,
        voter_sets: &[BTreeSet<u64>],
        acked: impl Fn(u64) -> Option<Instant>,
        now: Instant,
    ) -> Option<Instant> {
        let backdated = |voter: &u64| Some(self.backdated(NodeId(*voter), acked(*voter)?, now));
        let of_majority = |voters: &BTreeSet<u64>| {
            let mut times = Vec::from_iter(voters.iter().map(backdated));
            times.sort_unstable();
            times.into_iter().nth_back(voters.len() / 2)?
        };
        voter_sets.iter().map(of_majority).min()?
    }

    /// Forgets the connections whose acknowledgements are all stale.
    fn forget_closed(&self, now: Instant) {
        let mut connections = self.connections.lock();
        connections.retain_mut(|connection| {
            let is_open = connection.alive.strong_count() > 0;
            is_open || now < *connection.closed_at.get_or_insert(now) + self.own
        });
        self.may_differ.store(!connections.is_empty(), Ordering::Release);
    }
}

impl Group {
    /// Sends further heartbeats while a member has a shorter lease than this leader. Never ends.
    pub(crate) async fn keep_shorter_leases(&self) {
        let leases = &self.leases;
        loop {
            if !leases.may_differ() {
                leases.noted.notified().await;
            }
            let shortest = leases.shortest(|_| true);
            if shortest < leases.own && self.leadership().is_some() {
                // A core that has stopped is reported elsewhere.
                self.raft.trigger().heartbeat().await.ok();
            }
            let ratio = shortest.div_duration_f64(leases.own);
            let interval = self.context.options.heartbeat.mul_f64(ratio).max(HEARTBEAT_MIN);
            runtime::timeout(interval, leases.noted.notified()).await.ok();
            leases.forget_closed(runtime::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::raft::fixtures::run;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Opens a connection to a member, which lasts as long as the result.
    fn connect(leases: &MemberLeases, member: u64, lease_ms: Option<u64>) -> Arc<()> {
        let alive = Arc::new(());
        let answer = lease_ms.map(|ms| codec::encode(&ms).expect("a number").into());
        leases.note_answer(NodeId(member), answer, Arc::downgrade(&alive));
        alive
    }

    /// Returns the quorum's age on node 1, given the age of each voter's acknowledgement.
    fn age(leases: &MemberLeases, sets: &[&[u64]], ages_ms: &[(u64, u64)]) -> Option<Duration> {
        let now = runtime::now() + ms(60_000);
        let sets = Vec::from_iter(sets.iter().map(|set| BTreeSet::from_iter(set.iter().copied())));
        let acked = |voter| {
            let age_ms = [(1, 0)].iter().chain(ages_ms).find(|(node, _)| *node == voter)?.1;
            Some(now - ms(age_ms))
        };
        leases.acked_by_quorum(&sets, acked, now).map(|at| now - at)
    }

    #[test]
    fn acknowledgement_counts_for_the_lease_of_its_sender() {
        run(async {
            let leases = MemberLeases::new(ms(4_000));
            let _longer = connect(&leases, 3, Some(8_000));
            assert!(!leases.may_differ());
            let _shorter = connect(&leases, 2, Some(500));
            let three: &[u64] = &[1, 2, 3];
            assert_eq!(age(&leases, &[three], &[(2, 500)]), Some(ms(4_000)));
            assert_eq!(age(&leases, &[three], &[(2, 500), (3, 900)]), Some(ms(900)));
            assert_eq!(age(&leases, &[three], &[]), None);
            let joint = [three, &[1, 2, 4]];
            assert_eq!(age(&leases, &joint, &[(2, 250), (3, 10)]), Some(ms(2_000)));
            assert_eq!(age(&leases, &[&[1, 2, 3, 4]], &[(2, 250), (3, 10)]), Some(ms(2_000)));
        });
    }

    /// The last acknowledgement of the process with the short lease may still look fresh.
    #[test]
    fn raised_lease_counts_only_a_lease_after_the_old_connection_has_closed() {
        run(async {
            let leases = MemberLeases::new(ms(4_000));
            let lease_after = |time_ms| {
                leases.forget_closed(runtime::now() + ms(time_ms));
                leases.shortest(|member| member == NodeId(2))
            };
            let old = connect(&leases, 2, Some(500));
            let _new = connect(&leases, 2, Some(4_000));
            assert_eq!(lease_after(600_000), ms(500));
            drop(old);
            assert_eq!(lease_after(700_000), ms(500));
            assert_eq!(lease_after(800_000), ms(4_000));
            assert!(!leases.may_differ());
        });
    }
}
