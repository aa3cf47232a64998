//! Ledger time as placements report it: checks it against real time, and bounds when holds expire.

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, Commit, HoldRow};

/// How far ledger time may stray from its median offset. It follows a majority of clocks, which
/// agree within 2 s, whereas a faulted clock is wrong by up to an hour.
const DRIFT_MS_MAX: u64 = 10_000;

/// The times of one placement.
#[derive(Debug, Clone, Copy)]
struct Stamp {
    /// Ledger time of its entry.
    ms: u64,
    /// When the placement was sent, by the suite's clock. Its entry was written later.
    invoked_at: u64,
}

/// The placement times of a history, by shard.
#[derive(Debug)]
pub(super) struct LedgerTimes {
    by_index: BTreeMap<u64, BTreeMap<u64, Stamp>>,
    /// Sorted by ledger time, with the send times raised to their running maximum.
    by_time: BTreeMap<u64, Vec<Stamp>>,
}

impl LedgerTimes {
    pub(super) fn of(indexed: &HistoryIndex<'_>) -> LedgerTimes {
        let mut times: BTreeMap<u64, BTreeMap<u64, Stamp>> = BTreeMap::new();
        for op in indexed.ops.iter().filter(|op| op.f() == Action::Place && op.is_fresh_change()) {
            // The position in the response to a cart is later than its placement.
            let item = op.input().item.as_deref().and_then(|name| indexed.item(name));
            let is_cart =
                op.input().lines.is_some() || item.is_some_and(|item| !item.includes.is_empty());
            if let (Some(row), Some(commit), false) = (op.row(), op.commit(), is_cart) {
                let stamp = Stamp { ms: row.placed_at, invoked_at: op.invoke.time };
                let of_entry = times.entry(commit.shard).or_default().entry(commit.index);
                let last = of_entry.or_insert(stamp);
                // Of two placements in one entry, the later one gives the tighter bound.
                *last = Stamp { invoked_at: last.invoked_at.max(stamp.invoked_at), ..stamp };
            }
        }
        let in_order = |stamps: &BTreeMap<u64, Stamp>| {
            let mut stamps: Vec<Stamp> = stamps.values().copied().collect();
            stamps.sort_unstable_by_key(|stamp| stamp.ms);
            let mut latest = 0;
            for stamp in &mut stamps {
                latest = stamp.invoked_at.max(latest);
                stamp.invoked_at = latest;
            }
            stamps
        };
        let by_time = times.iter().map(|(shard, stamps)| (*shard, in_order(stamps))).collect();
        LedgerTimes { by_index: times, by_time }
    }

    /// Returns the greatest ledger time known at or below a log position.
    pub(super) fn known_at(&self, commit: Commit) -> u64 {
        let below = self.by_index.get(&commit.shard).map(|times| times.range(..=commit.index));
        below.into_iter().flatten().map(|(_, stamp)| stamp.ms).max().unwrap_or(0)
    }

    /// Returns the earliest time, by the suite's clock, at which a hold first requested at
    /// `invoked_at` may have expired.
    ///
    /// Ledger time may jump when a restarted node leads. Two bounds still hold: entries stamped
    /// before the deadline precede the expiry, and ledger time strays only so far.
    pub(super) fn earliest_expiry(
        &self,
        shard: Option<u64>,
        invoked_at: u64,
        row: &HoldRow,
    ) -> u64 {
        let stamps =
            shard.and_then(|shard| self.by_time.get(&shard)).map_or(&[][..], Vec::as_slice);
        let before = stamps.partition_point(|stamp| stamp.ms < row.expires_at);
        let evidence = before.checked_sub(1).map_or(0, |last| stamps[last].invoked_at);
        let lifetime_ms = row.expires_at.saturating_sub(row.placed_at);
        let surely_ms = lifetime_ms.saturating_sub(DRIFT_MS_MAX);
        evidence.max(invoked_at.saturating_add(surely_ms.saturating_mul(1_000_000)))
    }

    pub(super) fn check(&self, report: &mut Report) {
        let outcome = report.of(Property::LedgerTime);
        let offset = |stamp: &Stamp| stamp.ms.saturating_sub(stamp.invoked_at / 1_000_000);
        let mut offsets: Vec<u64> =
            self.by_index.values().flatten().map(|(_, s)| offset(s)).collect();
        offsets.sort_unstable();
        let usual = offsets.get(offsets.len() / 2).copied().unwrap_or(0);
        for (shard, times) in &self.by_index {
            let mut last = (0, 0);
            for (index, stamp) in times {
                outcome.expect(stamp.ms >= last.1, || {
                    let Stamp { ms, .. } = stamp;
                    format!("shard {shard}: {} at {}, then {ms} at {index}", last.1, last.0)
                });
                last = (*index, stamp.ms);
                let drift = offset(stamp).abs_diff(usual);
                outcome.expect(drift <= DRIFT_MS_MAX, || {
                    format!("shard {shard}: {} at {index} is {drift} ms from the time", stamp.ms)
                });
            }
        }
    }
}
