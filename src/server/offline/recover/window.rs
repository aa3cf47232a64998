//! Finds the time from which the file of paid sales must list the shop's payments.

use holdfast_ledger::{Found, Ledger, Query, UnixMs};

use super::RecoveredShard;

/// The payments whose verdicts may be lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SalesWindow {
    /// The time of the first such payment.
    pub since: UnixMs,
    /// Sales before this time may be forgotten, and look lost. `None` unless it is after `since`.
    pub forgotten_before: Option<UnixMs>,
}

impl SalesWindow {
    /// A shop takes the payment first, so a confirm may be missing from one lifetime of a hold
    /// before the data's end.
    ///
    /// A backup knows the time until which it is complete. Directories show only each shard's last
    /// entry, which is old on an idle shard, so a shard without items does not count.
    pub(super) fn of(
        ledgers: &[Ledger],
        shards: &[RecoveredShard],
        complete_until: Option<UnixMs>,
    ) -> SalesWindow {
        let used = shards.iter().zip(ledgers).filter(|(_, ledger)| !ledger.roll().is_empty());
        let earliest = used.map(|(shard, _)| shard.ledger_now_ms).filter(|ms| *ms > 0).min();
        let latest = shards.iter().map(|shard| shard.ledger_now_ms).max().unwrap_or(0);
        let end = complete_until.map(|time| time.0).or(earliest).unwrap_or(latest);
        let longest_ms = ledgers.iter().filter_map(longest_lifetime_ms).max().unwrap_or(0);
        let since = UnixMs(end.saturating_sub(longest_ms));
        let forgotten = ledgers.iter().map(|ledger| ledger.forgotten_until(UnixMs(latest)));
        let forgotten_before = forgotten.max().filter(|it| *it > since);
        SalesWindow { since, forgotten_before }
    }
}

fn longest_lifetime_ms(ledger: &Ledger) -> Option<u64> {
    let items = ledger.stock_items().filter_map(|item| {
        let Found::Item(view) = ledger.run_query(&Query::Item(item.name)) else { return None };
        Some(view.definition.rules.lifetime_ms_max)
    });
    items.max()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use holdfast_ledger::{Batch, Command, Define, HoldRules, LogIndex, ShardId};

    use super::*;
    use crate::offline::recover::tests::{item, settings};
    use crate::storage::LogPosition;

    const DAY_MS: u64 = 86_400_000;

    /// Shard 0 has an item and ends on day 200. Shard 1 has been idle since day 1.
    fn window(has_idle_item: bool, complete_until: Option<UnixMs>) -> (u64, Option<u64>) {
        let shards = [(0, 200, true), (1, 1, has_idle_item)].map(|(number, day, has_item)| {
            let mut ledger = Ledger::new(ShardId(number), settings(2));
            let define = Define { name: item(number), total: Some(4), ..Define::default() };
            let commands = Vec::from_iter(has_item.then_some(Command::Define(define)));
            ledger.apply_entry(LogIndex(1), &Batch { stamp: UnixMs(day * DAY_MS), commands });
            let last = LogPosition { leader: Default::default(), index: LogIndex(1) };
            (RecoveredShard::of(&ledger, ShardId(number), Path::new("n1"), last), ledger)
        });
        let (shards, ledgers): (Vec<_>, Vec<_>) = shards.into_iter().unzip();
        let found = SalesWindow::of(&ledgers, &shards, complete_until);
        let end = found.since.0 + HoldRules::default().lifetime_ms_max;
        (end / DAY_MS, found.forgotten_before.map(|time| time.0 / DAY_MS))
    }

    /// The advice reached back to the idle shard's last entry, and forgotten sales sold again.
    #[test]
    fn idle_shard_dates_no_restore_and_a_recovery_only_with_items_and_a_warning() {
        assert_eq!(window(true, Some(UnixMs(201 * DAY_MS))), (201, None));
        assert_eq!(window(false, None), (200, None));
        assert_eq!(window(true, None), (1, Some(110)));
    }
}
