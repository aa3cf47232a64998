//! The mark, below which buyers are admitted, and the rule by which it follows free stock.

use serde::{Deserialize, Serialize};

use super::{DrawStock, NUMBER_RANGE};
use crate::UnixMs;

/// The least time between two raises, in ms.
pub const RAISE_EVERY_MS: u64 = 5_000;
/// The time that an admitted buyer is given to place a hold, in ms.
const RESPONSE_MS: u64 = 10_000;
/// The first mark admits one buyer for each unit from a crowd of this size.
const LARGEST_CROWD: u64 = 10_000_000;

/// A mark and its last raise.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawMark {
    /// Buyers with a lower number are admitted.
    pub level: u64,
    /// The level before the last raise.
    earlier: u64,
    /// Ledger time of the last raise.
    raised_at: UnixMs,
    /// The units that were held or sold at the last raise.
    taken: u64,
}

impl DrawMark {
    pub(super) fn first(total: u64, now: UnixMs) -> DrawMark {
        let level = scaled(NUMBER_RANGE, total.max(1), LARGEST_CROWD);
        DrawMark::default().raised(level, 0, now)
    }

    pub(crate) fn raised(self, level: u64, taken: u64, now: UnixMs) -> DrawMark {
        DrawMark { level, earlier: self.level, raised_at: now, taken }
    }

    /// Counts a raise before the sale's start as made at the start.
    pub(super) fn not_before(self, opens_at: UnixMs) -> DrawMark {
        DrawMark { raised_at: self.raised_at.max(opens_at), ..self }
    }

    /// Returns the highest level that one raise can reach.
    pub fn ceiling(self) -> u64 {
        self.level.saturating_mul(2).min(NUMBER_RANGE)
    }

    /// Returns the level to which the mark should rise now, if any.
    pub fn next(self, stock: DrawStock, now: UnixMs) -> Option<u64> {
        let age = now.0.saturating_sub(self.raised_at.0);
        if age < RAISE_EVERY_MS || stock.free() == 0 || self.level == NUMBER_RANGE {
            return None;
        }
        // The buyers below `answered` have taken these units. Extrapolate to the free ones.
        let is_recent = age < RESPONSE_MS;
        let answered = if is_recent && self.earlier > 0 { self.earlier } else { self.level };
        let mut step = scaled(answered, stock.free(), stock.taken());
        if is_recent && stock.taken() == self.taken {
            // The last raise found no buyer. Without this, the last few units would stay locked
            // for hours after the crowd has left.
            step = step.max(self.level.saturating_sub(self.earlier).saturating_mul(2));
        }
        Some(self.level.saturating_add(step.max(1)).min(self.ceiling()))
    }

    /// Returns the least time until the mark can pass `number`, in ms.
    pub fn least_wait_ms(self, number: u64, now: UnixMs) -> u64 {
        let Some(further) = number.checked_div(self.level).and_then(u64::checked_ilog2) else {
            return 0;
        };
        let next = self.raised_at.0.saturating_add(RAISE_EVERY_MS).saturating_sub(now.0);
        next.saturating_add(RAISE_EVERY_MS.saturating_mul(further.into()))
    }
}

/// Returns `level` × `times` ÷ `over`, and the whole range if that is larger or undefined.
fn scaled(level: u64, times: u64, over: u64) -> u64 {
    let exact = u128::from(level).saturating_mul(times.into()).checked_div(over.into());
    exact.and_then(|exact| u64::try_from(exact).ok()).unwrap_or(u64::MAX).min(NUMBER_RANGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Raises a mark until it rests. `sold` maps the level of `lag` raises ago to the units sold.
    fn run(total: u64, lag: usize, sold: impl Fn(u64) -> u64) -> Vec<DrawMark> {
        let mut marks = vec![DrawMark::first(total, UnixMs(0))];
        loop {
            let (last, now) = (marks[marks.len() - 1], UnixMs(marks.len() as u64 * RAISE_EVERY_MS));
            let sold = marks.iter().rev().nth(lag).map_or(0, |mark| sold(mark.level).min(total));
            let stock = DrawStock { total, held: 0, sold };
            assert_eq!(last.next(stock, UnixMs(now.0 - 1)), None);
            let Some(level) = last.next(stock, now) else { return marks };
            assert!(last.level < level && level <= 2 * last.level);
            marks.push(last.raised(level, sold, now));
        }
    }

    #[test]
    fn crowd_of_any_size_sells_out_soon_and_few_are_admitted_in_vain() {
        for buyers in [20_000, 100_000, 1_000_000, 10_000_000] {
            for (total, lag) in [(100, 0), (100, 1), (5_000, 0), (5_000, 1)] {
                let admitted = |level| scaled(level, buyers, NUMBER_RANGE);
                let marks = run(total, lag, admitted);
                let last = admitted(marks[marks.len() - 1].level);
                let case = format!("{buyers} buyers, {total} units: {last} in {}", marks.len());
                assert!((total..=4 * total).contains(&last) && marks.len() <= 15, "{case}");
            }
        }
    }

    #[test]
    fn last_unit_opens_to_all_buyers_after_the_crowd_has_left() {
        let marks = run(10_000, 0, |_| 9_999);
        assert!(marks.len() < 30 && marks[marks.len() - 1].level == NUMBER_RANGE);
    }

    #[test]
    fn least_wait_is_exact_for_a_mark_that_always_doubles() {
        for pair in run(1, 0, |_| 0).windows(2) {
            for number in [pair[0].level, pair[1].level - 1] {
                let wait = DrawMark::first(1, UnixMs(0)).least_wait_ms(number, UnixMs(700));
                assert_eq!(700 + wait, pair[1].raised_at.0);
            }
        }
    }
}
