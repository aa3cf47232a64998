//! Ends a leadership: by a transfer that does not pause sales, or else by a silence.
//!
//! The gate closes before openraft starts the transfer, because the new leader may grant from then
//! on. The successor must be able to win: it has responded within two heartbeats and has the whole
//! log. A transfer to any other voter stops heartbeats and proposals for most of a second.
//!
//! One handover runs at a time. Otherwise one that fails could reopen the gate of another.

use std::time::Duration;

use holdfast_ledger::{LeaderId, NodeId};
use tokio::sync::MutexGuard;

use super::fence::Fence;
use super::handle::ShardHandle;
use super::leadership::{HandoverCause, Situation};
use crate::runtime::{self, IDLE_TICK};

/// The time after which an unfinished transfer makes the leader step down.
const TRANSFER_MAX: Duration = Duration::from_secs(1);
/// The time that the successor has to receive the whole log.
const CATCH_UP_MAX: Duration = Duration::from_millis(250);
/// Either step may take this many heartbeats, if that is longer. A heartbeat exceeds a round trip,
/// and both steps wait for a peer's answer and for its disk.
const STEP_HEARTBEATS: u32 = 4;
/// The polling interval during a handover.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A handover has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandoverError {
    #[error("another handover is in progress")]
    AnotherInProgress,
    #[error("a membership change is in progress")]
    MembersChanging,
    #[error("no eligible voter has answered within two heartbeats")]
    NoEligibleVoter,
    #[error(
        "node {to} cannot take over: it has not answered within two heartbeats, or still lacks \
         entries after {} ms",
        .catch_up_max.as_millis()
    )]
    SuccessorUnable { to: NodeId, catch_up_max: Duration },
    /// The transfer was requested, so this leadership has ended all the same.
    #[error("node {to} did not take the leadership")]
    NotTaken { to: NodeId },
    /// Carries the message of the group.
    #[error("{message}")]
    RaftStopped { message: String },
}

impl ShardHandle {
    /// Returns what a verdict on this node depends on, apart from a leader's own observations.
    pub(crate) fn situation(&self, own: NodeId, preferred: Option<NodeId>) -> Situation {
        Situation {
            own,
            voter_sets: self.group.membership().voters,
            abstaining: self.abstaining.all(),
            figures: self.fitness.view(),
            lease: self.limits.lease,
            pause_after: self.limits.pause_after,
            stall: None,
            preferred,
            is_return_due: false,
        }
    }

    /// Hands leadership to `to`, or to any eligible voter. Does nothing unless this node leads.
    /// Success means that this leadership has ended. The successor may still lose its election.
    ///
    /// # Errors
    ///
    /// Fails if no voter is eligible; the gate then reopens. Also fails if the transfer does not
    /// complete; the gate then stays closed, because openraft has ended this leadership.
    pub async fn hand_over(&self, own: NodeId, to: Option<NodeId>) -> Result<(), String> {
        self.hand_over_for(HandoverCause::Requested, own, to)
            .await
            .map_err(|error| error.to_string())
    }

    /// As [`Self::hand_over`], with the cause for the log.
    pub(crate) async fn hand_over_for(
        &self,
        cause: HandoverCause,
        own: NodeId,
        to: Option<NodeId>,
    ) -> Result<(), HandoverError> {
        if !self.is_leader() {
            return Ok(());
        }
        let turn = self.handover_turn.try_lock().map_err(|_| HandoverError::AnotherInProgress)?;
        let _kept = self.group.keep_members().ok_or(HandoverError::MembersChanging)?;
        let successors = to.map_or_else(|| self.other_voters(own), |to| vec![to]);
        self.transfer(&turn, cause, &successors).await
    }

    /// Hands leadership to the first of `successors` that can take it.
    ///
    /// Unless the cause can wait, this also works during a change of members. If that change
    /// demotes the successor meanwhile, the transfer fails, and costs an election.
    pub(crate) async fn give_way(
        &self,
        cause: HandoverCause,
        successors: &[NodeId],
    ) -> Result<(), HandoverError> {
        let turn = self.handover_turn.lock().await;
        let kept = self.group.keep_members();
        if kept.is_none() && matches!(cause, HandoverCause::Preferred | HandoverCause::Drained) {
            return Err(HandoverError::MembersChanging);
        }
        self.transfer(&turn, cause, successors).await
    }

    /// Sends nothing for `time`, so that the followers may elect another leader. Ends early when
    /// the leadership does, or when the quorum whose lack was the `cause` is back.
    pub(crate) async fn fall_silent(&self, cause: HandoverCause, time: Duration) {
        let Some(leadership) = self.fence.leadership() else { return };
        // Without a quorum the fence refuses already, and a stop need not wait for the turn.
        let lacks_quorum = cause == HandoverCause::NoQuorum;
        let turn = if lacks_quorum { None } else { Some(self.handover_turn.lock().await) };
        let _gate = turn.as_ref().and_then(|turn| self.close_gate(turn));
        let _silence = self.group.fall_silent(leadership.id);
        let until = runtime::now() + time;
        while self.still_leads(leadership.id) && runtime::now() < until {
            if lacks_quorum && !self.fence.is_stale() {
                return;
            }
            runtime::tick(IDLE_TICK).await;
        }
    }

    /// Steps down and forces an election, which this node may win again. Use this when a leadership
    /// must end and has no successor. `vote` receives this node's vote in the next term, whether it
    /// stands or not.
    ///
    /// # Errors
    ///
    /// Fails if this node remains the leader. The gate then reopens.
    pub async fn give_up(&self, vote: NodeId) -> Result<(), String> {
        let turn = self.handover_turn.lock().await;
        // If an earlier proposal is appended meanwhile, openraft keeps the leadership.
        let Some(gate) = self.close_gate(&turn) else { return Ok(()) };
        self.group.step_down(gate.leadership.term, vote).await
    }

    /// Returns whether `to` is a voter that responded within two heartbeats and has the whole log.
    pub(crate) fn could_lead(&self, own: NodeId, to: NodeId) -> bool {
        to != own && !self.eligible(&[to], true).is_empty()
    }

    /// Returns whether `leadership` is this node's, with or without a quorum or an open gate.
    pub(crate) fn still_leads(&self, leadership: LeaderId) -> bool {
        self.fence.leadership().is_some_and(|present| present.id == leadership)
    }

    async fn transfer(
        &self,
        turn: &MutexGuard<'_, ()>,
        cause: HandoverCause,
        successors: &[NodeId],
    ) -> Result<(), HandoverError> {
        let Some(&best) = self.eligible(successors, false).first() else {
            return match successors {
                _ if !self.is_leader() => Ok(()),
                [to] => Err(self.unable(*to)),
                _ => Err(HandoverError::NoEligibleVoter),
            };
        };
        let Some(mut gate) = self.close_gate(turn) else { return Ok(()) };
        let to = self.caught_up(best, successors).await.ok_or_else(|| self.unable(best))?;
        let shard = self.sender.shard;
        let closed = gate.leadership;
        // A later leadership of this node has an open gate, so it must not be transferred.
        if !self.still_leads(closed) {
            return Ok(());
        }
        let stopped = |message| HandoverError::RaftStopped { message };
        self.group.transfer_to(to).await.map_err(stopped)?;
        // After a transfer request openraft accepts no more entries from this leadership, whatever
        // the result. The gate therefore stays closed for it.
        gate.is_armed = false;
        let deadline = runtime::now() + self.step_max(TRANSFER_MAX, to);
        while runtime::now() < deadline {
            if !self.still_leads(closed) {
                crate::info!(%shard, %to, %cause, "leadership was handed over");
                return Ok(());
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
        crate::warn!(%shard, %to, %cause, "the handover was not confirmed: stepping down");
        self.group.step_down(closed.term, to).await.map_err(stopped)?;
        Err(HandoverError::NotTaken { to })
    }

    /// Closes the gate until the guard is dropped. Returns `None` unless this node leads.
    fn close_gate(&self, _turn: &MutexGuard<'_, ()>) -> Option<ReopenGuard<'_>> {
        // No other guard exists, so a gate that is closed already was closed by a transfer.
        let transferred = self.fence.closed_leadership();
        let leadership = self.fence.close()?;
        let is_armed = transferred != Some(leadership);
        Some(ReopenGuard { fence: &self.fence, leadership, is_armed })
    }

    /// Waits until `best` has the whole log, and then settles for any of `successors` that has.
    /// The gate is closed, so the log does not grow.
    async fn caught_up(&self, best: NodeId, successors: &[NodeId]) -> Option<NodeId> {
        let deadline = runtime::now() + self.step_max(CATCH_UP_MAX, best);
        loop {
            let level = self.eligible(successors, true);
            if level.contains(&best) {
                return Some(best);
            }
            if runtime::now() >= deadline {
                return level.first().copied();
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the other voters, least lag first.
    fn other_voters(&self, own: NodeId) -> Vec<NodeId> {
        let state = self.group.state();
        let mut voters = state.voters;
        voters.retain(|voter| *voter != own);
        voters.sort_by_key(|voter| std::cmp::Reverse((state.matched.get(voter), *voter)));
        voters
    }

    /// Returns those of `nodes` that are electable voters, and responded within two heartbeats
    /// apart from the way there and back. With `exact`, they must also have the whole log.
    fn eligible(&self, nodes: &[NodeId], exact: bool) -> Vec<NodeId> {
        let state = self.group.state();
        let own = state.leader.map(|leader| leader.node);
        let is_eligible = |node: &NodeId| {
            let period = 2 * (self.limits.heartbeat + self.fitness.round_trip(*node));
            state.voters.contains(node)
                && Some(*node) != own
                && !self.abstaining.has(*node)
                && state.has_heard(*node, period)
                && (!exact || state.matched.get(node).is_some_and(|at| *at >= state.last_log))
        };
        nodes.iter().copied().filter(is_eligible).collect()
    }

    /// Returns the time for a step with `node` that takes at most `usual` between near nodes.
    fn step_max(&self, usual: Duration, node: NodeId) -> Duration {
        let near = usual.max(self.limits.heartbeat.saturating_mul(STEP_HEARTBEATS));
        near + 2 * self.fitness.round_trip(node)
    }

    fn unable(&self, to: NodeId) -> HandoverError {
        HandoverError::SuccessorUnable { to, catch_up_max: self.step_max(CATCH_UP_MAX, to) }
    }
}

/// Reopens the gate if the transfer was never requested, even if the future is dropped.
struct ReopenGuard<'a> {
    fence: &'a Fence,
    leadership: LeaderId,
    is_armed: bool,
}

impl Drop for ReopenGuard<'_> {
    fn drop(&mut self) {
        if self.is_armed {
            self.fence.reopen(self.leadership);
        }
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;
    use holdfast_ledger::{Command, PauseReason};

    use super::*;
    use crate::raft::fixtures::{Three, apply_on, run, until};
    use crate::shard::{ShardLimits, open_shard};

    const OWN: NodeId = NodeId(1);
    const LEVEL: NodeId = NodeId(2);
    const LAGGING: NodeId = NodeId(3);

    /// Returns the leader of three nodes. [`LAGGING`] has just answered, and lacks one entry.
    async fn leader() -> (Three, ShardHandle) {
        let mut three = Three::start().await;
        let limits = ShardLimits { heartbeat: Duration::from_secs(60), ..ShardLimits::for_tests() };
        let group = three.seats[0].group.clone();
        let shard = open_shard(group, limits, Arc::new(|| None), Default::default());
        until("a level voter", || shard.could_lead(OWN, LAGGING)).await;
        three.seats.pop().expect("the third").stop().await;
        apply_on(&shard.group, &Command::Advance).await;
        let has_the_entry = || shard.group.state().last_log >= shard.group.committed();
        until("a successor", || has_the_entry() && shard.could_lead(OWN, LEVEL)).await;
        (three, shard)
    }

    #[test]
    fn successor_is_another_voter_that_stands_and_has_the_whole_log() {
        run(async {
            let (_three, shard) = leader().await;
            for unable in [OWN, LAGGING, NodeId(9)] {
                assert!(!shard.could_lead(OWN, unable), "node {unable}");
            }
            shard.abstaining.note(LEVEL, false);
            assert!(!shard.could_lead(OWN, LEVEL));
            assert_eq!(
                shard.hand_over(OWN, Some(LEVEL)).await,
                Err(shard.unable(LEVEL).to_string())
            );
            assert!(shard.leads(), "the gate was never closed");
        });
    }

    #[test]
    fn gate_is_closed_while_a_successor_catches_up_and_reopens_if_the_handover_is_dropped() {
        run(async {
            let (_three, shard) = leader().await;
            let mut handover = Box::pin(shard.hand_over(OWN, Some(LAGGING)));
            assert_eq!((&mut handover).now_or_never(), None);
            assert_eq!(shard.fence.may_propose(), Err(PauseReason::Moving));
            drop(handover);
            until("an open gate", || shard.leads()).await;
            apply_on(&shard.group, &Command::Advance).await;
        });
    }

    /// The successor may grant from the request on, even if this node never hears of it.
    #[test]
    fn gate_stays_closed_once_the_transfer_is_requested() {
        run(async {
            let (_three, shard) = leader().await;
            let leadership = shard.fence.may_propose().expect("it leads");
            shard.hand_over(OWN, Some(LEVEL)).await.expect("node 2 has the whole log");
            assert!(!shard.is_leader());
            assert_eq!(shard.fence.closed_leadership(), Some(leadership));
        });
    }
}
