//! Reads of a distinct item: its sections, the map of its units, and the holder of a unit.

use std::fmt;

use super::Section;
use super::plan::SectionRecord;
use crate::holds::item::lookup::first_bucket;
use crate::{HoldView, ItemNumber, Ledger, LogIndex, NameRef, Refusal};

/// Identifies a state of a map on every replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MapRevision {
    item: ItemNumber,
    /// Differs after a recovery and in another cluster, where log indexes mean something else.
    history: u32,
    index: LogIndex,
}

impl MapRevision {
    pub fn parse(text: &str) -> Option<MapRevision> {
        let (item, rest) = text.split_once('.')?;
        let (history, index) = rest.split_once('.')?;
        let item = ItemNumber(item.parse().ok()?);
        let index = LogIndex(index.parse().ok()?);
        Some(MapRevision { item, history: history.parse().ok()?, index })
    }
}

impl fmt::Display for MapRevision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.item, self.history, self.index)
    }
}

/// The state of an item's units.
#[derive(Debug)]
pub struct UnitMap {
    pub revision: MapRevision,
    /// Whether the map replaces the reader's, instead of updating it.
    pub is_full: bool,
    /// Each section's name, and two bits per unit, the first unit in the highest bits.
    pub sections: Vec<(String, Vec<u8>)>,
}

/// An item's sections. A counted item has none.
pub struct HallView<'a> {
    sections: &'a [Section],
    item: ItemNumber,
    history: u32,
}

impl HallView<'_> {
    pub fn records(&self) -> impl Iterator<Item = &SectionRecord> {
        self.sections.iter().map(|section| &section.record)
    }

    /// Returns a text that changes whenever any section's record does.
    pub fn plan_tag(&self) -> String {
        let sum = self.records().fold(0_u64, |sum, record| sum.wrapping_add(record.revision));
        format!("{}.{}.{sum}", self.item, self.history)
    }

    /// Returns the sections that changed after `since`, or all if that belongs to another history.
    pub fn map(&self, since: Option<MapRevision>) -> UnitMap {
        let HallView { sections, item, history } = *self;
        let since = since.filter(|it| (it.item, it.history) == (item, history)).map(|it| it.index);
        // A replica that lags behind the reader must not take its revision back.
        let index = sections.iter().map(|section| section.changed).chain(since).max();
        let changed = sections.iter().filter(|section| Some(section.changed) > since);
        UnitMap {
            revision: MapRevision { item, history, index: index.unwrap_or_default() },
            is_full: since.is_none(),
            sections: changed.map(|it| (it.record.name.clone(), two_bits_each(it))).collect(),
        }
    }
}

impl Ledger {
    pub fn hall_view(&self, name: NameRef<'_>) -> Result<HallView<'_>, Refusal> {
        let (key, item) = self.named(name).ok_or(Refusal::ItemNotFound)?;
        let recovered = self.recovery_before(u64::MAX).map_or(0, |at| at.0);
        let history = recovered.wrapping_add(item.record.created_at.0) as u32;
        let sections = self.hall(key).map(|hall| hall.sections.as_slice()).unwrap_or_default();
        Ok(HallView { sections, item: key.item, history })
    }

    /// Returns whether the item is distinct and has this number.
    pub fn has_named_units(&self, name: NameRef<'_>, number: ItemNumber) -> bool {
        self.named(name).is_some_and(|(key, _)| key.item == number && self.hall(key).is_some())
    }

    /// Returns the hold that has a unit now, held or sold.
    pub fn hold_of_unit(
        &self,
        name: NameRef<'_>,
        id: &str,
    ) -> Result<Option<Box<HoldView>>, Refusal> {
        let (key, item) = self.named(name).ok_or(Refusal::ItemNotFound)?;
        let bucket = self.buckets.get(&first_bucket(key)).ok_or(Refusal::ItemNotFound)?;
        let Some(unit) = bucket.hall.as_ref().and_then(|hall| hall.unit(id)) else {
            let rule = format!("must be a unit of the item, and `{id}` is not");
            return Err(Refusal::Invalid { field: "unit".to_owned(), rule });
        };
        let holder = bucket.holder_of(unit).filter(|(_, _, record)| !record.is_due(self.now().0));
        Ok(holder.map(|(slot, sequence, record)| self.view(item, bucket, slot, sequence, &record)))
    }
}

/// Encodes each unit as 0 (free), 1 (held), 2 (sold) or 3 (blocked).
fn two_bits_each(section: &Section) -> Vec<u8> {
    let length = section.unit_count().div_ceil(4);
    let mut bytes = Vec::with_capacity(length.next_multiple_of(16));
    for [held, sold, blocked] in section.bitmaps() {
        for (low, high) in
            (held | blocked).to_le_bytes().into_iter().zip((sold | blocked).to_le_bytes())
        {
            let codes = SPREAD[usize::from(low)] | (SPREAD[usize::from(high)] << 1);
            bytes.extend_from_slice(&codes.to_be_bytes());
        }
    }
    bytes.truncate(length);
    bytes
}

/// Moves bit n of its index to bit 14 − 2n.
const SPREAD: [u16; 256] = {
    let mut table = [0; 256];
    let mut bits = 1;
    while bits < 256 {
        table[bits] = (table[bits / 2] >> 2) | ((bits as u16 % 2) << 14);
        bits += 1;
    }
    table
};
