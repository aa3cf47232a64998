//! Timers for the start and end of sales.
//!
//! Ledger time advances only with entries. The leader proposes one when a timer is due, so a sale
//! on an idle shard opens on time.

use super::StoredItem;
use crate::context::reschedule;
use crate::{ItemRef, Ledger, UnixMs};

impl StoredItem {
    /// Returns the next moment after `now` at which its sale opens or closes.
    fn next_window_event(&self, now: UnixMs) -> Option<u64> {
        if self.record.retired {
            return None;
        }
        let terms = &self.record.definition.terms;
        let moments = [terms.opens_at, terms.closes_at].into_iter().flatten();
        moments.filter(|at| *at > now).map(|at| at.0).min()
    }
}

impl Ledger {
    /// Returns the next moment at which a sale opens or closes, or `None` when none does.
    pub fn next_turn(&self) -> Option<UnixMs> {
        self.context.window_events.first().map(|(at, _)| UnixMs(*at))
    }

    /// Sets an item's timer to the next start or end of its sale.
    pub(crate) fn schedule_window_event(&mut self, key: ItemRef) {
        let Ledger { items, context, .. } = self;
        let Some(item) = items.get_mut(&key) else { return };
        let next = item.next_window_event(context.now);
        reschedule(&mut context.window_events, key, item.window_event_at, next);
        item.window_event_at = next;
    }

    /// Reschedules all timers that are due.
    pub(crate) fn pass_window_events(&mut self) {
        while let Some((at, key)) = self.context.window_events.first().copied()
            && at <= self.context.now.0
        {
            self.schedule_window_event(key);
        }
    }
}
