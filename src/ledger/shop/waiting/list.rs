//! One bucket's waiting holds: a queue for each quantity, and the order in which the waits end.

use std::collections::{BTreeMap, BTreeSet};

use super::tickets::TicketSet;
use super::{HoldWait, WaitingTotals};
use crate::holds::record::{HoldRecord, RecordStatus};

/// The largest quantity that may wait. It bounds the queues that one offer compares.
pub(super) const WAITING_UNITS_MAX: u8 = 100;

/// The index entry of a waiting record, ordered by ticket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WaitListEntry {
    ticket: u64,
    pub(super) ends_at: u64,
    pub(super) sequence: u64,
    pub(super) slot: u16,
    pub(super) quantity: u8,
}

impl WaitListEntry {
    /// Returns `None` unless the record is a well-formed waiting hold.
    #[inline]
    pub(crate) fn of(slot: u16, sequence: u64, record: &HoldRecord<'_>) -> Option<Self> {
        if record.status != RecordStatus::Waiting {
            return None;
        }
        let ticket = record.parts.get::<HoldWait>()?.ticket;
        let quantity = u8::try_from(record.quantity).ok().filter(|quantity| *quantity > 0)?;
        Some(WaitListEntry { ticket, ends_at: record.expires_at, sequence, slot, quantity })
    }
}

#[derive(Debug, Default)]
pub(super) struct WaitList {
    /// Holds by quantity. No queue is empty.
    queues: BTreeMap<u8, BTreeSet<WaitListEntry>>,
    /// The end of each wait, with its ticket and quantity.
    ends: BTreeSet<(u64, u64, u8)>,
    tickets: TicketSet,
    pub(super) totals: WaitingTotals,
    /// The list's entry in the shard's timers.
    pub(super) timer: Option<u64>,
}

impl WaitList {
    /// Returns whether the hold's ticket is new.
    pub(super) fn insert(&mut self, hold: WaitListEntry) -> bool {
        self.queues.entry(hold.quantity).or_default().insert(hold);
        self.ends.insert((hold.ends_at, hold.ticket, hold.quantity));
        self.totals.add(hold);
        self.tickets.insert(hold.ticket)
    }

    pub(super) fn remove(&mut self, hold: WaitListEntry) {
        let Some(queue) = self.queues.get_mut(&hold.quantity) else { return };
        queue.remove(&hold);
        if queue.is_empty() {
            self.queues.remove(&hold.quantity);
        }
        self.ends.remove(&(hold.ends_at, hold.ticket, hold.quantity));
        self.totals.subtract(hold);
        self.tickets.remove(hold.ticket);
    }

    /// Depends only on the holds that wait now, so a loaded replica issues the same ticket.
    pub(super) fn next_ticket(&self) -> u64 {
        let last = self.queues.values().filter_map(BTreeSet::last).max();
        last.map_or(0, |hold| hold.ticket.saturating_add(1))
    }

    /// Returns the hold that has waited longest among those that `units` cover.
    pub(super) fn first_covered_by(&self, units: u64) -> Option<WaitListEntry> {
        let covered = self.queues.range(..=u8::try_from(units).unwrap_or(u8::MAX));
        covered.filter_map(|(_, queue)| queue.first()).min().copied()
    }

    /// Iterates over the holds that most offers go to, in their order.
    pub(super) fn oldest_of_smallest_quantity(&self) -> impl Iterator<Item = &WaitListEntry> {
        self.queues.values().take(1).flatten()
    }

    pub(super) fn first_to_end(&self) -> Option<WaitListEntry> {
        let &(_, ticket, quantity) = self.ends.first()?;
        let from = WaitListEntry { ticket, ..WaitListEntry::default() };
        self.queues.get(&quantity)?.range(from..).next().copied()
    }

    pub(super) fn ahead(&self, ticket: u64) -> u64 {
        self.tickets.count_below(ticket)
    }
}
