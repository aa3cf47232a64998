//! Counts the recorded calls that were shed during crowds, which shows whether a run met shedding.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::Serialize;

use crate::history::{Action, Event, History};
use crate::nemesis::Fault;

/// The figures of all crowds of a history.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct CrowdFigures {
    /// The proven crowds.
    pub(crate) count: u64,
    /// The recorded calls that ended at any node during a crowd.
    pub(crate) calls: u64,
    /// The calls among them that got `503 overloaded`, by kind of operation.
    pub(crate) shed: BTreeMap<String, u64>,
}

impl CrowdFigures {
    pub(crate) fn of(history: &History) -> CrowdFigures {
        let periods = periods(history);
        let is_crowded = |done: &Event| periods.iter().any(|period| period.contains(&done.time));
        let mut figures = CrowdFigures { count: periods.len() as u64, ..CrowdFigures::default() };
        for op in history.ops().iter().filter(|op| op.done.is_some_and(is_crowded)) {
            figures.calls += 1;
            if op.is_shed() {
                *figures.shed.entry(op.f().name()).or_default() += 1;
            }
        }
        figures
    }
}

impl fmt::Display for CrowdFigures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CrowdFigures { count, calls, shed } = self;
        let sum: u64 = shed.values().sum();
        write!(out, "{count}, during which {sum} of {calls} recorded calls were shed")?;
        if sum == 0 {
            return Ok(());
        }
        let kinds = Vec::from_iter(shed.iter().map(|(name, count)| format!("{name} {count}")));
        write!(out, " ({})", kinds.join(", "))
    }
}

/// Returns the time from each crowd's proof to its end.
fn periods(history: &History) -> Vec<Range<u64>> {
    let is_crowd = |start: &&Event| {
        start.value.fault.as_deref() == Some(Fault::Crowd.name())
            && start.value.effective == Some(true)
    };
    let period = |start: &Event| {
        let mut stops = history.seen(Action::FaultStop);
        let stop = stops.find(|stop| stop.value.fault_id == start.value.fault_id);
        start.time..stop.map_or(u64::MAX, |stop| stop.time)
    };
    history.seen(Action::FaultStart).filter(is_crowd).map(period).collect()
}
