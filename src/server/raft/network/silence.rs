//! Lets a leader send nothing for a while, so that its followers' leases end.
//!
//! A follower votes for nobody while it hears its leader, even one that cannot sell. openraft has
//! such a silence for a leader without a quorum (`quorum_loss_probe_interval`). That one begins a
//! single lease after the last acknowledgement, so one slow sync or stall would force an election,
//! and it cancels a checkpoint in transit. It also cannot serve a leader that has a quorum.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::LeaderId;
use parking_lot::Mutex;

use super::client::APPEND_TIMEOUT_MIN;
use crate::raft::group::Group;
use crate::runtime::{self, IDLE_TICK, Instant};

/// Whether a shard's clients may send for their leadership. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Silence(Arc<Mutex<SilenceState>>);

#[derive(Debug, Default)]
struct SilenceState {
    leadership: Option<LeaderId>,
    /// When an append last failed that may have reached its follower.
    unanswered_at: Option<Instant>,
}

impl Silence {
    pub(super) fn covers(&self, leadership: LeaderId) -> bool {
        self.0.lock().leadership == Some(leadership)
    }

    /// Waits until `leadership` may send again.
    pub(super) async fn end_of(&self, leadership: LeaderId) {
        while self.covers(leadership) {
            runtime::tick(IDLE_TICK).await;
        }
    }

    pub(super) fn note_unanswered(&self) {
        self.0.lock().unanswered_at = Some(runtime::now());
    }
}

/// Ends a silence when it is dropped.
pub(crate) struct SilenceGuard(Silence);

impl Drop for SilenceGuard {
    fn drop(&mut self) {
        self.0.0.lock().leadership = None;
    }
}

impl Group {
    /// Holds back every message of `leadership` that would renew a follower's lease.
    pub(crate) fn fall_silent(&self, leadership: LeaderId) -> SilenceGuard {
        self.silence.0.lock().leadership = Some(leadership);
        SilenceGuard(self.silence.clone())
    }

    /// Returns whether a voter may still hear this leader. If none does, a silence frees nobody,
    /// and would only delay the end of the pause.
    pub(crate) fn may_be_heard(&self) -> bool {
        let options = &self.context.options;
        let recently: Duration = APPEND_TIMEOUT_MIN + 2 * options.election_max;
        let unanswered_at = self.silence.0.lock().unanswered_at;
        let state = self.state();
        let has_answered = |voter: &_| *voter != options.node && state.has_heard(*voter, recently);
        state.voters.iter().any(has_answered)
            || unanswered_at.is_some_and(|at| runtime::now() < at + recently)
    }
}
