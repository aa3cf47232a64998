//! The members' clocks as a leader sees them, and the time that it may take from them.
//!
//! A majority's clocks can be the wrong ones. So the cluster follows a step only if no member that
//! answers contradicts it, and otherwise keeps its old time.

use std::sync::Arc;

use holdfast_ledger::UnixMs;

use crate::raft::AppliedState;

/// Reads the clocks. Returns `None` while this node's disagrees with a majority of the members.
pub type AgreedClock = Arc<dyn Fn() -> Option<AgreedTime> + Send + Sync>;

/// The distances from the majority's clock to a shard's two times, in ms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TimeError {
    pub(crate) ledger_ms: i64,
    pub(crate) calendar_ms: i64,
    /// Whether a member that answers contradicts the majority.
    pub(crate) is_disputed: bool,
}

/// Compares a shard's times with the clocks.
#[derive(Clone)]
pub(crate) struct TimeCheck(pub(super) AgreedClock);

impl std::fmt::Debug for TimeCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TimeCheck").finish_non_exhaustive()
    }
}

impl TimeCheck {
    /// Returns `None` without a time base, or without a majority of clocks.
    pub(crate) fn error(&self, state: &AppliedState) -> Option<TimeError> {
        let clocks = self.0()?;
        Some(TimeError {
            ledger_ms: state.time()?.0.checked_signed_diff(clocks.now.0)?,
            calendar_ms: state.calendar()?.0.checked_signed_diff(clocks.now.0)?,
            is_disputed: !clocks.contradicting.is_empty(),
        })
    }

    /// Returns whether an entry would move the calendar.
    pub(crate) fn is_calendar_due(&self, state: &AppliedState) -> bool {
        let Some(clocks) = self.0().filter(|clocks| clocks.contradicting.is_empty()) else {
            return false;
        };
        // Without a time base, only a calendar that is ahead of the clocks is known to be wrong.
        let last = state.ledger.calendar_at(state.ledger.now());
        !clocks.agrees_with(state.calendar().unwrap_or(clocks.now.max(last)))
    }
}

/// A longer stop of the whole cluster is worth a wait for an absent member's clock, in ms.
const USUAL_STOP_MS: u64 = 60_000;

/// The wall clock on which a majority of the members agrees.
#[derive(Debug, Clone)]
pub struct AgreedTime {
    pub(crate) now: UnixMs,
    /// The largest distance at which two times agree, in ms.
    pub(crate) tolerance_ms: u64,
    /// The clocks of the members that answer with another time.
    pub(crate) contradicting: Vec<UnixMs>,
    pub(crate) lacks_a_member: bool,
}

impl AgreedTime {
    /// Returns a time that all members agree on, and that never moves a calendar.
    #[cfg(test)]
    pub(crate) fn fixed(now: UnixMs) -> AgreedTime {
        AgreedTime { now, tolerance_ms: u64::MAX, contradicting: Vec::new(), lacks_a_member: false }
    }

    fn agrees_with(&self, time: UnixMs) -> bool {
        self.now.0.abs_diff(time.0) <= self.tolerance_ms
    }

    /// Returns the clock that a running cluster with this calendar time follows, if any.
    pub(super) fn followed_from(&self, calendar: UnixMs) -> Option<UnixMs> {
        (self.contradicting.is_empty() || self.agrees_with(calendar)).then_some(self.now)
    }

    /// Returns whether a cluster that stopped at this calendar time should hear every member first.
    pub(super) fn needs_more_members(&self, stopped_at: UnixMs) -> bool {
        self.lacks_a_member && self.now.0.abs_diff(stopped_at.0) > USUAL_STOP_MS
    }

    /// Returns the time at which a cluster goes on that stopped at this calendar time. That is the
    /// earliest clock, unless it is before the stop.
    pub(super) fn after_stop(&self, stopped_at: UnixMs) -> UnixMs {
        if self.contradicting.is_empty() {
            return self.now;
        }
        let is_possible =
            |clock: &UnixMs| clock.0.saturating_add(self.tolerance_ms) >= stopped_at.0;
        let earliest = self.contradicting.iter().copied().filter(is_possible).min();
        earliest.map_or(self.now, |earliest| earliest.min(self.now)).max(stopped_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_lasts_as_long_as_the_earliest_possible_clock_says() {
        for (majority, contradicting, expected) in [
            (900, vec![], 900),
            (50, vec![], 50),
            (900, vec![120], 120),
            (120, vec![900], 120),
            (120, vec![0], 120),
            (900, vec![0, 300], 300),
            (50, vec![900], 100),
        ] {
            let contradicting = Vec::from_iter(contradicting.into_iter().map(UnixMs));
            let clocks = AgreedTime {
                tolerance_ms: 2,
                contradicting,
                ..AgreedTime::fixed(UnixMs(majority))
            };
            assert_eq!(clocks.after_stop(UnixMs(100)), UnixMs(expected), "{clocks:?}");
        }
    }
}
