//! Transfers leadership without pausing sales.
//!
//! The gate closes before openraft starts the transfer, because the new leader may grant from then
//! on. The successor must be able to win: it has responded within two heartbeats and has the whole
//! log. A transfer to any other voter stops heartbeats and proposals for most of a second.

use std::time::Duration;

use holdfast_ledger::{LeaderId, NodeId};

use super::fence::Fence;
use super::handle::ShardHandle;
use crate::runtime;

/// The time after which an unfinished transfer makes the leader step down.
const TRANSFER_MAX: Duration = Duration::from_secs(1);
/// The time that the successor has to receive the whole log.
const CATCH_UP_MAX: Duration = Duration::from_millis(250);
/// Either step may take this many heartbeats, if that is longer. A heartbeat exceeds a round trip,
/// and both steps wait for a peer's answer and for its disk.
const STEP_HEARTBEATS: u32 = 4;
/// The polling interval during a handover.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl ShardHandle {
    /// Returns the time for a step that takes at most `usual` between near nodes.
    fn step_max(&self, usual: Duration) -> Duration {
        usual.max(self.heartbeat.saturating_mul(STEP_HEARTBEATS))
    }

    /// Returns the electable voters that responded within two heartbeats, least lag first.
    /// With `exact`, only voters that have the whole log qualify.
    fn successors(&self, own: NodeId, exact: bool) -> Vec<NodeId> {
        let state = self.group.state();
        let matched = |voter: &NodeId| state.matched.get(voter).copied().unwrap_or_default();
        let mut voters = state.voters.clone();
        voters.retain(|voter| {
            *voter != own
                && !self.abstaining.has(*voter)
                && state.has_heard(*voter, self.heartbeat.saturating_mul(2))
                && (!exact || matched(voter) >= state.last_log)
        });
        voters.sort_by_key(|voter| std::cmp::Reverse((matched(voter), *voter)));
        voters
    }

    /// Hands leadership to `to`, or to any eligible voter. Does nothing unless this node leads.
    /// Success means that this leadership has ended. The successor may still lose its election.
    ///
    /// # Errors
    ///
    /// Fails if no voter is eligible; the gate then reopens. Also fails if the transfer does not
    /// complete; the gate then stays closed, because openraft has ended this leadership.
    pub async fn hand_over(&self, own: NodeId, to: Option<NodeId>) -> Result<(), String> {
        if self.fence.leadership().is_none() {
            return Ok(());
        }
        if self.successors(own, false).is_empty() {
            return Err("no eligible voter has answered within two heartbeats".to_owned());
        }
        let _kept = self.group.keep_members().ok_or("a membership change is in progress")?;
        let Some(closed) = self.fence.close() else { return Ok(()) };
        let mut gate = ReopenGuard { fence: &self.fence, leadership: closed, is_armed: true };
        let Some(to) = self.caught_up(own, to).await else {
            return Err(match to {
                Some(to) => format!(
                    "node {to} cannot take over: it has not answered within two heartbeats, or \
                     still lacks entries after {} ms",
                    self.step_max(CATCH_UP_MAX).as_millis()
                ),
                None => "no voter has caught up in time".to_owned(),
            });
        };
        let transfer = self.group.transfer_to(to).await;
        // After a transfer request openraft accepts no more entries from this leadership, whatever
        // the result. The gate therefore stays closed for it.
        gate.is_armed = transfer.is_err();
        let deadline = runtime::now() + self.step_max(TRANSFER_MAX);
        while transfer.is_ok() && runtime::now() < deadline {
            if self.fence.leadership().map(|leadership| leadership.id) != Some(closed) {
                crate::info!(shard = %self.sender.shard, %to, "leadership was handed over");
                return Ok(());
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
        transfer?;
        crate::warn!(shard = %self.sender.shard, %to, "handover timed out: stepping down");
        self.group.step_down(closed.term, to).await?;
        Err(format!("node {to} did not take the leadership"))
    }

    /// Steps down and forces an election, which this node may win again. Use this when a leadership
    /// must end and has no successor. `vote` receives this node's vote in the next term, whether it
    /// stands or not.
    ///
    /// # Errors
    ///
    /// Fails if this node remains the leader. The gate then reopens.
    pub async fn give_up(&self, vote: NodeId) -> Result<(), String> {
        let _kept = self.group.keep_members().ok_or("a membership change is in progress")?;
        let Some(closed) = self.fence.close() else { return Ok(()) };
        // If an earlier proposal is appended meanwhile, openraft keeps the leadership.
        let _gate = ReopenGuard { fence: &self.fence, leadership: closed, is_armed: true };
        self.group.step_down(closed.term, vote).await
    }

    /// Waits until `to`, or any voter, has the whole log. The gate is closed, so the log does not
    /// grow.
    async fn caught_up(&self, own: NodeId, to: Option<NodeId>) -> Option<NodeId> {
        let deadline = runtime::now() + self.step_max(CATCH_UP_MAX);
        loop {
            let exact = self.successors(own, true);
            let chosen = match to {
                Some(to) => exact.contains(&to).then_some(to),
                None => exact.first().copied(),
            };
            if chosen.is_some() || runtime::now() >= deadline {
                return chosen;
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    /// Hands leadership to `rather` if possible, which saves a second move, or else to any voter.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::hand_over`].
    pub async fn hand_over_rather(
        &self,
        own: NodeId,
        rather: Option<NodeId>,
    ) -> Result<(), String> {
        let able = self.successors(own, false);
        if let Some(to) = rather.filter(|to| able.contains(to))
            && self.hand_over(own, Some(to)).await.is_ok()
        {
            return Ok(());
        }
        self.hand_over(own, None).await
    }

    /// Returns whether `to` is a voter that responded within two heartbeats and has the whole log.
    pub fn could_lead(&self, own: NodeId, to: NodeId) -> bool {
        self.successors(own, true).contains(&to)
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
