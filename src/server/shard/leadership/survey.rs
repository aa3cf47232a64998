//! A node's measurements of its links and its process, for operators.

use std::time::Duration;

use holdfast_ledger::NodeId;

/// A process is starved if it keeps standing still for this long. A busy machine stays below it.
pub(super) const STANDSTILL_MAX: Duration = Duration::from_millis(200);

/// The figures that have held in each of the last polls, so that one late answer shows nowhere.
#[derive(Debug, Clone, Default)]
pub(crate) struct FitnessSurvey {
    /// The time for which the process has stood still at once.
    pub(crate) stands_still: Duration,
    pub(crate) links: Vec<SurveyedLink>,
}

impl FitnessSurvey {
    /// Returns whether the process stands still so often that its other measurements mislead.
    pub(crate) fn is_starved(&self) -> bool {
        self.stands_still >= STANDSTILL_MAX
    }

    /// Returns whether every measured call of a member fails, although its reports arrive.
    pub(crate) fn cannot_call(&self, node: NodeId) -> bool {
        let fails = |link: &SurveyedLink| link.loses_calls && link.round_trip.is_none();
        self.links.iter().any(|link| link.peer == node && fails(link))
    }
}

/// The link to one member.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SurveyedLink {
    pub(crate) peer: NodeId,
    /// The shortest recent round trip. `None` if every call failed.
    pub(crate) round_trip: Option<Duration>,
    /// The shortest round trip, if every call failed only because its answer came too late.
    pub(crate) late_round_trip: Option<Duration>,
    /// Whether calls fail in one direction, although the member's reports arrive.
    pub(crate) loses_calls: bool,
    /// The round trip of the member's own best link, if it reports a good one.
    pub(crate) best_of_peer: Option<Duration>,
}
