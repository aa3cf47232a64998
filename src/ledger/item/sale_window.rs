//! When sales open and close: ledger time stands still while nothing is written, so somebody has to
//! know when it must go on. Else a sale on a quiet shard opened with the next entry, whenever that
//! came.

use super::{Item, ItemKey};
use crate::ledger::{Ledger, UnixMs};

impl Item {
    /// The next moment after `now` at which its sale opens or closes.
    fn turns_after(&self, now: UnixMs) -> Option<u64> {
        let definition = &self.record.definition;
        let moments = [definition.opens_at, definition.closes_at].into_iter().flatten();
        moments.filter(|at| !self.record.retired && *at > now).map(|at| at.0).min()
    }
}

impl Ledger {
    /// Returns the next moment at which a sale opens or closes, or `None` when none does.
    pub fn next_turn(&self) -> Option<UnixMs> {
        self.books.turns.first().map(|first| UnixMs(first.0))
    }

    /// Notes when an item's sale opens or closes next.
    pub(in crate::ledger) fn schedule_turn(&mut self, key: ItemKey) {
        let Ledger { items, books, .. } = self;
        let Some(item) = items.get_mut(&key) else { return };
        let next = item.turns_after(books.now);
        if item.turn == next {
            return;
        }
        if let Some(old) = std::mem::replace(&mut item.turn, next) {
            books.turns.remove(&(old, key));
        }
        if let Some(next) = next {
            books.turns.insert((next, key));
        }
    }

    /// Goes on from the sales that have opened or closed by now.
    pub(in crate::ledger) fn turn_sales(&mut self) {
        while let Some((at, key)) = self.books.turns.first().copied()
            && at <= self.books.now.0
        {
            self.schedule_turn(key);
        }
    }
}
