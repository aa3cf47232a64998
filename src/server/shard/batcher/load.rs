//! Detects sustained load, under which replication is paced.
//!
//! Pacing lets followers lag by some milliseconds. A script that writes and then reads from a
//! follower would notice, so neither a short burst nor a few hundred calls in a row count as load.

use std::time::Duration;

use crate::runtime::Instant;

/// A longer time without a commit ends the load.
const GAP_MAX: Duration = Duration::from_millis(50);
/// The score from which a shard is busy. The highest score is twice this.
const BUSY_SCORE: u32 = 16;
/// The commits in a row from which a shard is busy, even if each has a single caller.
const BUSY_STREAK: u32 = 500;

/// A score that rises with each commit for several callers, and falls with each for a single one.
#[derive(Debug, Default)]
pub(super) struct SustainedLoad {
    score: u32,
    /// The number of commits since the last gap.
    streak: u32,
    ends_at: Option<Instant>,
}

impl SustainedLoad {
    /// Records a commit at which `callers` commands were answered, in flight or queued.
    pub(super) fn answered(&mut self, callers: usize, now: Instant) {
        let (score, streak) = if self.lasts(now) { (self.score, self.streak) } else { (0, 0) };
        self.streak = streak.saturating_add(1);
        self.score =
            if callers > 1 { (score + 1).min(2 * BUSY_SCORE) } else { score.saturating_sub(2) };
        self.ends_at = Some(now + GAP_MAX);
    }

    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.lasts(now) && (self.score >= BUSY_SCORE || self.streak >= BUSY_STREAK)
    }

    fn lasts(&self, now: Instant) -> bool {
        self.ends_at.is_some_and(|end| now < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    #[test]
    fn only_lasting_load_is_busy() {
        run(async {
            let (mut load, now) = (SustainedLoad::default(), runtime::now());
            (1..BUSY_STREAK).for_each(|_| load.answered(1, now));
            assert!(!load.is_busy(now), "a script");
            load.answered(1, now);
            assert!(load.is_busy(now), "a steady caller");
            let now = now + GAP_MAX;
            (1..BUSY_SCORE).for_each(|_| load.answered(1_000, now));
            assert!(!load.is_busy(now), "a burst");
            load.answered(2, now);
            assert!(load.is_busy(now));
            assert!(!load.is_busy(now + GAP_MAX));
        });
    }
}
