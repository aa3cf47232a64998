//! Timers for the start and end of sales.
//!
//! Ledger time advances only with entries. The leader proposes one when a timer is due, so a sale
//! on an idle shard opens on time.

use super::StoredItem;
use crate::context::{LedgerContext, reschedule};
use crate::{ItemRef, Ledger, UnixMs};

impl StoredItem {
    /// Returns the ledger time at which its sale opens. A draw waits for both times.
    #[inline]
    pub(crate) fn opening(&self, context: &LedgerContext) -> Option<UnixMs> {
        let opens_at = self.record.definition.terms.opens_at?;
        if self.draw_rules().is_some() {
            return Some(context.settling_of(opens_at));
        }
        Some(context.ledger_time_of(opens_at))
    }

    /// Returns the ledger time at which its sale closes.
    #[inline]
    pub(crate) fn closing(&self, context: &LedgerContext) -> Option<UnixMs> {
        Some(context.ledger_time_of(self.record.definition.terms.closes_at?))
    }

    #[inline]
    pub(crate) fn is_past_closing(&self, context: &LedgerContext) -> bool {
        self.closing(context).is_some_and(|closing| closing <= context.now)
    }

    /// Returns the ledger time from which the key of its draw is public.
    pub(crate) fn end_of_draw(&self, context: &LedgerContext) -> Option<UnixMs> {
        self.draw_rules()?;
        Some(context.settling_of(self.record.definition.terms.closes_at?))
    }

    /// Returns the next ledger time at which its sale opens or closes, or its draw ends.
    fn next_window_event(&self, context: &LedgerContext) -> Option<u64> {
        if self.record.retired {
            return None;
        }
        let moments = [self.opening(context), self.closing(context), self.end_of_draw(context)];
        moments.into_iter().flatten().filter(|at| *at > context.now).map(|at| at.0).min()
    }
}

impl Ledger {
    /// Returns the next ledger time at which a sale opens or closes, or `None` when none does.
    pub fn next_turn(&self) -> Option<UnixMs> {
        self.context.window_events.first().map(|(at, _)| UnixMs(*at))
    }

    /// Sets an item's timer to the next start or end of its sale.
    pub(crate) fn schedule_window_event(&mut self, key: ItemRef) {
        let Ledger { items, context, .. } = self;
        let Some(item) = items.get_mut(&key) else { return };
        let next = item.next_window_event(context);
        reschedule(&mut context.window_events, key, item.window_event_at, next);
        item.window_event_at = next;
    }

    /// Sets the timers of all items.
    pub(crate) fn schedule_window_events(&mut self) {
        let has_window = |item: &StoredItem| {
            let terms = &item.record.definition.terms;
            terms.opens_at.or(terms.closes_at).is_some()
        };
        let items = self.items.iter().filter(|(_, item)| has_window(item));
        for key in Vec::from_iter(items.map(|(key, _)| key)) {
            self.schedule_window_event(key);
        }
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
