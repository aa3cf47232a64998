//! The ledger's two times.
//!
//! *Ledger time* measures durations. It never goes back, and leaps only over a stop of the whole
//! cluster. *Calendar time* opens and closes sales, and follows the clocks in both directions. The
//! two are equal until the clocks step. An entry then names the distance between them.
//!
//! A step may be a mistake, so nothing final depends on one time alone. Draws, filing and
//! forgetting wait for *settled time*, which is the earlier of the two.
//!
//! Every timer is in ledger time.

use crate::context::LedgerContext;
use crate::{Ledger, UnixMs};

impl LedgerContext {
    /// Returns settled time. It can go back.
    pub(crate) fn settled(&self) -> UnixMs {
        UnixMs(self.now.0.saturating_add_signed(self.calendar_offset_ms.min(0)))
    }

    /// Returns the ledger time at which the calendar reaches `moment`.
    #[inline]
    pub(crate) fn ledger_time_of(&self, moment: UnixMs) -> UnixMs {
        UnixMs(moment.0.saturating_sub_signed(self.calendar_offset_ms))
    }

    /// Returns the ledger time from which both times have reached `moment`.
    pub(crate) fn settling_of(&self, moment: UnixMs) -> UnixMs {
        self.ledger_time_of(moment).max(moment)
    }
}

impl Ledger {
    /// Returns calendar time minus ledger time, in ms.
    pub fn calendar_offset_ms(&self) -> i64 {
        self.context.calendar_offset_ms
    }

    /// Returns calendar time at a ledger time.
    pub fn calendar_at(&self, time: UnixMs) -> UnixMs {
        UnixMs(time.0.saturating_add_signed(self.context.calendar_offset_ms))
    }

    /// Returns the time that both ledger time and the calendar have reached.
    pub fn settled_time(&self) -> UnixMs {
        self.context.settled()
    }

    /// Moves the calendar, and with it every timer that waits for a sale window.
    pub(super) fn move_calendar(&mut self, offset_ms: i64) {
        if offset_ms == self.context.calendar_offset_ms {
            return;
        }
        self.calendar_offset.update(&mut self.context, |stored| *stored = offset_ms);
        self.context.calendar_offset_ms = offset_ms;
        self.schedule_window_events();
        self.revisit_all_lists();
    }
}
