//! The time that this node has lately needed to apply a command.

use std::time::Duration;

/// The weight that the earlier entries keep with each new one.
const KEPT: f64 = 0.875;

/// Two decaying sums, in which a large entry counts more than a small one.
#[derive(Debug, Default)]
pub(super) struct ApplyCost {
    seconds: f64,
    commands: f64,
}

impl ApplyCost {
    pub(super) fn note(&mut self, commands: usize, took: Duration) {
        self.seconds = self.seconds * KEPT + took.as_secs_f64();
        self.commands = self.commands * KEPT + commands as f64;
    }

    /// Returns the number of commands that would take this long.
    pub(super) fn commands_within(&self, time: Duration) -> usize {
        if self.seconds == 0.0 {
            return usize::MAX;
        }
        (self.commands * time.as_secs_f64() / self.seconds) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: Duration = Duration::from_millis(40);

    #[test]
    fn cost_follows_the_large_entries_and_forgets_a_stall() {
        let mut cost = ApplyCost::default();
        assert_eq!(cost.commands_within(BUDGET), usize::MAX);
        cost.note(1_000, Duration::from_millis(100));
        cost.note(1, Duration::from_micros(1));
        assert_eq!(cost.commands_within(BUDGET), 400);
        cost.note(1, Duration::from_secs(2));
        assert_eq!(cost.commands_within(BUDGET), 14);
        (0..80).for_each(|_| cost.note(100, Duration::from_millis(1)));
        assert!((3_900..=4_000).contains(&cost.commands_within(BUDGET)));
    }
}
