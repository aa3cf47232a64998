//! Finds the adjustments that the history has forgotten, by the gaps in their numbers.
//!
//! A manual transfer or a stored refusal takes a number too, and is on no list. A gap therefore
//! counts only where the history can have forgotten something.

use super::HistoryView;
use crate::holds::item::adjustments::HISTORY_MAX;
use crate::{AdjustmentView, ItemName, UnixMs};

impl HistoryView<'_> {
    /// Returns the time up to which `page` may lack forgotten adjustments, if it may lack any.
    ///
    /// `page` has the newest `limit` adjustments below `before`. The gap after a full page is not
    /// examined, so consecutive pages must overlap.
    pub fn adjustments_forgotten_until(
        self,
        name: &ItemName,
        (before, limit): (u64, usize),
        page: &[AdjustmentView],
    ) -> Option<UnixMs> {
        let ledger = self.ledger;
        let now = self.ledger.now();
        let (_, item) = ledger.named(name.borrowed())?;
        let next = item.record.home.as_ref()?.next_adjustment;
        let in_memory = item.adjustments.first_key().copied().unwrap_or(next);
        let aged = ledger.forgotten_until(now);
        let keyless = UnixMs(now.0.saturating_sub(ledger.context.settings.receipt_retention_ms));
        let lacks_volumes = in_memory > 0 && self.figures().volumes < u64::from(self.end());

        let newer = [(next, now)].into_iter().chain(page.iter().map(|it| (it.number, it.at)));
        let older = page.iter().map(|it| (it.number.saturating_add(1), it.at));
        let older = older.chain((page.len() < limit).then_some((0, UnixMs(0))));
        older.zip(newer).skip(usize::from(before < next)).find_map(|((start, from), (end, to))| {
            let end = end.min(in_memory);
            // The newest adjustments leave memory only by their age.
            let is_among_newest = end.saturating_add(HISTORY_MAX) > next;
            // A short history forgets an adjustment without filing it.
            let may_be_unfiled = start == 0 && is_among_newest && ledger.is_history_set();
            (start < end && from <= aged && (lacks_volumes || may_be_unfiled))
                .then(|| to.min(if is_among_newest { aged } else { keyless }))
        })
    }
}
