//! Decides when a leader may answer from memory.
//!
//! A refusal, replay or `not_found` is sent only if three conditions hold *after the memory was
//! read*. An entry of this leadership has been applied. The leadership is not marked for transfer.
//! The last quorum acknowledgement is younger than `pause_after`, which is shorter than the lease.
//!
//! No other leader can then have granted anything that the memory lacks. A successor needs a quorum
//! that has not heard this leader for a whole lease, and an acknowledgement is dated by when its
//! request was *sent*. A process that was stopped or suspended finds the acknowledgement too old.
//!
//! A voter gives up this leader's lease early only for a transfer that this leader ordered, and the
//! gate closes before that order. A delayed request from an earlier leader's transfer does not
//! count (`raft/network/wire.rs`). A voter that lacks this leader's entries could otherwise grant
//! it, and then help to elect a third node while its acknowledgement is still fresh here. A voter
//! that restarts gives its last leader a whole new lease. If a voter's lease is shorter than this
//! node's, its acknowledgements age faster (`raft/network/leases.rs`).

use std::time::Duration;

use holdfast_ledger::{LeaderId, PauseReason};
use parking_lot::Mutex;

use crate::raft::{Group, Leadership};
use crate::runtime::{self, Instant, suspend};
use crate::storage::LogPosition;

/// One shard's fence.
#[derive(Debug)]
pub(crate) struct Fence {
    group: Group,
    pause_after: Duration,
    lease: Duration,
    /// The leadership that was marked for transfer or for the node's stop.
    closed: Mutex<Option<Closed>>,
    /// The pause that follows a stale quorum.
    pause: Mutex<Option<Pause>>,
    /// The reason why this node may not answer, per [`FenceCause`].
    barred: Mutex<[Option<PauseReason>; 2]>,
    /// Whether this node abstains from elections, per [`FenceCause`].
    abstains: Mutex<[bool; 2]>,
}

/// A cause that stops a node from serving a shard. Each cause is set and cleared independently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FenceCause {
    /// The node itself is unfit, for example because its log has failed or hangs.
    Node,
    /// The digest comparison found that the state in memory may not match the log.
    Digest,
}

/// A leadership whose gate is closed.
#[derive(Debug, Clone, Copy)]
struct Closed {
    leadership: LeaderId,
    /// Set if no transfer was requested, so that every voter still honours the lease. The gate
    /// opens once a quorum acknowledges a message sent after this time.
    opens_after: Option<Instant>,
}

impl Closed {
    fn is_open(&self, leadership: &Leadership) -> bool {
        self.leadership != leadership.id
            || self.opens_after.is_some_and(|after| leadership.acked.is_some_and(|at| at > after))
    }
}

/// A pause that ends with the second fresh acknowledgement. A single one could be the last from a
/// failing quorum.
#[derive(Debug, Clone, Copy)]
struct Pause {
    leadership: LeaderId,
    seen: Instant,
    fresh: u32,
}

/// The least freshness of a quorum that has just been found fresh.
const MOMENT: Duration = Duration::from_nanos(1);

/// The number of acknowledgements that end a pause.
const FRESH_TO_RESUME: u32 = 2;

impl Pause {
    /// Records the latest acknowledgement and returns whether the pause is over.
    fn is_over(&mut self, leadership: LeaderId, acked: Instant) -> bool {
        if self.leadership != leadership {
            return true;
        }
        if acked > self.seen {
            self.seen = acked;
            self.fresh += 1;
        }
        self.fresh >= FRESH_TO_RESUME
    }
}

impl Fence {
    pub(crate) fn new(group: Group, pause_after: Duration, lease: Duration) -> Fence {
        Fence {
            group,
            pause_after,
            lease,
            closed: Mutex::default(),
            pause: Mutex::default(),
            barred: Mutex::default(),
            abstains: Mutex::default(),
        }
    }

    /// Returns this node's leadership, fresh or not.
    pub(crate) fn leadership(&self) -> Option<Leadership> {
        self.group.leadership()
    }

    /// Closes the gate of the current leadership before a transfer, and returns that leadership.
    pub(crate) fn close(&self) -> Option<LeaderId> {
        let leadership = self.leadership()?;
        let closed = Closed { leadership: leadership.id, opens_after: None };
        *self.closed.lock() = Some(closed);
        Some(leadership.id)
    }

    /// Returns the leadership whose gate was closed and not reopened.
    pub(crate) fn closed_leadership(&self) -> Option<LeaderId> {
        let closed = self.closed.lock().filter(|closed| closed.opens_after.is_none());
        closed.map(|closed| closed.leadership)
    }

    /// Reopens the gate after an aborted transfer, once a quorum acknowledges a new message.
    pub(crate) fn reopen(&self, leadership: LeaderId) {
        if let Some(closed) = &mut *self.closed.lock()
            && closed.leadership == leadership
        {
            closed.opens_after = Some(runtime::now());
        }
    }

    /// Sets or clears one cause's reason for not answering.
    pub(crate) fn bar(&self, cause: FenceCause, reason: Option<PauseReason>) {
        self.barred.lock()[cause as usize] = reason;
    }

    /// Sets whether one cause allows this node to stand for election.
    pub(crate) fn stand(&self, cause: FenceCause, stands: bool) {
        let mut abstains = self.abstains.lock();
        abstains[cause as usize] = !stands;
        self.group.set_electable(!abstains.contains(&true));
    }

    fn barred(&self) -> Option<PauseReason> {
        self.barred.lock().iter().flatten().next().copied()
    }

    /// Checks that this node leads with an open gate and a fresh quorum.
    pub(crate) fn may_propose(&self) -> Result<LeaderId, PauseReason> {
        if let Some(reason) = self.barred() {
            return Err(reason);
        }
        let Some(leadership) = self.leadership() else { return Err(PauseReason::Moving) };
        if self.closed.lock().is_some_and(|closed| !closed.is_open(&leadership)) {
            return Err(PauseReason::Moving);
        }
        if !self.is_fresh(&leadership) {
            return Err(PauseReason::QuorumLost);
        }
        Ok(leadership.id)
    }

    /// Checks that an answer may be sent. The answer must have been read from memory *before this
    /// call*, at the log position `applied`.
    pub(crate) fn may_answer(&self, applied: Option<LogPosition>) -> Result<LeaderId, PauseReason> {
        let leader = self.may_propose()?;
        let is_own = applied.map(|position| position.leader) == Some(leader);
        if is_own { Ok(leader) } else { Err(PauseReason::Restoring) }
    }

    /// Returns whether this node leads and its quorum is not fresh.
    pub(crate) fn is_stale(&self) -> bool {
        self.leadership().is_some_and(|leadership| !self.is_fresh(&leadership))
    }

    /// Returns the time for which the quorum stays fresh without a further acknowledgement. That is
    /// zero while [`Fence::is_stale`], and a whole `pause_after` on a follower.
    pub(crate) fn fresh_for(&self) -> Duration {
        let Some(leadership) = self.leadership() else { return self.pause_after };
        let acked = leadership.acked.filter(|_| self.is_fresh(&leadership));
        let age = acked.map(|at| suspend::elapsed(at, suspend::now()));
        age.map_or(Duration::ZERO, |age| self.pause_after.saturating_sub(age).max(MOMENT))
    }

    /// Returns whether this node is a follower that has heard no leader for a whole lease.
    pub(crate) fn leader_is_silent(&self) -> bool {
        self.leadership().is_none() && !self.group.heard_leader_within(self.lease)
    }

    fn is_fresh(&self, leadership: &Leadership) -> bool {
        // A leadership that no quorum has acknowledged yet grants nothing, and is not paused.
        let Some(acked) = leadership.acked else { return false };
        let now = suspend::now();
        let mut pause = self.pause.lock();
        if now > acked && suspend::elapsed(acked, now) >= self.pause_after {
            *pause = Some(Pause { leadership: leadership.id, seen: acked, fresh: 0 });
            return false;
        }
        let is_over = pause.as_mut().is_none_or(|pause| pause.is_over(leadership.id, acked));
        if is_over {
            *pause = None;
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::NodeId;

    use super::*;

    const OWN: LeaderId = LeaderId { term: 3, node: NodeId(1) };
    const NEXT: LeaderId = LeaderId { term: 4, node: NodeId(1) };

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_pause_ends_with_the_second_fresh_acknowledgement() {
        crate::raft::fixtures::run(async {
            let at = runtime::now();
            let mut pause = Pause { leadership: OWN, seen: at, fresh: 0 };
            assert!(!pause.is_over(OWN, at), "the one that grew old");
            assert!(!pause.is_over(OWN, at + ms(1)), "the first");
            assert!(!pause.is_over(OWN, at + ms(1)), "the first, looked at again");
            assert!(pause.is_over(OWN, at + ms(2)), "the second");
            let mut pause = Pause { leadership: OWN, seen: at, fresh: 0 };
            assert!(pause.is_over(NEXT, at), "another leadership was not paused");
        });
    }

    #[test]
    fn gate_needs_a_later_acknowledgement_after_a_failed_transfer() {
        crate::raft::fixtures::run(async {
            let at = runtime::now();
            let leads = |id, acked| Leadership { id, acked: Some(acked) };
            let mut closed = Closed { leadership: OWN, opens_after: None };
            assert!(!closed.is_open(&leads(OWN, at + ms(9_000))), "the transfer is under way");
            assert!(closed.is_open(&leads(NEXT, at)), "only that leadership was marked");
            closed.opens_after = Some(at + ms(5));
            assert!(!closed.is_open(&leads(OWN, at + ms(5))), "sent before");
            assert!(closed.is_open(&leads(OWN, at + ms(6))));
        });
    }

    /// Each test breaks one condition, on a leader that would otherwise answer.
    #[cfg(not(feature = "sim"))]
    mod on_a_leader {
        use holdfast_ledger::LogIndex;

        use super::*;
        use crate::raft::fixtures::{Three, run, until};

        const PAUSE_AFTER: Duration = Duration::from_secs(600);

        fn fence_of(three: &Three, place: usize) -> Fence {
            Fence::new(three.seats[place].group.clone(), PAUSE_AFTER, 2 * PAUSE_AFTER)
        }

        async fn leading() -> (Three, Fence, LeaderId) {
            let three = Three::start().await;
            let fence = fence_of(&three, three.led().await);
            let leader = fence.may_propose().expect("it leads");
            (three, fence, leader)
        }

        fn entry_of(leader: LeaderId) -> Option<LogPosition> {
            Some(LogPosition { leader, index: LogIndex(1) })
        }

        #[test]
        fn only_a_leader_with_an_applied_entry_of_its_own_answers() {
            run(async {
                let (three, fence, leader) = Box::pin(leading()).await;
                assert_eq!(fence.may_answer(entry_of(leader)), Ok(leader));
                let earlier = LeaderId { term: leader.term - 1, ..leader };
                let rival = LeaderId { node: NodeId(0), ..leader };
                for applied in [None, entry_of(earlier), entry_of(rival)] {
                    assert_eq!(fence.may_answer(applied), Err(PauseReason::Restoring));
                }
                three.agreed().await;
                let follower = fence_of(&three, (three.led().await + 1) % 3);
                assert_eq!(follower.may_answer(entry_of(leader)), Err(PauseReason::Moving));
            });
        }

        #[test]
        fn each_cause_bars_and_abstains_until_it_is_lifted_itself() {
            run(async {
                let (_three, fence, leader) = Box::pin(leading()).await;
                let [node, digest] = [FenceCause::Node, FenceCause::Digest];
                for (lasting, other) in [(node, digest), (digest, node)] {
                    fence.bar(lasting, Some(PauseReason::Restoring));
                    fence.stand(lasting, false);
                    fence.bar(other, None);
                    fence.stand(other, true);
                    assert_eq!(fence.may_answer(entry_of(leader)), Err(PauseReason::Restoring));
                    assert!(!fence.group.is_electable());
                    fence.bar(lasting, None);
                    fence.stand(lasting, true);
                    assert_eq!(fence.may_propose(), Ok(leader));
                    assert!(fence.group.is_electable());
                }
            });
        }

        #[test]
        fn reopened_gate_waits_for_a_new_acknowledgement() {
            run(async {
                let (_three, fence, leader) = Box::pin(leading()).await;
                assert_eq!(fence.close(), Some(leader));
                fence.reopen(LeaderId { term: leader.term - 1, ..leader });
                let closed_at = Some(runtime::now());
                let acked = || fence.leadership().and_then(|leadership| leadership.acked);
                until("a later acknowledgement", || acked() > closed_at).await;
                assert_eq!(fence.may_answer(entry_of(leader)), Err(PauseReason::Moving));

                // The group runs on this thread, so nothing is acknowledged between these calls.
                fence.reopen(leader);
                assert_eq!(fence.may_answer(entry_of(leader)), Err(PauseReason::Moving));
                until("the gate opens", || fence.may_propose().is_ok()).await;
            });
        }

        #[test]
        fn suspended_leader_pauses_until_the_second_fresh_acknowledgement() {
            run(async {
                let (_three, fence, leader) = Box::pin(leading()).await;
                suspend::tests::suspend_for_an_hour();
                assert_eq!(fence.may_answer(entry_of(leader)), Err(PauseReason::QuorumLost));
                assert_eq!(fence.fresh_for(), Duration::ZERO);
                let acked_now = || Leadership { id: leader, acked: Some(suspend::now()) };
                assert!(!fence.is_fresh(&acked_now()));
                assert!(fence.is_fresh(&acked_now()));
            });
        }

        #[test]
        fn quorum_is_stale_after_the_pause_time_and_before_any_acknowledgement() {
            run(async {
                let (_three, fence, id) = Box::pin(leading()).await;
                assert!(!fence.is_fresh(&Leadership { id, acked: None }));
                let aged = |age| Leadership { id, acked: Some(suspend::now() - age) };
                assert!(fence.is_fresh(&aged(PAUSE_AFTER / 2)));
                assert!(!fence.is_fresh(&aged(PAUSE_AFTER)), "although the lease lasts");
            });
        }
    }
}
