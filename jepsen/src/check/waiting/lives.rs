//! Reconstructs the entries of the log in which each hold joined the list, got units and ended.
//!
//! The final list names every hold, so a lost response hides none; it only widens a range. No
//! bound uses the suite's clock. They rest on these facts:
//!
//! - The item lies on one shard, and ledger time never decreases along that shard's log.
//! - A hold's `revision` is the index of its last change. The suite extends no hold, so a waiting
//!   hold shows the index of `placed_at`, and a held one that of the time when it got its units.
//! - A hold or a wait is over from the first entry whose time reaches its deadline.
//! - A read shows the state after the entry that its response names.

use std::collections::BTreeSet;

use crate::check::index::{HistoryIndex, ItemHistory, Observation};
use crate::history::{Action, HoldRow, HoldState};

/// The log indices, both included, between which a change lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entries {
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Entries {
    const NEVER: Entries = Entries::exactly(u64::MAX);

    pub(super) const fn exactly(index: u64) -> Entries {
        Entries { first: index, last: index }
    }
}

/// Pairs of a log index and its ledger time, in the order of the log.
struct KnownStamps(Vec<(u64, u64)>);

impl KnownStamps {
    fn of<'a>(rows: impl Iterator<Item = &'a HoldRow>) -> KnownStamps {
        let stamps = rows.filter_map(|row| match row.state {
            HoldState::Waiting => Some((row.revision, row.placed_at)),
            HoldState::Held => Some((row.revision, granted_at(row)?)),
            HoldState::Sold | HoldState::Released | HoldState::Expired | HoldState::Returned => {
                None
            }
        });
        KnownStamps(BTreeSet::from_iter(stamps).into_iter().collect())
    }

    /// Bounds the first entry whose time is at least `ms`.
    fn reaching(&self, ms: u64) -> Entries {
        let (before, after) = self.0.split_at(self.0.partition_point(|stamp| stamp.1 < ms));
        let first = before.last().map_or(0, |stamp| stamp.0 + 1);
        Entries { first, last: after.first().map_or(u64::MAX, |stamp| stamp.0) }
    }

    /// Bounds a change of `row` that was made at the time `ms`. Several entries may share a time.
    fn at(&self, ms: u64, row: &HoldRow) -> Entries {
        let last = self.reaching(ms + 1).last.saturating_sub(1).min(row.revision);
        Entries { first: self.reaching(ms).first, last }
    }
}

/// Returns the ledger time at which a hold got its units, if it has.
fn granted_at(row: &HoldRow) -> Option<u64> {
    if row.facts.wait_ms.is_some() { row.facts.offered_ms } else { Some(row.placed_at) }
}

/// The changes of one hold.
#[derive(Debug)]
pub(super) struct HoldLife<'a> {
    /// The hold in the final list.
    pub(super) row: &'a HoldRow,
    pub(super) placed: Entries,
    pub(super) granted: Entries,
    /// The end of the hold, or of a wait that got no units. A sale is no end; its return is.
    pub(super) ended: Entries,
}

impl<'a> HoldLife<'a> {
    fn of(indexed: &HistoryIndex<'a>, stamps: &KnownStamps, row: &'a HoldRow) -> HoldLife<'a> {
        let sightings = &indexed.holds[&*row.id];
        let revision_when = |state| {
            let seen = sightings.iter().find(|seen| seen.row.state == state);
            seen.map(|seen| Entries::exactly(seen.row.revision))
        };
        let mut granted = granted_at(row).map_or(Entries::NEVER, |ms| {
            revision_when(HoldState::Held).unwrap_or_else(|| stamps.at(ms, row))
        });
        let placed = match revision_when(HoldState::Waiting) {
            Some(placed) => placed,
            None if row.facts.wait_ms.is_none() => granted,
            None => stamps.at(row.placed_at, row),
        };
        let due = stamps.reaching(row.expires_at);
        let mut ended = match row.state {
            HoldState::Waiting | HoldState::Held | HoldState::Expired => due,
            // The release may have found the hold expired.
            HoldState::Released => {
                Entries { first: due.first.min(row.revision), last: due.last.min(row.revision) }
            }
            HoldState::Sold => Entries::NEVER,
            HoldState::Returned => Entries::exactly(row.revision),
        };
        for seen in sightings {
            let Some(index) = read_after(indexed, seen) else { continue };
            if seen.row.state == HoldState::Waiting {
                granted.first = granted.first.max(index + 1);
            }
            if matches!(seen.row.state, HoldState::Waiting | HoldState::Held | HoldState::Sold) {
                ended.first = ended.first.max(index + 1);
            } else {
                ended.last = ended.last.min(index);
            }
        }
        HoldLife { row, placed, granted, ended }
    }

    /// Returns whether the hold got its units later than it was placed.
    pub(super) fn was_offered(&self) -> bool {
        self.row.facts.offered_ms > Some(self.row.placed_at)
    }

    /// Returns whether the hold was certainly placed before `other`.
    pub(super) fn is_older_than(&self, other: &HoldLife<'_>) -> bool {
        self.placed.last < other.placed.first || self.row.placed_at < other.row.placed_at
    }

    /// Returns whether the hold certainly waits after the entry at `index`.
    pub(super) fn waits_after(&self, index: u64) -> bool {
        self.placed.last <= index && index < self.granted.first.min(self.ended.first)
    }

    pub(super) fn may_wait_after(&self, index: u64) -> bool {
        self.row.facts.wait_ms.is_some()
            && self.placed.first <= index
            && index < self.granted.last.min(self.ended.last)
    }

    /// Returns whether the hold certainly waits from before `entries` until after them.
    pub(super) fn waits_throughout(&self, entries: Entries) -> bool {
        self.placed.last < entries.first && self.waits_after(entries.last)
    }

    /// Returns whether the hold certainly has its units after the entry at `index`.
    pub(super) fn has_units_after(&self, index: u64) -> bool {
        self.granted.last <= index && index < self.ended.first
    }

    pub(super) fn may_have_units_after(&self, index: u64) -> bool {
        self.granted.first <= index && index < self.ended.last
    }

    /// Returns whether the hold may have its units at any moment of the entry at `index`.
    pub(super) fn may_have_units_during(&self, index: u64) -> bool {
        self.granted.first <= index && index <= self.ended.last
    }
}

/// Returns the index of the entry after which a leader's read saw the hold. The response to a write
/// does not count, because it may show the middle of an entry.
pub(super) fn read_after(indexed: &HistoryIndex<'_>, seen: &Observation<'_>) -> Option<u64> {
    let op = indexed.ops[seen.op];
    let is_read = matches!(op.f(), Action::Hold | Action::Holds) && !op.is_local();
    seen.commit.filter(|_| is_read).map(|commit| commit.index)
}

/// The holds of an item with a waiting list.
#[derive(Debug)]
pub(super) struct ListedItem<'a> {
    pub(super) name: &'a str,
    pub(super) total: u64,
    pub(super) lives: Vec<HoldLife<'a>>,
    /// The index of the final list. Later entries may contain changes that nobody saw.
    pub(super) horizon: u64,
}

impl<'a> ListedItem<'a> {
    /// Returns `None` if the item has no final list.
    pub(super) fn of(
        indexed: &HistoryIndex<'a>,
        name: &'a str,
        item: &ItemHistory<'a>,
    ) -> Option<ListedItem<'a>> {
        let (rows, horizon) = (item.last?, item.last_index?);
        let sightings = rows.iter().flat_map(|row| &indexed.holds[&*row.id]);
        let stamps = KnownStamps::of(sightings.map(|seen| seen.row));
        let lives = rows.iter().map(|row| HoldLife::of(indexed, &stamps, row)).collect();
        Some(ListedItem { name, total: item.total, lives, horizon })
    }

    /// Sums the quantities of the holds that `counts` selects.
    pub(super) fn units(&self, counts: impl Fn(&HoldLife<'a>) -> bool) -> u64 {
        self.lives.iter().filter(|life| counts(life)).map(|life| life.row.quantity).sum()
    }

    /// Returns the units that remain if every selected hold has its units.
    pub(super) fn free_beside(&self, counts: impl Fn(&HoldLife<'a>) -> bool) -> u64 {
        self.total.saturating_sub(self.units(counts))
    }
}
