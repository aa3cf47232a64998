//! The notes that say why the stock of a bucket has changed, from schema version 7 on.
//!
//! A record's change and a command's adjustment are noted as they happen. At the end of the entry,
//! the rest of the bucket's change gets a note too. So the notes always add up to the figures.
//!
//! Each bucket with notes has its key, its figures unless its summary has them, and the notes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::shop::shelf::{ShelfChange, signed};
use crate::{BucketRef, Count, ItemRef, Ledger};

/// The cause of a movement. Its number is stored, so new kinds go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MovementKind {
    Sale,
    Shipment,
    Return,
    ReturnAfterShipment,
    /// Unshipped sales were forgotten, and count as shipped.
    Forgotten,
    WriteOff,
    Delta,
    Count,
    Allowance,
    Link,
    /// The first note of every bucket, also of an empty one.
    Created,
    Transfer,
    Seats,
    Unknown,
    /// One change of a joint adjustment whose changes add up to zero. From schema version 8 on.
    Move,
}

impl MovementKind {
    /// Returns whether the movement changes the sum of the bucket's free, held and sold units.
    pub(super) fn is_adjustment(self) -> bool {
        !self.is_shipping() && !matches!(self, MovementKind::Sale | MovementKind::Return)
    }

    /// Returns whether the movement changes the bucket's shipped units.
    fn is_shipping(self) -> bool {
        use MovementKind::{Forgotten, ReturnAfterShipment, Shipment};
        matches!(self, Shipment | ReturnAfterShipment | Forgotten)
    }
}

/// One movement of a bucket. It is encoded by position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CauseNote {
    pub kind: MovementKind,
    /// Positive if units come, and negative if they go.
    pub units: i64,
    /// The offset at which the `HOLD` note of the same change ends.
    pub(super) hold: Option<usize>,
    pub reason: String,
}

impl CauseNote {
    pub(super) fn new(kind: MovementKind, units: i64, hold: Option<usize>) -> CauseNote {
        CauseNote { kind, units, hold, reason: String::new() }
    }

    /// Returns whether the note only marks the beginning of an empty bucket.
    pub(super) fn is_mark(&self) -> bool {
        self.kind == MovementKind::Created && self.units == 0
    }
}

/// The sums that a bucket's notes must explain, in units.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StockBalance {
    /// Free, held and sold units, without an excess and without blocked seats.
    units: i64,
    shipped: i64,
}

impl StockBalance {
    pub(super) fn of(bucket: &Bucket) -> StockBalance {
        let blocked = bucket.hall.as_ref().map_or(0, |hall| hall.blocked());
        let units = bucket.wanted().saturating_sub_unsigned(blocked);
        StockBalance { units, shipped: signed(bucket.shipped()) }
    }

    pub(super) fn has_shipped_as(self, bucket: &Bucket) -> bool {
        self.shipped == signed(bucket.shipped())
    }
}

/// The notes of the current entry, in the order of the changes.
#[derive(Debug, Default)]
pub(super) struct PendingCauses(BTreeMap<BucketRef, Vec<CauseNote>>);

impl PendingCauses {
    pub(super) fn push(&mut self, bucket: BucketRef, note: CauseNote) {
        self.0.entry(bucket).or_default().push(note);
    }

    /// Takes a bucket's notes, and adds those that explain the rest of its change. `before` is
    /// absent if the entry has created the bucket.
    pub(super) fn settle(
        &mut self,
        bucket: &Bucket,
        before: Option<StockBalance>,
    ) -> Vec<CauseNote> {
        let mut notes = self.0.remove(&bucket.key).unwrap_or_default();
        if before.is_none() && notes.first().is_none_or(|it| it.kind != MovementKind::Created) {
            notes.insert(0, CauseNote::new(MovementKind::Created, 0, None));
        }
        let before = before.unwrap_or_default();
        let now = StockBalance::of(bucket);
        let rest = |change: i64, counts: fn(MovementKind) -> bool| {
            let noted = notes.iter().filter(|note| counts(note.kind));
            noted.fold(change, |rest, note| rest.saturating_sub(note.units))
        };
        let units = rest(now.units.saturating_sub(before.units), MovementKind::is_adjustment);
        let shipped = rest(before.shipped.saturating_sub(now.shipped), MovementKind::is_shipping);
        let kind = match (&bucket.hall, bucket.stock.pairs().is_empty()) {
            (Some(_), _) => MovementKind::Seats,
            (None, false) => MovementKind::Transfer,
            (None, true) => MovementKind::Unknown,
        };
        for (kind, units) in [(kind, units), (MovementKind::Forgotten, shipped)] {
            notes.extend((units != 0).then(|| CauseNote::new(kind, units, None)));
        }
        notes
    }
}

impl Ledger {
    /// Notes the cause of a change that this entry makes to an item's first bucket. Only a count
    /// is noted without units, because the first one makes its item tracked.
    pub(crate) fn note_adjustment(
        &mut self,
        item: ItemRef,
        kind: MovementKind,
        units: i64,
        reason: &str,
    ) {
        let Some(events) = &mut self.context.events else { return };
        if units != 0 || kind == MovementKind::Count {
            let note = CauseNote { kind, units, hold: None, reason: reason.to_owned() };
            events.causes.push(first_bucket(item), note);
        }
    }

    /// Notes a count and its allowance. Call this before the shelf changes.
    pub(crate) fn note_count(&mut self, count: &Count, change: ShelfChange) {
        let Some(bucket) = self.buckets.get(&first_bucket(change.item)) else { return };
        let allowed = change.allowance.saturating_sub(bucket.shelf_allowance());
        let found = change.wanted.saturating_sub(bucket.wanted()).saturating_sub(allowed);
        if found != 0 || (count.report.counted.is_some() && !bucket.is_tracked()) {
            self.note_adjustment(change.item, MovementKind::Count, found, &count.reason);
        }
        self.note_adjustment(change.item, MovementKind::Allowance, allowed, &count.reason);
    }

    /// Notes that the units of a bucket's latest return stay off sale.
    pub(crate) fn note_write_off(&mut self, bucket: BucketRef, units: u64) {
        use MovementKind::{Return, ReturnAfterShipment, WriteOff};
        let Some(events) = &mut self.context.events else { return };
        let notes = events.causes.0.entry(bucket).or_default();
        let last = notes.iter().rfind(|note| matches!(note.kind, Return | ReturnAfterShipment));
        let hold = last.and_then(|note| note.hold);
        notes.push(CauseNote::new(WriteOff, signed(units).saturating_neg(), hold));
    }
}
