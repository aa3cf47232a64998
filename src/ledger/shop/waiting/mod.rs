//! Waiting lists. A place in a list is a hold that has no units yet.
//!
//! The rule: free units go to the hold that has waited longest among those whose whole quantity
//! they cover. A new request counts as the last. Due units are free, swept or not.
//!
//! Only the records are stored. The lists are derived from them, and exist only while a hold waits.
//! A waiting hold counts against its buyer's limit, but not in its bucket's sums and deadlines.

mod join;
mod list;
mod offers;
pub(crate) mod rules;
mod tickets;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::list::WaitList;
pub(crate) use self::list::WaitListEntry;
use crate::context::reschedule;
use crate::holds::hold::replace::Predecessor;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::{BucketRef, Ledger, NameRef};

/// The part of a record whose placement had `wait_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldWait {
    /// The longest wait that the placement asked for.
    pub wait_ms: u64,
    /// The ledger time at which the hold got its units.
    pub offered_at: Option<u64>,
    /// Greater than the ticket of every hold that was waiting at the placement.
    ticket: u64,
}

impl RecordPart for HoldWait {
    const TAG: PartTag = PartTag::Wait;
}

/// The size of one or more lists.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WaitingTotals {
    pub holds: u64,
    pub units: u64,
}

impl WaitingTotals {
    fn add(&mut self, hold: WaitListEntry) {
        self.holds = self.holds.saturating_add(1);
        self.units = self.units.saturating_add(hold.quantity.into());
    }

    fn subtract(&mut self, hold: WaitListEntry) {
        self.holds = self.holds.saturating_sub(1);
        self.units = self.units.saturating_sub(hold.quantity.into());
    }
}

/// A shard's counts for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WaitingFigures {
    pub totals: WaitingTotals,
    /// Waiting holds that got their units since the ledger was loaded.
    pub offers: u64,
    /// Waits that the ledger ended without units since it was loaded.
    pub lapses: u64,
}

/// The lists of one shard.
///
/// Invariant: a list that has work to do is in `changed`, or its timer is due. Visiting a list that
/// has none costs no budget, so a timer that is too early never changes the state.
#[derive(Debug, Default)]
pub(crate) struct WaitLists {
    lists: BTreeMap<BucketRef, WaitList>,
    timers: BTreeSet<(u64, BucketRef)>,
    /// Lists whose bucket or item has changed since they were last served.
    changed: BTreeSet<BucketRef>,
    /// The records that the current entry has changed for the lists.
    steps: u32,
    /// Set only offline, by a recovery. Never stored.
    is_suspended: bool,
    figures: WaitingFigures,
}

impl WaitLists {
    /// Returns whether any hold waits at the bucket.
    #[inline]
    pub(crate) fn has(&self, bucket: BucketRef) -> bool {
        !self.lists.is_empty() && self.lists.contains_key(&bucket)
    }

    pub(crate) fn totals(&self, bucket: BucketRef) -> WaitingTotals {
        self.lists.get(&bucket).map_or_default(|list| list.totals)
    }

    /// Returns the earliest time at which a list may have work to do.
    pub(crate) fn next_due(&self) -> Option<u64> {
        self.timers.first().map(|first| first.0)
    }

    /// Notes a change of the bucket or its item, so that its list is served after the command.
    #[inline]
    pub(crate) fn notice(&mut self, bucket: BucketRef) {
        if self.has(bucket) {
            self.changed.insert(bucket);
        }
    }

    /// Lists a new or loaded record. Returns false if its ticket is taken.
    pub(crate) fn insert(&mut self, bucket: BucketRef, hold: WaitListEntry) -> bool {
        self.changed.insert(bucket);
        self.figures.totals.add(hold);
        self.lists.entry(bucket).or_default().insert(hold)
    }

    /// Removes a record that no longer waits.
    pub(crate) fn remove(&mut self, bucket: BucketRef, hold: WaitListEntry) {
        let Some(list) = self.lists.get_mut(&bucket) else { return };
        list.remove(hold);
        self.figures.totals.subtract(hold);
        if list.totals.holds == 0 {
            reschedule(&mut self.timers, bucket, list.timer, None);
            self.lists.remove(&bucket);
        }
    }
}

impl Ledger {
    /// Returns the size of an item's list, or `None` if no hold waits or may wait for the item.
    pub fn waiting_for(&self, name: NameRef<'_>) -> Option<WaitingTotals> {
        let (key, item) = self.named(name)?;
        let totals = self.context.waiting.totals(first_bucket(key));
        (totals.holds > 0 || item.waiting_rules().is_some()).then_some(totals)
    }

    pub fn waiting_figures(&self) -> WaitingFigures {
        self.context.waiting.figures
    }

    /// Returns the number of holds that have waited longer, if the record is waiting.
    pub(crate) fn ahead_of(&self, bucket: BucketRef, record: &HoldRecord<'_>) -> Option<u64> {
        if record.status_at(self.context.now.0) != RecordStatus::Waiting {
            return None;
        }
        let ticket = record.parts.get::<HoldWait>()?.ticket;
        // Events ask at the end of the entry, when the list may be gone.
        Some(self.context.waiting.lists.get(&bucket).map_or(0, |list| list.ahead(ticket)))
    }
}

impl HoldRecord<'_> {
    /// Returns the time from which the hold's lifetime counts.
    pub(crate) fn held_since(&self) -> u64 {
        let offered_at = self.parts.get::<HoldWait>().and_then(|wait| wait.offered_at);
        let inherited = self.parts.get::<Predecessor>().map(|it| it.held_since);
        offered_at.or(inherited).unwrap_or(self.placed_at)
    }
}
