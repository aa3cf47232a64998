//! Turns an entry's notes into the movements of one item.

use std::collections::BTreeMap;

use memchr::memmem::Finder;

use super::causes::{CauseNote, MovementKind};
use super::figures::StockFigures;
use super::reader::{BucketNote, EntryEvents, HoldNote};
use super::{EventFilter, EventKind, EventKinds};
use crate::format::page::varint::{VarintReader, put_bytes};
use crate::shop::shelf::signed;
use crate::{BucketId, HoldView, ItemName, ItemNumber, ItemView, UnixMs};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StockMovement {
    pub at: UnixMs,
    pub kind: MovementKind,
    /// Positive if units come. Notes from before schema version 7 may not tell.
    pub units: Option<i64>,
    pub hold: Option<Box<HoldView>>,
    pub reason: String,
    pub bucket: BucketId,
    pub region: String,
    /// The figures after the entry. Older notes have them only if they have changed.
    pub figures: Option<StockFigures>,
}

/// An item's share of one entry.
#[derive(Debug, Default)]
pub struct EntryMovements {
    /// By bucket, and then in the order of the changes.
    pub movements: Vec<StockMovement>,
    /// The buckets that the entry has created.
    pub created: Vec<BucketId>,
}

/// Finds the movements of an item, and not those of an earlier one with its name.
#[derive(Debug)]
pub struct MovementFinder {
    filter: EventFilter,
    number: ItemNumber,
    tag_key: [u8; 16],
    /// Finds the names of the tenant and the item, as a bucket's summary has them.
    names: Finder<'static>,
}

/// Returns the ledger time of an entry, or `None` if its notes are malformed.
pub fn entry_time(notes: &[u8]) -> Option<UnixMs> {
    VarintReader::new(VarintReader::new(notes).bytes()?).u64().map(UnixMs)
}

impl MovementFinder {
    pub fn new(view: &ItemView, tag_key: [u8; 16]) -> MovementFinder {
        let ItemName { tenant, item } = view.name.clone();
        let mut names = Vec::new();
        put_bytes(&mut names, tenant.as_bytes());
        put_bytes(&mut names, item.as_bytes());
        let filter = EventFilter { tenant, item: Some(item), kinds: EventKinds::NONE };
        let names = Finder::new(&names).into_owned();
        MovementFinder { filter, number: view.number, tag_key, names }
    }

    /// Returns false for most entries without movements of the item, and decodes no note.
    pub fn may_find(&self, notes: &[u8]) -> bool {
        let mut parts = VarintReader::new(notes);
        let [_, summaries, _, causes] = std::array::from_fn(|_| parts.bytes());
        causes.is_none_or(|causes| !causes.is_empty())
            && summaries.is_none_or(|summaries| self.names.find(summaries).is_some())
    }

    /// Reads the entry at `index`. Returns `None` if its notes are malformed.
    pub fn find(&self, index: u64, notes: &[u8]) -> Option<EntryMovements> {
        let mut found = EntryMovements::default();
        if !self.may_find(notes) {
            return Some(found);
        }
        let entry = EntryEvents::parse(index, notes, &self.filter, &self.tag_key)?;
        for (at, bucket) in entry.buckets.iter().enumerate() {
            if !bucket.is_wanted || bucket.key.item != self.number {
                continue;
            }
            if bucket.causes.first().is_some_and(|note| note.kind == MovementKind::Created) {
                found.created.push(bucket.key.bucket);
            }
            let holds = entry.holds.iter().filter(|hold| hold.at.0 == at);
            found.movements.extend(if entry.has_causes {
                entry.noted_movements(bucket, holds)?
            } else {
                entry.inferred_movements(bucket, &Vec::from_iter(holds))?
            });
        }
        Some(found)
    }
}

impl EntryEvents<'_> {
    fn noted_movements<'a>(
        &self,
        bucket: &BucketNote<'_>,
        holds: impl Iterator<Item = &'a HoldNote<'a>>,
    ) -> Option<Vec<StockMovement>> {
        let mut by_end = BTreeMap::new();
        by_end.extend(holds.filter(|hold| hold.kind != EventKind::Placed).map(|it| (it.end, it)));
        let movement = |note: &CauseNote| {
            let hold = match note.hold {
                Some(end) => Some(self.hold_of(bucket, by_end.get(&end)?)?.0),
                None => None,
            };
            let units = Some(note.units);
            let reason = note.reason.clone();
            Some(StockMovement { units, hold, reason, ..self.movement(bucket, note.kind) })
        };
        bucket.causes.iter().filter(|note| !note.is_mark()).map(movement).collect()
    }

    /// Reads an entry from before schema version 7, whose notes name no causes.
    fn inferred_movements(
        &self,
        bucket: &BucketNote<'_>,
        holds: &[&HoldNote<'_>],
    ) -> Option<Vec<StockMovement>> {
        let kinds = [
            (EventKind::Confirmed, MovementKind::Sale),
            (EventKind::Returned, MovementKind::Return),
            (EventKind::Shipped, MovementKind::Shipment),
        ];
        let mut movements = Vec::new();
        for hold in holds {
            let Some((_, kind)) = kinds.into_iter().find(|it| it.0 == hold.kind) else { continue };
            let (view, returned) = self.hold_of(bucket, hold)?;
            let sold = (kind == MovementKind::Sale).then(|| signed(view.sold).saturating_neg());
            let units = sold.or(returned.map(signed));
            let hold = Some(view);
            movements.push(StockMovement { units, hold, ..self.movement(bucket, kind) });
        }
        let own = bucket.key.item_ref();
        let is_revised = self.items.iter().any(|(_, item)| item.item_ref() == own);
        if bucket.figures.is_some() && (holds.is_empty() || is_revised) {
            movements.push(self.movement(bucket, MovementKind::Unknown));
        }
        Some(movements)
    }

    fn movement(&self, bucket: &BucketNote<'_>, kind: MovementKind) -> StockMovement {
        StockMovement {
            at: self.time,
            kind,
            units: None,
            hold: None,
            reason: String::new(),
            bucket: bucket.key.bucket,
            region: bucket.region.to_owned(),
            figures: bucket.figures.or(bucket.unchanged),
        }
    }
}
