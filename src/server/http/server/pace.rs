//! Decides how many connections a thread accepts in one turn, and how long its backlog is.
//!
//! A thread empties the backlog if it can, because a probe waits there too. But each attempt that
//! it answers costs a third of a sale. In a *flood* the attempts would leave too little time for
//! sales to end the overload, so the thread takes fewer, and the kernel ignores the rest.
//!
//! In a flood the backlog is also short. A caller whom the kernel ignores knows that it has sent
//! nothing, whereas one in a long backlog would time out without an answer.

use std::time::Duration;

use super::listen::BACKLOG;
use crate::http::door::Turns;

/// The connections that one turn accepts. An idle thread has very short turns.
const ACCEPTS_PER_TURN: u32 = 64;
/// The same in a flood: three for each placement that starts, which leaves half for sales.
const ACCEPTS_IN_FLOOD: u32 = 24;
/// The mean accepts of a turn at which a flood begins, and below which it ends.
const FLOOD_BEGINS: u64 = 40;
const FLOOD_ENDS: u64 = 8;
/// The open connections without which no flood begins. Fewer callers limit their own attempts, and
/// a turn may have many of them only because large orders make it long.
const FLOOD_CONNECTIONS_MIN: usize = 800;
/// The turns over which that mean is taken.
const TURNS_AVERAGED: u64 = 12;
/// The longest wait in the backlog of a flooded thread.
pub(super) const BACKLOG_WAIT: Duration = Duration::from_millis(300);
/// The least length of the backlog.
const BACKLOG_MIN: u32 = 32;

/// The pace of one thread.
#[derive(Debug, Default)]
pub(super) struct AcceptPace {
    /// The turn at which the present mean began, and the accepts since.
    first_turn: u64,
    accepts: u64,
    is_flooded: bool,
    usual_turn: Duration,
}

impl AcceptPace {
    /// Notes an accepted connection, beside `open` others.
    pub(super) fn note_accept(&mut self, turns: Turns, open: usize) {
        self.usual_turn = turns.usual_length;
        self.accepts += 1;
        let counted = turns.count - self.first_turn;
        if counted >= TURNS_AVERAGED {
            let least = if self.is_flooded { FLOOD_ENDS } else { FLOOD_BEGINS };
            let is_crowd = self.is_flooded || open >= FLOOD_CONNECTIONS_MIN;
            self.is_flooded = is_crowd && self.accepts >= least * counted;
            self.first_turn = turns.count;
            self.accepts = 0;
        }
        self.is_flooded &= turns.is_overloaded;
    }

    pub(super) fn accepts_per_turn(&self) -> u32 {
        if self.is_flooded { ACCEPTS_IN_FLOOD } else { ACCEPTS_PER_TURN }
    }

    /// Returns the length of the backlog. It is a power of two, so that it seldom changes.
    pub(super) fn backlog(&self) -> u32 {
        if !self.is_flooded {
            return BACKLOG;
        }
        let turns = BACKLOG_WAIT.as_micros() / self.usual_turn.as_micros().max(1);
        let turns = u32::try_from(turns).unwrap_or(u32::MAX);
        1 << turns.saturating_mul(ACCEPTS_IN_FLOOD).clamp(BACKLOG_MIN, BACKLOG).ilog2()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs 30 turns of 50 ms for each phase, given whether the thread is overloaded and the
    /// accepts of a turn. Returns the accepts that a turn may make, and the backlog, after each.
    fn after<const N: usize>(open: usize, phases: [(bool, u32); N]) -> [(u32, u32); N] {
        let mut pace = AcceptPace::default();
        let mut count = 0;
        phases.map(|(is_overloaded, accepts)| {
            for _ in 0..30 {
                count += 1;
                let turns = Turns { count, usual_length: Duration::from_millis(50), is_overloaded };
                (0..accepts).for_each(|_| pace.note_accept(turns, open));
            }
            (pace.accepts_per_turn(), pace.backlog())
        })
    }

    #[test]
    fn thread_that_is_not_overloaded_accepts_at_full_pace() {
        assert_eq!(
            after(5_000, [(false, 64), (true, 64), (false, 24)]),
            [(64, BACKLOG), (24, 128), (64, BACKLOG)]
        );
    }

    #[test]
    fn flood_begins_when_attempts_crowd_out_sales_and_lasts_while_they_press() {
        let phases = [(true, 35), (true, 50), (true, 12), (true, 4)];
        assert_eq!(after(5_000, phases), [(64, BACKLOG), (24, 128), (24, 128), (64, BACKLOG)]);
    }

    #[test]
    fn few_callers_are_no_flood() {
        assert_eq!(after(300, [(true, 64)]), [(64, BACKLOG)]);
    }
}
