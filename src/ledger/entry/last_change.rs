//! The index of the last entry that changed an item ([`Rule::LastChangeIsStored`]).
//!
//! A node that begins at a checkpoint has no events from before it. This index tells it that the
//! last entries had none, so a cursor among them stays valid. Every event changes a record of an
//! item, and so the items' share of the digest. That share is equal on all replicas, whether or not
//! they record events.

use crate::{Ledger, LogIndex, Rule};

impl Ledger {
    /// Returns an index after which no applied entry had events, if the shard has stored one.
    pub fn last_change(&self) -> Option<LogIndex> {
        self.last_change.page().map(|_| *self.last_change.get())
    }

    /// Stores the entry's index if the items' share of the digest is no longer `before`. The first
    /// entry under the rule stands for all earlier ones.
    pub(super) fn note_change(&mut self, before: u128) {
        if !self.follows(Rule::LastChangeIsStored) {
            return;
        }
        if self.context.digest.of_items() != before || self.last_change().is_none() {
            let index = self.context.index;
            self.last_change.update(&mut self.context, |last| *last = index);
        }
    }
}
