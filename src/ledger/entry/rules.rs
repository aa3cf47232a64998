//! The rules by which an entry is applied. They follow from the log, never from the build.
//!
//! From schema version 4 on, an entry carries its [`EntryBudget`]. The first such entry also
//! switches its shard to the rules of version 4, for good. Earlier entries keep their rules:
//!
//! | | versions 1 to 3 | version 4 |
//! |---|---|---|
//! | buyer limit of `reacquire` | the limit at placement | the item's current limit |
//! | first revision of an item | 1 | above every earlier revision of the name |
//! | a retry that spells out a default | `KeyReused` | a replay |
//! | the keys `"k"` and `k` | two keys | one key |
//! | text of a confirm or release | only hashed | stored with the hold |
//! | expired receipt of an adjustment | removed | kept as history, without its key |
//! | stock figure of a refusal | units that the entry can sweep | all free units |
//!
//! From version 6 on, an entry also names the version in which it was written. A shard keeps the
//! greatest one on a page, because a new leader that lags on shard 0 may write older entries again.
//!
//! | | up to version 5 | version 6 |
//! |---|---|---|
//! | a new hold's budget of extensions | the item's | at most the receipts that fit its record |
//! | extension of a cart | ignores its lines | refused while a line on this shard is paused |
//! | a new draw | refused while any record is left | refused after any hold, even a forgotten one |
//! | index of the last change of an item | not stored | stored (`last_change.rs`) |
//!
//! | | up to version 6 | version 7 |
//! |---|---|---|
//! | receipts of returns, and a returned hold | forgotten like all receipts | kept like a sale |
//! | a sale that has just shipped or come back | forgotten on time | kept for a retry |
//! | `returns` of a line or a cart | refused | an exchange |
//! | a predecessor | does not know its successor | names the latest one |
//! | lines on their cart's shard | follow it by later commands | follow it in the same entry |
//!
//! | | up to version 7 | version 8 |
//! |---|---|---|
//! | an unsold order, or the void of its key | forgotten with the receipts | kept like a sale |
//! | the repeat of an expired order | refused, or a new order | can renew it |
//! | a paid order and its lines | forgotten by their own items | forgotten by `Archive` |
//! | the shipment of a local order | marks its head; the caller ships the lines | ships the lines |
//! | its return | reaches parts only through their bundles | reaches every part |
//! | a sale that must be kept | keeps the later sales of its item | is retained alone |
//! | the watermarks of empty slots | one for each | one for the bucket |
//! | the buyer of an edit | that of the old order | any |
//! | `from` and the credit of a short item | takes it in its turn | takes it last |
//!
//! | | up to version 8 | version 9 |
//! |---|---|---|
//! | an exchange of a line | names its successor | also counts the units |
//! | an unshipped line of a deleted item | is erased | also leaves a note in its order |
//! | a bundle that never ships, in a parcel | leaves its shipped parts sold | takes them back |
//! | a part that never ships, in a parcel | ships, and then comes back | only comes back |
//!
//! | | up to version 9 | version 10 |
//! |---|---|---|
//! | a line whose region's only bucket is at home | local in bucket 0, if it must be | local |
//! | a final change at a dry bucket | stores its refusal | lets the node borrow first |
//! | a change of quotas | is only stored | also asks for a new distribution |
//! | a collapsed item's shelf | ignores its dormant buckets | has their unshipped units |

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::bucket::expiry::SWEPT_FOR_COMMANDS_MAX;
use crate::{Commands, Ledger, SchemaVersion};

/// Upper bounds on the clean-up work of one log entry.
///
/// The leader chooses the bounds and writes them into the entry, so replicas of different builds
/// forget and sweep the same records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EntryBudget {
    /// Records past their retention that the entry forgets.
    pub forgotten_records: u32,
    /// Receipts of adjustments past their retention that each new adjustment forgets.
    pub forgotten_adjustments: u32,
    /// Expired holds that the entry's commands sweep, in total, to get their units.
    pub swept_holds: u32,
}

impl EntryBudget {
    /// Returns the budget that this build proposes for an entry of `commands` commands.
    ///
    /// The values may change between builds without a new schema version.
    pub fn proposed(commands: usize) -> EntryBudget {
        // A sweep takes about a microsecond, so the entry stays far below an election timeout.
        EntryBudget { swept_holds: 16_384, ..EntryBudget::implied(commands) }
    }

    /// Returns the budget of an entry that carries none. These values are part of the log format
    /// of versions 1 to 3 and must never change.
    pub(crate) fn implied(commands: usize) -> EntryBudget {
        let commands = u32::try_from(commands).unwrap_or(u32::MAX);
        EntryBudget {
            forgotten_records: commands.saturating_mul(2).max(512),
            forgotten_adjustments: 4,
            swept_holds: SWEPT_FOR_COMMANDS_MAX,
        }
    }
}

#[doc(hidden)]
impl Ledger {
    /// Returns whether this shard has switched to the rules of schema version 4.
    pub fn has_v4_rules(&self) -> bool {
        self.revisions.page().is_some()
    }

    /// Returns whether this shard has switched to the rules of schema version 6.
    #[inline]
    pub fn has_v6_rules(&self) -> bool {
        *self.rules_version.get() >= SchemaVersion::SIXTH
    }

    /// Returns whether this shard has switched to the rules of schema version 7.
    #[inline]
    pub fn has_v7_rules(&self) -> bool {
        *self.rules_version.get() >= SchemaVersion::SEVENTH
    }

    /// Returns whether this shard has switched to the rules of schema version 8.
    #[inline]
    pub fn has_v8_rules(&self) -> bool {
        *self.rules_version.get() >= SchemaVersion::EIGHTH
    }

    /// Returns whether this shard has switched to the rules of schema version 9.
    pub fn has_v9_rules(&self) -> bool {
        *self.rules_version.get() >= SchemaVersion::NINTH
    }

    /// Returns whether this shard has switched to the rules of schema version 10.
    #[inline]
    pub fn has_v10_rules(&self) -> bool {
        *self.rules_version.get() >= SchemaVersion::TENTH
    }

    /// Sets the rules and the budget for the entry that is about to be applied.
    pub(crate) fn begin_entry(&mut self, entry: &impl Commands) {
        let carried = entry.budget();
        if carried.is_some() && !self.has_v4_rules() {
            self.start_tracking_revisions();
        }
        if let Some(newer) = entry.written_in().filter(|it| it > self.rules_version.get()) {
            self.rules_version.update(&mut self.context, |version| *version = newer);
            if self.has_v8_rules() && !std::mem::replace(&mut self.context.has_v8_rules, true) {
                self.begin_grace();
            }
            // An unshipped sale may have stopped the timer of its bucket.
            let stopped = self.buckets.values().filter(|it| it.has_kept_sales()).map(|it| it.key);
            Vec::from_iter(stopped).into_iter().for_each(|key| self.schedule_forgetting(key));
        }
        self.context.shares_watermarks = self.shares_watermarks();
        self.context.budget = carried.unwrap_or_else(|| EntryBudget::implied(entry.count()));
        self.context.sweeps_left = self.context.budget.swept_holds;
        self.context.carts.begin_entry();
        let may_omit = self.has_v8_rules() && self.context.takes_shortcuts();
        if let Some(events) = &mut self.context.events {
            events.omits_usual_facts = may_omit;
        }
    }

    /// Sets the sweep budget that the gate assumes for the next entry.
    pub(crate) fn expect_next_entry(&mut self) {
        let next = if self.has_v4_rules() { EntryBudget::proposed } else { EntryBudget::implied };
        self.context.sweeps_left = next(0).swept_holds;
    }

    /// Returns the stock figure for a refusal. `reachable` counts only the expired holds that the
    /// entry's budget can sweep.
    pub(crate) fn reported_stock(&self, bucket: &Bucket, reachable: u64) -> u64 {
        if self.has_v4_rules() { bucket.sellable(self.context.now.0) } else { reachable }
    }
}
