//! Handing leadership over without a pause in the sale.
//!
//! The gate closes before openraft is asked: from that moment the old leadership answers nothing
//! from memory, since the new one may grant. Leadership goes only to a voter that can win: one that
//! answered within two heartbeats and lacks nothing of the log; a transfer to another stops
//! heartbeats and proposals for most of a second.

use std::time::Duration;

use super::deadline::millis;
use super::fence::Fence;
use super::handle::ShardHandle;
use crate::ledger::{LeaderId, NodeId};
use crate::runtime;

/// How long a transfer may take before the gate opens again.
const TRANSFER_MAX: Duration = Duration::from_secs(1);
/// How long it may take until the next leader lacks nothing.
const CATCH_UP_MAX: Duration = Duration::from_millis(250);
/// How often it is looked whether the transfer happened.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl ShardHandle {
    /// Returns the electable voters that responded within two heartbeats, least lag first.
    /// With `exact`, only voters that have the whole log qualify.
    fn successors(&self, own: NodeId, exact: bool) -> Vec<NodeId> {
        let state = self.group.state();
        let fresh_ms = millis(self.heartbeat).saturating_mul(2);
        let matched = |voter: &NodeId| state.matched.get(voter).copied().unwrap_or_default();
        let mut voters = state.voters;
        voters.retain(|voter| {
            *voter != own
                && !self.abstaining.has(*voter)
                && state.heard_ms.get(voter).is_some_and(|age| *age <= fresh_ms)
                && (!exact || matched(voter) >= state.last_log)
        });
        voters.sort_by_key(|voter| std::cmp::Reverse((matched(voter), *voter)));
        voters
    }

    /// Hands leadership of this shard to `to`, or to whoever can win; does nothing when this node
    /// does not lead.
    ///
    /// # Errors
    ///
    /// Words, when nobody can win (the gate is open again then) or the transfer did not happen (the
    /// gate stays closed for this leadership, which openraft has ended).
    pub async fn hand_over(&self, own: NodeId, to: Option<NodeId>) -> Result<(), String> {
        if self.fence.leadership().is_none() {
            return Ok(());
        }
        if self.successors(own, false).is_empty() {
            return Err("no voter that stands has answered within two heartbeats".to_owned());
        }
        let kept = self.group.keep_members();
        let _kept = kept.ok_or_else(|| "a change of the members is under way".to_owned())?;
        let Some(closed) = self.fence.close() else { return Ok(()) };
        let mut gate = ReopenGuard { fence: &self.fence, leadership: closed, is_armed: true };
        let Some(to) = self.caught_up(own, to).await else {
            return Err(match to {
                Some(to) => format!(
                    "node {to} cannot take it: it has not answered within two heartbeats, or lacks \
                     entries still after {} ms",
                    CATCH_UP_MAX.as_millis()
                ),
                None => "no voter has caught up in time".to_owned(),
            });
        };
        let asked = self.group.transfer_to(to).await;
        // Once asked, openraft takes no entry of this leadership any more, whatever comes of the
        // transfer: the gate stays closed for it, and opens for whoever leads next.
        gate.is_armed = asked.is_err();
        let deadline = runtime::now() + TRANSFER_MAX;
        while asked.is_ok() && runtime::now() < deadline {
            if self.fence.leadership().map(|leadership| leadership.id) != Some(closed) {
                tracing::info!(shard = %self.sender.shard, %to, "leadership was handed over");
                return Ok(());
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
        asked?;
        tracing::warn!(shard = %self.sender.shard, %to, "leadership was not taken: it is given up");
        self.group.step_down(closed.term, to).await?;
        Err(format!("node {to} did not take the leadership"))
    }

    /// Ends this node's leadership for whoever is elected next, which may be this node again: for
    /// one that cannot do its work and that nobody can take. Nobody leads the shard until then.
    /// `vote` gets this node's vote in the next term, whether it stands or not.
    ///
    /// # Errors
    ///
    /// Words, when this node leads on: its gate opens again then.
    pub async fn give_up(&self, vote: NodeId) -> Result<(), String> {
        let kept = self.group.keep_members();
        let _kept = kept.ok_or_else(|| "a change of the members is under way".to_owned())?;
        let Some(closed) = self.fence.close() else { return Ok(()) };
        // What was proposed before may be appended in between: then openraft leads on.
        let _gate = ReopenGuard { fence: &self.fence, leadership: closed, is_armed: true };
        self.group.step_down(closed.term, vote).await
    }

    /// Waits, with the gate closed, until somebody (`to`, if named) lacks nothing of the log:
    /// nothing new is appended, so that is soon or not at all.
    async fn caught_up(&self, own: NodeId, to: Option<NodeId>) -> Option<NodeId> {
        let deadline = runtime::now() + CATCH_UP_MAX;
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

    /// Hands leadership to `rather` if that one can win, and to whoever else can if it cannot: so
    /// that it is not moved twice.
    ///
    /// # Errors
    ///
    /// Words, when nobody can win or it did not happen.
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

    /// Tells whether `to` could take the leadership now: it is a voter that answered within two
    /// heartbeats and lacks nothing.
    pub fn could_lead(&self, own: NodeId, to: NodeId) -> bool {
        self.successors(own, true).contains(&to)
    }
}

/// Opens a gate again that was closed for a transfer which was never asked for, also when whoever
/// wanted it went away.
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
